"""Finds a partition's sections in the index pages, and caches them."""

import asyncio
from collections.abc import Mapping

import msgspec
from msgspec.structs import replace

from tidings.core.entry import InBlob
from tidings.core.pages import (
    IndexEntry,
    IndexPredicate,
    Section,
    SectionRef,
    Sections,
    Spine,
    decode_section,
    decode_whole_section,
    find_tree,
    step_down,
)
from tidings.core.rewriting import call_own_blob
from tidings.engine.cache import Cache, LoadingCache
from tidings.engine.journal import Journal, Missing
from tidings.engine.read.failures import Unreadable
from tidings.engine.read.footprint import PASSED_SECTION_BYTES, section_footprint
from tidings.engine.read.index_pages import Document, IndexPages
from tidings.engine.read.joining import join_section
from tidings.errors import Corrupt
from tidings.types import TopicPartition

ENTRIES_PER_TURN = 1024
"""The number of index entries to search before yielding to other tasks."""

DECODED_BYTES_MAX = 4096
"""A section of up to this size is decoded at once, instead of entry by entry."""


class FoundSection(msgspec.Struct, frozen=True):
    """A section as it is stored, and where it was found."""

    page: int
    section: Section
    own_blob: str | None = None
    """The blob that `OWN_BLOB` stands for, if the page was rewritten."""

    def entries(self, start: int, count_max: int) -> list[IndexEntry]:
        """Return up to `count_max` index entries, with references to the page's blob resolved."""
        entries = self.section.entries[start : start + count_max]
        if self.own_blob is None:
            return list(entries)
        return [call_own_blob(self.own_blob, entry) for entry in entries]


class LoadedPage(msgspec.Struct, frozen=True):
    """A page whose sections can be looked up without waiting."""

    number: int
    sections: Sections | Mapping[TopicPartition, Section]
    own_blob: str | None = None

    def section_of(self, name: TopicPartition) -> FoundSection | None:
        """Return the section of a partition, if there is one. It may be `Corrupt`."""
        stored = self.sections.get(name)
        if stored is None:
            return None
        section = stored if isinstance(stored, Section) else decoded(stored)
        return FoundSection(self.number, section, self.own_blob)

    def root_of(self, name: TopicPartition, tree: SectionRef) -> FoundSection:
        """Return the section that a tree refers to, or raise `Corrupt`."""
        return _checked(self.section_of(name), name, tree)


def _checked(found: FoundSection | None, name: TopicPartition, tree: SectionRef) -> FoundSection:
    if found is None:
        # The section was released and the page rewritten before this read reached it.
        raise Missing(f"page {tree.page} has no section of {name}")
    if not tree.refers_to(found.section):
        raise Missing(f"page {tree.page} has other records of {name}")
    return found


def decoded(stored: msgspec.Raw) -> Section:
    """Decode a section in the way that is quickest for its size."""
    is_small = len(stored) <= DECODED_BYTES_MAX
    return decode_whole_section(stored) if is_small else decode_section(stored)


class UnreadableSection(Unreadable):
    """A section was moved or lost, so the older sections that it points to cannot be found."""

    def __init__(self, text: str, page: Document, tree: SectionRef) -> None:
        super().__init__(text, page)
        self.tree = tree


class SectionFinder:
    """Reads sections. With `joins`, a method returns joined entries; see `joining`."""

    def __init__(
        self, journal: Journal, pages: IndexPages, reads: asyncio.Semaphore, cache_bytes: int
    ) -> None:
        self._journal = journal
        self._reads = reads
        self._pages: LoadingCache[Document, Sections] = LoadingCache(
            pages.load_parts, cache_bytes * 13 // 16
        )
        self._joined: Cache[tuple[Document, TopicPartition], Section] = Cache(cache_bytes * 9 // 64)
        # Each fetch passes the same few sections near the roots of a partition's trees, and needs
        # none of their entries.
        self._passed: Cache[tuple[Document, TopicPartition, SectionRef], Section] = Cache(
            cache_bytes * 3 // 64
        )
        self._decoded_entries = 0

    @property
    def size_bytes(self) -> int:
        """The current size of the caches."""
        return self._pages.size + self._joined.size + self._passed.size

    async def search(
        self, name: TopicPartition, spine: Spine, reaches: IndexPredicate, *, joins: bool = False
    ) -> FoundSection | None:
        """Return the section that holds the first matching index entry, or None.

        Raises:
            UnreadableSection: A page on the path is unreadable or no longer exists.
            Unavailable: A store did not respond.
        """
        tree = find_tree(spine, reaches)
        while tree is not None:
            document = self._journal.state.collection.document_of(tree.page)
            key = document, name, tree
            if (passed := self._passed.get(key)) and (child := step_down(passed, reaches)):
                tree = child
                continue
            try:
                found = _checked(await self.in_page(tree.page, name, joins=joins), name, tree)
            except Corrupt as error:
                raise UnreadableSection(str(error), document, tree) from error
            child = step_down(found.section, reaches)
            if child is None:
                return found
            if joins:
                self._passed.put(key, replace(found.section, entries=()), PASSED_SECTION_BYTES)
            tree = child
        return None

    async def in_page(
        self, page: int, name: TopicPartition, *, joins: bool = False
    ) -> FoundSection | None:
        """Return a partition's section in a page, or None if it is absent or was released.

        Raises:
            Missing, Unavailable, Corrupt: See `Reader.fetch`.
        """
        if page in self._journal.state.unwritten:
            return (await self.page(page)).section_of(name)
        document = self._journal.state.collection.document_of(page)
        section = await self.in_document(document, name, joins=joins)
        return None if section is None else FoundSection(page, section, _own_blob(document))

    async def page(self, number: int) -> LoadedPage:
        """Return a sealed page.

        Raises:
            Missing, Unavailable, Corrupt: See `Reader.fetch`.
        """
        if (unwritten := self._journal.state.unwritten.get(number)) is not None:
            return LoadedPage(number, {one.partition: one.section for one in unwritten.sections})
        document = self._journal.state.collection.document_of(number)
        return LoadedPage(number, await self._sections_of(document), _own_blob(document))

    async def _sections_of(self, document: Document) -> Sections:
        if (sections := self._pages.get(document)) is not None:
            return sections
        async with self._reads:
            return await self._pages.fetch(document)

    async def in_document(
        self, document: Document, name: TopicPartition, *, joins: bool
    ) -> Section | None:
        """Like `in_page`, for the page at a location."""
        if joins and (section := self._joined.get((document, name))):
            return section
        stored = (await self._sections_of(document)).get(name)
        if stored is None:
            return None
        if joins:
            section = decoded(stored := join_section(stored))
            self._joined.put((document, name), section, section_footprint(stored, section.entries))
        else:
            section = decode_section(stored)
        self._decoded_entries += len(section.entries)
        if self._decoded_entries >= ENTRIES_PER_TURN:
            # Cached pages need no I/O, so a search through them would hold the event loop.
            self._decoded_entries = 0
            await asyncio.sleep(0)
        return section


def _own_blob(document: Document) -> str | None:
    return document.name if isinstance(document, InBlob) else None
