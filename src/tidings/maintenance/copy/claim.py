"""Which running command fills the stores that a copy goes to.

A command that seems dead may still run when it is started again. It must not go on: once the other
has finished, brokers serve there, and what it writes would be taken for theirs.

    A command changes the destination only while the cell `cluster` there has its mark.
"""

import msgspec

from tidings.errors import Fenced, InvalidRequest, Unavailable
from tidings.maintenance.copy.stores import patiently
from tidings.ports import OrderStore
from tidings.stores.transfer import CELL, Transfer, encode_cell


class _Marked(Transfer, frozen=True):
    """A transfer with the name of the command that works on it."""

    run: str = ""


class Claim:
    """The claim of one command on a destination."""

    def __init__(self, order: OrderStore, place: str) -> None:
        self._order = order
        self._place = place
        self._mark = b""

    async def take(self, held: bytes | None, transfer: Transfer, run: str) -> None:
        """Mark the destination, whose cell `cluster` has held this.

        Raises:
            InvalidRequest: Something else was first.
            Unavailable: The store did not answer.
        """
        self._mark = encode_cell(_Marked(**msgspec.structs.asdict(transfer), run=run))
        await patiently(self._swap, held, self._mark)

    async def check(self) -> None:
        """Check that no other command has gone on with this copy.

        Raises:
            Fenced: One has.
            Unavailable: The store did not answer.
        """
        if await self._order.read_cell(CELL) != self._mark:
            raise Fenced(
                f"another `tidings copy` has gone on with the copy to {self._place}: let it finish"
            )

    async def end(self, identity: bytes) -> None:
        """Let brokers start there.

        Raises:
            InvalidRequest, Unavailable: See `take`.
        """
        await patiently(self._swap, self._mark, identity)

    async def _swap(self, old: bytes | None, new: bytes) -> None:
        # An earlier try may have succeeded without an answer.
        held = await self._order.read_cell(CELL)
        if held == new:
            return
        if held != old:
            raise InvalidRequest(f"something else has begun to use {self._place}")
        if not await self._order.swap_cell(CELL, old, new):
            raise Unavailable(f"another process changes the cell {CELL} of {self._place}")
