"""Lets the partitions of a reader share their walk through the index pages.

With thousands of partitions, a page has a few batches of each, and one fetch of a partition spans
more pages than any cache holds. A partition that walks alone loads a whole page for each of its
small sections, and the next partition loads the same pages again.

So a reader announces the fetches that it is about to make, as a *party*. The first of these fetches
walks for the whole party, and leaves a *run* of index entries for each partition:

1. The trees of all partitions are descended together; see `shared_searches`. Every partition gets a
   part of its first section, so none has to wait for the others.
2. The pages from the oldest of those sections on are scanned, until the runs have used their
   memory. The partitions that lag get the most, and so the party stays together.

A *depth-first* party finishes each partition before it begins the next one, as compaction does. Its
runs go to the end of their partitions, and it gives up its last members if the memory is too small.
Its walk may take long, so it runs beside those of the other parties, and no other reader joins it.

The other parties walk one at a time. Meanwhile, an *open party* gathers the fetches whose runs were
evicted. On a remote store it also gathers the announced fetches of all readers.

A walk skips damaged and missing pages. A partition that it leaves without a run walks alone, and
meets the error then.
"""

import asyncio
import math
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import nullcontext, suppress
from functools import partial
from itertools import chain, islice
from operator import attrgetter
from typing import Final

from tidings.core.pages import (
    ENTRY_BYTES,
    covers,
)
from tidings.core.steps import SECTION_COST
from tidings.engine.cache import Cache
from tidings.engine.journal import Journal
from tidings.engine.read.batches import Position
from tidings.engine.read.footprint import RUN_BYTES
from tidings.engine.read.runs import Run, Runs
from tidings.engine.read.sections import FoundSection, LoadedPage
from tidings.engine.read.shared_searches import WORK_PER_TURN, Search, SharedSearches
from tidings.engine.read.streams import now_s
from tidings.engine.settings import KIB, MIB
from tidings.errors import Corrupt, Unavailable
from tidings.pacing import slices, yield_to_requests
from tidings.types import Offset, TopicPartition

LARGE_SECTION_BYTES: Final = 256 * KIB
"""A partition whose sections have this many bytes of records walks alone, which costs it little."""

PARTY_MIN: Final = 2
PARTY_MAX: Final = 2048
"""The numbers of partitions in a party."""

FETCH_SECTIONS: Final = 350
"""A fetch from a local store takes about as long as loading a page with this many sections."""

BALANCED_PARTY_MIN: Final = 64
"""No party is made smaller than this to save fetches."""

SECTION_BYTES_PER_MEMBER: Final = 16 * KIB
"""A party needs a partition for this many bytes of its average section, or it would gain little."""

PARTY_BYTES_MAX: Final = 32 * MIB
"""The maximum size of the records in one section of each partition of a party."""

EXPECTED_MAX: Final = 8 * PARTY_MAX
"""The number of announced fetches that are remembered."""

FETCH_BYTES_MIN: Final = 64 * KIB
"""A run may describe this many bytes of records even if its fetch is smaller."""

WALK_SHARE: Final = 1 / 2
"""The share of the free memory for runs that the entries of one walk may take.

So walks get smaller while many readers wait for their runs. Otherwise the readers would keep
walking for each other's evicted runs.
"""

WALK_SHARE_MIN: Final = 1 / 32
"""A walk may always take this share of all memory for runs."""

SCANNED_PAGES_MIN: Final = 16
MEMBERS_PER_PAGE: Final = 4
"""A scan may load `SCANNED_PAGES_MIN` pages, and one more per `MEMBERS_PER_PAGE` partitions."""

SCAN_S: Final = 1.0
"""A scan ends after this time, or after as long as the descent took if that is longer.

So a slow store does not delay the first records much further.
"""

EMPTY_PAGES_MAX: Final = 4
"""After this many pages without a section for the party, a scan skips to the next first section."""

LONE_PAGES_MAX: Final = 8
PARTY_S: Final = 10.0
"""For `PARTY_S` after a topic was read by a party, none of its partitions is read ahead alone
through more pages.
"""

MEMBERS_PER_TURN: Final = 16
"""The number of waiting fetches that continue in one iteration of the event loop, after a walk."""

_weight_of = attrgetter("weight")


type _Start = tuple[TopicPartition, Offset]
type _IsLocated = Callable[[TopicPartition, Offset], bool]


class _Party:
    def __init__(self) -> None:
        self.fetches: dict[_Start, Position] = {}
        """The members that wait for the walk."""
        self.begun: set[_Start] = set()
        """The members whose fetches have begun."""
        self.turns = asyncio.Semaphore(MEMBERS_PER_TURN)
        self.lock = asyncio.Lock()
        """Held by the task that walks. If that task is cancelled, the next one walks."""
        self.runs: Mapping[_Start, Run] = {}
        """The result, for the fetches that wait. The next walk may evict it before their turn."""


class SharedWalks:
    """The walks of all readers of a node."""

    def __init__(
        self, journal: Journal, searches: SharedSearches, size_bytes_max: int, *, is_remote: bool
    ) -> None:
        """`size_bytes_max` is the memory for runs."""
        self._journal = journal
        self._searches = searches
        self._is_remote = is_remote
        self.runs = Runs(size_bytes_max)
        self._parties: Cache[_Start, _Party] = Cache(EXPECTED_MAX)
        self._open: _Party | None = None
        self._party_times: Cache[str, float] = Cache(PARTY_MAX)
        self._walking = asyncio.Lock()
        self._walking_depth_first = asyncio.Lock()

    @property
    def _walk_bytes(self) -> int:
        runs = self.runs
        return int(max(WALK_SHARE * runs.free_bytes(), WALK_SHARE_MIN * runs.size_bytes_max))

    def _members_max(self, walk_bytes: int) -> int:
        # Even without entries, a run takes memory.
        count = walk_bytes // RUN_BYTES
        if not self._is_remote:
            # A larger party loads each page for more partitions, but its runs are shorter, and each
            # costs a fetch. The sum is lowest where both costs are equal.
            entry_count = walk_bytes // ENTRY_BYTES
            partition_count = len(self._journal.state.partitions)
            balanced = math.isqrt(partition_count * entry_count // FETCH_SECTIONS)
            count = min(count, max(BALANCED_PARTY_MIN, balanced))
        return min(PARTY_MAX, max(PARTY_MIN, count))

    def _small_section_bytes(self, name: TopicPartition, offset: Offset) -> int:
        """Estimate the size of the records in the section with an offset, if it is a small one.

        The result is 0 if the section is large, or if the index entry is not in a page.
        """
        partition = self._journal.state.partitions.get(name)
        if partition is None or not partition.log_start_offset <= offset < partition.start_offset:
            return 0
        if not (spine := partition.spine) or offset < partition.compacted_offset:
            return 0
        size_bytes = (spine[0].end_bytes - partition.start_bytes) // sum(map(_weight_of, spine))
        return max(1, size_bytes) if size_bytes < LARGE_SECTION_BYTES else 0

    def needs_party(self, name: TopicPartition, offset: Offset) -> bool:
        """Whether a fetch would walk alone, although it should share the walk with others."""
        if not self._small_section_bytes(name, offset) or self._parties.get((name, offset)):
            return False
        return self.runs.find(name, self._journal.state.partitions[name], offset) is None

    def _has_walk(self, name: TopicPartition, offset: Offset) -> bool:
        """Whether a later fetch has a run or a party. Another reader's run may be gone by then."""
        partition = self._journal.state.partitions[name]
        has_run = any(run.partition is partition for run in self.runs.awaited_at(name, offset))
        return has_run or bool(self._parties.get((name, offset)))

    def expect(self, fetches: Iterable[Position | None], is_located: _IsLocated | None) -> None:
        """Form a party from the first of a reader's next fetches, except the located ones."""
        if members := self._members_among(fetches, is_located):
            # Background reads compete for their places, so each reader announces only a few.
            party = self._open_for(len(members)) if self._is_remote else _Party()
            party.fetches.update(members)
            for start in members:
                self._parties.put(start, party, 1)
            for topic in {name.topic: None for name, _ in members}:
                self._party_times.put(topic, now_s(), 1)

    async def walk_depth_first(self, first: Position, later: Iterable[Position | None]) -> None:
        """Form a depth-first party, and walk for it now."""
        if not self.needs_party(first.name, first.offset):
            return
        async with self._walking_depth_first:
            # The previous walk may have left a run for this partition.
            if self.needs_party(first.name, first.offset):
                members = self._members_among(chain([first], later), None)
                # If the store is down, each member reports that for itself.
                with suppress(Unavailable):
                    await self._walk([*members.values()], is_depth_first=True)

    def _members_among(
        self, fetches: Iterable[Position | None], is_located: _IsLocated | None
    ) -> dict[_Start, Position]:
        """Choose the members of a party. There are none if a party would gain little."""
        members: dict[_Start, Position] = {}
        count = all_bytes = size_bytes = 0
        # A local party forms while its reader still has runs, and shrinks before it walks.
        most_bytes = int(WALK_SHARE * self.runs.size_bytes_max)
        members_max = self._members_max(self._walk_bytes if self._is_remote else most_bytes)
        window = [*islice(fetches, PARTY_MAX)]
        if members_max < len(window) < PARTY_MAX:
            # Parties of equal size get longer runs than full parties and a remainder.
            members_max = math.ceil(len(window) / math.ceil(len(window) / members_max))
        # A walk loads as many pages for a few members as for many, so the party is filled up.
        for fetch in filter(None, window):
            name, offset, _ = fetch
            if section_bytes := self._small_section_bytes(name, offset):
                count, all_bytes = count + 1, all_bytes + section_bytes
                if not (self._has_walk(name, offset) or (is_located and is_located(name, offset))):
                    members[name, offset] = fetch
                    size_bytes += section_bytes
                if size_bytes >= PARTY_BYTES_MAX or len(members) == members_max:
                    break
        gains = count >= PARTY_MIN and all_bytes // count <= count * SECTION_BYTES_PER_MEMBER
        return members if gains else {}

    async def run_at(self, fetch: Position, *, is_ahead: bool) -> Run | None:
        """Return a run with the first batch of a fetch. Walk first, if the fetch has a party."""
        name, offset, _ = fetch
        party = self._parties.get((name, offset))
        if (
            not (party or is_ahead)
            and self.had_party(name.topic)
            and self.needs_party(name, offset)
        ):
            party = self._open_for(1)
            party.fetches[name, offset] = fetch
        if party:
            party.begun.add((name, offset))
            async with party.turns, party.lock if party.fetches else nullcontext():
                if party.fetches:
                    await self._walk_for(party)
        partition = self._journal.state.partitions.get(name)
        if partition is None or offset < partition.compacted_offset:
            return None
        run = party.runs.get((name, offset)) if party else None
        if run is None or not run.has(partition, offset):
            run = self.runs.find(name, partition, offset)
        if run:
            self._party_times.put(name.topic, now_s(), 1)
        return run

    def _open_for(self, count: int) -> _Party:
        """Return the open party. Open another one if it has no room for further members."""
        members_max = self._members_max(self._walk_bytes)
        if self._open is None or len(self._open.fetches) + count > members_max:
            self._open = _Party()
        return self._open

    async def _walk_for(self, party: _Party) -> None:
        count = 0
        while party is self._open and count < len(party.fetches):
            count = len(party.fetches)
            await yield_to_requests()
        # Concurrent fetches of other members begin meanwhile, and so keep their places.
        await asyncio.sleep(0)
        async with self._walking:
            if party is self._open:
                self._open = None
            if not self._is_remote:
                self._shrink(party)
            # If the store is down, each member reports that for itself.
            with suppress(Unavailable):
                party.runs = await self._walk([*party.fetches.values()], is_depth_first=False)
        for start in party.fetches:
            self._parties.drop(start)
        party.fetches = {}

    def _shrink(self, party: _Party) -> None:
        """Leave members to a later party, if other walks have taken the memory since it formed."""
        for start in [*islice(party.fetches, self._members_max(self._walk_bytes), None)]:
            if start not in party.begun:
                del party.fetches[start]
                self._parties.drop(start)

    def had_party(self, topic: str) -> bool:
        """Whether many partitions of a topic were read together in the last `PARTY_S`."""
        party_s = self._party_times.get(topic)
        return party_s is not None and now_s() < party_s + PARTY_S

    def may_go_ahead(self, name: TopicPartition, offset: Offset, size_bytes: int) -> bool:
        """Whether a partition without a run may be read ahead, or must wait for its next party."""
        section_bytes = self.had_party(name.topic) and self._small_section_bytes(name, offset)
        return not section_bytes or size_bytes <= LONE_PAGES_MAX * section_bytes

    async def _walk(
        self, fetches: Sequence[Position], *, is_depth_first: bool
    ) -> dict[_Start, Run]:
        runs: dict[_Start, Run] = {}
        async for chunk in slices(fetches):
            for name, offset, size_bytes in chunk:
                if self._small_section_bytes(name, offset):
                    partition = self._journal.state.partitions[name]
                    size_bytes_max = (
                        sys.maxsize if is_depth_first else max(size_bytes, FETCH_BYTES_MIN)
                    )
                    runs[name, offset] = Run(name, partition, offset, size_bytes_max)
        room = max(1, self._walk_bytes // ENTRY_BYTES)
        share = max(1, room // max(1, 2 * len(runs)))
        by_first_page: dict[int, list[Run]] = {}

        def begin(run: Run, found: FoundSection) -> None:
            nonlocal room
            room -= run.extend(found, share)
            if run.room_bytes:
                by_first_page.setdefault(found.page, []).append(run)

        begun_s = now_s()
        await self._searches.descend(
            (run.partition, Search(run.name, covers(run.start), partial(begin, run)))
            for run in runs.values()
        )
        scan_s = max(SCAN_S, now_s() - begun_s)
        page_count = SCANNED_PAGES_MIN + sum(map(len, by_first_page.values())) // MEMBERS_PER_PAGE
        if is_depth_first:
            await self._scan(by_first_page, room, expendable=[*runs.values()][1:])
        else:
            await self._scan(by_first_page, room, page_count, now_s() + scan_s, expendable=[])
        # The first partitions are needed first, so they must be the last to be evicted.
        async for built in slices(reversed(runs.values())):
            for run in built:
                if run.end > run.start:
                    self.runs.add(run)
        return runs

    async def _scan(
        self,
        by_first_page: dict[int, list[Run]],
        room: int,
        pages_left: float = math.inf,
        end_s: float = math.inf,
        *,
        expendable: list[Run],
    ) -> None:
        """Extend runs with the sections of consecutive pages, by about `room` entries in all.

        The last of the `expendable` runs give their room to the others.
        """
        starts = sorted(by_first_page, reverse=True)
        growing: list[Run] = []
        number = empty_count = 0
        width = 1
        while room > 0 and pages_left > 0 and (growing or starts) and now_s() < end_s:
            if not growing or empty_count >= EMPTY_PAGES_MAX:
                if not starts:
                    return
                growing, number, empty_count, width = [], starts[-1], 0, 1
            end = min(number + width, self._journal.state.open_page)
            if end <= number:
                return
            pages = await self._searches.load(range(number, end))
            for each in range(number, end):
                if starts and starts[-1] == each:
                    growing += [run for run in by_first_page[starts.pop()] if run.room_bytes]
                    empty_count = -1
                added = await self._extend(growing, pages[each]) if each in pages else 0
                room, empty_count = room - added, 0 if added else empty_count + 1
                while room <= 0 and expendable:
                    room += expendable.pop().abandon()
                growing = [run for run in growing if run.room_bytes]
                if room <= 0:
                    return
            pages_left -= end - number
            number, width = end, min(2 * width, self._searches.pages_at_once)

    async def _extend(self, runs: Sequence[Run], page: LoadedPage) -> int:
        added = work = 0
        for run in runs:
            try:
                found = page.section_of(run.name)
                count = run.extend(found, sys.maxsize) if found else 0
            except Corrupt:
                count = run.room_bytes = 0
            added += count
            work += count + SECTION_COST if count else 1
            if work >= WORK_PER_TURN:
                work = 0
                await asyncio.sleep(0)
        return added
