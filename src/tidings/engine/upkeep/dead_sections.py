"""Finds the sections of partitions in order, even if some pages cannot be read.

Partitions share pages, so many of them *walk* their trees together, from the newest page to the
oldest. Then each page is read once for all of them.

A partition's newer sections point to the pages of its older sections. If a page on that path is
damaged or lost, the search scans all pages that may hold the next section, in order. If a section
is missing and only one of the candidate pages is unreadable, the section must be in that page.

If several are unreadable, the missing offsets are released without a page, so that the sections
after them can be released too. Those pages then stay in the state, because they may hold sections
of other partitions.
"""

import heapq
from bisect import bisect_left
from collections.abc import Iterator, Sequence

import msgspec

from tidings.core.pages import Section, SectionRef, Spine, covers, last_offset_of, stored_size
from tidings.core.rewriting import sections_size, unreleased_sections
from tidings.engine.journal import Journal
from tidings.engine.read.index_pages import Document
from tidings.engine.read.reader import Reader
from tidings.engine.read.sections import UnreadableSection
from tidings.engine.upkeep.backlog import FAILURES_MAX
from tidings.errors import Corrupt, TidingsError
from tidings.pacing import Pace
from tidings.types import Offset, TopicPartition

UNKNOWN_SIZE = 0

PAGES_MAX = 200
"""The maximum number of pages read per search. The next search resumes where this one stopped."""


class SectionLocation(msgspec.Struct, frozen=True):
    """The page that contains a section, and the section's end offset."""

    page: int | None
    """None if the offsets are in one or more of several unreadable pages."""
    end_offset: Offset
    size: int
    """See `pages.stored_size`; `UNKNOWN_SIZE` if the page cannot be read."""


class Walk:
    """The search for a partition's sections from one offset on, until one reaches another."""

    def __init__(
        self,
        name: TopicPartition,
        spine: Spine,
        created_page: int,
        start: Offset,
        end: Offset,
        *,
        measures_prefix: bool = False,
    ) -> None:
        """`created_page` is the page that was open when the topic was created."""
        self.name, self.spine, self.created_page = name, spine, created_page
        self.start, self.end = start, end
        self._measures_prefix = measures_prefix
        self.prefix_bytes = 0
        """With `measures_prefix`, the approximate size of the first section below the start."""
        self.is_damaged = False
        """Whether an unreadable page has ended the walk."""
        # This list has the sections, and the trees whose root is not read yet. It is ordered by
        # offset, so that a tree can be replaced by its parts.
        self._parts: list[SectionLocation | SectionRef] = [
            tree for tree in reversed(spine) if tree.last_offset >= start
        ]
        self.unread: list[SectionRef] = []
        """The trees that are needed, as of the last call of `look_ahead`."""
        self.found: list[SectionLocation] = []
        """The consecutive sections from the start on, once the walk has ended."""

    def _wanted(self, count_max: int) -> Iterator[SectionLocation | SectionRef]:
        for part in self._parts:
            yield part
            if isinstance(part, SectionRef):
                count_max, end = count_max - part.weight, part.last_offset + 1
            else:
                count_max, end = count_max - 1, part.end_offset
            if count_max <= 0 or end >= self.end:
                return

    def look_ahead(self, count_max: int) -> None:
        """Set `unread` to the trees that hold the first `count_max` sections."""
        self.unread = [part for part in self._wanted(count_max) if isinstance(part, SectionRef)]

    def expand(self, tree: SectionRef, root: Section) -> None:
        """Replace a tree by its subtrees and its root."""
        subtrees = [
            sub for sub in (root.older, root.newer) if sub and sub.last_offset >= self.start
        ]
        position = self._parts.index(tree)
        self._parts[position : position + 1] = [*subtrees, _location(tree.page, root)]
        if self._measures_prefix and not (position or subtrees):
            count = bisect_left(root.entries, self.start, key=last_offset_of)
            self.prefix_bytes = stored_size(root.entries) * count // len(root.entries)

    def stop_at(self, tree: SectionRef, *, is_damaged: bool) -> None:
        """Give up a tree and everything after it."""
        del self._parts[self._parts.index(tree) :]
        self.unread = [other for other in self.unread if other in self._parts]
        self.is_damaged = is_damaged

    def finish(self, count_max: int) -> None:
        """Store the first `count_max` sections in `found`.

        Call this only once `unread` is empty, because an unread tree would leave a gap in them.
        """
        self.found = [part for part in self._wanted(count_max) if isinstance(part, SectionLocation)]


class _Progress(msgspec.Struct, frozen=True):
    """The section at `offset` is in one of the `unreadable` pages, or in `page` or a later one."""

    offset: Offset
    page: int
    unreadable: tuple[int, ...] = ()


class DeadSections:
    """Locates the sections that can be released next."""

    def __init__(self, journal: Journal, reader: Reader) -> None:
        self._journal = journal
        self._reader = reader
        # The search past a damaged page may take several rounds, and resumes here. The key includes
        # the page that was open when the topic was created, to tell recreated topics apart.
        self._progress: dict[tuple[TopicPartition, int], _Progress] = {}
        # These versions of live pages could not be read. They are remembered, so that not every
        # partition tries them again.
        self._unreadable: dict[int, Document] = {}
        journal.jump_observers.append(self._observe_jump)

    def _observe_jump(self) -> None:
        self._progress.clear()
        self._unreadable.clear()

    async def walk(self, walks: Sequence[Walk], count_max: int) -> TidingsError | None:
        """Find up to `count_max` sections for each walk. Return an error that has ended any."""
        failure = await self.walk_readable(walks, count_max)
        unanswered_count = 0
        async for walk in Pace().over(each for each in walks if each.is_damaged and not each.found):
            try:
                await self._walk_past_damage(walk, count_max)
            except TidingsError as error:
                failure = error
                unanswered_count += not isinstance(error, Corrupt)
                if unanswered_count == FAILURES_MAX:
                    break
        return failure

    async def _walk_past_damage(self, walk: Walk, count_max: int) -> None:
        offset = walk.start
        while len(walk.found) < count_max and offset < walk.end:
            section = await self.find(walk.name, walk.spine, offset, walk.created_page)
            if section is None:
                return
            walk.found.append(section)
            offset = section.end_offset

    async def walk_readable(self, walks: Sequence[Walk], count_max: int) -> TidingsError | None:
        """Like `walk`, but end a walk at a page that cannot be read."""
        sweep = _Sweep(self._reader, count_max)
        # A partly released tree has fewer sections than its weight, so some need another sweep.
        while await sweep.run(walks):
            pass
        async for walk in Pace().over(walks):
            walk.finish(count_max)
        return sweep.failure

    async def find(
        self, name: TopicPartition, spine: Spine, offset: Offset, created_page: int
    ) -> SectionLocation | None:
        """Return the section that starts at `offset`, or None if this search did not reach it.

        Args:
            name: The partition. Its topic may have been deleted.
            spine: The partition's spine.
            offset: The end offset of the released sections.
            created_page: The page that was open when the topic was created.

        Raises:
            Unavailable: A store did not respond.
            Corrupt: A page was moved meanwhile.
        """
        try:
            found = await self._reader.sections.search(name, spine, covers(offset))
        except UnreadableSection:
            # It may have moved, or been deleted, while it was read.
            await self._journal.barrier()
            try:
                found = await self._reader.sections.search(name, spine, covers(offset))
            except UnreadableSection as error:
                if error.tree.page not in self._journal.state.collection.live_sections:
                    raise
                return await self._find_past(error.tree, name, offset, created_page)
        assert found is not None, f"S1: offset {offset} of {name} is in no page of {spine}"
        return _location(found.page, found.section)

    async def _find_past(
        self, damaged: SectionRef, name: TopicPartition, offset: Offset, created_page: int
    ) -> SectionLocation | None:
        """Return the section that starts at `offset` when the root of its tree is unreadable."""
        end_offset = Offset(damaged.last_offset + 1)
        if damaged.weight == 1:
            return SectionLocation(damaged.page, end_offset, UNKNOWN_SIZE)
        key = name, created_page
        progress = self._progress.get(key)
        if progress is None or progress.offset > offset:
            progress = _Progress(offset, created_page)
        unreadable = progress.unreadable if progress.offset == offset else ()
        reads_left = PAGES_MAX
        for page in sorted(self._journal.state.collection.live_sections):
            if not progress.page <= page < damaged.page:
                continue
            self._progress[key] = _Progress(offset, page, unreadable)
            if not reads_left:
                return None
            reads_left -= page not in self._unreadable
            section = await self._section(page, name)
            if page in self._unreadable:
                # Two are as ambiguous as many.
                unreadable = (*unreadable[-1:], page)
            elif section is None:
                continue
            elif section.entries[-1].last_offset < offset:
                # All sections in earlier pages also end before the offset.
                unreadable = ()
            elif (begin := section.entries[0].base_offset) == offset or not unreadable:
                # The gap is from a purge, or from a compaction while the page was open.
                return _location(page, section)
            elif await self._was_purged(page):
                return SectionLocation(None, begin, UNKNOWN_SIZE)
            else:
                return _missing(unreadable, begin)
        return _missing((*unreadable, damaged.page), end_offset)

    async def _was_purged(self, number: int) -> bool:
        """Whether sections of a page may lack their first batches, so that a gap proves nothing."""
        document = self._journal.state.collection.rewritten.get(number)
        if document is None:
            return False
        page = await self._reader.page(number)
        state = self._journal.state
        size = state.collection.sizes.get(number)
        if page is None or size is None or state.collection.rewritten.get(number) != document:
            raise Corrupt(f"page {number} has moved")
        return size.live > sections_size(unreleased_sections(state, page))

    async def _section(self, page: int, name: TopicPartition) -> Section | None:
        """Return a partition's section in a page, if any, and note whether the page is unreadable.

        Raises:
            Unavailable, Corrupt: See `find`.
        """
        document = self._journal.state.collection.document_of(page)
        try:
            if self._unreadable.pop(page, None) != document:
                found = await self._reader.sections.in_page(page, name)
                return found.section if found else None
        except Corrupt:
            await self._journal.barrier()
            collection = self._journal.state.collection
            if page not in collection.live_sections or collection.document_of(page) != document:
                raise
        self._unreadable[page] = document
        return None


class _Sweep:
    """Reads the trees that walks need, in descending order of their pages."""

    def __init__(self, reader: Reader, count_max: int) -> None:
        self._reader = reader
        self._count_max = count_max
        self._pace = Pace()
        self._waiting: dict[int, dict[Walk, SectionRef]] = {}
        self._negated_pages: list[int] = []
        self._unanswered_count = 0
        self.failure: TidingsError | None = None
        """The last error of a store that did not respond."""

    async def run(self, walks: Sequence[Walk]) -> bool:
        """Return whether any walk needed a page."""
        async for walk in self._pace.over(walks):
            self._enqueue(walk, below_page=None)
        has_work = bool(self._waiting)
        while self._negated_pages:
            page = -heapq.heappop(self._negated_pages)
            await self._visit(page, self._waiting.pop(page))
        return has_work

    def _enqueue(self, walk: Walk, below_page: int | None) -> None:
        walk.look_ahead(self._count_max)
        for tree in walk.unread:
            if below_page is None or tree.page < below_page:
                if tree.page not in self._waiting:
                    heapq.heappush(self._negated_pages, -tree.page)
                self._waiting.setdefault(tree.page, {})[walk] = tree

    async def _visit(self, page: int, trees: dict[Walk, SectionRef]) -> None:
        failure = self.failure if self._unanswered_count >= FAILURES_MAX else None
        for walk, tree in trees.items():
            await self._pace.step()
            if tree not in walk.unread:
                continue
            found = None
            try:
                found = None if failure else await self._reader.sections.in_page(page, walk.name)
            except TidingsError as error:
                failure = error
                if not isinstance(error, Corrupt):
                    self.failure = error
                    self._unanswered_count += 1
            if found is not None and tree.refers_to(found.section):
                walk.expand(tree, found.section)
                self._enqueue(walk, below_page=page)
            else:
                walk.stop_at(tree, is_damaged=failure is None or isinstance(failure, Corrupt))


def _location(page: int, section: Section) -> SectionLocation:
    end_offset = Offset(section.entries[-1].last_offset + 1)
    return SectionLocation(page, end_offset, stored_size(section.entries))


def _missing(unreadable: tuple[int, ...], end_offset: Offset) -> SectionLocation:
    """Return the location of offsets that are in no readable page."""
    page = unreadable[0] if len(unreadable) == 1 else None
    return SectionLocation(page, end_offset, UNKNOWN_SIZE)
