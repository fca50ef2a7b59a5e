"""The stores of a cluster as an end of a copy."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import cast

from tidings.errors import InvalidRequest
from tidings.maintenance.copy.stores import Held, View
from tidings.ports import BlobStore, LoadableOrderStore, OrderStore, SearchableBlobStore
from tidings.storage.identity import Identity, decode_identity
from tidings.storage.location import ClusterPlace
from tidings.storage.shared import open_stores
from tidings.stores.transfer import CELL, decode_cell


class SharedSource:
    """The stores of a cluster whose data is copied."""

    def __init__(self, place: str, order: OrderStore, blobs: BlobStore, identity: Identity) -> None:
        self.place = place
        self.identity = identity
        self.view = View(order, blobs)
        self._held = Held(order, blobs)

    @asynccontextmanager
    async def hold(self) -> AsyncIterator[Held]:
        """See `Source`. Anyone can end a journal that several brokers share."""
        yield self._held


@asynccontextmanager
async def open_shared_source(place: ClusterPlace) -> AsyncIterator[SharedSource]:
    """Open the stores of a cluster to copy them; its brokers may work.

    Raises:
        InvalidRequest: No cluster uses them, or a URL cannot be used.
        Unavailable, Corrupt: They cannot be read.
    """
    async with AsyncExitStack() as stack:
        order, blobs = await open_stores(stack, place.order, place.blobs)
        cell = await order.read_cell(CELL)
        transfer = decode_cell(cell)
        if transfer is not None and not transfer.is_source:
            raise InvalidRequest(f"{place} cannot be copied: {transfer}")
        if cell is None:
            raise InvalidRequest(f"{place} has no data: no broker was ever started there")
        identity = decode_identity(cell if transfer is None else transfer.identity)
        yield SharedSource(str(place), order, blobs, identity)


class SharedDestination:
    """The stores of a cluster, which are filled."""

    def __init__(self, place: str, order: LoadableOrderStore, blobs: SearchableBlobStore) -> None:
        self.place = place
        self.order, self.blobs = order, blobs

    async def release(self) -> None:
        """See `Destination`. Only the cell `cluster` keeps brokers out."""


@asynccontextmanager
async def open_shared_destination(place: ClusterPlace) -> AsyncIterator[SharedDestination]:
    """Open the stores of a new cluster to fill them.

    Raises:
        InvalidRequest, Unavailable, Corrupt: They cannot be used.
    """
    async with AsyncExitStack() as stack:
        order, blobs = await open_stores(stack, place.order, place.blobs)
        # All stores that a URL can name have more than the ports demand.
        yield SharedDestination(
            str(place), cast("LoadableOrderStore", order), cast("SearchableBlobStore", blobs)
        )
