"""In-memory stores that inject faults into `tidings copy`: delays, failed calls and kills."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from random import Random
from typing import Final, NamedTuple, cast

from tidings.deployment.identity import Identity
from tidings.errors import Unavailable
from tidings.maintenance.copy.stores import CopySource, Destination, ReadOnlyStores, WritableStores
from tidings.ports import LoadableOrderStore, SearchableBlobStore
from tidings.store_wrappers import (
    BlobStoreWrapper,
    Call,
    OrderStoreWrapper,
    Send,
)
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore

DELAY_S: Final = (0.0001, 0.002)
"""The shortest and the longest duration of a call."""


class MemoryStores(NamedTuple):
    """An order store and its blob store."""

    order: MemoryOrderStore
    blobs: MemoryBlobStore


class Killed(Exception):
    """The copying process was killed."""


class CopyFaults:
    """Injects delays, failures and a kill into the store calls of a copy."""

    def __init__(self, rng: Random, failure_rate: float = 0.0, kill_at: int | None = None) -> None:
        """Lose requests and responses at `failure_rate`; kill the process at call `kill_at`."""
        self._rng = rng
        self._failure_rate = failure_rate
        self._kill_at = kill_at
        self.call_count = 0

    async def call[T](self, function: Callable[[], Awaitable[T]]) -> T:
        """Call a store. A failure or a kill comes before or after the call takes effect."""
        self.call_count += 1
        is_last = self.call_count == self._kill_at
        await asyncio.sleep(self._rng.uniform(*DELAY_S))
        if is_last and self._rng.random() < 0.5:
            raise Killed
        if self._rng.random() < self._failure_rate:
            raise Unavailable("the request was lost")
        result = await function()
        if is_last:
            raise Killed
        if self._rng.random() < self._failure_rate:
            raise Unavailable("the response was lost")
        return result

    async def around[T](self, call: Call, send: Send[T]) -> T:
        """Like `call`, for a store wrapper: a failure is reported as the port prescribes."""
        try:
            return await self.call(send)
        except Unavailable as error:
            return call.without_response(str(error), send)


class CopyEndpoint:
    """The source or destination of a copy."""

    def __init__(self, place: str, stores: MemoryStores, faults: CopyFaults) -> None:
        self.place = place
        self.order = cast("LoadableOrderStore", OrderStoreWrapper(stores.order, faults.around))
        self.blobs = cast("SearchableBlobStore", BlobStoreWrapper(stores.blobs, faults.around))
        self.identity = Identity("c" * 22, b"s" * 32)
        self.stores = ReadOnlyStores(self.order, self.blobs)

    @asynccontextmanager
    async def acquire(self) -> AsyncIterator[WritableStores]:
        """See `CopySource`."""
        yield WritableStores(self.order, self.blobs)

    async def release(self) -> None:
        """See `Destination`."""


_source: type[CopySource] = CopyEndpoint
_destination: type[Destination] = CopyEndpoint
