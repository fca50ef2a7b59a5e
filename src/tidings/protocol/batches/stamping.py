"""Sets the base offsets of stored batches, for the records field of a response."""

import struct
from collections.abc import Callable, Sequence
from typing import NoReturn, Protocol

from tidings.errors import Corrupt
from tidings.protocol.batches.record_batch import HEADER_BYTES, LEADER_EPOCH, add_stamped, stamped
from tidings.types import Offset

COPIED_BYTES_MAX = 4096
"""Batches up to this size are copied, which is cheaper than sending a separate buffer."""

_LENGTH_PREFIX_BYTES = 12
_LENGTH_AND_DELTA = struct.Struct(">8xi11xi")
"""A batch's length after its prefix, and its last offset delta."""


class StoredBatch(Protocol):
    """A batch as its producer sent it, or several consecutive ones that a read has joined."""

    @property
    def base_offset(self) -> Offset:
        """The offset of the first record."""

    @property
    def last_offset(self) -> Offset:
        """The offset of the last record."""

    @property
    def data(self) -> bytes:
        """The bytes of the batches."""


def stamp_batches(
    batches: Sequence[StoredBatch], offset: int, end_offset: int, size_bytes_max: int
) -> tuple[list[bytes | memoryview], int, int]:
    """Set the base offset and leader epoch of the batches between two offsets.

    The first batch is the one that contains `offset`. Others follow as long as they fit.

    Returns:
        The buffers to send, their total size, and the offset after the last batch. Large batches
        are not copied, and joined batches in a bytearray may be stamped in place. Every consumer
        gets the same stamps, so they can share the bytearray.

    Raises:
        Corrupt: Joined batches do not have the offsets that the index says.
    """
    buffers: list[bytes | memoryview] = []
    small = bytearray()
    size_bytes = 0
    for batch in batches:
        data, base = batch.data, batch.base_offset
        room_bytes = size_bytes_max - size_bytes
        if base >= end_offset:
            break
        if batch.last_offset > base and _holds_several(data):
            bounds = offset, end_offset, room_bytes, not size_bytes
            selected = stamp_joined(data, base, batch.last_offset, *bounds, LEADER_EPOCH)
            part, offset = selected or _corrupt(batch)
            parts: Sequence[bytes | memoryview] = (part,) if part else ()
            size_bytes += len(part)
        elif size_bytes and len(data) > room_bytes:
            break
        elif len(data) <= COPIED_BYTES_MAX:
            add_stamped(small, data, base)
            size_bytes, offset = size_bytes + len(data), batch.last_offset + 1
            continue
        else:
            parts, offset = stamped(data, base), batch.last_offset + 1
            size_bytes += len(data)
        if small:
            buffers.append(bytes(small))
            small.clear()
        buffers += parts
        if offset <= batch.last_offset:
            break
    if small:
        buffers.append(bytes(small))
    return buffers, size_bytes, offset


def _holds_several(data: bytes) -> bool:
    return HEADER_BYTES <= _LENGTH_PREFIX_BYTES + int.from_bytes(data[8:12]) < len(data)


def _corrupt(batch: StoredBatch) -> NoReturn:
    raise Corrupt(
        f"the batches from offset {batch.base_offset} do not end at offset {batch.last_offset}"
    )


def stamp_joined_in_python(
    data: bytes,
    base: int,
    last: int,
    offset: int,
    end_offset: int,
    room_bytes: int,
    may_exceed: bool,  # noqa: FBT001
    _leader_epoch: int,
    /,
) -> tuple[bytes, int] | None:
    """Stamp those of some joined batches that `stamp_batches` selects.

    Return them and the offset after them; None if the batches are not those from `base` to `last`.
    """
    selected, position = bytearray(), 0
    is_open = True
    while position + HEADER_BYTES <= len(data):
        length, delta = _LENGTH_AND_DELTA.unpack_from(data, position)
        size = _LENGTH_PREFIX_BYTES + length
        if not HEADER_BYTES <= size <= len(data) - position or delta < 0:
            return None
        if is_open and base + delta >= offset:
            fits = len(selected) + size <= room_bytes or (may_exceed and not selected)
            is_open = fits and base < end_offset
            if is_open:
                add_stamped(selected, data[position : position + size], Offset(base))
                offset = base + delta + 1
        position, base = position + size, base + delta + 1
    return (bytes(selected), offset) if (position, base) == (len(data), last + 1) else None


def _load() -> Callable[..., tuple[bytes | memoryview, int] | None]:
    try:
        from tidings.protocol.batches import _walk  # noqa: PLC0415 -- optional
    except ImportError:
        return stamp_joined_in_python
    return getattr(_walk, "stamp_joined", stamp_joined_in_python)


stamp_joined = _load()
"""The C implementation if it is available, otherwise `stamp_joined_in_python`."""
