"""Extents: the prefix of a partition that was compacted, or gathered from sparse pages.

Kafka compacts a partition by copying its segment files. Here a partition has no files: it shares
blobs and pages with all others, and every node derives the same pages, so they cannot be edited.
Instead, compaction takes over the oldest part of the partition, and copies the surviving records
out of the shared blobs. One operation then switches all nodes to the copy. It names what it
replaces, like a compare-and-swap, so several nodes may compact at once, and any may die halfway.

Each extent is one blob with the remaining batches between two offsets, followed by an index page
with one section that locates them. Batches keep their offsets, so there may be gaps between them.

    offset 0          compacted_offset                          end_offset
    ├─ extent ─┼─ extent ─┼─ index pages and memory, every record ─┤

Compaction merges adjacent extents into one. If they are the last extents, it may also add the
records that follow them. Sections of pages below the compacted offset are released like those of
deleted records; see `collection`.

    P5  extents cover a partition up to its compacted offset, each starting where the previous one
        ends;
    P6  an extent replaces only the data it was built from, so a stale extent has no effect;
    P7  below the compacted offset there is no record of an aborted transaction.
"""

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, takewhile

import msgspec

from tidings.core.entry import InBlob
from tidings.core.pages import (
    OWN_BLOB,
    IndexEntry,
    IndexPredicate,
    Page,
    PageSection,
    Section,
    encode_page_in_steps,
)
from tidings.core.steps import ENTRIES_PER_STEP, Steps
from tidings.crc import crc32c
from tidings.types import Offset, Slot, TopicPartition

GATHERED = ".gathered"
"""The origin suffix of a blob whose extent was gathered without compaction."""


class Extent(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The batches that survived compaction, from the end of the previous extent up to an offset."""

    document: InBlob
    """The location of the index page. All bytes before it in the blob are record bytes."""
    last_offset: Offset
    highest_ms: int
    """The highest timestamp of the records in this extent and all before it."""
    end_bytes: int
    """The partition's byte position at the end of the extent.

    Dropped records are counted at the very start of the partition, so the difference between two
    positions is the number of readable bytes.
    """

    @property
    def size_bytes(self) -> int:
        """The size of its record bytes."""
        return self.document.position

    @property
    def is_compacted(self) -> bool:
        """Whether the extent was compacted. If not, it still has all its original records."""
        origin, _, _ = self.document.name.rpartition("/")
        return not origin.endswith(GATHERED)


def end_of(extents: Sequence[Extent]) -> Offset:
    """Return the end offset of the extents at the beginning of a partition."""
    return Offset(extents[-1].last_offset + 1 if extents else 0)


def compacted_part(extents: Sequence[Extent]) -> Sequence[Extent]:
    """Return the leading compacted extents, stopping at the first uncompacted one."""
    return list(takewhile(lambda extent: extent.is_compacted, extents))


def begin_before(extents: Sequence[Extent], offset: Offset) -> Offset:
    """Return the start of the extent that contains `offset`, or `offset` if there is none."""
    index = bisect_left(extents, offset, key=lambda extent: extent.last_offset)
    return end_of(extents[:index]) if index < len(extents) else offset


def put_extent(
    extents: tuple[Extent, ...], new: Extent, from_offset: Offset, former: Sequence[str]
) -> tuple[Extent, ...] | None:
    """Return the extents with a new one inserted, or None if the new extent is stale (P6).

    Args:
        extents: The partition's current extents.
        new: The extent to insert.
        from_offset: The start offset of the new extent.
        former: The blobs of the extents that it replaces.
    """
    begins = [Offset(0), *(Offset(each.last_offset + 1) for each in extents)]
    first = bisect_left(begins, from_offset)
    after = first + len(former)
    if first == len(begins) or begins[first] != from_offset or after > len(extents):
        return None
    if [each.document.name for each in extents[first:after]] != list(former):
        return None
    end_offset = new.last_offset + 1
    if end_offset < begins[after] or (end_offset > begins[after] and after < len(extents)):
        return None
    return _counted((*extents[:first], new, *extents[after:]))


def _counted(extents: tuple[Extent, ...]) -> tuple[Extent, ...]:
    """Recompute each extent's `end_bytes`, counting back from the end of the last extent."""
    sizes = [extent.size_bytes for extent in reversed(extents[1:])]
    ends = accumulate(sizes, lambda end, size: end - size, initial=extents[-1].end_bytes)
    return tuple(
        msgspec.structs.replace(extent, end_bytes=end)
        for extent, end in zip(extents, reversed(list(ends)), strict=True)
    )


def encode_extent(name: TopicPartition, entries: list[IndexEntry]) -> Steps[bytes]:
    """Encode the index page of an extent, whose batches are contiguous from the start of its blob.

    The `end_bytes` of the entries are relative to the start of the blob.
    """
    section = PageSection(name, Section(entries, None, None))
    return encode_page_in_steps(Page(EXTENT_PAGE, Slot(0), [section], []))


EXTENT_PAGE = -1
"""The page number used for an extent's index page."""


def place_in_extent(position: int, data: bytes) -> InBlob:
    """Return the location of a batch, as an extent's index entry stores it."""
    return InBlob(OWN_BLOB, position, len(data), crc32c(data))


def find_in_extent(
    section: Section, extent: Extent, reaches: IndexPredicate, count_max: int
) -> Steps[list[IndexEntry]]:
    """Return an extent's index entries, starting at the first match, with locations resolved."""
    start_bytes = extent.end_bytes - extent.size_bytes

    def meant(entry: IndexEntry) -> IndexEntry:
        where = entry.where
        assert isinstance(where, InBlob), f"P5: {extent} names {where}"
        return IndexEntry(
            entry.base_offset,
            entry.last_offset,
            entry.appended_ms,
            InBlob(extent.document.name, where.position, where.size_bytes, where.checksum),
            entry.max_timestamp_ms,
            entry.highest_ms,
            start_bytes + entry.end_bytes,
        )

    first = bisect_left(section.entries, 1, key=lambda entry: reaches(meant(entry)))
    end = min(first + count_max, len(section.entries))
    entries: list[IndexEntry] = []
    for start in range(first, end, ENTRIES_PER_STEP):
        if entries:
            yield
        entries += map(meant, section.entries[start : min(start + ENTRIES_PER_STEP, end)])
    return entries
