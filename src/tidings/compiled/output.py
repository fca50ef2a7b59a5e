"""A buffer to which compiled loops append bytes and integers."""

from tidings.compiled import memory
from tidings.compiled.memory import Bytes

_VARINT_BYTES_MAX = 10


class Output:
    """Bytes that grow at their end. Integers must fit in 64 bits."""

    __slots__ = ("_buffer", "size")

    def __init__(self, capacity: int = 0) -> None:
        self._buffer = bytearray(capacity)
        self.size = 0
        """The number of bytes so far. Lowering it drops the last ones."""

    def take(self) -> bytes:
        """Return the bytes, and start again."""
        data = memory.part(self._buffer, 0, self.size)
        self.size = 0
        return data

    def view(self) -> memoryview:
        """Return the bytes without a copy. Nothing may be added afterwards."""
        return memoryview(self._buffer)[: self.size]

    def add_bytes(self, data: bytes) -> None:
        """Append bytes."""
        position = self._extend(len(data))
        memory.put_bytes(self._buffer, position, data)

    def add_part(self, data: Bytes, start: int, end: int) -> None:
        """Append `data[start:end]`."""
        position = self._extend(end - start)
        memory.put_part(self._buffer, position, data, start, end)

    def add_piece(self, data: bytes, start: int, end: int) -> None:
        """Like `add_part`, for data that the caller has no view of."""
        position = self._extend(end - start)
        memory.put_piece(self._buffer, position, data, start, end)

    def add_byte(self, byte: int) -> None:
        """Append one byte."""
        position = self._extend(1)
        self._buffer[position] = byte

    def add_number(self, size: int, value: int) -> None:
        """Append a big-endian integer of `size` bytes."""
        self.set_number(self._extend(size), size, value)

    def set_number(self, position: int, size: int, value: int) -> None:
        """Overwrite a big-endian integer."""
        memory.put_number(self._buffer, position, size, value)

    def add_native(self, size: int, value: int) -> None:
        """Append an integer of 4 or 8 bytes, in this machine's byte order."""
        position = self._extend(size)
        memory.put_native(self._buffer, position, size, value)

    def add_unsigned_varint(self, value: int) -> None:
        """Append seven bits per byte, least significant first."""
        position = self._extend(_VARINT_BYTES_MAX)
        while value > 0x7F:
            self._buffer[position] = value & 0x7F | 0x80
            position += 1
            value >>= 7
        self._buffer[position] = value
        self.size = position + 1

    def add_varint(self, value: int) -> None:
        """Append a signed integer as a zigzag varint."""
        self.add_unsigned_varint(_zigzag(value))

    def varint_bytes(self, value: int) -> int:
        """Return how many bytes `add_varint` appends for an integer."""
        size, rest = 1, _zigzag(value) >> 7
        while rest:
            size += 1
            rest >>= 7
        return size

    def _extend(self, size: int) -> int:
        """Make room for more bytes, and return their position."""
        position = self.size
        self.size += size
        if self.size > len(self._buffer):
            self._grow(position)
        return position

    def _grow(self, kept: int) -> None:
        former = self._buffer
        self._buffer = bytearray(self.size + kept)
        memory.put_part(self._buffer, 0, former, 0, kept)


def _zigzag(value: int) -> int:
    magnitude = ~value if value < 0 else value
    return magnitude << 1 | (value < 0)


def varint(value: int) -> bytes:
    """Return a signed 64-bit integer as a zigzag varint."""
    output = Output(_VARINT_BYTES_MAX)
    output.add_varint(value)
    return output.take()
