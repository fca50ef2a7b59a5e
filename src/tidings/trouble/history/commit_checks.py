"""Reads the sinks outside Kafka when a commit arrives, to show which outputs were still missing.

Commits are handled one at a time, so that no other commit is recorded between a reading and its
`CHECKED` event.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from tidings.errors import InvalidRequest
from tidings.trouble.history.events import Event, What
from tidings.trouble.history.listings import Listing
from tidings.trouble.wire.messages import ClientRequest

COMMIT_APIS = ("offset_commit", "end_txn")

DELAY_MAX_S = 2.0
"""The longest delay of a commit. Heartbeats wait behind it."""

TOTAL_DELAY_MAX_S = 3.0
"""Once the commits of a run have been delayed this long, later ones are not checked."""

NOT_JUDGED = (
    "Not judged: early commits, because the sinks outside Kafka could not be read within "
    f"{DELAY_MAX_S:g} s of any commit. Make them quicker to read, or use a less busy machine."
)


class CommitChecks:
    """Delays commits while it reads the sinks. Use it in the broker's thread only."""

    def __init__(self, note: Callable[..., None], now: Callable[[], float]) -> None:
        self.sinks: list[Listing] = []
        self.is_enabled = True
        self._note = note
        self._now = now
        self._turn = asyncio.Lock()
        self._total_delay_s = 0.0
        self._last_offsets: object = None
        self._has_tried = self._has_succeeded = False

    @property
    def have_all_failed(self) -> bool:
        """Whether commits were due for a check, but none of them got one. Thread-safe."""
        return self._has_tried and not self._has_succeeded

    @asynccontextmanager
    async def around(self, request: ClientRequest) -> AsyncIterator[None]:
        """Read the sinks before a commit, if a check is due.

        The `with` block must execute and record the commit.
        """
        async with self._turn:
            is_checked = self._is_due(request) and await self._read()
            yield
            if is_checked:
                self.note_checked()

    def note_checked(self) -> None:
        """Record that the sinks were read after the latest commit had arrived."""
        self._note(*(Event(at=self._now(), what=What.CHECKED, topic=s.name) for s in self.sinks))

    def _is_due(self, request: ClientRequest) -> bool:
        offsets: object = getattr(request.body, "topics", None)
        if offsets is not None and offsets == self._last_offsets:
            return False  # Automatic commits repeat themselves.
        self._last_offsets = offsets
        return self.is_enabled and self._total_delay_s < TOTAL_DELAY_MAX_S

    async def _read(self) -> bool:
        loop, started_s = asyncio.get_running_loop(), self._now()
        try:
            async with asyncio.timeout(DELAY_MAX_S):
                for sink in self.sinks:
                    await loop.run_in_executor(None, sink.read, self._note, self._now)
        except TimeoutError, InvalidRequest:
            return False  # The table may be locked. The final reading reports lasting errors.
        finally:
            self._total_delay_s += self._now() - started_s
            self._has_tried = True
        self._has_succeeded = True
        return True
