"""Markers that record that a journal is being copied, or has moved.

Every broker reads the `cluster` cell at startup, and every node reads each slot. So both places
hold a marker that no version can misinterpret:

- The cell holds a `Transfer` instead of the cluster's identity, so no broker starts.
- The last slot holds a `Transfer` instead of an entry. No node reads past it, so no later append is
  acknowledged.
"""

import msgspec

from tidings.core.documents import MOVED
from tidings.errors import Corrupt
from tidings.ports import AccessDenied

CELL = "cluster"
"""The cell that holds a cluster's identity or a transfer marker."""

_MAP = 0x80
"""The first byte of a small MessagePack map. Identities are arrays."""


class Transfer(msgspec.Struct, frozen=True):
    """A journal copy from one set of stores to another. New fields must have defaults."""

    copy: str
    """A random name for this copy operation."""
    place: str
    """The location of the other stores, without passwords."""
    identity: bytes
    """The cluster identity that the cell normally holds."""
    is_source: bool
    """True if the journal has moved away; False if it is still being copied here."""

    def __str__(self) -> str:
        """Return a message that says what to do."""
        if self.is_source:
            return f"this data has moved to {self.place}: start the broker there"
        return (
            f"these stores have only part of the data in {self.place}:"
            " let `tidings copy` finish, or start it again"
        )


def encode_end(transfer: Transfer) -> bytes:
    """Encode the end marker for a journal's last slot."""
    return MOVED + msgspec.msgpack.encode(transfer)


def decode_end(slot: bytes) -> Transfer | None:
    """Return the transfer in a journal's last slot; None if the slot holds an entry."""
    return _decode(slot[1:]) if slot[:1] == MOVED else None


def encode_cell(transfer: Transfer) -> bytes:
    """Encode a transfer marker for the `cluster` cell."""
    return msgspec.msgpack.encode(transfer)


def decode_cell(value: bytes | None) -> Transfer | None:
    """Decode the transfer marker in the `cluster` cell.

    Return None if the cell is empty or holds an identity.
    """
    return _decode(value) if value and value[0] & 0xF0 == _MAP else None


def _decode(data: bytes) -> Transfer:
    try:
        return msgspec.msgpack.decode(data, type=Transfer)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Corrupt(f"cannot read the stored copy marker: {error}") from error


def refuse_moved(cell: bytes | None) -> None:
    """Raise an error if the `cluster` cell shows that the journal has moved.

    Raises:
        AccessDenied: The journal has moved.
    """
    transfer = decode_cell(cell)
    if transfer is not None and transfer.is_source:
        raise AccessDenied(str(transfer))
