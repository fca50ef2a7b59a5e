"""Tracks the pages and segments that this node puts, so that a failure repeats none of them.

Going on after a failure has two risks. The failure may have been a failover to a replica that lacks
the earlier blobs. And the delay may have let other nodes write the page, use it up and delete it.

    K6  a blob that was put before a call failed is looked up again before its page is marked as
        durable. In a joint store, blobs are always looked up, because a failover between two puts
        can go unnoticed. The mark itself checks only the newest page (`lost_blobs`), so pages are
        put in order;
    K7  a blob whose page was durable before its put ended is deleted again, once the page is
        forgotten.
"""

import asyncio
from contextlib import suppress

from tidings.engine.journal import Journal
from tidings.engine.retries import RetryingBlobStore
from tidings.engine.settings import Settings
from tidings.engine.upkeep.deletion import Deleter
from tidings.errors import TidingsError, Unavailable

LATE_BLOBS_MAX = 1000
"""The maximum number of late blobs that are tracked. Further ones may never be deleted."""


class PageBlobs:
    """The blobs of the pages that a node is writing."""

    def __init__(self, journal: Journal, blobs: RetryingBlobStore, settings: Settings) -> None:
        self._journal = journal
        self._blobs = blobs
        self._settings = settings
        # The page of each blob whose put has begun, until that page is durable.
        self._begun: dict[str, int] = {}
        # For each stored blob, the number of failed calls when it was last known to exist.
        self._stored: dict[str, int] = {}
        self._late: dict[str, int] = {}
        self._has_late = asyncio.Event()

    def is_stored(self, name: str) -> bool:
        """Whether a blob need not be put again."""
        return name in self._stored

    def note_begun(self, name: str, page: int) -> None:
        """Record that a blob may be stored from now on."""
        self._begun[name] = page

    def note_stored(self, name: str) -> None:
        """Record a completed put."""
        self._stored[name] = self._blobs.retries.failure_count

    def note_marked(self) -> None:
        """Record that the mark was folded. If it had no effect, the blobs were lost."""
        self._begun.clear()
        self._stored.clear()

    async def confirm(self) -> None:
        """Check that the stored blobs still exist (K6).

        Raises:
            Unavailable: A store did not respond, or the blobs must be put again.
        """
        journal = self._journal
        if journal.state.page_format.has_segments and not journal.store.is_exclusive:
            await journal.barrier()
            self.find_late()
        is_joint = hasattr(journal.store, "append_with_blobs")
        # The newest blob is checked by the mark.
        for name in list(self._stored)[:-1]:
            if not is_joint and self._stored[name] == self._blobs.retries.failure_count:
                continue
            if await self._blobs.get_range(name, 0, 1) is None:
                self._stored.clear()
                raise Unavailable(f"the blob store has lost blob {name}")

    def find_late(self) -> None:
        """Stop writing the pages that are durable already. Call this after a barrier (K7)."""
        state = self._journal.state
        collection = state.collection
        for name, page in list(self._begun.items()):
            if page >= state.durable_pages:
                continue
            del self._begun[name]
            self._stored.pop(name, None)
            is_intact = page in collection.live_sections and page not in collection.rewritten
            may_be_deleted = state.page_format.has_segments and not is_intact
            if may_be_deleted and len(self._late) < LATE_BLOBS_MAX:
                self._late[name] = page
                self._has_late.set()

    async def delete_late(self) -> None:
        """Delete the late blobs of forgotten pages, until cancelled (K7)."""
        deleter = Deleter(self._blobs)
        while True:
            await self._has_late.wait()
            collection = self._journal.state.collection
            kept = {*collection.live_sections, *collection.dead_pages}
            if names := [name for name, page in self._late.items() if page not in kept]:
                with suppress(TidingsError):
                    # As in the executor (J3).
                    await self._journal.barrier()
                    await deleter.delete_all(names)
                    for name in names:
                        del self._late[name]
            if not self._late:
                self._has_late.clear()
            await asyncio.sleep(self._settings.collect_interval_s)
