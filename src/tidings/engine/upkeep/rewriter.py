"""Rewrites pages; see `core.rewriting` for the kinds of rewrites.

A rewrite copies the sections and record bytes that are still needed into a new blob. An operation
switches the page to the new blob, and then the old blobs are garbage. If the node dies meanwhile,
either the new blob is an orphan, or the state still knows which blobs to delete.

    V5  a page's old blobs are deleted only after the journal has recorded the rewrite.
"""

import logging
import math
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial
from typing import NamedTuple

from tidings.core.entry import InBlob, Inline, RewritePage
from tidings.core.pages import Page, PageSection, encode_page_in_steps, release_page
from tidings.core.rewriting import (
    MERGED,
    Rewriting,
    live_shares,
    mergeable_blobs,
    rewrite,
    sections_size,
    trim,
    unreleased_sections,
)
from tidings.core.steps import release
from tidings.crc import crc32c
from tidings.engine.journal import Journal, Missing
from tidings.engine.read.index_pages import blob_of
from tidings.engine.read.reader import Reader
from tidings.engine.settings import Settings
from tidings.engine.upkeep.blob_sizes import with_true_sizes
from tidings.engine.upkeep.copier import COPIED, Copier, Copy
from tidings.engine.upkeep.findings import Findings
from tidings.engine.upkeep.free_space import FreeSpace, Gain, yield_min
from tidings.engine.upkeep.jobs import Outcome, ReclaimPage, Report
from tidings.errors import Corrupt
from tidings.pacing import with_pauses
from tidings.ports import BlobStore, Clock
from tidings.types import Offset, TopicPartition

logger = logging.getLogger(__name__)

DAMAGED_RETRY_MS = 3_600_000
"""The pause before a page with an unreadable batch is merged again, which reads all its blobs."""

DeadOffsets = Mapping[TopicPartition, Offset]
"""Compacted batches are dropped only below these offsets; see `core.rewriting.trim`."""


class _Version(NamedTuple):
    """The current version of a page."""

    page: Page
    document: InBlob | None
    """None if the page was never rewritten."""
    document_blob: str
    sections: list[PageSection]
    """The sections to keep."""
    stored_bytes: int

    @property
    def has_unlisted_bytes(self) -> bool:
        """Whether the state has counted batches for which the page has no index entries."""
        return self.document is None and self.stored_bytes > sections_size(self.page.sections)

    def freed_by(self, rewriting: Rewriting) -> int:
        """Estimate the space that a rewrite frees. The old document stays if its blob does."""
        stays = self.document_blob in rewriting.page.blobs
        old_bytes = self.document.size_bytes if self.document and stays else 0
        return self.stored_bytes - rewriting.stored_bytes - old_bytes


_Choose = Callable[[_Version, FreeSpace], Awaitable[Rewriting | Report]]
"""Plans the rewrite of a version, or reports why there is none."""


class Rewriter:
    """Rewrites durable pages on one node.

    Its methods raise `Unavailable`, `Indeterminate` or `Corrupt` if a store fails, or if another
    node moves the page meanwhile.
    """

    def __init__(
        self,
        journal: Journal,
        reader: Reader,
        blobs: BlobStore,
        copier: Copier,
        clock: Clock,
        *,
        settings: Settings,
    ) -> None:
        self._journal = journal
        self._reader = reader
        self._blobs = blobs
        self._copier = copier
        self._clock = clock
        self._settings = settings

    async def shrink(self, number: int) -> Report:
        """Drop the released sections, and copy the sparse blobs."""

        async def choose(version: _Version, space: FreeSpace) -> Rewriting:
            if space.is_disk and version.has_unlisted_bytes:
                version = await self._measured(version)
            return await self._plan(version, space)

        return await self._rewrite(number, choose)

    async def merge(self, number: int, findings: Findings) -> Report:
        """Copy the small blobs into one if they are old enough, or else note when they will be."""

        async def choose(version: _Version, space: FreeSpace) -> Rewriting | Report:
            # So at least two fit into one merged blob.
            blob_bytes_max = self._settings.rewrite_copied_bytes_max // 2
            steps = mergeable_blobs(version.page, findings.merge_ages_ms, blob_bytes_max)
            blobs, due_ms = await with_pauses(steps)
            findings.merge_due_ms[number] = due_ms if len(blobs) > 1 else math.inf
            if findings.merge_due_ms[number] > self._clock.now_ms():
                return Report(Outcome.CLEAN)
            if space.is_disk and version.has_unlisted_bytes:
                version = await self._measured(version)
            return await self._plan(version, space, merged=blobs)

        try:
            return await self._rewrite(number, choose, MERGED)
        except Corrupt as error:
            # Its blobs may only have been moved or deleted meanwhile.
            logger.info("page %d is not merged for now: %s", number, error)
            findings.merge_due_ms[number] = self._clock.now_ms() + DAMAGED_RETRY_MS
            return Report(Outcome.WAITING)

    async def reclaim(self, job: ReclaimPage, dead_offsets: DeadOffsets) -> Report:
        """Purge the blobs that free enough, as far as one copy can."""
        needed_yield = yield_min(is_urgent=job.is_urgent)

        async def choose(version: _Version, space: FreeSpace) -> Rewriting | Report:
            version, _ = await self._trimmed(version, dead_offsets)
            version, shares = await self._dirty_blobs(version, measures=False)
            purged = [name for name in shares if shares[name] <= 1 / (1 + needed_yield)]
            if not purged:
                return Report(Outcome.LOW_YIELD if shares else Outcome.CLEAN)
            rewriting = await self._plan_purge(version, space, purged)
            if version.freed_by(rewriting) >= needed_yield * rewriting.blob_bytes:
                return rewriting
            # The index is copied each time, so a copy that the space has limited may not pay.
            ample = await self._plan_purge(version, space._replace(free_bytes=None), purged)
            if version.freed_by(ample) < needed_yield * ample.blob_bytes:
                return Report(Outcome.LOW_YIELD)
            return Report(Outcome.NO_ROOM, space.room_bytes() * 5 // 4 + 1)

        if job.is_urgent and not (await self._copier.measure()).is_tight():
            return Report(Outcome.WAITING)
        report = await self._rewrite(job.page, choose)
        return report._replace(outcome=Outcome.MORE) if report.blob else report

    async def erase(
        self, number: int, dead_offsets: DeadOffsets, *, spared: Collection[str], measures: bool
    ) -> Report:
        """Purge the blobs with a deleted byte, as far as one copy can. CLEAN means there is none.

        Args:
            number: The page.
            dead_offsets: See `DeadOffsets`. The sections below them must be released first.
            spared: Blobs that are not copied.
            measures: Whether to look for bytes without an index entry even if the state shows none.
        """

        async def choose(version: _Version, space: FreeSpace) -> Rewriting | Report:
            version, awaits_release = await self._trimmed(version, dead_offsets)
            if awaits_release:
                return Report(Outcome.WAITING)
            version, shares = await self._dirty_blobs(version, measures=measures)
            if purged := [name for name in shares if name not in spared]:
                return await self._plan_purge(version, space, purged)
            return Report(Outcome.CLEAN)

        return await self._rewrite(number, choose)

    async def _trimmed(self, version: _Version, offsets: DeadOffsets) -> tuple[_Version, bool]:
        steps = trim(self._journal.state, version.page.number, version.sections, offsets)
        sections, awaits_release = await with_pauses(steps)
        return version._replace(sections=sections), awaits_release

    async def _dirty_blobs(
        self, version: _Version, *, measures: bool
    ) -> tuple[_Version, dict[str, float]]:
        """Return the version with true sizes, and the live share of each blob with dead bytes."""
        if measures or version.has_unlisted_bytes:
            version = await self._measured(version)
        shares = await with_pauses(live_shares(version.page, version.sections))
        # Blobs of similar yield keep their order, so that whole packs become empty.
        return version, dict(sorted(shares.items(), key=lambda item: round(item[1], 1)))

    async def _measured(self, version: _Version) -> _Version:
        page = await with_true_sizes(self._blobs, version.page, version.sections)
        return version._replace(page=page)

    async def _plan_purge(self, version: _Version, space: FreeSpace, blobs: list[str]) -> Rewriting:
        rewriting = await self._plan(version, space, purged=blobs)
        if rewriting.blob_bytes > space.room_bytes():
            # Blobs without live batches can be deleted without a copy.
            smaller = await self._plan(version, space, purged=[])
            if any(name not in smaller.page.blobs for name in blobs):
                return smaller
        return rewriting

    async def _plan(
        self,
        version: _Version,
        space: FreeSpace,
        *,
        merged: Collection[str] = (),
        purged: list[str] | None = None,
    ) -> Rewriting:
        settings = self._settings
        steps = rewrite(
            version.page,
            version.sections,
            version.document_blob,
            live_share=settings.rewrite_live_share,
            # The other half is for the document.
            copied_bytes_max=min(settings.rewrite_copied_bytes_max, space.room_bytes() // 2),
            small_blob_bytes=settings.rewrite_small_blob_bytes,
            merged=merged,
            purged=purged,
        )
        return await with_pauses(steps)

    async def _rewrite(self, number: int, choose: _Choose, origin_suffix: str = COPIED) -> Report:
        rewritings: list[Rewriting] = []

        async def prepare(space: FreeSpace) -> Copy | Report:
            version = await self._read(number)
            if version is None:
                is_live = number in self._journal.state.collection.live_sections
                return Report(Outcome.WAITING if is_live else Outcome.CLEAN)
            rewriting = await choose(version, space)
            await with_pauses(release_page(version.page))
            if isinstance(rewriting, Report):
                return rewriting
            rewritings.append(rewriting)
            operations: list[RewritePage] = []
            load = partial(self._load, version.document, rewriting, operations)
            build = partial(self._if_current, operations)
            return Copy(rewriting.blob_bytes, Gain.AT_ONCE, origin_suffix, load, build)

        report = await self._copier.write(prepare)
        for rewriting in rewritings:
            if report.blob:
                count = len(rewriting.moved)
                logger.info("page %d was rewritten, with %d batches copied", number, count)
            await with_pauses(release(rewriting.moved))
            await with_pauses(release_page(rewriting.page))
        return report

    async def _read(self, number: int) -> _Version | None:
        """Return a page; None if it is dead, or cannot be rewritten at present (E3)."""
        document = self._journal.state.collection.rewritten.get(number)
        if not self._is_current(number, document):
            return None
        page = await self._reader.page(number)
        if not self._is_current(number, document):
            return None
        if page is None:
            raise Missing(f"index page {number} was not found")
        collection = self._journal.state.collection
        sections = unreleased_sections(self._journal.state, page)
        blob = blob_of(collection.document_of(number))
        return _Version(page, document, blob, sections, collection.sizes[number].stored)

    def _is_current(self, number: int, document: InBlob | None) -> bool:
        state = self._journal.state
        return (
            number < state.durable_pages
            and number in state.collection.live_sections
            and number not in state.collection.unswept
            and state.collection.rewritten.get(number) == document
        )

    async def _load(
        self, before: InBlob | None, rewriting: Rewriting, operations: list[RewritePage]
    ) -> None:
        """Read the batches, and add the operation that stores them to `operations`."""
        batches = await self._reader.load(rewriting.moved)
        page = await with_pauses(encode_page_in_steps(rewriting.page))
        blob = Inline(b"".join([*batches, page]))
        number, position = rewriting.page.number, len(blob.data) - len(page)
        operations.append(
            RewritePage(number, before, blob, position, rewriting.stored_bytes, crc32c(page))
        )

    async def _if_current(self, operations: list[RewritePage]) -> RewritePage | None:
        """Return the operation, unless the page has changed. Then no pass has purged it (V9)."""
        (operation,) = operations
        return operation if self._is_current(operation.page, operation.before) else None
