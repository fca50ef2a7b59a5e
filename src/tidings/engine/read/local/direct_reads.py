"""Reads batches from a store that needs no cache, with one call for many batches."""

from operator import attrgetter
from typing import Final

from tidings.compiled import IS_COMPILED
from tidings.core.entry import InBlob
from tidings.core.pages import IndexEntry, end_within
from tidings.engine.read.batches import RecordBatch
from tidings.engine.read.record_bytes import IsIntact, verify_batches
from tidings.engine.settings import MIB
from tidings.ports import BlobSpan, ScatteredBlobStore

CALL_BYTES_MAX: Final = MIB
"""The maximum size of the batches that share a call, and are verified in one step."""

_timestamp_of = attrgetter("max_timestamp_ms")


async def read_directly(
    store: ScatteredBlobStore,
    index: list[IndexEntry],
    is_intact: IsIntact | None,
    *,
    joins: bool,
    is_dense: bool,
) -> tuple[list[RecordBatch], list[IndexEntry]]:
    """Return the leading batches that can be read from blobs, and the remaining index entries.

    `is_dense` means that the offsets of the batches are known to have no gaps.

    Raises:
        Unavailable: The store did not respond.
        Corrupt: A batch is damaged, or was deleted during the read.
    """
    batches: list[RecordBatch] = []
    while index:
        locations: list[InBlob] = []
        for entry in index[: end_within(index, 0, CALL_BYTES_MAX)]:
            if type(where := entry.where) is not InBlob:
                break
            locations.append(where)
        if not locations or (data := await store.get_ranges(_spans_of(locations))) is None:
            break
        verify_batches(data, locations, is_intact)
        batches += _batches_in(
            data, index[: len(locations)], joins=joins and IS_COMPILED, is_dense=is_dense
        )
        index = index[len(locations) :]
    return batches, index


def _spans_of(locations: list[InBlob]) -> list[BlobSpan]:
    """Return a span for each run of adjacent locations."""
    spans: list[BlobSpan] = []
    name, start = locations[0].name, locations[0].position
    end = start
    for where in locations:
        if where.position != end or where.name != name:
            spans.append((name, start, end - start))
            name, start = where.name, where.position
        end = where.position + where.size_bytes
    spans.append((name, start, end - start))
    return spans


def _batches_in(
    data: bytes, index: list[IndexEntry], *, joins: bool, is_dense: bool
) -> list[RecordBatch]:
    """Split the bytes of index entries into batches; with `joins`, only at gaps in the offsets."""
    first, last = index[0], index[-1]
    if joins and is_dense:
        highest_ms = max(map(_timestamp_of, index))
        return [
            RecordBatch(first.base_offset, last.last_offset, last.appended_ms, data, highest_ms)
        ]
    batches: list[RecordBatch] = []
    view, start, end = memoryview(data), 0, 0
    base, highest_ms = first.base_offset, first.max_timestamp_ms
    for entry, following in zip(index, [*index[1:], None], strict=True):
        end += entry.where.size_bytes
        if entry.max_timestamp_ms > highest_ms:  # noqa: PLR1730 -- `max` is a slow call
            highest_ms = entry.max_timestamp_ms
        if joins and following and following.base_offset == entry.last_offset + 1:
            continue
        # A response sets the offsets in a whole buffer without copying it.
        part = data if joins and end - start == len(data) else view[start:end].tobytes()
        batches.append(RecordBatch(base, entry.last_offset, entry.appended_ms, part, highest_ms))
        if following:
            start, base, highest_ms = end, following.base_offset, following.max_timestamp_ms
    return batches
