"""Runs self-contained CPU work, such as decompression, off the event loop."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Protocol

THREADS_MAX = 2
"""The thread pool size. Excess work is queued, and its requests count against the memory limit."""


class Workers(Protocol):
    """An executor for CPU-bound work."""

    async def run[T](self, work: Callable[[], T]) -> T:
        """Run `work`, and return its result or raise its exception."""

    def close(self) -> None:
        """Cancel the work that has not started."""


class WorkerThreads:
    """Runs the work on threads, so that the event loop is not blocked."""

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(THREADS_MAX, "worker")

    async def run[T](self, work: Callable[[], T]) -> T:
        """See `Workers`."""
        return await asyncio.get_running_loop().run_in_executor(self._threads, work)

    def close(self) -> None:
        """See `Workers`."""
        self._threads.shutdown(wait=False, cancel_futures=True)


class NoThreads:
    """Runs the work inline, for simulations, which have no threads."""

    async def run[T](self, work: Callable[[], T]) -> T:
        """See `Workers`."""
        return work()

    def close(self) -> None:
        """See `Workers`."""


NO_THREADS = NoThreads()

_threads: type[Workers] = WorkerThreads
_at_once: type[Workers] = NoThreads
