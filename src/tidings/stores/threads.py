"""Runs blocking calls on a few threads, so that the event loop never waits for a disk.

Calls start in order. With one thread they also finish in order, so their data needs no lock. Both
the number of pending calls and their waiting time are bounded.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from queue import SimpleQueue
from threading import Thread
from typing import Any

from tidings.errors import Indeterminate, Unavailable
from tidings.system.shielding import shielded

logger = logging.getLogger(__name__)


WAITING_MAX = 1024
"""The maximum number of queued and running calls; further ones are rejected."""

TIMEOUT_S = 10.0
"""The timeout of a call, which is long enough for a busy disk."""

CLOSE_TIMEOUT_S = 2 * TIMEOUT_S
"""How long closing waits for earlier calls."""

BACKGROUND_SHARE = 0.25
"""The fraction of the time for which a background job may keep a thread and the disk busy."""


async def in_background[T](step: Awaitable[T]) -> T:
    """Await one step of a background job, and then pause in proportion to its duration."""
    loop = asyncio.get_running_loop()
    begun_s = loop.time()
    result = await step
    await asyncio.sleep((loop.time() - begun_s) * (1 / BACKGROUND_SHARE - 1))
    return result


class Threads:
    """A thread pool bound to the event loop in which it is created."""

    def __init__(
        self, name: str, count: int = 1, *, afterwards: Callable[[], None] | None = None
    ) -> None:
        """Start `count` threads; each calls `afterwards` after completing a call."""
        self._loop = asyncio.get_running_loop()
        # Queued calls, each with the future that its caller awaits.
        self._calls: SimpleQueue[tuple[Callable[[], Any], asyncio.Future[Any]] | None]
        self._calls = SimpleQueue()
        self._afterwards = afterwards
        # The futures of pending calls and their deadlines in loop time, oldest first. Only the loop
        # changes it.
        self._waiting: dict[asyncio.Future[Any], float] = {}
        # One timer for all calls, because a timer per call would double the overhead.
        self._watch: asyncio.TimerHandle | None = None
        # The calls that are queued, running, or followed by `afterwards`. Threads remove them.
        self._unfinished: set[asyncio.Future[Any]] = set()
        self._is_closed = False
        self._ended = [self._loop.create_future() for _ in range(count)]
        for number, ended in enumerate(self._ended):
            # A daemon, so that a hung disk cannot prevent the process from exiting.
            Thread(target=self._work, args=(ended,), name=f"{name} {number}", daemon=True).start()

    async def call[T](self, function: Callable[[], T]) -> T:
        """Run `function` on a thread, and return its result or raise its exception.

        After a cancellation or a timeout, the function may still run.

        Raises:
            Unavailable: Too many calls wait, or the threads were closed; the function was not
                called.
            Indeterminate: It did not return in time; it may still be called.
        """
        if self._is_closed:
            raise Unavailable("the store is closed")
        if (count := len(self._waiting)) >= WAITING_MAX:
            raise Unavailable(f"{count} calls are already waiting for the disk; try again later")
        future: asyncio.Future[T] = self._loop.create_future()
        self._unfinished.add(future)
        self._waiting[future] = end_s = self._loop.time() + TIMEOUT_S
        if self._watch is None:
            self._watch = self._loop.call_at(end_s, self._give_up)
        self._calls.put((function, future))
        try:
            return await future
        finally:
            # An exception references this frame, and the future references the exception. The cycle
            # would keep the call's data alive until the next garbage collection.
            del future, function

    @property
    def is_idle(self) -> bool:
        """Whether all threads are idle, in which case the event loop may access their data."""
        return not (self._unfinished or self._is_closed)

    def wake(self) -> None:
        """Have a thread call `afterwards`, without waiting for it. The threads must be idle."""
        future = self._loop.create_future()
        future.cancel()
        self._unfinished.add(future)
        self._calls.put((lambda: None, future))

    async def close(self) -> bool:
        """Finish waiting calls, then end the threads; return whether all ended in time."""
        if not self._is_closed:
            self._is_closed = True
            for _ in self._ended:
                self._calls.put(None)
        try:
            async with asyncio.timeout(CLOSE_TIMEOUT_S):
                for ended in self._ended:
                    await shielded(ended)
        except TimeoutError:
            return False
        return True

    def _give_up(self) -> None:
        """Fail the calls that have timed out, and set the timer for the next deadline."""
        self._watch = None
        now_s = self._loop.time()
        for future, end_s in self._waiting.items():
            if end_s > now_s:
                self._watch = self._loop.call_at(end_s, self._give_up)
                return
            if not future.done():
                error = Indeterminate(f"the disk did not respond within {TIMEOUT_S:g} s")
                future.set_exception(error)

    # On a thread --------------------------------------------------------------------------------

    def _work(self, ended: asyncio.Future[None]) -> None:
        while (call := self._calls.get()) is not None:
            self._carry_out(*call)
            self._clean_up()
            self._unfinished.remove(call[1])
            # Otherwise the call and its data would stay in memory until the next call.
            del call
        self._tell(_end, ended)

    def _clean_up(self) -> None:
        if self._afterwards is None:
            return
        try:
            self._afterwards()
        except Exception:
            # Its caller has given up, and later calls need the thread.
            logger.exception("%s failed after a call", self._afterwards)

    def _carry_out[T](self, function: Callable[[], T], future: asyncio.Future[T]) -> None:
        try:
            # Skip the call if its caller gave up before it started.
            result = None if future.done() else function()
        except Exception as error:  # noqa: BLE001 - whatever it is, it is the caller's
            self._tell(self._settle, future, None, error)
        else:
            self._tell(self._settle, future, result, None)
        finally:
            # See `call`.
            del future, function

    def _tell(self, callback: Callable[..., None], *about: object) -> None:
        try:  # noqa: SIM105 -- a context manager takes as long as the call
            self._loop.call_soon_threadsafe(callback, *about)
        except RuntimeError:
            # A closed loop has no waiting callers.
            pass

    # On the loop again --------------------------------------------------------------------------

    def _settle[T](self, future: asyncio.Future[T], result: T, failure: Exception | None) -> None:
        """Deliver a call's result or exception to the caller."""
        self._waiting.pop(future, None)
        if future.done():
            return
        if failure is None:
            future.set_result(result)
        else:
            future.set_exception(failure)


def _end(ended: asyncio.Future[None]) -> None:
    if not ended.done():
        ended.set_result(None)
