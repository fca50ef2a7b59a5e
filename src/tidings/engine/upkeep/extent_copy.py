"""Builds the operation that stores an extent, and purges a partition's first extent.

The fold drops an extent only when all its records are deleted. A purged extent covers the same
offsets, and is written through a lane of the same kind, so it stays compacted or gathered.
"""

from bisect import bisect_left
from collections.abc import Sequence
from typing import NamedTuple

from tidings.core.entry import CompactRecords, InBlob, Inline
from tidings.core.extents import (
    GATHERED,
    Extent,
    encode_extent,
    find_in_extent,
    place_in_extent,
    put_extent,
)
from tidings.core.pages import OWN_BLOB, IndexEntry, covers, last_offset_of, stored_size
from tidings.core.partition import START
from tidings.core.state import State
from tidings.core.steps import ENTRIES_PER_STEP, Steps, release
from tidings.crc import crc32c
from tidings.engine.journal import Journal
from tidings.engine.read.reader import Reader
from tidings.engine.upkeep.batch_format import BatchFormat
from tidings.engine.upkeep.copier import COPIED, Copier, Copy
from tidings.engine.upkeep.findings import Findings, Horizons
from tidings.engine.upkeep.free_space import FreeSpace, Gain, yield_min
from tidings.engine.upkeep.jobs import Outcome, ReclaimExtent, Report
from tidings.pacing import with_pauses
from tidings.types import Offset, TopicPartition


class NewExtent(NamedTuple):
    """The contents of an extent, and what it replaces; see `CompactRecords`."""

    name: TopicPartition
    topic_id: bytes
    from_offset: Offset
    to_offset: Offset
    former: list[str]
    entries: Sequence[IndexEntry]
    """Their locations and byte positions are ignored."""
    batches: Sequence[bytes]
    highest_ms: int
    end_bytes: int

    def operation(
        self, state: State, batch_format: BatchFormat | None
    ) -> Steps[CompactRecords | None]:
        """Return the operation without the records that are deleted by now; None if stale (V9)."""
        topic, partition = state.topics.get(self.name.topic), state.partitions.get(self.name)
        if topic is None or partition is None or topic.topic_id != self.topic_id:
            return None
        start = partition.log_start_offset
        outline = Extent(InBlob(OWN_BLOB, 0, 0), Offset(self.to_offset - 1), 0, 0)
        is_current = put_extent(partition.extents, outline, self.from_offset, self.former)
        if start >= self.to_offset or not is_current:
            return None
        first = bisect_left(self.entries, start, key=last_offset_of)
        # A section cannot be empty. So if only a gap is left, the last batch stays, emptied.
        first = min(first, len(self.entries) - 1)
        entries, batches = self.entries[first:], list(self.batches[first:])
        batches[0] = _without_deleted(entries[0], batches[0], start, batch_format) or batches[0]
        placed = yield from _placed(entries, batches)
        document = yield from encode_extent(self.name, placed)
        size_bytes = placed[-1].end_bytes
        yield from release(placed)
        return CompactRecords(
            self.name,
            self.topic_id,
            self.from_offset,
            self.to_offset,
            self.former,
            Inline(b"".join([*batches, document])),
            size_bytes,
            self.highest_ms,
            self.end_bytes,
            crc32c(document),
        )


def _without_deleted(
    entry: IndexEntry, data: bytes, start: Offset, batch_format: BatchFormat | None
) -> bytes | None:
    """Return a batch without its records below `start`; None if it cannot be decoded."""
    if start <= entry.base_offset:
        return data
    return batch_format.without_first(data, start - entry.base_offset) if batch_format else None


def _placed(entries: Sequence[IndexEntry], batches: Sequence[bytes]) -> Steps[list[IndexEntry]]:
    placed: list[IndexEntry] = []
    position = 0
    for entry, data in zip(entries, batches, strict=True):
        where = place_in_extent(position, data)
        position += len(data)
        placed.append(
            IndexEntry(
                entry.base_offset,
                entry.last_offset,
                entry.appended_ms,
                where,
                entry.max_timestamp_ms,
                entry.highest_ms,
                position,
            )
        )
        if len(placed) % ENTRIES_PER_STEP == 0:
            yield
    return placed


class ExtentPurger:
    """Removes the records below a partition's log start offset from its first extent.

    Its methods raise `Unavailable`, `Indeterminate` or `Corrupt` if a store fails, or if the extent
    is replaced meanwhile.
    """

    def __init__(
        self, journal: Journal, reader: Reader, copier: Copier, batch_format: BatchFormat | None
    ) -> None:
        self._journal = journal
        self._reader = reader
        self._copier = copier
        self._format = batch_format

    async def erase(self, name: TopicPartition, findings: Findings) -> Report:
        """Purge the extent if it has a deleted record.

        LOW_YIELD means that its only deleted records are in a batch that cannot be decoded.
        """
        return await self._purge(name, None, findings)

    async def reclaim(self, job: ReclaimExtent, findings: Findings) -> Report:
        """Purge the extent if that frees enough."""
        return await self._purge(job.partition, job, findings)

    async def _purge(
        self, name: TopicPartition, reclaiming: ReclaimExtent | None, findings: Findings
    ) -> Report:
        horizons: Horizons | None = None

        async def prepare(space: FreeSpace) -> Copy | Report:
            nonlocal horizons
            if (partition := self._journal.state.partitions.get(name)) and partition.extents:
                horizons = findings.horizons.get(partition.extents[0].document.name)
            return await self._prepare(name, reclaiming, space)

        report = await self._copier.write(prepare)
        if report.blob and horizons:
            # The copy has no other tombstones, so it need not be read to find them.
            findings.horizons[report.blob] = horizons
        return report

    async def _prepare(
        self, name: TopicPartition, reclaiming: ReclaimExtent | None, space: FreeSpace
    ) -> Copy | Report:
        if reclaiming and reclaiming.is_urgent and not space.is_tight():
            return Report(Outcome.WAITING)
        state = self._journal.state
        partition = state.partitions.get(name)
        if partition is None or not partition.extents:
            return Report(Outcome.CLEAN)
        topic_id = state.topics[name.topic].topic_id
        extent, start = partition.extents[0], partition.log_start_offset
        section = await self._reader.sections.in_document(extent.document, name, joins=False)
        assert section is not None, f"P5: {extent} has no section of {name}"
        if section.entries[0].base_offset >= start:
            return Report(Outcome.CLEAN)
        last_offset, count = section.entries[-1].last_offset, len(section.entries)
        reaches = covers(min(start, last_offset))
        entries = await with_pauses(find_in_extent(section, extent, reaches, count))
        size_bytes = stored_size(entries)
        freed_bytes = stored_size(section.entries) - size_bytes
        if reclaiming and not freed_bytes and last_offset >= start:
            return Report(Outcome.CLEAN)
        if reclaiming and freed_bytes < yield_min(is_urgent=reclaiming.is_urgent) * size_bytes:
            return Report(Outcome.LOW_YIELD)
        batches: list[bytes] = []

        async def load() -> None:
            batches[:] = await self._reader.load(entries)

        if not freed_bytes:
            (data,) = await self._reader.load(entries[:1])
            rest = _without_deleted(entries[0], data, start, self._format)
            if rest is None or rest == data:
                return Report(Outcome.LOW_YIELD if rest is None else Outcome.CLEAN)
        end, former = Offset(extent.last_offset + 1), [extent.document.name]
        new = NewExtent(
            name,
            topic_id,
            START,
            end,
            former,
            entries,
            batches,
            extent.highest_ms,
            extent.end_bytes,
        )
        return Copy(
            size_bytes,
            Gain.AT_ONCE,
            COPIED if extent.is_compacted else GATHERED,
            load,
            lambda: with_pauses(new.operation(self._journal.state, self._format)),
        )
