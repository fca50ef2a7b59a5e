"""A response has the same batches, whether or not a read has joined them."""

from itertools import accumulate, pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.forms import forms_of
from tidings.engine.read.batches import RecordBatch
from tidings.errors import Corrupt
from tidings.protocol.batches import stamping
from tidings.protocol.batches.record_batch import stamped
from tidings.protocol.batches.stamping import stamp_batches

KINDS = [
    (1, batch_of([SampleRecord()])),
    (3, batch_of([SampleRecord()] * 3)),
    (2, batch_of([SampleRecord(value=bytes(3000))] * 2)),
]
START = 2**40
IMPLEMENTATIONS = {name: form.stamp_joined for name, form in forms_of(stamping).items()}


def stored(kinds):
    bases = accumulate([count for count, _ in kinds], initial=START)
    return [
        RecordBatch(base, base + count - 1, 0, data)
        for base, (count, data) in zip(bases, kinds, strict=False)
    ]


def join(batches):
    data = b"".join(batch.data for batch in batches)
    return RecordBatch(batches[0].base_offset, batches[-1].last_offset, 0, data)


@pytest.mark.parametrize("implementation", IMPLEMENTATIONS)
@given(st.lists(st.sampled_from(KINDS), min_size=1, max_size=12), st.data())
def test_batches_between_the_offsets_are_stamped_up_to_the_limit(implementation, kinds, data):
    batches = stored(kinds)
    cuts = sorted({0, len(batches), *data.draw(st.sets(st.integers(0, len(batches))))})
    offset = data.draw(st.integers(START, batches[-1].last_offset))
    end = data.draw(st.integers(offset + 1, batches[-1].last_offset + 1))
    limit = data.draw(st.sampled_from([0, len(KINDS[0][1]) * 2, 500, 7000, 10**6]))
    expected, expected_end = b"", offset
    for batch in batches:
        if batch.last_offset >= offset:
            if batch.base_offset >= end or (expected and len(expected + batch.data) > limit):
                break
            expected += b"".join(stamped(batch.data, batch.base_offset))
            expected_end = batch.last_offset + 1
    items = [join(batches[first:last]) for first, last in pairwise(cuts)]
    items = [item for item in items if item.last_offset >= offset]
    if data.draw(st.booleans()):
        items = [RecordBatch(i.base_offset, i.last_offset, 0, bytearray(i.data)) for i in items]
        # Another consumer has been served from the same buffers.
        stamp_batches(items, offset, 2**62, 500)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(stamping, "stamp_joined", IMPLEMENTATIONS[implementation])
        buffers, size_bytes, read_end = stamp_batches(items, offset, end, limit)
    assert (b"".join(buffers), size_bytes, read_end) == (expected, len(expected), expected_end)


def test_batches_that_two_items_share_are_sent_once():
    batches = stored([KINDS[0]] * 4)
    overlapping, _, _ = stamp_batches([join(batches[:3]), join(batches[1:])], START, 2**62, 10**6)
    plain, _, _ = stamp_batches(batches, START, 2**62, 10**6)
    assert b"".join(overlapping) == b"".join(plain)


@pytest.mark.parametrize("implementation", IMPLEMENTATIONS)
@pytest.mark.parametrize(
    ("extra_offsets", "tail"),
    [(1, b""), (-1, b""), (0, b"x"), (1, KINDS[0][1][:-1]), (1, b"\xff" * 70), (1, bytes(70))],
)
def test_joined_batches_that_contradict_the_index_are_corrupt(
    implementation, extra_offsets, tail, monkeypatch
):
    monkeypatch.setattr(stamping, "stamp_joined", IMPLEMENTATIONS[implementation])
    item = join(stored([KINDS[1]] * 2))
    item = RecordBatch(START, item.last_offset + extra_offsets, 0, item.data + tail)
    with pytest.raises(Corrupt, match="do not end at"):
        stamp_batches([item], START, 2**62, 10**6)


def test_large_batches_are_not_copied():
    buffers, _, _ = stamp_batches(stored(KINDS), START, 2**62, 10**6)
    assert [view.obj for view in buffers if isinstance(view, memoryview)] == [KINDS[2][1]]
