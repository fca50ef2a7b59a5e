"""Runs work beside the event loop that needs nothing of the broker, such as decompression."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Protocol, TypeVar

T = TypeVar("T")

THREADS_MAX = 2
"""Threads for such work. More work waits; its requests count against the broker's memory."""


class Workers(Protocol):
    """What carries out such work."""

    async def run(self, work: Callable[[], T]) -> T:
        """Return what `work` returns, or raise what it raises."""

    def close(self) -> None:
        """Drop the work that has not begun."""


class WorkerThreads:
    """Threads; the event loop goes on meanwhile."""

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(THREADS_MAX, "worker")

    async def run(self, work: Callable[[], T]) -> T:
        """See `Workers`."""
        return await asyncio.get_running_loop().run_in_executor(self._threads, work)

    def close(self) -> None:
        """See `Workers`."""
        self._threads.shutdown(wait=False, cancel_futures=True)


class NoThreads:
    """Does the work at once, as a simulation must, which has no threads."""

    async def run(self, work: Callable[[], T]) -> T:
        """See `Workers`."""
        return work()

    def close(self) -> None:
        """See `Workers`."""


NO_THREADS = NoThreads()

_threads: type[Workers] = WorkerThreads
_at_once: type[Workers] = NoThreads
