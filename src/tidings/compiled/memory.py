"""The operations on bytes that Cython would leave to the interpreter, which is ten times slower.

This is the only module whose `.pxd` file has code: the same operations as calls of the C library,
after a check of their bounds. Call them as `memory.part(…)`, so that Cython finds that form.
"""

import sys

Bytes = bytes | bytearray | memoryview


def part(data: Bytes, start: int, end: int) -> bytes:
    """Return a copy of `data[start:end]`."""
    return bytes(data[start:end])


def number(data: Bytes, start: int, size: int) -> int:
    """Return the signed big-endian integer of `size` bytes, which is 8 at most."""
    return int.from_bytes(data[start : start + size], signed=True)


def put_number(target: bytearray, position: int, size: int, value: int) -> None:
    """Write the lowest `size` bytes of an integer, in big-endian order."""
    target[position : position + size] = value.to_bytes(8, signed=True)[8 - size :]


def put_native(target: bytearray, position: int, size: int, value: int) -> None:
    """Write an integer of 4 or 8 bytes in this machine's byte order, as in Arrow's arrays."""
    target[position : position + size] = value.to_bytes(size, sys.byteorder, signed=True)


def put_bytes(target: bytearray, position: int, data: bytes) -> None:
    """Overwrite a part of `target` with `data`."""
    target[position : position + len(data)] = data


def put_part(target: bytearray, position: int, data: Bytes, start: int, end: int) -> None:
    """Overwrite a part of `target` with `data[start:end]`."""
    target[position : position + end - start] = data[start:end]


def put_piece(target: bytearray, position: int, data: bytes, start: int, end: int) -> None:
    """Like `put_part`, for data that the caller has no view of."""
    target[position : position + end - start] = data[start:end]


def find(data: bytes, wanted: bytes, start: int) -> int:
    """Return the first position of `wanted` from `start` on, or -1."""
    return data.find(wanted, start)


def piece(data: bytes, start: int, end: int) -> bytes:
    """Like `part`, for data that the caller has no view of."""
    return data[start:end]


def repeats(data: Bytes, start: int, end: int, other_start: int) -> bool:
    """Return whether `data[start:end]` occurs again at `other_start`."""
    return data[start:end] == data[other_start : other_start + end - start]
