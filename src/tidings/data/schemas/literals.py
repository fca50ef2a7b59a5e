"""Parses the JSON to encode with a schema, and tells whether a float type can hold its numbers."""

import json
import struct
from decimal import Decimal
from math import isfinite
from typing import NamedTuple

from tidings.data.schemas.json_values import DOUBLE_DIGITS
from tidings.data.schemas.parsed_schema import Losses
from tidings.types import Json

FLOATS = {"float": struct.Struct("<f"), "double": struct.Struct("<d")}

NON_FINITE = {"NaN": float("nan"), "Infinity": float("inf"), "-Infinity": float("-inf")}
"""The floats that JSON cannot represent, keyed by the strings that stand for them."""


class ValuePath(NamedTuple):
    """A location in the value that is being encoded, such as `the value, field total`."""

    name: str
    losses: Losses

    def __str__(self) -> str:
        return self.name

    def inside(self, step: str) -> ValuePath:
        """Return the location of a field, item or key."""
        return ValuePath(f"{self.name}, {step}", self.losses)

    def note_rounded(self, value: object, stored: object) -> None:
        """Note that the value at this location changed."""
        self.losses[self.name] = f"{str(value)[:100]} is rounded to {stored}"


class _Literal(float):
    """A float that keeps its original digits."""

    text: str

    def __str__(self) -> str:
        return self.text


def _literal(digits: str) -> _Literal:
    number = _Literal(digits)
    number.text = digits
    return number


def parse_value(text: str, losses: Losses) -> Json:
    """Parse JSON, or raise ValueError. `str` of a number returns its original digits."""

    def members(pairs: list[tuple[str, Json]]) -> dict[str, Json]:
        fields = dict(pairs)
        if len(fields) < len(pairs):
            losses["the value"] = "a field occurs twice, and only its last value is stored"
        return fields

    return json.loads(text, parse_float=_literal, object_pairs_hook=members)


def stored_as(number: float | str, kind: str) -> float:
    """Round a number to a `float` or `double`.

    Raises:
        OverflowError: It is too large.
        ValueError: The string is not a number.
    """
    (stored,) = FLOATS[kind].unpack(FLOATS[kind].pack(float(number)))
    if not isfinite(stored) and (isinstance(number, _Literal) or str(number)[-1].isdecimal()):
        raise OverflowError("the number is too large")
    return float(stored)


def is_unchanged(number: float | str, stored: float) -> bool:
    """Return whether a stored float gives back the digits of a number, as it does for 0.1."""
    text = str(number)
    if text == repr(stored) or not isfinite(stored):
        return True
    exact = Decimal(text)
    if isinstance(number, int):
        return exact == stored
    digits = len("".join(map(str, exact.as_tuple().digits)).strip("0"))
    is_printed_double = digits <= DOUBLE_DIGITS and stored == float(text) != 0
    return is_printed_double or exact == Decimal(f"{stored:.{max(digits - 1, 0)}e}")


def json_float(number: float) -> float | str:
    """Return a float, or its name if JSON cannot represent it."""
    if isfinite(number):
        return number
    return next((name for name, constant in NON_FINITE.items() if constant == number), "NaN")
