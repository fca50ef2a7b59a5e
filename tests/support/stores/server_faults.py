"""Kills, restarts, pauses and resumes a server while clients use it.

Faults are driven by client progress, not by time. Each starts after a number of calls, and ends
after a number of failed calls.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager

from tests.support.servers import databases
from tests.support.stores.remote_stores import with_retries
from tidings.errors import Indeterminate, Unavailable
from tidings.ports import BlobStore, OrderStore, Unsettled
from tidings.store_wrappers import (
    BlobStoreWrapper,
    OrderStoreWrapper,
)
from tidings.testing.contract.check import Make

FAULTS = ("kill", "pause", "kill", "pause")
CALLS_BETWEEN_FAULTS = 40
FAILURES_PER_FAULT = 3
"""The number of failed calls after which a fault ends."""

TIMEOUT_S = 0.3
"""The store deadline under faults, which is short so that pauses cost little time."""


class FaultInjector:
    """Injects faults into one server."""

    def __init__(self, server: databases.Server) -> None:
        self._server = server
        self._calls = 0
        self._failures = 0
        # The failure count at which the current fault ends.
        self._failure_target = 0
        self._wakeup = asyncio.Condition()
        self._is_healthy = asyncio.Event()
        self._is_healthy.set()
        self._is_stopped = False
        self.faults: list[str] = []

    async def run(self) -> None:
        """Inject faults until stopped. The server is running when this returns."""
        for fault in FAULTS:
            next_fault = self._calls + CALLS_BETWEEN_FAULTS
            await self._wait_until(lambda: self._calls >= next_fault)  # noqa: B023 -- awaited here
            if self._is_stopped:
                return
            self._is_healthy.clear()
            self._failure_target = self._failures + FAILURES_PER_FAULT
            end = self._begin(fault)
            await self._wait_until(lambda: self._failures >= self._failure_target)
            await asyncio.get_running_loop().run_in_executor(None, end)
            self.faults.append(fault)
            self._is_healthy.set()

    async def stop(self) -> None:
        """Make `run` return."""
        self._is_stopped = True
        await self._count()

    def _begin(self, fault: str) -> Callable[[], None]:
        """Start a fault; return the blocking function that ends it."""
        if fault == "kill":
            self._server.kill()
            return self._server.start
        self._server.pause()
        return self._server.resume

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        async with self._wakeup:
            await self._wakeup.wait_for(lambda: self._is_stopped or condition())

    async def call[T](self, call: Callable[[], Awaitable[T]]) -> T:
        """Make a client call. A failed call returns only after the fault has ended."""
        await self._count(calls=1)
        try:
            result = await call()
        except Unavailable, Indeterminate:
            await self._wait_after_failure()
            raise
        if isinstance(result, Unsettled):
            await self._wait_after_failure()
        return result

    async def _wait_after_failure(self) -> None:
        await self._count(failures=1)
        if self._failures >= self._failure_target:
            await self._is_healthy.wait()

    async def _count(self, calls: int = 0, failures: int = 0) -> None:
        async with self._wakeup:
            self._calls += calls
            self._failures += failures
            self._wakeup.notify_all()


class FaultyOrderStore(OrderStoreWrapper):
    """An order store client whose server is under faults."""

    def __init__(self, inner: OrderStore, injector: FaultInjector) -> None:
        super().__init__(inner, lambda _call, send: injector.call(send))

    async def around_append(self, _slot, _entry, send):
        """Retry after a definite failure."""
        return await with_retries(send)


class FaultyBlobStore(BlobStoreWrapper):
    """A blob store client whose server is under faults."""

    def __init__(self, inner: BlobStore, injector: FaultInjector) -> None:
        super().__init__(inner, lambda _call, send: injector.call(send))


def with_faults[T](
    make: Make[T], wrap: Callable[[T, FaultInjector], T], server: databases.Server
) -> tuple[Make[T], list[str]]:
    """Return a factory of store clients under faults, and the list of faults that occur."""
    faults: list[str] = []

    @asynccontextmanager
    async def make_faulty(client_count: int) -> AsyncIterator[Sequence[T]]:
        injector = FaultInjector(server)
        injector.faults = faults
        async with make(client_count) as clients, asyncio.TaskGroup() as tasks:
            tasks.create_task(injector.run())
            try:
                yield [wrap(client, injector) for client in clients]
            finally:
                await injector.stop()

    return make_faulty, faults
