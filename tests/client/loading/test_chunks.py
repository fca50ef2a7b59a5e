"""Similar records and spooled chunks stand for the same records as a list does."""

import io
from itertools import chain, count

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from tidings.client.loading.outgoing import (
    Outgoing,
    SimilarRecords,
    Survey,
    columns_to_send,
    gathered,
    plain_chunks,
    readdressed,
    samples,
)
from tidings.client.loading.source_offsets import Source
from tidings.client.loading.spool import Spool
from tidings.protocol.batches.headers import name_of

CONTENTS = st.sampled_from([None, b"", b"a", b"bb"])


def traits(record):
    return record.key is None, record.key == b"", record.value is None


@given(st.lists(st.tuples(CONTENTS, CONTENTS), min_size=1, max_size=4))
def test_chunk_of_columns_equals_its_records(pairs):
    records = [Outgoing(number, *pair) for number, pair in enumerate(pairs, 3)]
    (chunk,) = plain_chunks(range(3, 3 + len(pairs)), *map(list, zip(*pairs, strict=True)))
    assert list(chunk) == records
    assert {*map(traits, samples(chunk))} == {*map(traits, records)}
    assert vars(Survey(chunk)) == vars(Survey(records))

    def address(record):
        return replace(record, headers=[("h", b"v")], partition=2)

    expected = columns_to_send([*map(address, records)], 77)
    assert columns_to_send(readdressed(chunk, address), 77) == expected


CHUNKS = [
    SimilarRecords(range(1, 3), [None, None], [b"a", b""]),
    [Outgoing(4, b"k", None, [("h", None)], -5, 3, Source("orders", 3, 2**62, 9))],
]


def test_spool_returns_its_chunks_from_any_position():
    spool = Spool(io.BytesIO(), 10**6)
    for number, chunk in enumerate(CHUNKS):
        spool.add(chunk, (number, 7))
    for first in (0, 1, 0):
        replayed = [(columns_to_send(chunk, 0), counts) for chunk, counts in spool.chunks(first)]
        assert replayed == [(columns_to_send(CHUNKS[n], 0), (n, 7)) for n in range(first, 2)]
    assert next(spool.chunks(1))[0][0].source == CHUNKS[1][0].source


class FullDisk(io.BytesIO):
    def write(self, data):
        return super().write(data[:-1])


@pytest.mark.parametrize(
    ("file", "record"),
    [
        (FullDisk, Outgoing(1, None, b"v")),
        (io.BytesIO, Outgoing(1, None, bytes(200))),
        (io.BytesIO, Outgoing(1, None, b"v", [(name_of(b"\xff"), None)])),
        (io.BytesIO, Outgoing(1, None, b"v", partition=2**70)),
    ],
    ids=["full disk", "limit", "binary header name", "huge number"],
)
def test_spool_gives_up_on_what_it_cannot_keep(file, record):
    spool = Spool(file(), 100)
    spool.add([record], ())
    spool.add(CHUNKS[0], ())
    assert not spool.is_intact


@given(st.lists(st.lists(st.tuples(CONTENTS, CONTENTS), min_size=1, max_size=2), max_size=5))
def test_gathered_chunks_have_the_same_records_and_true_samples(runs):
    numbers = count(1)
    chunks = [
        chunk
        for pairs in runs
        for chunk in plain_chunks(
            [next(numbers) for _ in pairs], *map(list, zip(*pairs, strict=True))
        )
    ]
    joined = list(gathered(chunks, partition_count=1))
    assert [*chain(*joined)] == [*chain(*chunks)]
    for chunk in joined:
        assert {*map(traits, samples(chunk))} == {*map(traits, chunk)}


@pytest.mark.parametrize(
    ("key", "partition_count", "sizes"),
    [
        (b"k", 1, [100] * 25),
        (b"k", 10, [1000, 1000, 500]),
        (b"k", 99, [2000, 500]),
        (None, 99, [100] * 25),
    ],
)
def test_keyed_chunks_grow_with_the_partitions_up_to_a_limit(key, partition_count, sizes):
    chunks = [SimilarRecords(range(100), [key] * 100, [b"v"] * 100)] * 25
    assert [len(chunk) for chunk in gathered(chunks, partition_count)] == sizes


def test_keyed_chunks_are_joined_in_pairs_even_for_few_partitions():
    chunks = [SimilarRecords(range(500), [b"k"] * 500, [b"v"] * 500)] * 3
    assert [len(chunk) for chunk in gathered(chunks, 2)] == [1000, 500]
