"""Marks the numbers that a schema declares as 32-bit floats."""

import struct
from math import copysign, inf

_FLOAT = struct.Struct("<f")


class Float32(float):
    """A float with 32 bits. It holds 4.1 as 4.0999999…, and must still compare equal to 4.1."""

    __slots__ = ()


def nearest_float32(number: float) -> float:
    """Round a number to 32 bits. One that is too large becomes infinite."""
    try:
        return float(_FLOAT.unpack(_FLOAT.pack(number))[0])
    except OverflowError:
        return copysign(inf, number)


def encodable(value: object) -> float | str:
    """Convert a decoded value that msgspec cannot encode."""
    return float(value) if isinstance(value, Float32) else str(value)
