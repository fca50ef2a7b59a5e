"""Caches slow results, for longer the longer they take."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Generic, TypeVar

KEPT_S = 2.0
"""How long a value is kept at least."""

KEPT_TIMES = 20
"""How many times as long as it took to find: a page that stays open costs a twentieth of a core."""

T = TypeVar("T")


class Fresh(Generic[T]):
    """A value that is computed again when it is old."""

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
