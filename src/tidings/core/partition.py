"""One partition: its dense offsets, and the part of its index that is in memory.

A partition holds no record bytes. Those stay where they were first stored, in a journal entry or a
blob, among the batches of other partitions. Appending a batch only adds an *index entry* with its
offsets, its size, its timestamp and that location. So one write to the store can serve thousands of
partitions, and an idle partition costs no file and no write.

The index would grow with the log, so only its tail is kept here. Older entries move to index pages
in the blob store (`core.pages`), and the partition keeps a few references to them. Consumers near
the end are served from memory, and the others pay a few page reads.

    log start          start_offset                              end_offset
    ├─ in pages only ──┼─ durable ──┼─ sealed ──┼─ in the open page ─┤
                       └──────────────── in memory ──────────────────┘

The *end offset* is the next one to assign; since a record is readable as soon as it has one, it is
the high watermark too. An index entry is *sealed* once it is part of an index page, *durable* once
that page is known to be in the blob store, and *pruned* once it is dropped from memory.

    P1  offsets are assigned densely: a batch's base offset is the end offset before it. Only
        compaction removes records, and the others keep their offsets;
    P2  the entries in memory cover start_offset … end_offset without a gap;
    P3  an entry is pruned only when durable: everything below start_offset is in pages, or in
        extents (`core.extents`);
    P4  offsets, end bytes and highest timestamps of entries never decrease; nor does the log start
        offset, which is never beyond the end.
"""

import sys
from bisect import bisect_left
from collections import deque
from collections.abc import Sequence
from typing import Any

from tidings.core.entry import NO_CHECKSUM, InBlob
from tidings.core.extents import Extent, end_of
from tidings.core.isolation import Isolation
from tidings.core.pages import (
    IndexEntry,
    IndexPredicate,
    InEntry,
    Section,
    Spine,
    covers,
    drop_trees,
    last_offset_of,
    push_section,
)
from tidings.core.producers import Producers
from tidings.crc import crc32c
from tidings.types import Offset, Slot

START = Offset(0)
"""The first offset of every partition."""


def in_entry(slot: Slot, submission: int, position: int, data: bytes, history: str) -> InEntry:
    """Return the location of inline bytes. They get a checksum if the state has a `history`."""
    checksum = crc32c(data) if history else NO_CHECKSUM
    return InEntry(slot, submission, position, len(data), checksum)


class Partition:
    """The state of one partition."""

    # There may be 100,000 partitions.
    __slots__ = (
        "_sealed",
        "_sealed_offset",
        "collected_offset",
        "durable_offset",
        "encoded",
        "end_bytes",
        "end_offset",
        "entries",
        "extents",
        "highest_ms",
        "isolation",
        "log_start_offset",
        "producers",
        "spine",
        "start_bytes",
    )

    def __init__(
        self,
        end_offset: Offset = START,
        spine: Spine = (),
        producers: Producers | None = None,
        isolation: Isolation | None = None,
        *,
        extents: tuple[Extent, ...] = (),
        collected_offset: Offset = START,
    ) -> None:
        # The next offset to assign, and the record bytes and highest timestamp before it.
        self.end_offset = end_offset
        self.end_bytes = spine[0].end_bytes if spine else 0
        self.highest_ms = spine[0].highest_ms if spine else 0
        # The first readable offset, and the record bytes before its batch. They only increase.
        self.log_start_offset = START
        self.start_bytes = 0
        # Sections below this offset are released; see `tidings.core.collection`.
        self.collected_offset = collected_offset
        # The locations of the records that survived compaction.
        self.extents = extents
        # Index entries in memory, ascending. Appended by `append`, dropped by `prune`.
        self.entries: list[IndexEntry] = []
        # The trees of sealed sections.
        self.spine = spine
        self.producers = producers or Producers()
        self.isolation = isolation or Isolation()
        # All records below this offset are in durable pages.
        self.durable_offset = end_offset
        # The end of the newest section. All records below it are in pages, or are compacted.
        self._sealed_offset = Offset(spine[0].last_offset + 1) if spine else collected_offset
        # (page, offset where its section ends) of the sections not yet durable.
        self._sealed: deque[tuple[int, Offset]] = deque()
        # This partition's encoded checkpoint state, in pieces, unless it has changed since.
        self.encoded: Sequence[bytes] | None = None

    @property
    def start_offset(self) -> Offset:
        """The first offset that the index in memory covers."""
        return self.entries[0].base_offset if self.entries else self.end_offset

    @property
    def _end_in_memory(self) -> int:
        return _end_of(self.entries) if self.entries else self.end_offset

    @property
    def sealed_offset(self) -> Offset:
        """The end offset of the newest sealed section, whether or not it is durable."""
        return self._sealed_offset

    @property
    def compacted_offset(self) -> Offset:
        """The remaining records below this offset are in extents."""
        return end_of(self.extents)

    @property
    def dead_offset(self) -> Offset:
        """Sections that lie entirely below this offset are never read again."""
        return min(max(self.log_start_offset, self.compacted_offset), self._sealed_offset)

    def release(self, to_offset: Offset) -> None:
        """Drop the trees whose sections are all released."""
        assert self.collected_offset <= to_offset <= self.dead_offset, f"E2: {to_offset} is alive"
        self.encoded = None
        self.collected_offset = to_offset
        self.spine = drop_trees(self.spine, to_offset)

    @property
    def stable_offset(self) -> Offset:
        """The last stable offset: no record below it belongs to an open transaction."""
        if not self.isolation.open_since:
            return self.end_offset
        return max(self.isolation.stable_offset(self.end_offset), self.log_start_offset)

    @property
    def size_bytes(self) -> int:
        """The total size of the readable batches."""
        return self.end_bytes - self.start_bytes

    def append(
        self, record_count: int, appended_ms: int, where: InEntry | InBlob, timestamp_ms: int = -1
    ) -> Offset:
        """Assign the next offsets to a batch, and return its base offset."""
        base, entries = self.end_offset, self.entries
        assert not entries or _end_of(entries) == base, f"P2: {base} leaves a gap"
        if timestamp_ms < 0:
            timestamp_ms = appended_ms
        if timestamp_ms > self.highest_ms:  # noqa: PLR1730 -- `max` takes much longer
            self.highest_ms = timestamp_ms
        self.encoded = None
        # Every batch passes here, and a call of `Offset` takes as long as ten other steps.
        end: Any = base + record_count
        self.end_offset = end
        self.end_bytes = end_bytes = self.end_bytes + where.size_bytes
        entries.append(
            IndexEntry(base, end - 1, appended_ms, where, timestamp_ms, self.highest_ms, end_bytes)
        )
        return base

    def delete_records(self, before_offset: Offset, before_bytes: int) -> None:
        """Move the log start offset forward, to the end offset at most."""
        assert before_offset <= self.end_offset, f"P4: {before_offset} is beyond the end"
        if before_offset > self.log_start_offset:
            self.encoded = None
            self.log_start_offset = before_offset
            self.start_bytes = max(self.start_bytes, min(before_bytes, self.end_bytes))

    def compact(self, extents: tuple[Extent, ...]) -> int:
        """Replace the extents, and return the number of index entries that this frees."""
        assert end_of(extents) <= self.stable_offset, f"P5: {extents} go beyond what is decided"
        self.encoded = None
        self.extents = extents
        self.start_bytes = max(self.start_bytes, extents[0].end_bytes - extents[0].size_bytes)
        self.isolation.forget(self.compacted_offset)
        return self._drop(self.compacted_offset)

    def drop_dead_extents(self) -> tuple[Extent, ...]:
        """Forget the extents below the log start offset, and return them."""
        count = bisect_left(self.extents, self.log_start_offset, key=last_offset_of)
        dead, self.extents = self.extents[:count], self.extents[count:]
        return dead

    def _add(self, entry: IndexEntry) -> None:
        assert not self.entries or _end_of(self.entries) == entry.base_offset, (
            f"P2: {entry} does not follow offset {_end_of(self.entries)}"
        )
        self.entries.append(entry)

    def seal(self, page: int) -> Section | None:
        """Build this page's section from the entries since the previous section.

        Return None if all of them have been compacted.
        """
        assert self.end_offset > self._sealed_offset, f"P2: page {page} would hold an empty section"
        self.encoded = None
        unsealed = self.locate(covers(self._sealed_offset), len(self.entries))
        if not unsealed:
            return None
        self.spine, section = push_section(self.spine, page, unsealed)
        self._sealed_offset = self.end_offset
        self._sealed.append((page, self.end_offset))
        return section

    def restore(self, page: int, section: Section) -> int:
        """Reload a section that was sealed but not yet durable at a checkpoint.

        Return the number of entries added to memory.
        """
        before = len(self.entries)
        needed = _from(section.entries, self.compacted_offset)
        if needed and self._end_in_memory < needed[0].base_offset <= self.log_start_offset:
            # The gap held compacted records, all of which have since been deleted.
            self.entries.clear()
        if not self.entries:
            self.durable_offset = section.entries[0].base_offset
        for entry in needed:
            self._add(entry)
        self._sealed.append((page, _end_of(section.entries)))
        return len(self.entries) - before

    def mark_durable(self, page: int, entries: Sequence[IndexEntry] = ()) -> None:
        """Record that all pages up to this one are durable, and the new locations of batches."""
        while self._sealed and self._sealed[0][0] <= page:
            self.durable_offset = self._sealed.popleft()[1]
        # The earlier entries were compacted meanwhile.
        entries = _from(entries, self.start_offset)
        if entries:
            start = bisect_left(self.entries, entries[0].last_offset, key=last_offset_of)
            end = start + len(entries)
            assert self.entries[start].base_offset == entries[0].base_offset, (
                "T1: other batches are moved"
            )
            assert self.entries[end - 1].last_offset + 1 == _end_of(entries), (
                "T1: other batches are moved"
            )
            self.entries[start:end] = entries

    def prune(self, below: Offset, count_max: int = sys.maxsize) -> int:
        """Drop the oldest durable entries that lie entirely below an offset; return how many."""
        if count_max < len(self.entries):
            below = min(below, self.entries[count_max].base_offset)
        return self._drop(min(below, self.durable_offset))

    def _drop(self, below: Offset) -> int:
        count = bisect_left(self.entries, below, key=last_offset_of)
        del self.entries[:count]
        return count

    def locate(self, reaches: IndexPredicate, count_max: int) -> list[IndexEntry]:
        """Return the entries in memory, starting with the first match."""
        position = bisect_left(self.entries, 1, key=reaches)
        return self.entries[position : position + count_max]


def _end_of(entries: Sequence[IndexEntry]) -> Offset:
    end: Any = entries[len(entries) - 1].last_offset + 1  # Compiled code has no negative indexes.
    return end  # type: ignore[no-any-return] # see `Partition.append`


def _from(entries: Sequence[IndexEntry], offset: Offset) -> Sequence[IndexEntry]:
    """Return the entries, starting with the one that contains `offset`."""
    return entries[bisect_left(entries, offset, key=last_offset_of) :]
