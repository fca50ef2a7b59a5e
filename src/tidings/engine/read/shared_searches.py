"""Searches the index pages of many partitions at once.

Partitions share pages, and a search loads a few of them. A child is always in an older page than
its parent, so descending all trees from the newest page to the oldest loads each page once.

A search skips damaged and missing pages. The caller searches alone for a partition without a
result, and meets the error then.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from heapq import heappop, heappush, nsmallest
from itertools import islice
from typing import Final, NamedTuple

from tidings.core.pages import (
    IndexEntry,
    IndexPredicate,
    SectionRef,
    find_tree,
    first_reaching,
    step_down,
)
from tidings.core.partition import Partition
from tidings.core.steps import ENTRIES_PER_STEP, SECTION_COST
from tidings.core.topics import Topic
from tidings.engine.cache import Cache
from tidings.engine.journal import Journal
from tidings.engine.read.sections import FoundSection, LoadedPage, SectionFinder
from tidings.errors import Corrupt, Unavailable
from tidings.pacing import Pace, run_concurrently, slices
from tidings.types import TopicPartition

RUNNING_MAX: Final = 2
"""The number of concurrent calls of `find_together`. Each holds a few pages."""

TIME_SEARCHES_MAX: Final = 2048
FOUND_BY_TIME_MAX: Final = 8 * TIME_SEARCHES_MAX
"""The numbers of partitions in a search by time, and of the results that are remembered."""

REMOTE_PAGES_AT_ONCE: Final = 8
"""The number of pages that a search requests together from a remote store."""

WORK_PER_TURN: Final = 2 * ENTRIES_PER_STEP
"""The number of index entries that a search handles before it lets other tasks run."""


class Search(NamedTuple):
    """The search for the section with the first matching entry of a partition."""

    name: TopicPartition
    reaches: IndexPredicate
    on_found: Callable[[FoundSection], None]


class SharedSearches:
    """The shared searches of a node."""

    def __init__(self, journal: Journal, sections: SectionFinder, *, is_remote: bool) -> None:
        self._journal = journal
        self._sections = sections
        self.pages_at_once = REMOTE_PAGES_AT_ONCE if is_remote else 1
        self._running = asyncio.Semaphore(RUNNING_MAX)
        self._by_time: Cache[tuple[TopicPartition, int], tuple[Topic, IndexEntry]] = Cache(
            FOUND_BY_TIME_MAX
        )

    async def find_together(
        self, searches: Iterable[tuple[TopicPartition, IndexPredicate]]
    ) -> dict[TopicPartition, IndexEntry]:
        """Return the first matching index entry of many partitions, loading each page once.

        A partition is left out if that entry is in memory or unreadable, or if it has extents.
        """
        entries: dict[TopicPartition, IndexEntry] = {}

        def keep(
            name: TopicPartition, partition: Partition, reaches: IndexPredicate, found: FoundSection
        ) -> None:
            if self._journal.state.partitions.get(name) is partition and not partition.extents:
                (entries[name],) = found.entries(first_reaching(found.section.entries, reaches), 1)

        wanted: list[tuple[Partition, Search]] = []
        async for chunk in slices(searches):
            for name, reaches in chunk:
                partition = self._journal.state.partitions.get(name)
                if partition and _may_be_in_pages(partition, reaches):
                    on_found = partial(keep, name, partition, reaches)
                    wanted.append((partition, Search(name, reaches, on_found)))
        if len(wanted) > 1:
            with suppress(Unavailable):
                async with self._running:
                    await self.descend(wanted)
        return entries

    async def search_by_time(self, searches: Iterable[tuple[TopicPartition, int]]) -> None:
        """Find the first batch with a timestamp in each partition, for `take_by_time`."""
        wanted: dict[TopicPartition, tuple[Topic, int]] = {}
        async for chunk in slices(islice(searches, TIME_SEARCHES_MAX)):
            for name, time_ms in chunk:
                if topic := self._journal.state.topics.get(name.topic):
                    wanted[name] = topic, time_ms
        entries = await self.find_together(
            (name, _reaches_time(time_ms)) for name, (_, time_ms) in wanted.items()
        )
        async for found in slices(entries.items()):
            for name, entry in found:
                topic, time_ms = wanted[name]
                self._by_time.put((name, time_ms), (topic, entry), 1)

    def take_by_time(self, name: TopicPartition, time_ms: int, start: int) -> IndexEntry | None:
        """Return the first batch from `start` on with this or a later timestamp, if it is known."""
        known = self._by_time.get((name, time_ms))
        if known is None:
            return None
        self._by_time.drop((name, time_ms))
        (topic, entry), state = known, self._journal.state
        is_current = state.topics.get(name.topic) is topic and not state.partitions[name].extents
        is_match = entry.last_offset >= start and entry.max_timestamp_ms >= time_ms
        return entry if is_current and is_match else None

    async def descend(self, wanted: Iterable[tuple[Partition, Search]]) -> None:
        """Do `SectionFinder.search` for many partitions. Leave out those whose search fails."""
        by_page: dict[int, list[tuple[Search, SectionRef]]] = {}
        newest_first: list[int] = []
        pace = Pace()

        def enqueue(search: Search, tree: SectionRef) -> None:
            if tree.page not in by_page:
                heappush(newest_first, -tree.page)
            by_page.setdefault(tree.page, []).append((search, tree))

        async for chunk in slices(wanted):
            for partition, search in chunk:
                if tree := find_tree(partition.spine, search.reaches):
                    enqueue(search, tree)
        while newest_first:
            numbers = [-negated for negated in nsmallest(self.pages_at_once, newest_first)]
            pages = await self.load(numbers)
            while newest_first and -newest_first[0] in numbers:
                number = -heappop(newest_first)
                searches = by_page.pop(number)
                for search, tree in searches if number in pages else ():
                    with suppress(Corrupt):
                        found = pages[number].root_of(search.name, tree)
                        if child := step_down(found.section, search.reaches):
                            enqueue(search, child)
                        else:
                            search.on_found(found)
                        await pace.add(
                            len(found.section.entries) + SECTION_COST, per_turn=WORK_PER_TURN
                        )

    async def load(self, numbers: Sequence[int]) -> dict[int, LoadedPage]:
        """Return those of these pages that can be read."""
        pages: dict[int, LoadedPage] = {}

        async def load_one(number: int) -> None:
            with suppress(Corrupt):
                pages[number] = await self._sections.page(number)

        await run_concurrently(numbers, load_one, len(numbers))
        return pages


def _may_be_in_pages(partition: Partition, reaches: IndexPredicate) -> bool:
    if partition.extents or partition.start_offset <= partition.log_start_offset:
        return False
    return not partition.entries or reaches(partition.entries[0])


def _reaches_time(time_ms: int) -> IndexPredicate:
    return lambda part: part.highest_ms >= time_ms
