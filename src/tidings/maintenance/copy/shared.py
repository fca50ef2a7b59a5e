"""The stores of a cluster as the source or destination of a copy."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from random import SystemRandom
from typing import cast

from tidings.deployment.identity import Identity
from tidings.deployment.location import ClusterLocation
from tidings.deployment.ownership import (
    Owner,
    StorePair,
    WrongBlobStore,
    adopt_store,
    read_claim,
    read_owner,
)
from tidings.deployment.shared import open_stores
from tidings.deployment.store_check import check_source
from tidings.errors import InvalidRequest
from tidings.maintenance.cluster import open_cluster
from tidings.maintenance.copy.claim import EMPTY_DESTINATION, resumed_or_new_identity
from tidings.maintenance.copy.stores import ReadOnlyStores, WritableStores, with_retries
from tidings.ports import BlobStore, LoadableOrderStore, OrderStore, SearchableBlobStore


class SharedSource:
    """A cluster's stores as the source of a copy."""

    def __init__(self, place: str, order: OrderStore, blobs: BlobStore, identity: Identity) -> None:
        self.place = place
        self.identity = identity
        self.stores = ReadOnlyStores(order, blobs)
        self._writable = WritableStores(order, blobs)

    @asynccontextmanager
    async def acquire(self) -> AsyncIterator[WritableStores]:
        """See `Source`. Shared stores have no lock to wait for."""
        yield self._writable


@asynccontextmanager
async def open_shared_source(location: ClusterLocation) -> AsyncIterator[SharedSource]:
    """Open the stores of a cluster as a source. Its brokers may be running.

    Raises:
        InvalidRequest: See `open_cluster`; or the blob store is not the cluster's.
        Unavailable, Corrupt: They cannot be read.
    """
    async with open_cluster(location) as (stores, identity):
        await with_retries(check_source, stores, SystemRandom())
        yield SharedSource(str(location), stores.order, stores.blobs, identity)


class SharedDestination:
    """A new cluster's stores as the destination of a copy."""

    def __init__(self, place: str, stores: StorePair, identity: Identity) -> None:
        self.identity = identity
        self.place = place
        # Every store that has a URL implements these optional ports.
        self.order = cast("LoadableOrderStore", stores.order)
        self.blobs = cast("SearchableBlobStore", stores.blobs)
        self._stores = stores

    async def release(self) -> None:
        """See `Destination`. The blobs were compared with the source, so they are the cluster's."""
        await with_retries(adopt_store, self._stores)


@asynccontextmanager
async def open_shared_destination(
    location: ClusterLocation, identity: Identity | None
) -> AsyncIterator[SharedDestination]:
    """Open the stores of a new cluster as a destination. By default it gets its own identity.

    Raises:
        InvalidRequest, Unavailable, Corrupt: The stores cannot be used.
    """
    async with AsyncExitStack() as stack:
        order, blobs = await open_stores(stack, location.order, location.blobs)
        identity = identity or await resumed_or_new_identity(order)
        user = Owner.at(identity.cluster_id, location)
        try:
            await with_retries(read_owner, blobs, user)
        except WrongBlobStore as error:
            # If brokers have used both stores, another blob store would not help.
            if claimed := await with_retries(read_claim, order):
                raise InvalidRequest(
                    f"{location} is not empty: it belongs to {claimed.describe()}, because a "
                    f"broker has been started there. {EMPTY_DESTINATION}"
                ) from error
            raise
        yield SharedDestination(str(location), StorePair(order, blobs, user), identity)
