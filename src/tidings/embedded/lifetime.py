"""Tracks whether an embedded log is open, and which calls are in progress."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from tidings.engine.watch import Watch
from tidings.errors import InvalidRequest

CLOSE_TIMEOUT_S = 10.0
"""How long to wait for calls in progress when the log is closed."""


class Lifetime:
    """Tracks whether a log is open, and the pending calls to wait for or wake up on close.

    Each write runs in a `with` block of this object.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        """With a `loop`, calls from other event loops are refused."""
        self.is_open = True
        self._loop = loop
        self._under_way = 0
        self._drained = asyncio.Event()
        # Reads that wait for records; woken when the log closes.
        self._waiting: dict[Watch, None] = {}

    def check(self) -> None:
        """Raise InvalidRequest if the log is closed, or the caller runs on another event loop."""
        if not self.is_open:
            raise InvalidRequest("the log was closed: use it inside `async with tidings.open(…)`")
        self.check_loop()

    def check_loop(self) -> None:
        """Raise InvalidRequest if the caller runs on another event loop."""
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            return  # A thread without a loop can create a reading, but cannot await anything.
        if self._loop not in (None, loop):
            raise InvalidRequest(
                "the log belongs to the event loop that opened it. From another thread, use "
                "asyncio.run_coroutine_threadsafe(log.append(…), that_loop)"
            )

    def __enter__(self) -> None:
        """Register a write in progress, so that closing the log waits for it.

        Raises:
            InvalidRequest: See `check`.
        """
        self.check()
        self._under_way += 1

    def __exit__(self, *_error: object) -> None:
        self._under_way -= 1
        if not (self._under_way or self.is_open):
            self._drained.set()

    @contextmanager
    def waiting(self, watch: Watch) -> Iterator[None]:
        """Register a watch, so that closing the log wakes it up."""
        self._waiting[watch] = None
        try:
            yield
        finally:
            del self._waiting[watch]

    def end(self) -> None:
        """Reject further calls, and wake up waiting reads."""
        self.is_open = False
        for watch in self._waiting:
            watch.stir()

    async def drain(self) -> None:
        """After `end`, wait up to `CLOSE_TIMEOUT_S` for calls in progress to finish."""
        if not self._under_way:
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_TIMEOUT_S):
                await self._drained.wait()
