"""Bounded concurrency, and backoff between retries."""

import asyncio
import random
from collections.abc import Awaitable, Callable, Collection

CONCURRENCY_MAX = 64
"""The default concurrency of `for_each`."""

BACKOFF_FIRST_S = 0.01
BACKOFF_MAX_S = 0.2
"""The longest delay between two attempts, before jitter."""


async def for_each[Item](
    items: Collection[Item],
    action: Callable[[Item], Awaitable[None]],
    *,
    at_once: int = CONCURRENCY_MAX,
) -> None:
    """Await `action` for every item, with at most `at_once` running concurrently.

    An action must handle its expected failures, because an exception cancels the others.
    """
    remaining = iter(items)

    async def work() -> None:
        for item in remaining:
            await action(item)

    async with asyncio.TaskGroup() as tasks:
        for _ in range(min(at_once, len(items))):
            tasks.create_task(work())


class Backoff:
    """Exponential backoff with jitter, for the attempts of one operation.

    A delay may be as long as the previous attempt took. Otherwise, under constant latency,
    contenders would stay in lockstep and the same ones would lose every time.
    """

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._limit_s = BACKOFF_FIRST_S
        self._attempt_began_at = asyncio.get_running_loop().time()

    async def pause(self) -> None:
        """Sleep before the next attempt."""
        loop = asyncio.get_running_loop()
        attempt_s = loop.time() - self._attempt_began_at
        await asyncio.sleep(self._rng.uniform(0, min(self._limit_s + attempt_s, BACKOFF_MAX_S)))
        self._limit_s *= 2
        self._attempt_began_at = loop.time()
