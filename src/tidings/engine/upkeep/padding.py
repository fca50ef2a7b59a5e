"""Ends the open page early by filling its slots with empty entries.

Only complete pages are deleted or rewritten, and a quiet log may never complete the one that holds
a deleted topic. A small disk may also fill up before the page does. Padding takes up to one write
per slot of a page, so it must free enough to be worth that.
"""

import asyncio
import logging
import math
from collections.abc import Callable

from tidings.core.entry import ForgetPages
from tidings.core.pages import covers, stored_size
from tidings.core.partition import START
from tidings.core.state import State
from tidings.engine.journal import Journal
from tidings.engine.settings import MIB, Settings
from tidings.engine.upkeep.free_space import FreeSpace
from tidings.engine.upkeep.jobs import Outcome, PadPage, Report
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

ENTRIES_PER_JOB = 16
"""The number of entries after which other jobs may take a turn."""


def is_worth_padding(state: State, space: FreeSpace) -> bool:
    """Whether the open page is large enough to be padded."""
    return state.open_stored_bytes >= min(FREED_BYTES_MIN, RESERVE_SHARE_MIN * space.reserve_bytes)


class Padding:
    """Watches the garbage in the open page on one node, and pads the page."""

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
        self._padded_page, self._padded_at_s = -1, -math.inf

    def due_s(self) -> float:
        """Return the loop time from which the garbage in the open page is worth padding."""
        state = self._journal.state
        if state.open_stored_bytes < FREED_BYTES_MIN:
            return math.inf
        live_bytes = _live_bytes(state, is_purged=self._reserve.disk is not None)
        dead_bytes = state.open_stored_bytes - live_bytes
        # A rewrite would keep such a page.
        is_mostly_live = live_bytes > self._settings.rewrite_live_share * state.open_stored_bytes
        # While pages cannot be written, another one would free nothing.
        if is_mostly_live or dead_bytes < FREED_BYTES_MIN or state.unwritten:
            return math.inf
        if self._dead_page != state.open_page:
            self._dead_page, self._dead_since_s = state.open_page, asyncio.get_running_loop().time()
        interval_s = INTERVAL_S * FREED_BYTES_MIN / dead_bytes
        return max(self._dead_since_s + GRACE_S, self._padded_at_s + interval_s)

    async def run(self, job: PadPage) -> Report:
        """Add some entries to the page."""
        if job.is_for_shortage:
            is_complete = not self._reserve.is_short or await self._pad(job.page)
        else:
            if self._padded_page != job.page:
                logger.info(
                    "completing page %d early, to free the space of deleted records", job.page
                )
            is_complete = await self.pad_for_checkpoint(job.page)
            self._padded_page = job.page
            if is_complete:
                self._padded_at_s = asyncio.get_running_loop().time()
        return Report(Outcome.DONE if is_complete else Outcome.MORE)

    async def pad_for_checkpoint(self, page: int) -> bool:
        """Add some entries to a page, with a checkpoint at its end; return whether it has ended."""
        if self._journal.state.open_page == page:
            # Small batches are in the slots, which only a checkpoint lets go.
            self._request_checkpoint()
        return await self._pad(page)

    async def _pad(self, page: int) -> bool:
        for _ in range(ENTRIES_PER_JOB):
            if self._journal.state.open_page != page:
                break
            await self._submitter.submit([ForgetPages([])])
        return self._journal.state.open_page != page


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
