"""Segments: blobs that hold a page's inline record bytes, so that the journal can be trimmed.

The segment of a page holds the bytes of all its inline batches, section after section, so that each
partition's batches are contiguous. The layout depends only on the page. This also merges small
batches: a reader gets many of them with one read.

    T1  every node moves the same batches to the same locations, when it applies the operation that
        marks the page and its segment as durable.
"""

import sys
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from tidings.core.blob_names import segment_blob
from tidings.core.entry import InBlob
from tidings.core.pages import IndexEntry, InEntry, Page, PageSection
from tidings.core.steps import SECTION_COST


def inline_places(page: Page) -> Iterator[InEntry]:
    """Yield the current locations of the segment's batches, in segment order."""
    for part in page.sections:
        for entry in part.section.entries:
            if isinstance(entry.where, InEntry):
                yield entry.where


def move_to_segment(page: Page) -> Page:
    """Return the stored form of a page, in which inline batches refer to the page's segment."""
    return SegmentMove(page).finish()


class SegmentMove:
    """Computes `move_to_segment`, in steps if the caller has time for them."""

    def __init__(self, page: Page) -> None:
        self._page = page
        self._name = segment_blob(page.number, page.history)
        self._position = 0
        # The finished sections, and the finished entries of the next one.
        self._sections: list[PageSection] = []
        self._entries: list[IndexEntry] = []
        self._stored: Page | None = None

    def step(self, count: int) -> bool:
        """Move about `count` index entries. Return whether any are left."""
        sealed = self._page.sections
        while count > 0 and len(self._sections) < len(sealed):
            part = sealed[len(self._sections)]
            start = len(self._entries)
            entries = part.section.entries[start : start + count]
            self._move(entries)
            count -= len(entries) + SECTION_COST
            if len(self._entries) == len(part.section.entries):
                section = replace(part.section, entries=self._entries)
                self._sections.append(PageSection(part.partition, section))
                self._entries = []
        return len(self._sections) < len(sealed)

    def finish(self) -> Page:
        """Move the remaining entries, and return the stored form."""
        if self._stored is None:
            self.step(sys.maxsize)
            self._stored = replace(self._page, sections=self._sections)
        return self._stored

    def _move(self, entries: Sequence[IndexEntry]) -> None:
        name, position, moved = self._name, self._position, self._entries
        for entry in entries:
            where = entry.where
            if isinstance(where, InEntry):
                moved.append(entry.at(InBlob(name, position, where.size_bytes, where.checksum)))
                position += where.size_bytes
            else:
                moved.append(entry)
        self._position = position
