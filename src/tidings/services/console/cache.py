"""Caches expensive results for a time proportional to their computation time."""

import asyncio
from collections.abc import Awaitable, Callable

KEPT_S = 2.0
"""The minimum lifetime of a cached value."""

KEPT_TIMES = 20
"""A value's lifetime as a multiple of its computation time.

This limits an open page to about 5% of a core.
"""


class TimedCache[T]:
    """A value that is recomputed when it expires."""

    def __init__(self) -> None:
        self._value: T | None = None
        self._until_s = 0.0

    async def get(self, find: Callable[[], Awaitable[T]]) -> T:
        """Return the cached value, or compute it."""
        loop = asyncio.get_running_loop()
        begin_s = loop.time()
        if self._value is None or begin_s >= self._until_s:
            self._value = await find()
            end_s = loop.time()
            self._until_s = end_s + max(KEPT_S, KEPT_TIMES * (end_s - begin_s))
        return self._value
