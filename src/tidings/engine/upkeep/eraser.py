"""The eraser: limits how long the bytes of deleted records stay in the stores.

It starts an `erasure` pass every half of the maximum lag, which leaves the other half for the pass.
So no page needs an age. Only the start of the last complete pass is stored, in a shared document:
every node knows it, and it goes back with the journal when the order store is restored.
"""

import asyncio
import logging
import math

import msgspec

from tidings.core.entry import SaveDocuments
from tidings.core.results import DocumentsSaved
from tidings.engine.journal import Missing
from tidings.engine.upkeep.erasure import Erasure, Tools
from tidings.engine.write.preference import Preference
from tidings.engine.write.submitter import Submitter
from tidings.errors import TidingsError, Unavailable
from tidings.ports import Clock
from tidings.system.backoff import Backoff
from tidings.types import Slot

logger = logging.getLogger(__name__)

DOCUMENT = "erasure"

LEISURE_SHARE = 1 / 16
"""The fraction of the maximum lag during which a pass yields to other work."""

RETRY_SHARE = 1 / 8
"""The longest pause after a failed pass, as a fraction of the maximum lag."""

TAKEOVER_SHARE = 1 / 4
TAKEOVER_INTERVALS_MIN = 120
"""How long a node leaves a due pass to each node of a higher rank: a fraction of the maximum lag,
but at least this many collector intervals.
"""


class LastPass(msgspec.Struct, frozen=True, array_like=True):
    """The contents of the shared document."""

    started_ms: int
    """Before the first pass, this is the time at which the journal began."""
    end_page: int = 0
    """The blobs of earlier pages have no record bytes beyond those that the pages list."""


class Eraser:
    """Schedules the passes of one node."""

    def __init__(
        self, tools: Tools, clock: Clock, submitter: Submitter, preference: Preference
    ) -> None:
        self._tools = tools
        self._journal = tools.journal
        self._clock = clock
        self._submitter = submitter
        self._preference = preference
        self._lag_ms_max = -1
        self._is_enabled = asyncio.Event()
        # Stands for the last pass while none is stored. None if the journal's age is unknown.
        self._beginning: LastPass | None = None
        # The loop time since which a pass has been due, and the pass before it.
        self._due_after: LastPass | None = None
        self._due_since_s = math.inf

    def set_max_lag(self, lag_ms: int) -> None:
        """Set how long deleted records may stay. A negative value, the default, disables passes."""
        self._lag_ms_max = lag_ms
        if lag_ms >= 0:
            self._is_enabled.set()
        else:
            self._is_enabled.clear()

    @property
    def last_pass(self) -> LastPass | None:
        """The last complete pass of any node."""
        document = self._journal.state.shared.by_name.get(DOCUMENT)
        if document is None:
            return self._beginning
        return msgspec.msgpack.decode(document.content, type=LastPass)

    async def run(self) -> None:
        """Run the passes that are due, until cancelled."""
        if not self._journal.state.next_slot:
            self._beginning = LastPass(self._clock.now_ms())
        loop, interval_s = asyncio.get_running_loop(), self._tools.settings.collect_interval_s
        failed_s, backoff = -math.inf, Backoff(interval_s / 2, math.inf)
        while self._journal.state.page_format.has_segments:
            await self._is_enabled.wait()
            await asyncio.sleep(min(interval_s, max(self._share_s(LEISURE_SHARE), interval_s / 10)))
            backoff_s = min(backoff.delay_s, max(interval_s, self._share_s(RETRY_SHARE)))
            if not self._is_enabled.is_set() or loop.time() < failed_s + backoff_s:
                continue
            try:
                await self._erase_if_due()
                backoff.reset()
            except TidingsError as error:
                logger.warning("could not erase all deleted records yet: %s", error)
                failed_s = loop.time()
                backoff.double()

    def _share_s(self, share: float) -> float:
        return share * self._lag_ms_max / 1000

    async def _erase_if_due(self) -> None:
        if self.last_pass is None and self._due_since_s == math.inf:
            self._beginning = await self._read_beginning()
        last = self.last_pass
        # A start in the future means that the clock was wrong, which must not suspend the passes.
        if last and abs(self._clock.now_ms() - last.started_ms) < self._lag_ms_max / 2:
            self._due_since_s = math.inf
            if last is self._beginning and self._journal.state.open_page:
                # The first slot will soon be trimmed.
                await self._save(last)
        elif self._is_own_turn():
            await self._erase(last)

    async def _read_beginning(self) -> LastPass | None:
        try:
            _, entry = await self._journal.entries.fetch(Slot(0))
        except Missing:
            return None
        return LastPass(entry.published_ms)

    def _is_own_turn(self) -> bool:
        """Whether to run a due pass. A second node would copy the same records in vain."""
        now_s = asyncio.get_running_loop().time()
        if self.last_pass != self._due_after:
            self._due_after, self._due_since_s = self.last_pass, now_s
        self._due_since_s = min(self._due_since_s, now_s)
        interval_s = self._tools.settings.collect_interval_s
        wait_s = max(self._share_s(TAKEOVER_SHARE), TAKEOVER_INTERVALS_MIN * interval_s)
        is_late = now_s - self._due_since_s >= self._preference.rank * wait_s
        return self._preference.is_own or is_late

    async def _erase(self, last: LastPass | None) -> None:
        started_ms = self._clock.now_ms()
        logger.info("erasing deleted records")
        measured_pages = last.end_page if last else 0
        erasure = Erasure(self._tools, measured_pages, lambda: self._share_s(LEISURE_SHARE))
        await self._save(LastPass(started_ms, await erasure.run()))
        duration_s = (self._clock.now_ms() - started_ms) / 1000
        if 0 < self._share_s(1 / 2) < duration_s:
            logger.warning(
                "erasing deleted records took %.0f s, so they may stay for longer than "
                "erasure.max.lag.ms. Set it to at least twice that time",
                duration_s,
            )
        logger.info(
            "erased all deleted records in %.1f s, and copied %d bytes of others",
            duration_s,
            erasure.copied_bytes,
        )

    async def _save(self, last: LastPass) -> None:
        operation = SaveDocuments({DOCUMENT: msgspec.msgpack.encode(last)})
        (result,) = await self._submitter.submit([operation])
        if not isinstance(result, DocumentsSaved):
            raise Unavailable(f"the pass was not recorded: {result}")
