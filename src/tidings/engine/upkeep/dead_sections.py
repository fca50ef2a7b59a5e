"""Finds the sections of a partition in order, even if some pages cannot be read.

A partition's newer sections point to the pages of its older sections. If a page on that path is
damaged or lost, the search scans all pages that may hold the next section, in order. If a section
is missing and only one of the candidate pages is unreadable, the section must be in that page.

If several are unreadable, the missing offsets are released without a page, so that the sections
after them can be released too. Those pages then stay in the state, because they may hold sections
of other partitions.
"""

import msgspec

from tidings.core.pages import Section, SectionRef, Spine, covers, stored_size
from tidings.core.rewriting import sections_size, unreleased_sections
from tidings.engine.journal import Journal
from tidings.engine.read.index_pages import Document
from tidings.engine.read.reader import Reader
from tidings.engine.read.sections import UnreadableSection
from tidings.errors import Corrupt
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
        # For partitions with a damaged page: where the search resumes. The key is the partition
        # name and the page that was open when the topic was created.
        self._progress: dict[tuple[TopicPartition, int], _Progress] = {}
        # The versions of live pages that could not be read, so that not every partition tries them.
        self._unreadable: dict[int, Document] = {}
        journal.jump_observers.append(self._observe_jump)

    def _observe_jump(self) -> None:
        self._progress.clear()
        self._unreadable.clear()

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


def _location(page: int, section: Section) -> SectionLocation:
    end_offset = Offset(section.entries[-1].last_offset + 1)
    return SectionLocation(page, end_offset, stored_size(section.entries))


def _missing(unreadable: tuple[int, ...], end_offset: Offset) -> SectionLocation:
    """Return the location of offsets that are in no readable page."""
    page = unreadable[0] if len(unreadable) == 1 else None
    return SectionLocation(page, end_offset, UNKNOWN_SIZE)
