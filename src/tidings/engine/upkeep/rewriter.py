"""The rewriter: replaces pages that are mostly garbage with smaller ones.

It copies the sections and record bytes that are still needed into a new blob. An operation switches
the page to the new blob, and then the old blobs are deleted. If the node dies meanwhile, either the
new blob is an orphan, or the state still knows which blobs to delete.

    V5  a page's old blobs are deleted only after the journal has recorded the rewrite.
"""

import logging
from collections.abc import Collection
from functools import partial
from typing import NamedTuple

from tidings.core.entry import ForgetFormerBlobs, InBlob, Inline, Operation, RewritePage
from tidings.core.pages import Page, PageSection, encode_page_in_steps, release_page
from tidings.core.results import Done
from tidings.core.rewriting import (
    Rewriting,
    live_shares,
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
from tidings.engine.upkeep.chore import Chore
from tidings.engine.upkeep.delete_delay import DeleteDelay, GarbageAges
from tidings.engine.upkeep.deletion import Deleter
from tidings.engine.upkeep.purging import Attempt, Outcome, Purge
from tidings.engine.upkeep.workspace import Workspace
from tidings.engine.write.lane import Lane
from tidings.engine.write.sizes import ALL_IN_BLOB
from tidings.errors import Unavailable
from tidings.pacing import with_pauses
from tidings.ports import BlobStore

logger = logging.getLogger(__name__)


class _Version(NamedTuple):
    """The current version of a page."""

    page: Page
    document: InBlob | None
    """None if the page was never rewritten."""
    document_blob: str
    sections: list[PageSection]
    """The unreleased sections."""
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


class Rewriter:
    """Rewrites pages on one node."""

    def __init__(
        self,
        journal: Journal,
        reader: Reader,
        blobs: BlobStore,
        lane: Lane,
        settings: Settings,
        *,
        delay: DeleteDelay,
        workspace: Workspace,
    ) -> None:
        """`lane` is used only under the lock of the workspace."""
        self._journal = journal
        self._reader = reader
        self._deleter = Deleter(blobs)
        self._blobs = blobs
        self._lane = lane
        self._workspace = workspace
        self._settings = settings
        self._rewriting: Chore[int] = Chore("rewriting pages")
        # Rewritten pages, each with the blob name of its new document.
        self._unswept: GarbageAges[tuple[int, str]] = GarbageAges(delay)
        self._sweeping: Chore[tuple[int, str]] = Chore("deleting the old blobs of rewritten pages")

    async def rewrite(self) -> None:
        """Rewrite a batch of pages that are mostly garbage."""
        pages_max = self._settings.rewrite_pages_max
        await self._rewriting.do(self._worthwhile(), self.rewrite_page, pages_max)

    async def rewrite_page(self, number: int, merged: Collection[str] = ()) -> None:
        """Rewrite a durable page. With `merged`, copy those blobs instead of the sparse ones."""
        async with self._workspace.lock:
            version = await self._read(number)
            if version is None:
                return
            if self._workspace.is_disk and version.has_unlisted_bytes:
                version = await self._measured(version)
            await self._replace(version, merged=merged)

    async def purge(self, number: int, rules: Purge) -> Attempt:
        """Rewrite a durable page once, without deleted batches, if the rules allow it.

        Raises:
            Unavailable, Indeterminate, Corrupt: A store failed, or the page was rewritten.
        """
        async with self._workspace.lock:
            version = await self._read(number)
            if version is None:
                is_live = number in self._journal.state.collection.live_sections
                return Attempt(Outcome.WAITING if is_live else Outcome.CLEAN)
            steps = trim(self._journal.state, number, version.sections, rules.dead_offsets)
            sections, awaits_release = await with_pauses(steps)
            if awaits_release and not rules.yield_min:
                return Attempt(Outcome.WAITING)
            version = version._replace(sections=sections)
            if rules.measures or version.has_unlisted_bytes:
                version = await self._measured(version)
            shares = await with_pauses(live_shares(version.page, sections))
            dirty = [name for name in shares if name not in rules.spared]
            purged = [name for name in dirty if shares[name] <= rules.live_share]
            if not purged:
                return Attempt(Outcome.LOW_YIELD if dirty else Outcome.CLEAN)
            # Blobs of similar yield keep their order, so that whole packs become empty.
            purged.sort(key=lambda name: round(shares[name], 1))
            return await self._replace(version, purged=purged, yield_min=rules.yield_min)

    def _worthwhile(self) -> list[int]:
        """Return the durable pages that have enough garbage to be worth rewriting."""
        state = self._journal.state
        worthwhile = [
            number
            for number, size in state.collection.sizes.items()
            if number < state.durable_pages
            and size.live <= self._settings.rewrite_live_share * size.stored
            and size.stored - size.live >= self._settings.rewrite_dead_bytes_min
        ]
        unswept = dict.fromkeys(state.collection.unswept)
        return [number for number in worthwhile if number not in unswept]

    async def _read(self, number: int) -> _Version | None:
        """Return a page; None if it is dead, or cannot be rewritten at present (E3)."""
        collection = self._journal.state.collection
        document = collection.rewritten.get(number)
        if number not in collection.live_sections or number in collection.unswept:
            return None
        page = await self._reader.page(number)
        collection = self._journal.state.collection
        if number not in collection.live_sections or collection.rewritten.get(number) != document:
            return None
        if page is None:
            raise Missing(f"index page {number} was not found")
        sections = unreleased_sections(self._journal.state, page)
        blob = blob_of(collection.document_of(number))
        return _Version(page, document, blob, sections, collection.sizes[number].stored)

    async def _measured(self, version: _Version) -> _Version:
        page = await with_true_sizes(self._blobs, version.page, version.sections)
        return version._replace(page=page)

    async def _replace(
        self,
        version: _Version,
        *,
        merged: Collection[str] = (),
        purged: list[str] | None = None,
        yield_min: float = 0.0,
    ) -> Attempt:
        """Plan a rewrite, and carry it out if it fits on the disk and frees enough."""
        number, spare_bytes = version.page.number, await self._workspace.spare_bytes()
        plan = partial(
            rewrite,
            version.page,
            version.sections,
            version.document_blob,
            live_share=self._settings.rewrite_live_share,
            # The other half is for the document.
            copied_bytes_max=min(self._settings.rewrite_copied_bytes_max, spare_bytes // 2),
            small_blob_bytes=self._settings.rewrite_small_blob_bytes,
            merged=merged,
        )
        rewriting = await with_pauses(plan(purged=purged))
        if purged and rewriting.blob_bytes > spare_bytes:
            # Blobs without live batches can be deleted without a copy.
            smaller = await with_pauses(plan(purged=()))
            if any(name not in smaller.page.blobs for name in purged):
                rewriting = smaller
        await with_pauses(release_page(version.page))
        size_bytes = rewriting.blob_bytes
        if yield_min and version.freed_by(rewriting) < yield_min * size_bytes:
            return Attempt(Outcome.LOW_YIELD)
        if size_bytes > spare_bytes:
            return Attempt(Outcome.NO_ROOM, size_bytes)
        store = partial(self._rewrite, number, version.document, rewriting)
        blob = await self._workspace.copy(size_bytes, store, partial(self._sweep_now, number))
        await with_pauses(release(rewriting.moved))
        await with_pauses(release_page(rewriting.page))
        return Attempt(Outcome.REWRITTEN if blob else Outcome.WAITING, size_bytes, blob)

    async def _rewrite(self, number: int, document: InBlob | None, rewriting: Rewriting) -> str:
        """Return the name of the new blob; an empty string if another rewrite came first."""
        batches = await self._reader.load(rewriting.moved)
        page = await with_pauses(encode_page_in_steps(rewriting.page))
        blob = Inline(b"".join([*batches, page]))
        del batches
        operation = RewritePage(
            number, document, blob, len(blob.data) - len(page), rewriting.stored_bytes, crc32c(page)
        )
        (result,) = await self._lane.submit([operation], ALL_IN_BLOB)
        if not isinstance(result, Done):
            raise Unavailable(f"page {number} was not rewritten: {result}")
        if not result.changed:
            return ""
        logger.info("page %d was rewritten, with %d batches copied", number, len(rewriting.moved))
        return self._lane.last_blob

    async def _sweep_now(self, number: int) -> None:
        """Delete the blobs that the latest rewrite has replaced, and record that."""
        # As in the collector (J3).
        await self._journal.barrier()
        if version := await self._sweep((number, self._lane.last_blob)):
            await self._lane.settle([ForgetFormerBlobs(dict([version]))], None)

    async def delete_late_segment(self, number: int) -> None:
        """Delete a segment that a slow node has stored again after its page was rewritten (K7)."""
        collection = self._journal.state.collection
        segment = collection.segment_of(number)
        if number not in collection.rewritten or number in collection.unswept:
            return
        page = await self._reader.page(number, with_sections=False)
        if page is not None and segment not in page.blobs:
            await self._journal.barrier()
            await self._blobs.delete(segment)

    async def sweep(self, until_s: float) -> list[Operation]:
        """Delete obsolete blobs of rewritten pages; return an operation that records this.

        No further page is processed after the loop time `until_s`.
        """
        collection = self._journal.state.collection
        unswept = self._unswept.due(
            (number, collection.rewritten[number].name) for number in collection.unswept
        )
        if unswept:
            # As in the collector (J3).
            await self._journal.barrier()
        pages_max = self._settings.collect_pages_max
        swept = await self._sweeping.do(unswept, self._sweep, pages_max, until_s)
        documents = dict(result for result in swept if result is not None)
        return [ForgetFormerBlobs(documents)] if documents else []

    async def _sweep(self, version: tuple[int, str]) -> tuple[int, str] | None:
        """Delete the blobs that this version of a page has replaced, and return the version."""
        number, name = version
        page = await self._reader.page(number, with_sections=False)
        # Otherwise another node has deleted them.
        if page is None or blob_of(self._journal.state.collection.document_of(number)) != name:
            return None
        await self._deleter.delete_all(page.former)
        return version
