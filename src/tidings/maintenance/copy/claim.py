"""A process's exclusive claim on the destination of a copy.

A process that seems dead may still be running when the command is started again. The old process
must be fenced: once the new one has finished, brokers use the destination and would mistake the old
process's writes for their own.

    A process writes to the destination only while the cell `cluster` there holds its mark.
"""

import msgspec

from tidings.deployment.cells import update_cell
from tidings.errors import Fenced, InvalidRequest
from tidings.maintenance.copy.stores import with_retries
from tidings.ports import OrderStore
from tidings.stores.transfer import CELL, Transfer, decode_cell, encode_cell


class Mark(Transfer, frozen=True):
    """The value of the destination's `cluster` cell while a copy is in progress."""

    run: str = ""
    """The random id of the copying process."""
    durable_pages: int = 0
    """The end of the copied range: no page or segment with this number or higher has been
    copied."""
    unverified_lists: int = 0
    """The number of leading blob lists that may come from a diverged history of the source."""


def decode_mark(cell: bytes | None) -> Mark | None:
    """Return the mark in the `cluster` cell; None if the cell is empty or holds an identity."""
    if cell is None or decode_cell(cell) is None:
        return None
    return msgspec.msgpack.decode(cell, type=Mark)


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

    async def check(self) -> None:
        """Check that this process still holds the claim.

        Raises:
            Fenced: Another process has taken over.
            Unavailable: The store did not respond.
        """
        if await self._order.read_cell(CELL) != encode_cell(self.mark):
            raise self._fenced()

    async def update(self, **fields: int) -> None:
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
