"""A process's exclusive claim on the destination of a copy.

A process that seems dead may still be running when the command is started again. The old process
must be fenced: once the new one has finished, brokers use the destination and would mistake the old
process's writes for their own.

    A process writes to the destination only while the cell `cluster` there holds its mark.
"""

from random import Random, SystemRandom

import msgspec

from tidings.deployment.cells import update_cell
from tidings.deployment.identity import Identity, decode_identity, new_identity
from tidings.deployment.ownership import CLAIM_CELL
from tidings.deployment.stored_configs import CONFIGS_CELL
from tidings.engine.journal import CHECKPOINT_CELL
from tidings.errors import Fenced, InvalidRequest
from tidings.maintenance.copy.stores import Destination, with_retries
from tidings.ports import OrderStore
from tidings.stores.transfer import CELL, Transfer, decode_cell, encode_cell
from tidings.types import Slot

BROKER_CELLS = (CHECKPOINT_CELL, CONFIGS_CELL, CLAIM_CELL, "brokers")
"""The cells that brokers set. An empty destination has none of them.

It may have an identity, which a broker writes before it knows whether it can start.
"""

EMPTY_DESTINATION = (
    "Choose an empty destination: a new folder, a new database, or a new etcd prefix and bucket "
    "path. If nothing in a database is needed, stop its brokers, drop it, and create it again"
)


class Snapshot(msgspec.Struct, frozen=True):
    """The point at which a copy has stopped following its source, and writes slots of its own."""

    end_slot: Slot
    last_checksum: int | None
    """The CRC-32C of the last copied entry, unless the source had trimmed it."""
    taken_ms: int
    is_restore: bool
    needs_erasure: bool


class Mark(Transfer, frozen=True):
    """The value of the destination's `cluster` cell while a copy is in progress."""

    run: str = ""
    """The random id of the copying process."""
    durable_pages: int = 0
    """The end of the copied range: no page or segment with this number or higher has been
    copied."""
    unverified_lists: int = 0
    """The number of leading blob lists that may come from a diverged history of the source."""
    kafka_cluster_id: str = ""
    """The id of the source, if that is a Kafka cluster."""
    caught_up_ms: int = 0
    """The copy from Kafka has missed no tombstone that was written before this time."""
    snapshot: Snapshot | None = None


def decode_mark(cell: bytes | None) -> Mark | None:
    """Return the mark in the `cluster` cell; None if the cell is empty or holds an identity."""
    if cell is None or decode_cell(cell) is None:
        return None
    return msgspec.msgpack.decode(cell, type=Mark)


def random_id(rng: Random) -> str:
    """Return an id for a copy or a process."""
    return f"{rng.getrandbits(64):016x}"


async def resumed_or_new_identity(order: OrderStore) -> Identity:
    """Return the identity that an interrupted copy has chosen for a destination, or a new one."""
    mark = decode_mark(await with_retries(order.read_cell, CELL))
    return new_identity(SystemRandom()) if mark is None else decode_identity(mark.identity)


async def check_empty(destination: Destination) -> None:
    """Raise `InvalidRequest` unless the destination is empty."""
    order, blobs = destination.order, destination.blobs
    cells = [await with_retries(order.read_cell, name) for name in BROKER_CELLS]
    has_cells = any(cell is not None for cell in cells)
    has_slots = await with_retries(order.read, Slot(0), 1) != []
    if has_cells or has_slots or not await with_retries(blobs.is_empty):
        raise InvalidRequest(f"{destination.place} already holds other data. {EMPTY_DESTINATION}")


class DestinationClaim:
    """The claim of one process on a destination."""

    mark: Mark
    """Set by `take`."""

    def __init__(self, order: OrderStore, place: str) -> None:
        self._order = order
        self._place = place

    async def take(self, cell: bytes | None, mark: Mark) -> None:
        """Claim the destination, provided that its `cluster` cell still has the value `cell`.

        Raises:
            InvalidRequest: Another process claimed it first.
            Unavailable: The store did not respond.
        """
        if not await with_retries(self._swap, cell, encode_cell(mark)):
            raise InvalidRequest(f"another process has started to use {self._place}")
        self.mark = mark
        # A starting broker reads the identity again after it has claimed its blob store. So either
        # it sees the mark, or its claim is seen here.
        if cell and not decode_cell(cell) and await with_retries(self._order.read_cell, CLAIM_CELL):
            await self._replace(cell)
            raise InvalidRequest(f"a broker has started to use {self._place}")

    async def check(self) -> None:
        """Check that this process still holds the claim.

        Raises:
            Fenced: Another process has taken over.
            Unavailable: The store did not respond.
        """
        if await self._order.read_cell(CELL) != encode_cell(self.mark):
            raise self._fenced()

    async def update(self, **fields: int | Snapshot) -> None:
        """Update fields of the mark. Must not run concurrently with `check`.

        Raises:
            Fenced, Unavailable: See `check`.
        """
        mark = msgspec.structs.replace(self.mark, **fields)
        if mark != self.mark:
            await self._replace(encode_cell(mark))
            self.mark = mark

    async def release(self) -> None:
        """Replace the mark with the cluster's identity, which lets brokers start.

        Raises:
            Fenced, Unavailable: See `check`.
        """
        await self._replace(self.mark.identity)

    async def _replace(self, value: bytes) -> None:
        if not await with_retries(self._swap, encode_cell(self.mark), value):
            raise self._fenced()

    async def _swap(self, old: bytes | None, new: bytes) -> bool:
        value = await update_cell(self._order, CELL, lambda cell: new if cell == old else None)
        return value == new

    def _fenced(self) -> Fenced:
        return Fenced(
            f"another `tidings copy` has taken over the copy to {self._place}: let it finish"
        )
