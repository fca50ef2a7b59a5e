"""The interfaces of a copy's source and destination, and retries for calls to their stores."""

import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager
from functools import partial
from random import Random
from typing import NamedTuple, Protocol, runtime_checkable

from tidings.deployment.admission import PROBE_BLOBS
from tidings.deployment.cells import update_cell
from tidings.deployment.identity import Identity
from tidings.deployment.proof import RESPONSE_TIMEOUT_S
from tidings.deployment.range_check import check_ranges
from tidings.engine.retries import Retries
from tidings.engine.settings import Settings
from tidings.errors import Indeterminate, Unavailable
from tidings.pacing import run_concurrently
from tidings.ports import (
    AccessDenied,
    BlobStore,
    LoadableOrderStore,
    OrderStore,
    SearchableBlobStore,
    Trimmed,
)
from tidings.stores.files.reader import Salvaged
from tidings.types import Slot

logger = logging.getLogger(__name__)


CONCURRENT_BLOBS_MAX = 4
"""The maximum number of blobs that are read at once. Each may hold hundreds of MiB in memory."""

RETRIES = Settings(blob_timeout_s=60.0, retry_min_s=0.1, retry_max_s=5.0)
"""How a command retries a failing call. After that a copy stops, and can be resumed later."""

QUIET_FAILURES_MAX = 6
"""The number of failures of one call after which a warning is logged."""


class ReadableOrder(Protocol):
    """The read methods of an order store."""

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """See `OrderStore`."""

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""


class ReadableBlobs(Protocol):
    """The read method of a blob store."""

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`."""


@runtime_checkable
class SalvageableBlobs(Protocol):
    """A source that can identify the damaged parts of a blob."""

    async def salvage(self, name: str) -> Salvaged | None:
        """Return the undamaged blocks of a blob, or None if it does not exist.

        Raises:
            Corrupt: No part of it can be trusted.
        """


@runtime_checkable
class PackingBlobs(Protocol):
    """A destination in which blobs share files and syncs, if their numbers arrive in order."""

    async def put_many(self, blobs: Mapping[str, bytes]) -> None:
        """Store each blob as `BlobStore.put` does."""


class ReadOnlyStores(NamedTuple):
    """The stores of a source whose brokers may be running."""

    order: ReadableOrder
    blobs: ReadableBlobs


class WritableStores(NamedTuple):
    """The source's stores, opened for writing in order to append the journal's end marker."""

    order: OrderStore
    blobs: ReadableBlobs


class CopySource(Protocol):
    """The source stores of a copy."""

    @property
    def place(self) -> str:
        """The location of the stores, without passwords."""

    @property
    def identity(self) -> Identity:
        """The identity of the cluster."""

    @property
    def stores(self) -> ReadOnlyStores:
        """Read access, which does not disturb running brokers."""

    def acquire(self) -> AbstractAsyncContextManager[WritableStores]:
        """Acquire write access, waiting if necessary."""


class Destination(Protocol):
    """The destination stores of a copy."""

    @property
    def place(self) -> str:
        """The location of the stores, without passwords."""

    @property
    def identity(self) -> Identity:
        """The identity of the cluster that will run there."""

    @property
    def order(self) -> LoadableOrderStore:
        """The order store."""

    @property
    def blobs(self) -> SearchableBlobStore:
        """The blob store."""

    async def release(self) -> None:
        """Remove everything that prevents brokers from starting, except the `cluster` cell."""


async def with_retries[**P, T](
    call: Callable[P, Awaitable[T]], *args: P.args, **kwargs: P.kwargs
) -> T:
    """Retry an idempotent call until the store responds.

    Raises:
        Unavailable: The store did not respond in spite of `RETRIES`.
        AccessDenied: The store rejects this client.
    """
    # Seeded, because the simulator runs copies. Unlike brokers, a command has no rivals.
    retries = Retries(RETRIES, Random(0))
    try:
        return await retries.call(partial(call, *args, **kwargs), _warn_once)
    except AccessDenied:
        raise
    except (Unavailable, Indeterminate) as error:
        raise Unavailable(f"{error}. Run the same command again to resume") from error


def _warn_once(failure_count: int, error: Exception) -> bool:
    if failure_count == QUIET_FAILURES_MAX + 1:
        logger.warning("waiting for a store: %s", error)
    return True


async def for_each[T](
    items: Iterable[T],
    action: Callable[[T], Awaitable[object]],
    concurrent_max: int = CONCURRENT_BLOBS_MAX,
) -> None:
    """Like `run_concurrently`, with a default limit that suits whole blobs."""
    await run_concurrently(items, action, concurrent_max)


async def set_cell(order: OrderStore, name: str, value: bytes) -> None:
    """Overwrite a cell that no other process writes.

    Raises:
        Unavailable: The store did not respond.
    """
    await with_retries(update_cell, order, name, lambda _: value)


async def check_ranged_reads(blobs: BlobStore) -> None:
    """Refuse a destination on which no broker would start, before the source is retired.

    Raises:
        WrongBlobStore: The blob store ignores ranges.
        Unavailable: It did not respond.
    """
    if isinstance(blobs, PackingBlobs):
        return
    name = f"{PROBE_BLOBS}/copy"
    await with_retries(blobs.put, name, b"Put to see whether a range can be read.")
    await check_ranges(blobs, name, RESPONSE_TIMEOUT_S)
    await with_retries(blobs.delete, name)
