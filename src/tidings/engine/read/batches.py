"""The position at which a read begins, and the batches that it returns."""

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from tidings.compiled import IS_COMPILED
from tidings.core.pages import IndexEntry, InEntry, size_of
from tidings.engine.read.joining import COPIED_BYTES_MAX, JOURNAL_ENTRIES_MIN
from tidings.types import Offset, TopicPartition


class Position(NamedTuple):
    """Where a partition is read next, and how much of it."""

    name: TopicPartition
    offset: Offset
    size_bytes_max: int


class RecordBatch(msgspec.Struct, frozen=True, gc=False):
    """A record batch as it was appended."""

    base_offset: Offset
    last_offset: Offset
    appended_ms: int
    """The append time by the publisher's wall clock, in milliseconds since the Unix epoch."""
    data: bytes
    max_timestamp_ms: int = -1
    """The highest record timestamp in the batch."""


def batches_of(
    index: Sequence[IndexEntry], read: Sequence[bytes], *, joins: bool = False
) -> list[RecordBatch]:
    """Pair consecutive index entries with their bytes.

    With `joins`, many small batches from the journal become one item. Batches in a blob are joined
    before they are read, but batches in the journal can be joined only afterwards.
    """
    if len(index) == 1:
        # The common case for consumers that keep up.
        (one,), (data,) = index, read
        return [
            RecordBatch(
                one.base_offset, one.last_offset, one.appended_ms, data, one.max_timestamp_ms
            )
        ]
    if joins and len(index) >= JOURNAL_ENTRIES_MIN and type(index[-1].where) is InEntry:
        # From there on, the offsets have no gaps (P2).
        first = next(number for number, entry in enumerate(index) if type(entry.where) is InEntry)
        run, last = index[first:], index[-1]
        if IS_COMPILED and size_of(run) <= COPIED_BYTES_MAX * len(run):
            data, highest_ms = b"".join(read[first:]), max([one.max_timestamp_ms for one in run])
            return [
                *batches_of(index[:first], read[:first]),
                RecordBatch(
                    run[0].base_offset, last.last_offset, last.appended_ms, data, highest_ms
                ),
            ]
    return [
        RecordBatch(
            entry.base_offset,
            entry.last_offset,
            entry.appended_ms,
            data,
            entry.max_timestamp_ms,
        )
        for entry, data in zip(index, read, strict=True)
    ]


def size_of_batches(batches: Sequence[RecordBatch]) -> int:
    """Return the total size of batches."""
    return sum([len(batch.data) for batch in batches])
