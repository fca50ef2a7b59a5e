"""Extents: the beginning of a partition that was compacted, or gathered from sparse pages.

Each extent is one blob with the remaining batches between two offsets, followed by an index page
with one section that says where they are. Batches keep their offsets, so there are offsets without
records between them.

    offset 0          compacted_offset                          end_offset
    ├─ extent ─┼─ extent ─┼─ index pages and memory, every record ─┤

Compaction replaces some adjacent extents by one, or the last ones and some records after them.
Sections of pages below the compacted offset are released like those of deleted records; see
`collection`.

    P5  extents cover a partition up to its compacted offset, each from where the one before ends;
    P6  an extent replaces only what it was made from, so one that comes too late changes nothing;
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
    Page,
    PageSection,
    Reaches,
    Section,
    encode_page,
)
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
    """The partition's byte count at the end of the extent. Dropped records count as if they had
    been at the very start, so the difference between two positions is the readable bytes.
    """

    @property
    def size_bytes(self) -> int:
        """The size of its record bytes."""
        return self.document.position

    @property
    def is_compacted(self) -> bool:
        """Whether compaction produced it. Otherwise it still has all original records."""
        origin, _, _ = self.document.name.rpartition("/")
        return not origin.endswith(GATHERED)


def end_of(extents: Sequence[Extent]) -> Offset:
    """Return the end offset of the extents at the beginning of a partition."""
    return Offset(extents[-1].last_offset + 1 if extents else 0)


def compacted_part(extents: Sequence[Extent]) -> Sequence[Extent]:
    """Return the first extents, up to the first that was not compacted."""
    return list(takewhile(lambda extent: extent.is_compacted, extents))


def begin_before(extents: Sequence[Extent], offset: Offset) -> Offset:
    """Return the start of the extent that holds `offset`, or `offset` if no extent does."""
    place = bisect_left(extents, offset, key=lambda extent: extent.last_offset)
    return end_of(extents[:place]) if place < len(extents) else offset


def put_extent(
    extents: tuple[Extent, ...], new: Extent, from_offset: Offset, former: Sequence[str]
) -> tuple[Extent, ...] | None:
    """Return the extents after inserting a new one; None if it was made from other extents (P6).

    Args:
        extents: Those of a partition.
        new: The extent to insert.
        from_offset: Where it begins.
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
    """Return extents whose bytes are counted back from the end of the last one."""
    sizes = [extent.size_bytes for extent in reversed(extents[1:])]
    ends = accumulate(sizes, lambda end, size: end - size, initial=extents[-1].end_bytes)
    return tuple(
        msgspec.structs.replace(extent, end_bytes=end)
        for extent, end in zip(extents, reversed(list(ends)), strict=True)
    )


def encode_extent(name: TopicPartition, entries: list[IndexEntry]) -> bytes:
    """Return the index page of an extent; its batches lie side by side from where its blob begins.

    In it, `end_bytes` are counted from there.
    """
    section = PageSection(name, Section(entries, None, None))
    return encode_page(Page(EXTENT_PAGE, Slot(0), [section], []))


EXTENT_PAGE = -1
"""The page number used for an extent's index page."""


def place_in_extent(position: int, size_bytes: int) -> InBlob:
    """Return the location of a batch, as an extent's index entry stores it."""
    return InBlob(OWN_BLOB, position, size_bytes)


def find_in_extent(
    section: Section, extent: Extent, reaches: Reaches, count_max: int
) -> list[IndexEntry]:
    """Return an extent's index entries from the first match on, with resolved locations."""
    start_bytes = extent.end_bytes - extent.size_bytes

    def meant(entry: IndexEntry) -> IndexEntry:
        where = entry.where
        assert isinstance(where, InBlob), f"P5: {extent} names {where}"
        return IndexEntry(
            entry.base_offset,
            entry.last_offset,
            entry.appended_ms,
            InBlob(extent.document.name, where.position, where.size_bytes),
            entry.max_timestamp_ms,
            entry.highest_ms,
            start_bytes + entry.end_bytes,
        )

    first = bisect_left(section.entries, 1, key=lambda entry: reaches(meant(entry)))
    return [meant(entry) for entry in section.entries[first : first + count_max]]
