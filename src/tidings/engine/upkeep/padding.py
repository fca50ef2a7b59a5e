"""Ends the open page early by filling its slots with empty entries.

Only complete pages are deleted or rewritten, and a quiet log may never complete the one that holds
a deleted topic. A small disk may also fill up before the page does. Padding takes up to one write
per slot of a page, so it must free enough to be worth that.
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable

from tidings.core.entry import ForgetPages
from tidings.core.pages import covers, stored_size
from tidings.core.partition import START
from tidings.core.state import State
from tidings.engine.journal import Journal
from tidings.engine.settings import MIB, Settings
from tidings.engine.write.reserve import Reserve
from tidings.engine.write.submitter import Submitter

logger = logging.getLogger(__name__)

FREED_BYTES_MIN = MIB
"""A page is not padded to free less than this."""

RESERVE_SHARE_MIN = 1 / 16
"""On a tiny disk that is nearly full, this fraction of the reserve is enough."""

GRACE_S = 10.0
"""How long clients get to complete a page that is mostly garbage."""

INTERVAL_S = 600.0
"""The time between two paddings that free `FREED_BYTES_MIN`. More garbage shortens it."""


class Padding:
    """Decides on one node when to pad the open page, and pads it."""

    def __init__(
        self,
        journal: Journal,
        reserve: Reserve,
        submitter: Submitter,
        settings: Settings,
        request_checkpoint: Callable[[], None],
    ) -> None:
        self._journal = journal
        self._reserve = reserve
        self._submitter = submitter
        self._settings = settings
        self._request_checkpoint = request_checkpoint
        # The newest page that was seen to be mostly garbage, and since when.
        self._dead_page, self._dead_since_s = -1, 0.0
        self._padded_at_s = -math.inf

    async def pad_if_due(self) -> None:
        """Complete the open page if it is mostly garbage, or if the disk is nearly full."""
        await self._reserve.look()
        page = self._journal.state.open_page
        stored_bytes_min = min(FREED_BYTES_MIN, RESERVE_SHARE_MIN * self._reserve.size_bytes)
        if self._journal.state.open_stored_bytes < stored_bytes_min:
            return
        if self._is_garbage_due():
            logger.info("completing page %d early, to free the space of deleted records", page)
            await self.complete_page()
            self._padded_at_s = asyncio.get_running_loop().time()
        while self._reserve.is_short and self._journal.state.open_page == page:
            await self._submitter.submit([ForgetPages([])])

    async def complete_page(self, pause: Callable[[], Awaitable[None]] | None = None) -> None:
        """Pad the open page, with a `pause` after each entry, and request a checkpoint."""
        page = self._journal.state.open_page
        # Small batches are in the slots, which only a checkpoint lets go.
        self._request_checkpoint()
        while self._journal.state.open_page == page:
            await self._submitter.submit([ForgetPages([])])
            if pause is not None:
                await pause()

    def _is_garbage_due(self) -> bool:
        state, now_s = self._journal.state, asyncio.get_running_loop().time()
        live_bytes = _live_bytes(state, is_purged=self._reserve.disk is not None)
        dead_bytes = state.open_stored_bytes - live_bytes
        # As in the rewriter, which would keep the page otherwise.
        is_mostly_live = live_bytes > self._settings.rewrite_live_share * state.open_stored_bytes
        # While pages cannot be written, another one would free nothing.
        if is_mostly_live or dead_bytes < FREED_BYTES_MIN or state.unwritten:
            return False
        if self._dead_page != state.open_page:
            self._dead_page, self._dead_since_s = state.open_page, now_s
        interval_s = INTERVAL_S * FREED_BYTES_MIN / dead_bytes
        return now_s >= max(self._dead_since_s + GRACE_S, self._padded_at_s + interval_s)


def _live_bytes(state: State, *, is_purged: bool) -> int:
    """Return the size that a rewrite, or a purge, would keep of the open page."""
    partitions = (state.partitions[name] for name in state.touched)
    sections = (
        partition.locate(
            covers(
                max(partition.sealed_offset, partition.log_start_offset if is_purged else START)
            ),
            len(partition.entries),
        )
        for partition in partitions
        if partition.log_start_offset < partition.end_offset
    )
    return sum(map(stored_size, filter(None, sections)))
