"""Reads record batches.

A partition's index records the location of each batch. The newest index entries are in memory, and
the rest are in index pages. The bytes come from caches or from the stores. Reading does not change
the state.
"""

import asyncio
import logging
import math
from bisect import bisect_left
from collections.abc import Awaitable, Callable, Sequence
from itertools import chain, repeat
from operator import attrgetter
from typing import TypeVar

import msgspec

from tidings.core.entry import InBlob
from tidings.core.extents import Extent, find_in_extent
from tidings.core.pages import (
    IndexEnd,
    IndexEntry,
    IndexPredicate,
    Page,
    Section,
    SectionRef,
    Spine,
    covers,
    decode_section,
    find_tree,
    step_down,
)
from tidings.core.partition import Partition
from tidings.core.rewriting import call_own_blob
from tidings.core.steps import ENTRIES_PER_STEP
from tidings.core.topics import Topic
from tidings.engine.journal import Journal, Missing
from tidings.engine.pauses import pause_after, with_pauses
from tidings.engine.read.cache import Cache, LoadingCache
from tidings.engine.read.fresh_blobs import FreshBlobs
from tidings.engine.read.index_pages import Document, IndexPages, Sections
from tidings.engine.read.read_ahead import ReadAhead
from tidings.engine.read.record_bytes import IsIntact, RecordBytes
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, OffsetOutOfRange, Unavailable, UnknownTopicOrPartition
from tidings.ports import BlobStore
from tidings.types import Offset, TopicPartition

logger = logging.getLogger(__name__)

T = TypeVar("T")

MOVES_MAX = 100
"""The maximum number of attempts to read records that are being moved to a segment or a rewritten
page.
"""

ENTRIES_PER_TURN = 1024
"""The number of index entries to search before yielding to other tasks."""

LOGGED_LOSSES_MAX = 1000
"""The number of losses that are remembered, so that each is logged once although clients retry."""

_timestamp = attrgetter("max_timestamp_ms")
_last_offset = attrgetter("last_offset")


class RecordBatch(msgspec.Struct, frozen=True, gc=False):
    """A record batch as it was appended."""

    base_offset: Offset
    last_offset: Offset
    appended_ms: int
    """The append time by the publisher's wall clock, in milliseconds since the Unix epoch."""
    data: bytes
    max_timestamp_ms: int = -1
    """The highest record timestamp in the batch."""


class FoundSection(msgspec.Struct, frozen=True):
    """A section as it is stored, and where it was found."""

    page: int
    section: Section
    own_blob: str | None = None
    """The blob that `OWN_BLOB` stands for, if the page was rewritten."""

    def entries(self, start: int, count_max: int) -> list[IndexEntry]:
        """Return some of the entries, with locations that can be read."""
        entries = self.section.entries[start : start + count_max]
        if self.own_blob is None:
            return list(entries)
        return [call_own_blob(self.own_blob, entry) for entry in entries]


class UnreadableSection(Missing):
    """A section was moved or lost, so the older sections that it points to cannot be found."""

    def __init__(self, text: str, tree: SectionRef) -> None:
        super().__init__(text)
        self.tree = tree


class Reader:
    """Reads the records of the folded journal."""

    def __init__(
        self,
        journal: Journal,
        blobs: BlobStore,
        fresh: FreshBlobs,
        settings: Settings,
        is_intact: IsIntact | None = None,
    ) -> None:
        """`is_intact` verifies the batches whose index entries have no checksum."""
        self._journal = journal
        self._settings = settings
        self._logged: Cache[str, bool] = Cache(LOGGED_LOSSES_MAX)
        self._index_pages = IndexPages(blobs)
        self._pages: LoadingCache[Document, Sections] = LoadingCache(
            self._index_pages.load_parts, settings.page_cache_bytes
        )
        self._decoded_entries = 0
        self.failure_counts = {"unavailable": 0, "lost": 0}
        """The number of reads that failed, by reason."""
        self._reads = asyncio.Semaphore(settings.concurrent_reads_max)
        self._bytes = RecordBytes(
            journal, blobs, fresh, settings=settings, reads=self._reads, is_intact=is_intact
        )
        self.read_ahead = ReadAhead(self._bytes, self._locate, settings.read_ahead_bytes)

    async def fetch(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int
    ) -> list[RecordBatch]:
        """Return consecutive batches, starting with the one that contains `offset`.

        Returns only batches that this node knows of: at least one if any exists, and more as long
        as they fit in `size_bytes_max`.

        Raises:
            UnknownTopicOrPartition: This node does not know the partition.
            OffsetOutOfRange: The offset is below the log start offset, or beyond the known end.
            Unavailable: A store did not respond.
            Corrupt: Stored data is damaged or lost.
        """
        in_memory = self.held(name, offset, size_bytes_max, ENTRIES_PER_STEP)
        if in_memory is not None:
            return in_memory
        # With many batches, a different one may move during each attempt, so retries read only one.
        limits = chain((size_bytes_max,), repeat(0))

        async def read() -> list[RecordBatch]:
            is_current = self.watch_validity(name, offset)
            index = await self._locate(name, offset, next(limits))
            batches = await self._read_all(index)
            if not is_current():
                raise Missing(
                    f"offset {offset} of {name} was compacted or deleted while it was read, before "
                    f"slot {self._journal.state.next_slot}"
                )
            if batches:
                end = Offset(batches[-1].last_offset + 1)
                size_bytes = sum([len(batch.data) for batch in batches])
                self.read_ahead.note_fetch(name, offset, end, size_bytes)
            return batches

        return await self._with_retries(name, read)

    def watch_validity(self, name: TopicPartition, offset: Offset) -> Callable[[], bool]:
        """Return a function that tells whether batches that are read now may still be returned."""
        topic = self._journal.state.topics.get(name.topic)
        compacted = self._compacted_offset(name)

        def is_current() -> bool:
            # After records are deleted, the state may no longer know which of them were aborted.
            now = self._compacted_offset(name)
            return (now == compacted or offset >= now) and self._still_contains(name, topic, offset)

        return is_current

    def _compacted_offset(self, name: TopicPartition) -> int:
        partition = self._journal.state.partitions.get(name)
        return partition.compacted_offset if partition else 0

    def backlog_bytes(self, name: TopicPartition, offset: Offset, *, is_committed: bool) -> float:
        """Return the size of the batches from the one that contains `offset` to the log end.

        With `is_committed`, the end is the last stable offset. No store is read, so the result is
        infinite if the index is no longer in memory. It is also infinite if one fetch cannot return
        that many batches, or would raise an error. In all those cases a reader should not wait.
        """
        state = self._journal.state
        if not state.has_partition(name):
            return math.inf
        partition = state.partitions.get(name) or Partition()
        end = partition.stable_offset if is_committed else partition.end_offset
        if end <= offset <= partition.end_offset:
            return 0
        if not max(partition.start_offset, partition.log_start_offset) <= offset < end:
            return math.inf
        entries = partition.entries
        first = bisect_left(entries, offset, key=_last_offset)
        last = bisect_left(entries, end - 1, first, key=_last_offset)
        if last - first >= self._settings.fetch_batches_max:
            return math.inf
        return entries[last].end_bytes - entries[first].end_bytes + entries[first].where.size_bytes

    def held(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int, count_max: float = math.inf
    ) -> list[RecordBatch] | None:
        """Return the result of `fetch` if the index and bytes are in memory, otherwise None.

        This lets readers at the end of a partition skip the await, during which data could move.
        The result is also None if it would have more than `count_max` batches.
        """
        state = self._journal.state
        partition = state.partitions.get(name)
        if partition is None or not state.has_partition(name):
            return None
        if not partition.start_offset <= offset < partition.end_offset:
            return None
        if offset < partition.log_start_offset:
            return None
        if partition.extents and offset < partition.compacted_offset:
            return None
        newest, chosen = partition.entries[-1], []
        if newest.base_offset <= offset:
            # The common case for consumers, which avoids a search.
            chosen.append(newest)
        else:
            for entry in partition.locate(covers(offset), self._settings.fetch_batches_max):
                size_bytes_max -= entry.where.size_bytes
                if chosen and size_bytes_max < 0:
                    break
                chosen.append(entry)
            if len(chosen) > count_max:
                return None
        data = self._bytes.held(chosen)
        return None if data is None else _batches(chosen, data)

    async def _with_retries(self, name: TopicPartition, read: Callable[[], Awaitable[T]]) -> T:
        """Return the result of `read`, retrying if the records moved meanwhile.

        A blob that is deleted during a read may look damaged. If the same read fails again after a
        barrier, the records are lost.
        """
        failures: dict[str, None] = {}
        for _ in range(MOVES_MAX):
            try:
                return await read()
            except Unavailable:
                self.failure_counts["unavailable"] += 1
                raise
            except Corrupt as error:
                if str(error) in failures:
                    self.failure_counts["lost"] += 1
                    self._log_loss(name, error)
                    raise Corrupt(str(error)) from error
                failures[str(error)] = None
            await self._journal.barrier()
            self._journal.state.forget_places(name)
        raise Unavailable(
            f"the records of {name} were moved {MOVES_MAX} times during the read: try again"
        )

    def _log_loss(self, name: TopicPartition, error: Corrupt) -> None:
        """Log why a read fails, because a Fetch response has only an error code."""
        text = f"cannot read partition {name.partition} of {name.topic}: {error}"
        if not self._logged.get(text):
            logger.warning("%s. `tidings verify` lists the lost records", text)
        self._logged.put(text, value=True, size=1)

    async def batch_for_time(
        self, name: TopicPartition, timestamp_ms: int, start: int = 0
    ) -> RecordBatch | None:
        """Find the first batch at or after offset `start` with max timestamp >= `timestamp_ms`.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """
        return await self._with_retries(
            name, lambda: self._batch_for_time(name, timestamp_ms, start)
        )

    async def _batch_for_time(
        self, name: TopicPartition, timestamp_ms: int, from_offset: int
    ) -> RecordBatch | None:
        start = Offset(max(from_offset, self._partition(name).log_start_offset))
        entry = await self.first(
            name,
            start,
            math.inf,
            lambda part: part.highest_ms >= timestamp_ms,
            # The running maximum may belong to a deleted batch.
            lambda entry: entry.max_timestamp_ms >= timestamp_ms,
        )
        return (await self._read_all([entry]))[0] if entry else None

    async def newest_batch_by_time(
        self, name: TopicPartition, start: int = 0
    ) -> RecordBatch | None:
        """Return the batch with the highest timestamp at or after offset `start`, or None.

        If several batches have that timestamp, the earliest is returned.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """
        return await self._with_retries(name, lambda: self._newest_batch_by_time(name, start))

    async def _newest_batch_by_time(self, name: TopicPartition, start: int) -> RecordBatch | None:
        partition = self._partition(name)
        batch = await self._batch_for_time(name, partition.highest_ms, start)
        if batch is not None:
            return batch
        # The highest timestamp belonged to a deleted batch, so scan all remaining ones.
        newest: IndexEntry | None = None
        offset = Offset(max(start, partition.log_start_offset))
        while index := await self.find(name, covers(offset), self._settings.fetch_batches_max):
            newest = max([newest, *index] if newest else index, key=_timestamp)
            offset = Offset(index[-1].last_offset + 1)
        return (await self._read_all([newest]))[0] if newest else None

    # Locating ------------------------------------------------------------------------------------

    def _partition(self, name: TopicPartition) -> Partition:
        """Return a partition from the state."""
        if not self._journal.state.has_partition(name):
            raise UnknownTopicOrPartition(
                f"partition {name.partition} of {name.topic} does not exist"
            )
        return self._journal.state.partitions.get(name) or Partition()

    def _readable(self, name: TopicPartition, offset: Offset) -> Partition:
        partition = self._partition(name)
        if not partition.log_start_offset <= offset <= partition.end_offset:
            raise OffsetOutOfRange(
                f"offset {offset} does not exist: the valid offsets are "
                f"{partition.log_start_offset} to {partition.end_offset - 1}"
            )
        return partition

    async def _locate(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int
    ) -> list[IndexEntry]:
        """Return the index entries of the batches that a fetch returns."""
        chosen: list[IndexEntry] = []
        count_max = self._settings.fetch_batches_max
        topic = self._journal.state.topics.get(name.topic)
        # Once the limit is exceeded, the next page is not read: it may be the one that is lost.
        while len(chosen) < count_max and (size_bytes_max >= 0 or not chosen):
            if chosen and not self._still_contains(name, topic, offset):
                break
            if offset == self._readable(name, offset).end_offset:
                break
            entries = await self.find(name, covers(offset), count_max - len(chosen))
            await pause_after(len(entries))
            if chosen and not self._still_contains(name, topic, offset):
                break
            if not entries:
                raise Missing(f"no index entry covers offset {offset} of {name}")
            for entry in entries[: count_max - len(chosen)]:
                size_bytes_max -= entry.where.size_bytes
                if chosen and size_bytes_max < 0:
                    return chosen
                chosen.append(entry)
            offset = Offset(chosen[-1].last_offset + 1)
        return chosen

    def _still_contains(self, name: TopicPartition, topic: Topic | None, offset: Offset) -> bool:
        """Whether `topic` has not been deleted or recreated, and still contains `offset`."""
        now = self._journal.state.topics.get(name.topic)
        return (
            now is not None
            and topic is not None
            and now.topic_id == topic.topic_id
            and offset >= self._journal.state.log_start_offset(name)
        )

    async def find(
        self, name: TopicPartition, reaches: IndexPredicate, count_max: int = 1
    ) -> list[IndexEntry]:
        """Return up to `count_max` index entries, starting with the first that satisfies `reaches`.

        More entries may follow them. The list is empty if no entry matches.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """
        in_extents = await self._find_in_extents(name, reaches, count_max)
        if in_extents:
            return in_extents
        partition = self._partition(name)
        in_memory = partition.locate(reaches, count_max)
        compacted = partition.compacted_offset
        if partition.start_offset <= compacted or (
            in_memory and in_memory[0] is not partition.entries[0]
        ):
            return in_memory

        def reaches_left(part: IndexEnd) -> bool:
            return part.last_offset >= compacted and reaches(part)

        # An earlier match may exist among the entries that were pruned from memory.
        found = await self.find_section(name, partition.spine, reaches_left)
        if found is None:
            return in_memory
        return found.entries(bisect_left(found.section.entries, 1, key=reaches_left), count_max)

    async def first(
        self,
        name: TopicPartition,
        start: Offset,
        end: float,
        may_match: IndexPredicate,
        matches: Callable[[IndexEntry], bool],
    ) -> IndexEntry | None:
        """Return the first batch from `start` on that `matches`, searching up to about `end`.

        `may_match` lets the index skip the batches that cannot match.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """
        # The first candidate usually matches, so the others are not decoded with it.
        count_max = 1
        while start < end:
            entries = await self.find(name, _from(start, may_match), count_max)
            first = next(filter(matches, entries), None)
            if first is not None or not entries:
                return first
            start, count_max = Offset(entries[-1].last_offset + 1), self._settings.fetch_batches_max
            await asyncio.sleep(0)
        return None

    async def _find_in_extents(
        self, name: TopicPartition, reaches: IndexPredicate, count_max: int
    ) -> list[IndexEntry]:
        """Like `find`, but search only the partition's extents."""
        searched: Extent | None = None
        while True:
            extents = self._partition(name).extents
            # An extent may match only because of records that compaction removed.
            after = -1 if searched is None else searched.last_offset
            extent = next((x for x in extents if x.last_offset > after and reaches(x)), None)
            if extent is None:
                return []
            async with self._reads:
                stored = (await self._pages.fetch(extent.document))[name]
            section = await self._decode(stored)
            entries = await with_pauses(find_in_extent(section, extent, reaches, count_max))
            if entries:
                return entries
            searched = extent

    async def bytes_before(self, name: TopicPartition, offset: Offset) -> int:
        """Return the total size of all batches before the batch at `offset`, even deleted ones.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """
        entries = await self._with_retries(name, lambda: self.find(name, covers(offset)))
        if entries:
            return entries[0].end_bytes - entries[0].where.size_bytes
        return self._partition(name).end_bytes

    async def find_section(
        self, name: TopicPartition, spine: Spine, reaches: IndexPredicate
    ) -> FoundSection | None:
        """Return the section that holds the first matching index entry, or None.

        Raises:
            UnreadableSection: A page on the path is unreadable or no longer exists.
            Unavailable: A store did not respond.
        """
        tree = find_tree(spine, reaches)
        while tree is not None:
            try:
                found = await self.section(tree.page, name)
            except Corrupt as error:
                raise UnreadableSection(str(error), tree) from error
            if found is None:
                # The section was released and the page rewritten before this read reached it.
                raise UnreadableSection(f"page {tree.page} has no section of {name}", tree)
            if not tree.refers_to(found.section):
                raise UnreadableSection(f"page {tree.page} has other records of {name}", tree)
            child = step_down(found.section, reaches)
            if child is None:
                return found
            tree = child
        return None

    async def page(self, number: int, *, with_sections: bool = True) -> Page | None:
        """Return the newest version of a durable page; see `IndexPages.page`."""
        document = self._journal.state.collection.document_of(number)
        return await self._index_pages.page(document, with_sections=with_sections)

    async def load(self, index: list[IndexEntry]) -> list[bytes]:
        """Return the record bytes of batches, in order.

        Raises:
            Missing, Unavailable, Corrupt: See `fetch`.
        """
        return await self.read_ahead.load(index)

    async def section(self, page: int, name: TopicPartition) -> FoundSection | None:
        """Return a partition's section in a page, or None if it is absent or was released.

        Raises:
            Missing, Unavailable, Corrupt: See `fetch`.
        """
        unwritten = self._journal.state.unwritten.get(page)
        if unwritten is not None:
            sections = {part.partition: part.section for part in unwritten.sections}
            return FoundSection(page, sections[name]) if name in sections else None
        document = self._journal.state.collection.document_of(page)
        async with self._reads:
            stored = (await self._pages.fetch(document)).get(name)
        if stored is None:
            return None
        section = await self._decode(stored)
        return FoundSection(page, section, document.name if isinstance(document, InBlob) else None)

    async def _decode(self, stored: msgspec.Raw) -> Section:
        section = decode_section(stored)
        self._decoded_entries += len(section.entries)
        if self._decoded_entries >= ENTRIES_PER_TURN:
            # Cached pages need no I/O, so a search through them would hold the event loop.
            self._decoded_entries = 0
            await asyncio.sleep(0)
        return section

    # Loading -------------------------------------------------------------------------------------

    async def _read_all(self, index: list[IndexEntry]) -> list[RecordBatch]:
        await pause_after(len(index))
        data = await self.load(index)
        await pause_after(len(index))
        return _batches(index, data)


def _batches(index: Sequence[IndexEntry], read: Sequence[bytes]) -> list[RecordBatch]:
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


def _from(start: Offset, reaches: IndexPredicate) -> IndexPredicate:
    return lambda part: part.last_offset >= start and reaches(part)
