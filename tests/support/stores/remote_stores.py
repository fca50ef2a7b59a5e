"""Clients of a new journal on each kind of store server."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from functools import partial
from itertools import count
from random import Random

from tests.support.servers import databases
from tidings.errors import Unavailable
from tidings.ports import (
    Appended,
    AppendOutcome,
    BlobStore,
    Occupied,
    OrderStore,
    Trimmed,
    Unsettled,
)
from tidings.stores.etcd import EtcdOrderStore, open_etcd
from tidings.stores.postgres import PostgresStores, open_postgres
from tidings.stores.s3 import open_s3
from tidings.testing.contract.check import Make
from tidings.types import Slot

_journal_numbers = count()

LONG_TIMEOUT_S = 20.0
"""The deadline for stores without faults, which allows for a busy machine."""

RETRY_TIMEOUT_S = 120.0
"""How long a call is retried. It is a safety timeout, on which no assertion depends."""


class NotificationRecorder:
    """Records a follower's notifications."""

    def __init__(self) -> None:
        self.slots: list[int] = []
        self.entries: list[bytes | None] = []
        self._wakeup = asyncio.Event()

    def __call__(self, slot: Slot, entry: bytes | None) -> None:
        """Record a filled slot."""
        self.slots.append(slot)
        self.entries.append(entry)
        self._wakeup.set()

    async def wait_for(self, slot: int) -> None:
        """Wait for the notification of a slot."""
        while slot not in self.slots:
            self._wakeup.clear()
            await self._wakeup.wait()


def new_journal() -> str:
    """Return the name of a journal that no test of this process has used."""
    return f"journal {next(_journal_numbers)}"


@asynccontextmanager
async def postgres_stores(
    address: str, client_count: int, *, timeout_s: float = LONG_TIMEOUT_S
) -> AsyncIterator[list[PostgresStores]]:
    """Open the given number of clients of a new journal."""
    journal = new_journal()
    url = databases.postgres_url(address)
    async with AsyncExitStack() as stack:
        yield [
            await stack.enter_async_context(
                open_postgres(
                    url,
                    Random(f"{journal}/{number}"),
                    journal,
                    order_timeout_s=timeout_s,
                    blob_timeout_s=timeout_s,
                )
            )
            for number in range(client_count)
        ]


def postgres_order(address: str, timeout_s: float = LONG_TIMEOUT_S) -> Make[OrderStore]:
    """Return a factory of PostgreSQL order stores."""

    @asynccontextmanager
    async def make(client_count: int) -> AsyncIterator[Sequence[OrderStore]]:
        async with postgres_stores(address, client_count, timeout_s=timeout_s) as stores:
            yield [client.order for client in stores]

    return make


def postgres_blobs(address: str, timeout_s: float = LONG_TIMEOUT_S) -> Make[BlobStore]:
    """Return a factory of PostgreSQL blob stores."""

    @asynccontextmanager
    async def make(client_count: int) -> AsyncIterator[Sequence[BlobStore]]:
        async with postgres_stores(address, client_count, timeout_s=timeout_s) as stores:
            yield [client.blobs for client in stores]

    return make


@asynccontextmanager
async def etcd_stores(
    url: str, client_count: int, *, timeout_s: float = LONG_TIMEOUT_S
) -> AsyncIterator[list[EtcdOrderStore]]:
    """Open the given number of clients of a new journal."""
    journal = new_journal()
    async with AsyncExitStack() as stack:
        opener = partial(open_etcd, url, journal, timeout_s=timeout_s)
        yield [await open_with_retries(stack, opener) for _ in range(client_count)]


def etcd_order(url: str, timeout_s: float = LONG_TIMEOUT_S) -> Make[OrderStore]:
    """Return a factory of etcd order stores."""

    @asynccontextmanager
    async def make(client_count: int) -> AsyncIterator[Sequence[OrderStore]]:
        async with etcd_stores(url, client_count, timeout_s=timeout_s) as stores:
            yield stores

    return make


def s3_blobs(url: str, timeout_s: float = LONG_TIMEOUT_S) -> Make[BlobStore]:
    """Return a factory of S3 blob stores."""

    @asynccontextmanager
    async def make(client_count: int) -> AsyncIterator[Sequence[BlobStore]]:
        journal = new_journal()
        async with AsyncExitStack() as stack:
            opener = partial(open_s3, url, journal, timeout_s=timeout_s)
            yield [await open_with_retries(stack, opener) for _ in range(client_count)]

    return make


def etcd_url(members: Sequence[databases.Server]) -> str:
    """Return the URL of a cluster."""
    return "etcd://" + ",".join(member.address for member in members)


def hang_member(store: EtcdOrderStore, cluster: Sequence[databases.Server], index: int) -> None:
    """Pause a member, and shorten the store's wait for it. The others keep their long timeout."""
    members = store._client._members
    timeout_s = members.timeout_s
    members.timeout_s = lambda other: timeout_s(other) / (20 if other == index else 1)  # type: ignore[method-assign,assignment]
    cluster[index].pause()


# Calls under faults -------------------------------------------------------------------------------


async def append_until_settled(store: OrderStore, slot: Slot, entry: bytes) -> AppendOutcome:
    """Repeat an append until its outcome is known."""
    async with asyncio.timeout(RETRY_TIMEOUT_S):
        while isinstance(outcome := await store.append(slot, entry), Unsettled):  # noqa: ASYNC110
            await asyncio.sleep(0)
    return outcome


async def with_retries[T](call: Callable[[], Awaitable[T]]) -> T:
    """Retry a call that raises `Unavailable`. After `RETRY_TIMEOUT_S`, raise its last error."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + RETRY_TIMEOUT_S
    while True:
        try:
            return await call()
        except Unavailable:
            if loop.time() > deadline:
                raise
            # Client libraries reconnect on their own schedule.
            await asyncio.sleep(0.01)


async def open_with_retries[T](
    stack: AsyncExitStack, opener: Callable[[], AbstractAsyncContextManager[T]]
) -> T:
    """Open a store. Opening makes a call, which can miss a short deadline on a busy machine."""
    return await with_retries(lambda: stack.enter_async_context(opener()))


async def append_with_retries(store: OrderStore, slot: int) -> AppendOutcome:
    """Append the slot's number, retrying through outages until the outcome is known."""
    return await with_retries(lambda: append_until_settled(store, Slot(slot), b"%d" % slot))


async def fill_first(store: OrderStore) -> None:
    """Fill slot 0 with `0`, with retries in case the store's deadline is very short."""
    assert await append_with_retries(store, 0) in (Appended(), Occupied(), Occupied(b"0"))


async def read(store: OrderStore) -> list[bytes] | Trimmed:
    """Read the first 100 slots, retrying until the store is available."""
    return await with_retries(lambda: store.read(Slot(0), 100))
