"""Lets requests run between the steps of a long task."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

from tidings.core.steps import ENTRIES_PER_STEP, Steps

T = TypeVar("T")

TURNS = 5
"""The number of event loop iterations between the steps of a long task. A request needs about this
many to complete.

With a single iteration, every stage of a request would wait for one step.
"""


async def yield_to_requests() -> None:
    """Yield long enough for a request in progress to finish."""
    for _ in range(TURNS):
        await asyncio.sleep(0)


async def pause_after(entry_count: int) -> None:
    """Yield once if the caller has handled enough index entries for a step."""
    if entry_count >= ENTRIES_PER_STEP:
        await asyncio.sleep(0)


async def with_pauses(
    steps: Steps[T], pause: Callable[[], Awaitable[None]] = lambda: asyncio.sleep(0)
) -> T:
    """Run a computation, and pause between its steps. The default is one loop iteration."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
        await pause()
