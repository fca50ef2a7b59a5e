"""Searches the index of a partition, which records the location of each batch.

The newest index entries are in memory, and the rest are in index pages and extents.
"""

import asyncio
import math
from collections.abc import Callable
from typing import cast

from tidings.core.extents import Extent, find_in_extent
from tidings.core.pages import (
    IndexEnd,
    IndexEntry,
    IndexPredicate,
    Page,
    covers,
    end_within,
    first_reaching,
    from_offset,
    size_of,
)
from tidings.core.partition import Partition
from tidings.core.topics import Topic
from tidings.engine.journal import Journal, Missing
from tidings.engine.read.batches import Position
from tidings.engine.read.failures import reading
from tidings.engine.read.index_pages import IndexPages
from tidings.engine.read.joining import (
    COPIED_BYTES_MAX,
    JOINED_BYTES_MAX,
    join_entries,
    join_section,
    unjoined_count,
)
from tidings.engine.read.runs import Run
from tidings.engine.read.sections import FoundSection, SectionFinder, decoded
from tidings.engine.read.shared_searches import SharedSearches
from tidings.engine.read.shared_walks import SharedWalks
from tidings.engine.settings import Settings
from tidings.errors import OffsetOutOfRange, UnknownTopicOrPartition
from tidings.pacing import pause_after, with_pauses
from tidings.ports import BlobStore, ScatteredBlobStore
from tidings.types import Offset, TopicPartition

SEARCHED_ENTRIES_MIN = 128
"""Fewer index entries are decoded sooner than they are searched for the end of a fetch."""


class Locator:
    """The part of `Reader` that finds batches without reading their bytes."""

    def __init__(self, journal: Journal, blobs: BlobStore, settings: Settings) -> None:
        self._journal = journal
        self._settings = settings
        self._index_pages = IndexPages(blobs)
        page_reads = asyncio.Semaphore(settings.concurrent_reads_max)
        # `isinstance` with a protocol is slow enough to show in each reset of a test broker.
        has_ranges = hasattr(blobs, "get_ranges")
        self._scattered = cast("ScatteredBlobStore", blobs) if has_ranges else None
        # Such a store leaves the blob cache empty, and a backlog's index needs the memory more.
        index_bytes = settings.page_cache_bytes * (2 if self._scattered else 1)
        run_bytes = index_bytes // 3
        self.sections = SectionFinder(
            journal, self._index_pages, page_reads, index_bytes - run_bytes
        )
        is_remote = settings.has_remote_blobs
        self.searches = SharedSearches(journal, self.sections, is_remote=is_remote)
        self.walks = SharedWalks(journal, self.searches, run_bytes, is_remote=is_remote)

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
        self,
        name: TopicPartition,
        offset: Offset,
        size_bytes_max: int,
        *,
        joins: bool = False,
        may_exceed: bool = True,
        is_ahead: bool = False,
        end_offset: float = math.inf,
    ) -> list[IndexEntry]:
        """Return the index entries of the batches that a fetch returns.

        The search ends with the section that reaches `end_offset`. If it `is_ahead` of any fetch,
        the result may be empty although there are batches.
        """
        chosen: list[IndexEntry] = []
        # Each batch has at least one offset.
        count_left = int(min(self._settings.fetch_batches_max, end_offset - offset))
        topic = self._journal.state.topics.get(name.topic)
        # A retry has the limit 0, and must not meet an outdated location in a run.
        fetch = Position(name, offset, size_bytes_max)
        run = await self.walks.run_at(fetch, is_ahead=is_ahead) if size_bytes_max else None
        if is_ahead and not (run or self.walks.may_go_ahead(name, offset, size_bytes_max)):
            return []
        # Once the limit is exceeded, the next page is not read: it may be the one that is lost.
        while count_left > 0 and (size_bytes_max >= 0 or not chosen):
            if chosen and not self._still_contains(name, topic, offset):
                break
            partition = self._readable(name, offset)
            if offset == partition.end_offset or (chosen and offset >= end_offset):
                break
            if run and not chosen:
                entries = self._entries_in(run, offset, count_left, size_bytes_max, joins=joins)
            elif offset < partition.start_offset and (
                run or (chosen and self.walks.runs.find(name, partition, offset))
            ):
                # The partition continues with its next run.
                break
            else:
                entries = await self.find(
                    name, covers(offset), count_left, size_bytes_max=size_bytes_max, joins=joins
                )
            await pause_after(unjoined_count(entries) if joins else len(entries))
            if chosen and not self._still_contains(name, topic, offset):
                break
            if not entries:
                raise Missing(f"no index entry covers offset {offset} of {name}")
            first_bytes = entries[0].where.size_bytes
            # A joined entry may exceed the limit although its first batch fits.
            is_final = not may_exceed and not (joins and first_bytes <= JOINED_BYTES_MAX)
            if first_bytes > size_bytes_max and (chosen or is_final):
                break
            fitting = entries[: end_within(entries, 0, size_bytes_max)]
            size_bytes = size_of(fitting)
            # A direct read joins the batches itself, which is quicker unless they are tiny.
            is_direct = self._scattered and size_bytes > COPIED_BYTES_MAX * len(fitting)
            joined = join_entries(fitting) if joins and not is_direct else fitting
            chosen += joined
            if len(fitting) < len(entries):
                break
            size_bytes_max -= size_bytes
            # Joined batches count by their size, because the response copies them in one step.
            count_left -= max(len(joined), min(len(fitting), size_bytes // JOINED_BYTES_MAX))
            offset = Offset(chosen[-1].last_offset + 1)
        if run and chosen:
            self.walks.runs.note_read(name, fetch.offset, Offset(chosen[-1].last_offset + 1))
        return chosen

    @staticmethod
    def _entries_in(
        run: Run, offset: Offset, count_max: int, size_bytes_max: int, *, joins: bool
    ) -> list[IndexEntry]:
        stored = run.as_section()
        found = FoundSection(0, decoded(join_section(stored) if joins else stored))
        return _entries_from(found, covers(offset), count_max, size_bytes_max)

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
        self,
        name: TopicPartition,
        reaches: IndexPredicate,
        count_max: int = 1,
        *,
        size_bytes_max: int | None = None,
        joins: bool = False,
    ) -> list[IndexEntry]:
        """Return up to `count_max` index entries, starting with the first that satisfies `reaches`.

        More entries may follow them. The list is empty if no entry matches. It may end with the
        first entry that exceeds `size_bytes_max`.

        Raises:
            UnknownTopicOrPartition, Unavailable, Corrupt: See `fetch`.
        """
        in_extents = await self._find_in_extents(name, reaches, count_max, joins=joins)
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
        found = await self.sections.search(name, partition.spine, reaches_left, joins=joins)
        if self._partition(name).compacted_offset > compacted:
            # The match may have moved to an extent, and a purge may have dropped it from its page.
            moved = await self._find_in_extents(name, reaches, count_max, joins=joins)
            if moved:
                return moved
        if found is None:
            return in_memory
        return _entries_from(found, reaches_left, count_max, size_bytes_max)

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
            entries = await self.find(name, from_offset(start, may_match), count_max)
            first = next(filter(matches, entries), None)
            if first is not None or not entries:
                return first
            start, count_max = Offset(entries[-1].last_offset + 1), self._settings.fetch_batches_max
            await asyncio.sleep(0)
        return None

    async def _find_in_extents(
        self, name: TopicPartition, reaches: IndexPredicate, count_max: int, *, joins: bool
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
            with reading(extent.document):
                section = await self.sections.in_document(extent.document, name, joins=joins)
            assert section is not None, f"P5: {extent} has no section of {name}"
            entries = await with_pauses(find_in_extent(section, extent, reaches, count_max))
            if entries:
                return entries
            searched = extent

    async def page(self, number: int, *, with_sections: bool = True) -> Page | None:
        """Return the newest version of a durable page; see `IndexPages.page`."""
        document = self._journal.state.collection.document_of(number)
        return await self._index_pages.page(document, with_sections=with_sections)


def _entries_from(
    found: FoundSection, reaches: IndexPredicate, count_max: int, size_bytes_max: int | None
) -> list[IndexEntry]:
    entries = found.section.entries
    first = first_reaching(entries, reaches)
    if size_bytes_max is not None and len(entries) - first > SEARCHED_ENTRIES_MIN:
        count_max = min(count_max, end_within(entries, first, size_bytes_max) + 1 - first)
    return found.entries(first, count_max)
