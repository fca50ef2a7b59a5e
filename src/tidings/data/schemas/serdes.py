"""Decodes what Kafka's own serializers write: scalars, and the windowed keys of Kafka Streams."""

import struct
from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Final

import msgspec

from tidings.data.schemas.literals import NON_FINITE, json_float, stored_as
from tidings.inputs.float32 import Float32
from tidings.inputs.record_formats import Format
from tidings.inputs.times import EPOCH

SIZES: Final = {"short": 2, "int": 4, "long": 8, "float": 4, "double": 8, "boolean": 1}
"""The number of bytes in each scalar format that has a fixed size. All are big-endian."""

BIGINT_BYTES_MAX: Final = 8

_FLOATS: Final = {"float": struct.Struct(">f"), "double": struct.Struct(">d")}

_WINDOWS: Final = {
    "windowed": (struct.Struct(">q"), ("window_start",)),
    "windowed-changelog": (struct.Struct(">qi"), ("window_start", "sequence")),
    "session": (struct.Struct(">qq"), ("window_end", "window_start")),
}
"""The layout and the names of the numbers that follow the key."""


def scalar_of(name: str, data: bytes) -> float | str:
    """Decode a scalar. Raises ValueError if the bytes do not have that format."""
    if name == "string":
        return data.decode()
    size = SIZES.get(name)
    if not (len(data) == size if size else 0 < len(data) <= BIGINT_BYTES_MAX):
        raise ValueError(f"expected {size or f'1 to {BIGINT_BYTES_MAX}'} bytes, not {len(data)}")
    if name in _FLOATS:
        number: float = _FLOATS[name].unpack(data)[0]
        return Float32(number) if name == "float" else number
    if name == "boolean" and data[0] > 1:
        raise ValueError(f"expected the byte 0 or 1, not {data[0]}")
    return bool(data[0]) if name == "boolean" else int.from_bytes(data, signed=True)


def scalar_json(name: str, data: bytes) -> bytes:
    """Return the result of `scalar_of` as JSON."""
    value = scalar_of(name, data)
    return msgspec.json.encode(json_float(float(value)) if isinstance(value, float) else value)


def scalar_bytes(name: str, text: str) -> bytes:
    """Encode JSON; the inverse of `scalar_json`. Raises ValueError if it has another type."""
    try:
        value = msgspec.json.decode(text)
        if name == "string" and isinstance(value, str):
            return value.encode()
        if name in _FLOATS and (type(value) in (int, float) or value in [*NON_FINITE]):
            return _FLOATS[name].pack(stored_as(value, name))
        if name not in (*_FLOATS, "string") and type(value) is (bool if name == "boolean" else int):
            shortest = (~value if value < 0 else value).bit_length() // 8 + 1
            size = SIZES.get(name, min(shortest, BIGINT_BYTES_MAX))
            return int.to_bytes(value, size, signed=True)
    except OverflowError, ValueError:
        pass
    raise ValueError(f"{text[:40]!r} is not of the type {name}")


def split_window(name: str, data: bytes) -> tuple[bytes, dict[str, datetime | int]]:
    """Return the key inside a windowed key, and the fields of its window. Raises ValueError."""
    layout, names = _WINDOWS[name]
    start = len(data) - layout.size
    if start < 0:
        raise ValueError(f"expected at least {layout.size} bytes, not {len(data)}")
    numbers = dict(zip(names, layout.unpack_from(data, start), strict=True))
    try:
        times = {
            field: EPOCH + timedelta(milliseconds=numbers[field])
            for field in ("window_start", "window_end")
            if field in numbers
        }
    except OverflowError:
        raise ValueError("the last bytes are not the time of a window") from None
    return data[:start], times | {field: n for field, n in numbers.items() if field not in times}


def window_bytes(name: str, fields: Mapping[str, object]) -> bytes:
    """Encode the fields that `split_window` returns. Raises ValueError if they are others."""
    layout, names = _WINDOWS[name]
    parts = (datetime.fromisoformat(p) if isinstance(p, str) else p for p in map(fields.get, names))
    numbers = [
        (part - EPOCH) // timedelta(milliseconds=1) if isinstance(part, datetime) else part
        for part in parts
    ]
    if fields.keys() - {"key", *names} or not all(isinstance(part, int) for part in numbers):
        raise ValueError(f"expected the fields key, {', '.join(names)}")
    return layout.pack(*numbers)


def header_text(formats: Mapping[str, Format], name: str, data: bytes | None) -> bytes | None:
    """Return a header's value as text if it has its format, and otherwise unchanged."""
    if data is None or name not in formats or formats[name].name == "string":
        return data
    try:
        return scalar_json(formats[name].name, data).strip(b'"')
    except ValueError:
        return data
