"""Store wrappers that simulate a full disk: writes fail, and reads still work."""

from tidings.deployment.standalone import Storage, Stores
from tidings.errors import Unavailable
from tidings.store_wrappers import (
    BlobStoreWrapper,
    Call,
    OrderStoreWrapper,
    Send,
)

_FULL = "the disk is full (a test filled it)"


class Disk:
    """A disk that a test can fill."""

    def __init__(self) -> None:
        self.is_full = False

    async def call[T](self, call: Call, send: Send[T]) -> T:
        """Make a call to a store. Raise Unavailable if it needs space, and the disk is full."""
        if self.is_full and call.is_write and call not in (Call.TRIM, Call.DELETE):
            raise Unavailable(_FULL)
        return await send()


def on_disk(storage: Storage, disk: Disk) -> Storage:
    """Wrap `storage` so that it refuses writes while the disk is full."""
    order = OrderStoreWrapper(storage.order, disk.call)
    return Stores(order, BlobStoreWrapper(storage.blobs, disk.call), storage.cluster_id)
