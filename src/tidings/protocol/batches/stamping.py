"""Sets the base offsets of stored batches, for the records field of a response."""

from collections.abc import Sequence
from typing import NoReturn, Protocol

from tidings.compiled import memory
from tidings.errors import Corrupt
from tidings.protocol.batches.record_batch import HEADER_BYTES, LEADER_EPOCH, add_stamped, stamped
from tidings.types import Offset

COPIED_BYTES_MAX = 4096
"""Batches up to this size are copied, which is cheaper than sending a separate buffer."""

_LENGTH_PREFIX_BYTES = 12
_HEADER_BYTES = HEADER_BYTES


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
            selected = stamp_joined(data, base, batch.last_offset, *bounds)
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


def stamp_joined(
    data: bytes | bytearray,
    base: int,
    last: int,
    offset: int,
    end_offset: int,
    room_bytes: int,
    may_exceed: bool,  # noqa: FBT001
) -> tuple[bytes | memoryview, int] | None:
    """Stamp those of some joined batches that `stamp_batches` selects; a bytearray in place.

    Return them and the offset after them; None if the batches are not those from `base` to `last`.
    """
    view = data
    position = first = first_base = selected = 0
    is_open = True
    while position + _HEADER_BYTES <= len(view):
        size = _LENGTH_PREFIX_BYTES + memory.number(view, position + 8, 4)
        delta = memory.number(view, position + 23, 4)
        if not _HEADER_BYTES <= size <= len(view) - position or not 0 <= delta <= last - base:
            return None
        if is_open and base + delta >= offset:
            fits = selected + size <= room_bytes or (may_exceed and not selected)
            is_open = fits and base < end_offset
            if not selected:
                first, first_base = position, base
            if is_open:
                selected, offset = selected + size, base + delta + 1
        position, base = position + size, base + delta + 1
    if position != len(view) or base - 1 != last:
        return None
    if isinstance(data, bytearray):
        buffer = data
    else:
        buffer, first = bytearray(memoryview(data)[first : first + selected]), 0
    target, position, epoch = buffer, first, LEADER_EPOCH
    while position < first + selected:
        memory.put_number(target, position, 8, first_base)
        memory.put_number(target, position + 12, 4, epoch)
        first_base += memory.number(target, position + 23, 4) + 1
        position += _LENGTH_PREFIX_BYTES + memory.number(target, position + 8, 4)
    return memoryview(buffer)[first : first + selected], offset
