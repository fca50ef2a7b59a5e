"""Record encoding and decoding, checked against client libraries in both directions."""

import re
from functools import partial
from importlib import import_module
from itertools import pairwise, product

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import astuple

from tests.support.batch_builders import varint
from tests.support.forms import agreed
from tidings.errors import InvalidRequest
from tidings.protocol.batches import columns
from tidings.protocol.batches.record_batch import BatchHeader, Compression, check
from tidings.protocol.batches.records import (
    ALL_OFFSETS,
    NO_PRODUCER,
    RecordFields,
    columns_of,
    decode_batch,
    encode_batch,
    with_header,
)

MemoryRecords = import_module("kafka.record").MemoryRecords

FIELDS = st.builds(
    RecordFields,
    st.integers(0, 2**50),
    st.none() | st.binary(max_size=20),
    st.none() | st.binary(max_size=20),
    st.lists(st.tuples(st.text(max_size=5), st.none() | st.binary(max_size=5)), max_size=3).map(
        tuple
    ),
)


@given(st.lists(FIELDS, min_size=1, max_size=20), st.sampled_from(Compression))
def test_records_round_trip(records: list[RecordFields], compression: Compression) -> None:
    data = encode_batch(records, compression)
    header = check(data, produce_version=13, size_bytes_max=len(data))
    assert isinstance(header, BatchHeader), header
    assert header.max_timestamp_ms == max(record.timestamp_ms for record in records)
    assert [decoded.fields for decoded in decode_batch(data)] == records
    assert [decoded.offset_delta for decoded in decode_batch(data)] == list(range(len(records)))


@given(st.lists(FIELDS, min_size=1, max_size=5), st.sampled_from(Compression))
def test_kafka_python_decodes_encoded_batch(
    records: list[RecordFields], compression: Compression
) -> None:
    batch = MemoryRecords(encode_batch(records, compression)).next_batch()
    assert [
        RecordFields(record.timestamp, record.key, record.value, tuple(record.headers))
        for record in batch
    ] == records


def test_lz4_blocks_are_independent_as_java_requires() -> None:
    data = encode_batch([RecordFields(0, None, b"x" * 200_000, ())], Compression.LZ4)
    frame = data[61:]
    assert frame[:4] == bytes.fromhex("04224d18")
    assert frame[4] & 0x20


def decoded(form, data, *arguments):
    """Return the columns of a batch, and its error if it has one."""
    result = form.RecordColumns()
    try:
        form.add_batch(result, data, 100, *(arguments or [ALL_OFFSETS]))
    except InvalidRequest as error:
        return astuple(result), str(error)
    return astuple(result), None


@given(st.data())
def test_both_forms_agree_on_corrupt_batches(data: st.DataObject) -> None:
    intact = encode_batch([RecordFields(0, b"key", b"value", (("h", b"v"),))] * 3, Compression.NONE)
    position = data.draw(st.integers(61, len(intact) - 1))
    changed = intact[:position] + bytes([data.draw(st.integers(0, 255))]) + intact[position + 1 :]
    changed = changed[: data.draw(st.integers(61, len(intact)))]
    _, error = agreed(columns, lambda form: decoded(form, changed))
    assert error or len(changed) == len(intact)


@given(st.lists(FIELDS, min_size=1, max_size=20), st.integers(95, 125), st.integers(95, 125))
def test_both_forms_encode_and_decode_a_span(records, start, stop) -> None:
    data = encode_batch(records, Compression.NONE)
    indexes = list(range(len(records)))
    encoded = agreed(columns, lambda form: form.encode_records(columns_of(records), indexes))
    assert encoded[0] == data[61:]
    (*fields, offsets), error = agreed(
        columns, lambda form: decoded(form, data, range(start, stop))
    )
    assert offsets == [offset for offset in range(start, stop) if offset - 100 in indexes]
    assert ([*zip(*fields, strict=True)], error) == ([records[at - 100] for at in offsets], None)


EXTREME_TIMES = [-(2**63) - 1, -(2**63), -1, 0, 2**62, 2**63 - 1, 2**63]


@pytest.mark.parametrize("times", [*product(EXTREME_TIMES, repeat=2)])
def test_extreme_timestamps_round_trip_or_are_refused(times):
    records = [RecordFields(time, None, None, ()) for time in times]
    encode = partial(agreed, columns, lambda form: form.encode_records(columns_of(records), [0, 1]))
    if all(-(2**63) <= number < 2**63 for number in (*times, times[1] - times[0])):
        assert encode()[1:] == (times[0], max(times))
        assert [
            fields for _, fields in decode_batch(encode_batch(records, Compression.NONE))
        ] == records
    else:
        with pytest.raises(InvalidRequest, match="timestamp"):
            encode()


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        (varint(-2) + varint(-7) + varint(0), (None, None, ())),
        (varint(-1) * 2 + varint(-3), (None, None, ())),
        (varint(-1) * 2 + varint(1) + varint(-1) + varint(-2), (None, None, (("", None),))),
        (varint(1) + b"k" + varint(-1) + varint(0) + b"spare", (b"k", None, ())),
    ],
)
def test_flawed_records_of_early_versions_are_read(fields, expected):
    body = bytes(3) + fields
    data = with_header((varint(len(body)) + body) * 2, 2, 0, (5, 5), NO_PRODUCER)
    assert [record.fields for record in decode_batch(data)] == [(5, *expected)] * 2
    assert agreed(columns, lambda form: decoded(form, data))[1] is None


def test_records_before_a_malformed_one_are_read():
    data = encode_batch([RecordFields(0, None, b"%d" % n, ()) for n in range(3)], Compression.NONE)
    records = decode_batch(data[:-1])
    assert [next(records).fields.value for _ in range(2)] == [b"0", b"1"]
    with pytest.raises(InvalidRequest, match="does not fit its batch"):
        next(records)


@pytest.mark.parametrize("compression", [Compression.NONE, Compression.ZSTD])
def test_finder_selects_records_with_a_position_or_a_possible_schema_id(compression):
    contents = [
        (None, b"hay"),
        (b"needle", b"needle"),
        (b"\0", b""),
        (b"", b"\0"),
        (None, b"a needle"),
    ]
    data = encode_batch(
        [RecordFields(0, *pair, ()) for pair in [*contents, (b"", None)]], compression
    )

    def find(records):
        return [match.start() for match in re.finditer(b"needle", records)]

    result, _ = agreed(columns, lambda form: decoded(form, data, ALL_OFFSETS, find))
    assert result[-1] == [101, 102, 103, 104]


@given(st.lists(st.integers(0, 12)), st.integers(0, 20), st.integers(1, 4))
def test_runs_are_as_long_as_their_limits_allow(sizes, bytes_max, count_max):
    indexes = list(range(len(sizes)))[::-1]
    sized_runs = agreed(columns, lambda form: form.cut(indexes, sizes, bytes_max, count_max))
    runs = [run for run, _ in sized_runs]
    assert all(total == sum(sizes[index] for index in run) for run, total in sized_runs)

    def fits(run):
        return len(run) <= count_max and sum(sizes[index] for index in run) <= bytes_max

    assert [index for run in runs for index in run] == indexes
    assert all(fits(run) or len(run) == 1 for run in runs)
    assert not any(fits([*run, following[0]]) for run, following in pairwise(runs))
