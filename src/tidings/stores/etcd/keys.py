"""Encodes slot numbers in keys, padded to 20 digits so that keys sort in slot order."""

from tidings.errors import Corrupt
from tidings.stores.etcd.messages import KeyValue
from tidings.types import Slot

SLOT_DIGITS = 20


def digits(slot: int) -> bytes:
    """Return a slot number as it appears in a key."""
    return b"%0*d" % (SLOT_DIGITS, slot)


def slot_of(pair: KeyValue) -> Slot:
    """Return the slot of a key.

    Raises:
        Corrupt: It is not the key of a slot.
    """
    number = pair.key.rpartition(b"/")[2]
    if not number.isdigit():
        raise Corrupt(f"etcd holds {pair.key!r}, which is not a slot")
    return Slot(int(number))
