"""Splits long-running work into steps, and yields to the event loop between them."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from itertools import islice
from typing import TypeVar

T = TypeVar("T")

STEPS_PER_TURN = 20
"""The maximum steps per event loop iteration. A step may take a few hundred microseconds."""

ITEMS_PER_SLICE = 500
"""The maximum items per slice. An item may take a few microseconds."""


def slices(items: Iterable[T]) -> AsyncIterator[Sequence[T]]:
    """Yield lists of up to `ITEMS_PER_SLICE` items, and let other tasks run between them.

    The last list is always shorter than that, and may be empty.
    """
    return _Slices(iter(items))


class _Slices(AsyncIterator[Sequence[T]]):
    """See `slices`. Not a generator, because asyncio tracks every asynchronous generator."""

    __slots__ = ("_remaining", "_size")

    def __init__(self, items: Iterator[T]) -> None:
        self._remaining = items
        # The length of the previous list; None before the first.
        self._size: int | None = None

    async def __anext__(self) -> Sequence[T]:
        if self._size is not None:
            if self._size < ITEMS_PER_SLICE:
                raise StopAsyncIteration
            await asyncio.sleep(0)
        batch = list(islice(self._remaining, ITEMS_PER_SLICE))
        self._size = len(batch)
        return batch


class Pace:
    """Counts the steps of a long-running job, and periodically yields to the event loop.

    Steps are counted, not timed, so that a simulation runs the same way every time. Log state
    read before a step may be stale after it.
    """

    __slots__ = ("_remaining",)

    def __init__(self) -> None:
        self._remaining = STEPS_PER_TURN

    async def step(self) -> None:
        """Count one step. This may yield to the event loop."""
        self._remaining -= 1
        if self._remaining <= 0:
            self._remaining = STEPS_PER_TURN
            await asyncio.sleep(0)

    async def over(self, items: Iterable[T]) -> AsyncIterator[T]:
        """Iterate over `items`, counting each item as a step."""
        for item in items:
            yield item
            await self.step()
