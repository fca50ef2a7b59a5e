"""Yields to the event loop during long work, so that other requests can run.

- An asynchronous loop counts its work with a `Pace`, or takes cheap items in `slices`.
- Pure code cannot await. It returns `Steps`, which `with_pauses` runs.
- Work that cannot be split is followed by `pause_after`.
- `run_concurrently` limits how many items wait for a store at the same time.

Work is counted, not timed, so that a simulation runs the same way every time. Log state read before
a pause may be stale after it. Loops that run for each record or partition of a request count inline
instead, because a coroutine for each item would slow them down.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from itertools import islice
from operator import length_hint

from tidings.core.steps import ENTRIES_PER_STEP, Steps

STEPS_PER_TURN = 20
"""The maximum steps per event loop iteration. A step may take a few hundred microseconds."""

ITEMS_PER_SLICE = 500
"""The maximum items per slice. An item may take a few microseconds."""

TURNS = 5
"""The number of event loop iterations between the steps of a long task. A request needs about this
many to complete.

With a single iteration, every stage of a request would wait for one step.
"""


def slices[T](items: Iterable[T]) -> AsyncIterator[Sequence[T]]:
    """Yield lists of up to `ITEMS_PER_SLICE` items, and let other tasks run between them.

    The last list is always shorter than that, and may be empty.
    """
    return _Slices(iter(items))


class _Slices[T](AsyncIterator[Sequence[T]]):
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
    """Counts the work of a long-running job, and periodically yields to the event loop."""

    __slots__ = ("_done",)

    def __init__(self) -> None:
        self._done = 0

    async def step(self) -> None:
        """Count one step. This may yield to the event loop."""
        self._done += 1
        if self._done >= STEPS_PER_TURN:
            self._done = 0
            await asyncio.sleep(0)

    async def add(self, amount: int, *, per_turn: int) -> None:
        """Like `step`, for a job that counts another unit, such as bytes."""
        self._done += amount
        if self._done >= per_turn:
            self._done = 0
            await asyncio.sleep(0)

    async def over[T](self, items: Iterable[T]) -> AsyncIterator[T]:
        """Iterate over `items`, counting each item as a step."""
        for item in items:
            yield item
            await self.step()


async def yield_to_requests() -> None:
    """Yield long enough for a request in progress to finish."""
    for _ in range(TURNS):
        await asyncio.sleep(0)


async def pause_after(entry_count: int) -> None:
    """Yield once if the caller has handled enough index entries for a step."""
    if entry_count >= ENTRIES_PER_STEP:
        await asyncio.sleep(0)


async def with_pauses[T](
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


async def run_concurrently[T](
    items: Iterable[T], action: Callable[[T], Awaitable[object]], concurrent_max: int
) -> None:
    """Process items with bounded concurrency; raise the first error without its ExceptionGroup."""
    remaining = iter(items)

    async def work() -> None:
        for item in remaining:
            await action(item)

    try:
        async with asyncio.TaskGroup() as tasks:
            for _ in range(min(concurrent_max, length_hint(items, concurrent_max))):
                tasks.create_task(work())
    except ExceptionGroup as group:
        raise group.exceptions[0] from None
