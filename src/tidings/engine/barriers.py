"""Serves many barriers with few reads of the order store.

A read serves the callers that arrived before it began. Later callers wait for the next read,
because the current one may miss entries that they need.

A read that hangs would therefore delay every caller on the node. So an overdue read is *hedged*:
the next read begins beside it, and serves its callers too. Neither read is cancelled, because the
store's client needs the timeout to recognize a dead connection.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from tidings.engine.settings import Settings
from tidings.errors import Unavailable

READS_MAX: Final = 2
"""The maximum number of reads in flight."""

HEDGE_S_MIN: Final = 1.0

HEDGE_FACTOR: Final = 3
"""A read is overdue after this multiple of the previous read's duration, even if that read failed.
A store that stays slow or silent thus gets no further hedges.
"""


class Barriers:
    """The callers that wait for a node to catch up."""

    def __init__(self, catch_up: Callable[[], Awaitable[None]], settings: Settings) -> None:
        self._catch_up = catch_up
        self._is_hedged = settings.hedges_barriers
        self._hedge_s = HEDGE_S_MIN
        # The callers that the next read serves.
        self._waiters: list[asyncio.Future[None]] = []
        self._wanted = asyncio.Event()
        self._reads = asyncio.Semaphore(READS_MAX)

    async def wait(self) -> None:
        """Wait for a read that begins after this call.

        Raises:
            Unavailable: The store did not respond.
        """
        waiter = asyncio.get_running_loop().create_future()
        self._waiters.append(waiter)
        self._wanted.set()
        await waiter

    async def serve(self, tasks: asyncio.TaskGroup) -> None:
        """Start reads in `tasks` until cancelled."""
        while True:
            await self._wanted.wait()
            await self._reads.acquire()
            self._wanted.clear()
            waiters, self._waiters = self._waiters, []
            if not self._is_hedged:
                await self._read(waiters)
                continue
            await self._start_read(waiters, tasks)
            if overdue := [waiter for waiter in waiters if not waiter.done()]:
                self._waiters[:0] = overdue
                self._wanted.set()

    async def _start_read(
        self, waiters: list[asyncio.Future[None]], tasks: asyncio.TaskGroup
    ) -> None:
        """Start a read, and wait until it has ended or is overdue."""
        ended = asyncio.Event()
        tasks.create_task(self._read(waiters)).add_done_callback(lambda _: ended.set())
        with suppress(TimeoutError):
            async with asyncio.timeout(self._hedge_s):
                await ended.wait()

    async def _read(self, waiters: list[asyncio.Future[None]]) -> None:
        loop = asyncio.get_running_loop()
        begun_s = loop.time()
        try:
            await self._catch_up()
        except Unavailable as error:
            for waiter in waiters:
                if not waiter.done():
                    waiter.set_exception(Unavailable(str(error)))
        else:
            for waiter in waiters:
                if not waiter.done():
                    waiter.set_result(None)
        finally:
            self._reads.release()
        self._hedge_s = max(HEDGE_S_MIN, HEDGE_FACTOR * (loop.time() - begun_s))
