"""Tracks which pages and checkpoints are garbage.

A page is needed while one of its sections may be read. A section is *dead* once all its offsets lie
below its partition's log start offset, or its topic was deleted; it is *released* once a
`ReleaseSections` operation has been applied to it. A page whose sections are all released is dead:
its blobs are deleted, and then it is forgotten. The state holds only a section count for each
remaining page. A node reads the sections from the pages, and resumes where the previous release
of each partition ended.

A single live section would keep all of its page's blobs alive, so a page that is mostly dead
is rewritten (see `core.rewriting`): another document replaces it, and the blobs that it no longer
needs are deleted.

A checkpoint is needed while the order store refers to it. A node may die after storing a checkpoint
but before recording it, so the state remembers the slots at which checkpoints may exist.

    E1  a section is released at most once: releases of a partition follow each other without a gap;
    E2  a section is released only when dead;
    E3  a page is rewritten only from its newest version, and only once all blobs of the previous
        version are deleted. A stale rewrite has no effect.
"""

from itertools import pairwise

import msgspec

from tidings.core.blob_names import CheckpointName, page_blob, segment_blob
from tidings.core.entry import (
    ForgetCheckpoints,
    ForgetFormerBlobs,
    ForgetPages,
    InBlob,
    RewritePage,
)
from tidings.core.pages import Page, Spine, stored_size
from tidings.core.results import Done
from tidings.types import Offset, Slot, TopicPartition


class Condemned(msgspec.Struct, array_like=True):
    """A deleted topic's partition that still has unreleased sections."""

    name: TopicPartition
    spine: Spine
    collected_offset: Offset
    sealed_offset: Offset
    created_page: int = 0
    """The page that was open at topic creation. Earlier pages have no sections for the topic."""


class PageSize(msgspec.Struct, array_like=True, gc=False):
    """The approximate size of a page's document and record bytes (`pages.stored_size`)."""

    live: int
    """The size of the unreleased sections, including the batches that a purge has dropped."""
    stored: int


class Collection(msgspec.Struct, array_like=True):
    """Tracks garbage pages and checkpoints, and the counts needed to detect them."""

    live_sections: dict[int, int] = {}
    """The number of unreleased sections, for each page that has any."""
    dead_pages: list[int] = []
    """Pages whose blobs can be deleted once they are durable."""
    condemned: dict[int, Condemned] = {}
    """Partitions of deleted topics, by a unique number."""
    next_condemned: int = 0
    checkpoints: list[Slot] = []
    """The page boundaries, in ascending slot order, at which a checkpoint may exist."""
    sizes: dict[int, PageSize] = {}
    """The sizes of the pages that have unreleased sections."""
    rewritten: dict[int, InBlob] = {}
    """The locations of the documents of rewritten pages."""
    unswept: list[int] = []
    """Rewritten pages whose previous blobs have not all been deleted."""
    page_histories: dict[int, str] = {}
    """The history of each page that has one, until the page is forgotten (`core.blob_names`)."""
    checkpoint_histories: dict[Slot, str] = {}
    """The history of each slot in `checkpoints` that has one."""

    def document_of(self, page: int) -> InBlob | str:
        """Return the location of a page's newest version: part of a blob, or a blob's name."""
        return self.rewritten.get(page) or page_blob(page, self.page_histories.get(page, ""))

    def segment_of(self, page: int) -> str:
        """Return the blob name of a page's segment."""
        return segment_blob(page, self.page_histories.get(page, ""))

    def checkpoint_names(self) -> list[CheckpointName]:
        """Return the checkpoints that may exist, oldest first."""
        histories = self.checkpoint_histories
        return [CheckpointName(slot, histories.get(slot, "")) for slot in self.checkpoints]

    def seal(self, sealed: Page, stored_bytes: int) -> None:
        """Track a newly sealed page. `stored_bytes` includes bytes that no section refers to."""
        page, sections = sealed.number, sealed.sections
        self.checkpoints.append(sealed.end_slot)
        if sealed.history:
            self.page_histories[page] = self.checkpoint_histories[sealed.end_slot] = sealed.history
        if sections:
            self.live_sections[page] = len(sections)
            live = sum(stored_size(part.section.entries) for part in sections)
            self.sizes[page] = PageSize(live, max(live, stored_bytes))
        else:
            self.dead_pages.append(page)

    def condemn(self, partition: Condemned) -> None:
        """Track a partition whose topic was deleted."""
        self.condemned[self.next_condemned] = partition
        self.next_condemned += 1

    def release(self, pages: list[int], sizes: list[int]) -> None:
        """Release one section of each of these pages."""
        for page, size in zip(pages, sizes or [0] * len(pages), strict=True):
            self.live_sections[page] -= 1
            if page in self.sizes:
                self.sizes[page].live = max(0, self.sizes[page].live - size)
            if not self.live_sections[page]:
                del self.live_sections[page]
                self.sizes.pop(page, None)
                self.dead_pages.append(page)

    def has_sections(self, pages: list[int]) -> bool:
        """Whether the pages are in ascending order and each has an unreleased section."""
        rising = all(before < after for before, after in pairwise(pages))
        return rising and all(page in self.live_sections for page in pages)

    def forget(self, operation: ForgetPages) -> Done:
        """Forget dead pages whose blobs were deleted."""
        before = len(self.dead_pages)
        forgotten = {page: None for page in operation.pages if page not in self.live_sections}
        self.dead_pages = [page for page in self.dead_pages if page not in forgotten]
        self.unswept = [page for page in self.unswept if page not in forgotten]
        for page in forgotten:
            self.rewritten.pop(page, None)
            self.page_histories.pop(page, None)
        return Done(len(self.dead_pages) < before)

    def rewrite(self, operation: RewritePage, document: InBlob) -> bool:
        """Replace a page with a new document, unless another rewrite came first (E3)."""
        page = operation.page
        size = self.sizes.get(page)
        if size is None or page in self.unswept or self.rewritten.get(page) != operation.before:
            return False
        size.stored = operation.stored_bytes
        self.rewritten[page] = document
        self.unswept.append(page)
        return True

    def forget_former_blobs(self, operation: ForgetFormerBlobs) -> Done:
        """Forget the previous blobs of rewritten pages, once they are deleted."""
        forgotten = {
            page: None
            for page, name in operation.documents.items()
            if page in self.rewritten and self.rewritten[page].name == name
        }
        before = len(self.unswept)
        self.unswept = [page for page in self.unswept if page not in forgotten]
        return Done(len(self.unswept) < before)

    def forget_checkpoints(self, operation: ForgetCheckpoints) -> Done:
        """Forget checkpoints whose blobs were deleted."""
        before = len(self.checkpoints)
        self.checkpoints = [slot for slot in self.checkpoints if slot >= operation.below]
        self.checkpoint_histories = {
            slot: history
            for slot, history in self.checkpoint_histories.items()
            if slot >= operation.below
        }
        return Done(len(self.checkpoints) < before)
