"""The id of a cluster, and the secret with which its brokers authenticate each other.

Both are stored in a single write-once cell of the order store. Anyone who can read that store can
also write the journal, so hiding the secret from them would gain nothing. Brokers can also be
started with a different secret.
"""

import base64
from random import Random

import msgspec

from tidings.deployment.cells import update_cell
from tidings.errors import Corrupt, Unavailable
from tidings.ports import OrderStore
from tidings.stores.transfer import CELL, decode_cell, refuse_moved

CLUSTER_ID_BYTES = 16
SECRET_BYTES = 32


class Identity(msgspec.Struct, frozen=True, array_like=True):
    """The contents of the identity cell. Fields may be added at the end, with defaults."""

    cluster_id: str
    """The cluster id in Kafka's format: 16 random bytes as 22 characters of URL-safe base64."""
    secret: bytes

    def __repr__(self) -> str:
        """Keep the secret out of logs."""
        return f"Identity({self.cluster_id!r})"


def new_identity(rng: Random) -> Identity:
    """Return the identity of a new cluster. `rng` must be cryptographically secure."""
    cluster_id = base64.urlsafe_b64encode(rng.randbytes(CLUSTER_ID_BYTES)).decode().rstrip("=")
    return Identity(cluster_id, rng.randbytes(SECRET_BYTES))


async def read_or_make_identity(order: OrderStore, rng: Random) -> Identity:
    """Return the cluster's identity, creating it if needed. `rng` must be cryptographically secure.

    Raises:
        Unavailable: The order store did not respond, or a journal is still being copied into it.
        AccessDenied: The journal has moved to other stores.
        Corrupt: The cell's contents are invalid.
    """

    def create(cell: bytes | None) -> bytes:
        identity = new_identity(rng)
        return msgspec.msgpack.encode(identity) if cell is None else cell

    cell = await update_cell(order, CELL, create) or b""
    refuse_moved(cell)
    if (transfer := decode_cell(cell)) is not None:
        raise Unavailable(str(transfer))
    return decode_identity(cell)


def decode_identity(cell: bytes) -> Identity:
    """Decode the contents of the identity cell.

    Raises:
        Corrupt: The cell's contents are invalid.
    """
    try:
        return msgspec.msgpack.decode(cell, type=Identity)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Corrupt(f"the cell {CELL} holds no valid cluster identity: {error}") from error
