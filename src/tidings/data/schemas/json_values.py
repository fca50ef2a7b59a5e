"""Parses the JSON of a record, and keeps what `json.loads` would silently drop."""

import json
import math
from decimal import Decimal
from typing import Any

import msgspec

from tidings.data.schemas.parsed_schema import PartialObject

DOUBLE_DIGITS = 17
"""The maximum number of significant digits that any program prints for a double."""

_SAFE_CHARACTERS = 15
"""A number of at most this many characters round-trips through a double."""


class LongNumber(Decimal):
    """A JSON number with a fraction or an exponent, which may lose precision as a double."""


def _number(text: str) -> float | LongNumber:
    number = float(text)
    if (len(text) <= _SAFE_CHARACTERS and 0 < abs(number) < math.inf) or repr(number) == text:
        return number
    return LongNumber(text)


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    # Of a duplicate key, the last value wins.
    fields = dict(pairs)
    return fields if len(fields) == len(pairs) else PartialObject(fields)


_decode = json.JSONDecoder(parse_float=_number, object_pairs_hook=_object).decode


def _exact_number(text: str) -> float:
    number = float(text)
    if not math.isfinite(number) or Decimal(repr(number)) != Decimal(text):
        raise ValueError("a double cannot hold the number")
    return number


def _exact_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    if isinstance(fields := _object(pairs), PartialObject):
        raise ValueError("a key occurs twice")  # noqa: TRY004 -- the value is wrong
    return fields


_decode_exactly = json.JSONDecoder(
    parse_float=_exact_number, parse_constant=_exact_number, object_pairs_hook=_exact_object
).decode


def parse_json(text: str) -> Any:  # noqa: ANN401 -- any JSON
    """Parse a JSON value. NaN and Infinity are accepted, because Python's producers write them.

    Raises:
        ValueError: The text is not JSON.
    """
    try:
        return _decode(text)
    except (RecursionError, ArithmeticError) as error:
        raise ValueError("the JSON is nested too deeply, or a number is too large") from error


def reformatted(text: str) -> str:
    """Return JSON on one line. Numbers and strings are respelled only if that loses nothing.

    Raises:
        ValueError: The text is not standard JSON.
    """
    try:
        return msgspec.json.encode(_decode_exactly(text)).decode()
    except ValueError, OverflowError:
        return msgspec.json.format(text, indent=-1)


def is_unicode(text: str) -> bool:
    """Return False if a string has a lone surrogate, which JSON allows but UTF-8 does not."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True
