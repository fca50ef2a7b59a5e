"""Store clients whose calls are slow, get no response, or arrive late.

They wrap the port rather than the network, so they work with every store. Late calls run in the
client's task group, so nothing is in flight once that group has ended.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from random import Random

from tidings.errors import TidingsError, Unavailable
from tidings.store_wrappers import (
    Call,
    Send,
)

PAUSE_S_MAX = 0.004
"""The maximum delay of a request or a response."""

LATE_S_MAX = 0.05
"""The maximum delay of a call that reaches the store after its caller has timed out."""

LATE_CHANCE = 0.15
LOST_REPLY_CHANCE = 0.15


TRIES_MAX = 100
"""A store is considered down after this many consecutive calls without a response."""


async def retry_read[T](call: Callable[[], Awaitable[T]]) -> T:
    """Retry a read until the store responds.

    Raises:
        Unavailable: All `TRIES_MAX` attempts failed.
    """
    for _ in range(TRIES_MAX - 1):
        with contextlib.suppress(Unavailable):
            return await call()
    return await call()


class FaultyLink:
    """A client's connection to its store. All faults are drawn from `rng`."""

    def __init__(self, rng: Random, tasks: asyncio.TaskGroup) -> None:
        self._rng = rng
        self._tasks = tasks

    async def call[T](self, call: Call, send: Send[T]) -> T:
        """Make a call for a wrapper. A read is only delayed, but a write may get no response."""
        roll = self._rng.random() if call.is_write else 1.0
        if roll < LATE_CHANCE:
            self._tasks.create_task(self._arrive_late(send))
            return call.without_response("no response", send)
        await self._pause(PAUSE_S_MAX)
        result = await send()
        await self._pause(PAUSE_S_MAX)
        if roll < LATE_CHANCE + LOST_REPLY_CHANCE:
            return call.without_response("no response", send)
        return result

    async def _arrive_late(self, call: Callable[[], Awaitable[object]]) -> None:
        await self._pause(LATE_S_MAX)
        with contextlib.suppress(TidingsError):
            await call()

    async def _pause(self, delay_max_s: float) -> None:
        await asyncio.sleep(self._rng.uniform(0, delay_max_s))
