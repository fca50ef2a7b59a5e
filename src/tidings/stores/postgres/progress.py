"""Deadlines that cover one round trip of an exchange that needs several.

Opening a connection takes up to twelve round trips, and a call takes up to four. Under one deadline
for all of them, a slow server would never complete the exchange, although it responds to every
request.
"""

import asyncio
from collections.abc import Callable


class Progress:
    """The loop time of the latest step of an exchange."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.noted_at = loop.time()

    def note(self) -> None:
        """Record that the exchange has begun, or that the server has responded."""
        self.noted_at = self.loop.time()


class Watchdog:
    """Calls `on_stall` once if an exchange makes no progress for `timeout_s`."""

    def __init__(
        self, progress: Progress, timeout_s: float, on_stall: Callable[[], object]
    ) -> None:
        self._progress = progress
        self._timeout_s = timeout_s
        self._on_stall = on_stall
        self._start()

    def cancel(self) -> None:
        """Stop watching."""
        self._timer.cancel()

    def _start(self) -> None:
        noted_at = self._progress.noted_at
        self._timer = self._progress.loop.call_at(noted_at + self._timeout_s, self._check, noted_at)

    def _check(self, noted_at: float) -> None:
        if self._progress.noted_at == noted_at:
            self._on_stall()
        else:
            self._start()
