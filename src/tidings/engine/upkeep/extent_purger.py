"""Replaces a partition's first extent with one that lacks the batches below the log start offset.

The fold drops an extent only when all its records are deleted. The new extent covers the same
offsets, and is written through a lane of the same kind, so it stays compacted or gathered.
"""

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from tidings.core.entry import CompactRecords, Inline
from tidings.core.extents import Extent, encode_extent, find_in_extent, place_in_extent
from tidings.core.pages import IndexEntry, covers, stored_size
from tidings.core.partition import START
from tidings.core.results import Done
from tidings.core.steps import ENTRIES_PER_STEP, Steps
from tidings.crc import crc32c
from tidings.engine.journal import Journal
from tidings.engine.read.reader import Reader
from tidings.engine.upkeep.compaction import BatchFormat
from tidings.engine.upkeep.purging import Attempt, Outcome, Purge
from tidings.engine.upkeep.workspace import Workspace
from tidings.engine.write.lane import Lane
from tidings.engine.write.sizes import ALL_IN_BLOB
from tidings.errors import Unavailable
from tidings.pacing import with_pauses
from tidings.ports import BlobStore
from tidings.types import Offset, TopicPartition


class ExtentPurger:
    """Purges extents on one node."""

    def __init__(
        self,
        journal: Journal,
        reader: Reader,
        blobs: BlobStore,
        workspace: Workspace,
        *,
        compacted_lane: Lane,
        gathered_lane: Callable[[], Lane],
        batch_format: BatchFormat | None,
    ) -> None:
        """The lanes are used only under the lock of the workspace.

        `gathered_lane` creates its lane on first use, because every lane observes every entry.
        """
        self._journal = journal
        self._reader = reader
        self._blobs = blobs
        self._workspace = workspace
        self._compacted_lane = compacted_lane
        self._gathered_lane = gathered_lane
        self._format = batch_format

    async def purge(self, name: TopicPartition, rules: Purge) -> Attempt:
        """Remove all deleted batches from a partition's extents, if the rules allow it.

        Raises:
            Unavailable, Indeterminate, Corrupt: A store failed, or the extent was replaced.
        """
        async with self._workspace.lock:
            state = self._journal.state
            partition = state.partitions.get(name)
            if partition is None or not partition.extents:
                return Attempt(Outcome.CLEAN)
            topic_id = state.topics[name.topic].topic_id
            extent, start = partition.extents[0], partition.log_start_offset
            return await self._purge(name, topic_id, extent, start, rules)

    async def _purge(
        self, name: TopicPartition, topic_id: bytes, extent: Extent, start: Offset, rules: Purge
    ) -> Attempt:
        section = await self._reader.sections.in_document(extent.document, name, joins=False)
        assert section is not None, f"P5: {extent} has no section of {name}"
        if section.entries[0].last_offset >= start:
            return Attempt(Outcome.CLEAN)
        # Only a gap may be left. A section cannot be empty, so its last batch stays, emptied.
        last_offset, count = section.entries[-1].last_offset, len(section.entries)
        reaches = covers(min(start, last_offset))
        entries = await with_pauses(find_in_extent(section, extent, reaches, count))
        size_bytes = stored_size(entries)
        if stored_size(section.entries) - size_bytes < rules.yield_min * size_bytes:
            return Attempt(Outcome.LOW_YIELD)
        if size_bytes > await self._workspace.spare_bytes():
            return Attempt(Outcome.NO_ROOM, size_bytes)
        batches = await self._reader.load(entries)
        if last_offset < start:
            emptied = [self._format.empty(batches[0])] if self._format else batches
            if count == 1 and emptied == batches:
                return Attempt(Outcome.CLEAN)
            batches = emptied
        operation = await with_pauses(_replacement(name, topic_id, extent, entries, batches))
        has_effect = await self._workspace.copy(
            size_bytes, lambda: self._submit(extent, operation), lambda: self._delete(extent)
        )
        return Attempt(Outcome.REWRITTEN if has_effect else Outcome.WAITING, size_bytes)

    async def _submit(self, extent: Extent, operation: CompactRecords) -> bool:
        lane = self._compacted_lane if extent.is_compacted else self._gathered_lane()
        (result,) = await lane.submit([operation], ALL_IN_BLOB)
        if not isinstance(result, Done):
            raise Unavailable(f"an extent of {operation.partition} was not replaced: {result}")
        return result.changed

    async def _delete(self, extent: Extent) -> None:
        # As in the collector (J3).
        await self._journal.barrier()
        await self._blobs.delete(extent.document.name)


def _replacement(
    name: TopicPartition,
    topic_id: bytes,
    extent: Extent,
    entries: Sequence[IndexEntry],
    batches: Sequence[bytes],
) -> Steps[CompactRecords]:
    """Return the operation that replaces a first extent with one that has only these batches."""
    placed: list[IndexEntry] = []
    position = 0
    for entry, data in zip(entries, batches, strict=True):
        where = place_in_extent(position, data)
        position += len(data)
        placed.append(replace(entry, where=where, end_bytes=position))
        if len(placed) % ENTRIES_PER_STEP == 0:
            yield
    document = yield from encode_extent(name, placed)
    return CompactRecords(
        name,
        topic_id,
        START,
        Offset(extent.last_offset + 1),
        [extent.document.name],
        Inline(b"".join([*batches, document])),
        position,
        extent.highest_ms,
        extent.end_bytes,
        crc32c(document),
    )
