"""Compares two values, with the implicit casts that DuckDB applies."""

import json
import re
from datetime import date, datetime, time, tzinfo
from decimal import Decimal, InvalidOperation
from math import isnan
from typing import Any
from uuid import UUID

import msgspec

from tidings.inputs.float32 import Float32, encodable, nearest_float32
from tidings.inputs.times import in_utc, read_time

NUMBER = re.compile(r"[+-]?(?:[0-9]+(?:_[0-9]+)*(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]{1,4})?")

BOOLEANS = {
    **dict.fromkeys(("true", "t", "yes", "y", "1"), True),
    **dict.fromkeys(("false", "f", "no", "n", "0"), False),
}
"""The strings that can be cast to a boolean, in lowercase."""

_EXACT = frozenset((int, Decimal, str))
"""Two strings, or two of these numbers, are compared without a cast."""

_ENCODER = msgspec.json.Encoder(enc_hook=encodable)


def compare(left: object, right: object, zone: tzinfo | None) -> int | None:
    """Return -1, 0 or 1 as `left` is less than, equal to or greater than `right`.

    Returns None if neither value can be cast to the type of the other. Times without an offset
    are in `zone`.
    """
    if (
        type(left) in _EXACT
        and type(right) in _EXACT
        and isinstance(left, str) == isinstance(right, str)
    ):
        return (left > right) - (left < right)  # type: ignore[operator, no-any-return] # same kind
    try:
        first, second = _sort_key(left, right, zone), _sort_key(right, left, zone)
        return int(first > second) - int(first < second)
    except TypeError, ValueError, ArithmeticError, OSError:
        return None


def read_number(text: str) -> Decimal | None:
    """Parse a decimal number, or return None if the string is not one."""
    try:
        return Decimal(text) if NUMBER.fullmatch(text.strip()) else None
    except InvalidOperation:
        return None


def as_string(value: object) -> str:
    """Convert a value to a string for pattern matching, using JSON for non-text values."""
    if isinstance(value, bytes):
        return value.decode(errors="replace")
    if isinstance(value, str | UUID):
        return str(value)
    try:
        return _ENCODER.encode(value).decode()
    except UnicodeEncodeError:
        return json.dumps(value, default=str)  # It has half a surrogate pair.


def _sort_key(value: object, other: object, zone: tzinfo | None) -> Any:  # noqa: ANN401 -- any ordered type
    """Cast `value` to the type in which it is compared with `other`."""
    if isinstance(value, str):
        value = _cast_string(value, other, zone)
    match value:
        case int() | float() | Decimal():
            if not isinstance(value, float) and not isinstance(other, float):
                return value
            if isinstance(other, Float32) and not isinstance(value, float):
                value = nearest_float32(float(value))
            # In DuckDB, NaN equals itself and is greater than every other number.
            return (True, 0.0) if isnan(value) else (False, float(value))
        case datetime():
            return in_utc(value, zone)
        case date():
            return in_utc(datetime.combine(value, time()), zone)
        case dict() | list() | UUID():
            return as_string(value)
        case _:
            return value


def _cast_string(text: str, other: object, zone: tzinfo | None) -> object:
    match other:
        case bool():
            return BOOLEANS.get(text.strip().lower())
        case int() | float() | Decimal():
            return read_number(text)
        case date():
            return read_time(text, zone)
        case time():
            return time.fromisoformat(text)
        case bytes():
            return text.encode()
        case UUID():
            return text.lower()
        case _:
            return text
