"""Turns the cells of a stored column back into decoded values, to convert them again."""

from contextlib import suppress
from decimal import Decimal
from typing import Any

from tidings.data.columns.coercion import to_json
from tidings.data.columns.types import EMPTY, FLOAT, JSON, MIXED, List, Map, Struct, Type
from tidings.data.schemas.json_values import parse_json
from tidings.inputs.float32 import Float32


def restored(cell: Any, stored: Type) -> Any:  # noqa: ANN401 -- any value of a column
    """Return the decoded value that a cell stands for."""
    match stored:
        case _ if cell is None:
            return None
        case Struct(fields):
            filled = {name: item for name, item in cell.items() if item is not None}
            return {name: restored(item, fields[name]) for name, item in filled.items()}
        case List(item):
            return [restored(element, item) for element in cell]
        case Map(item):
            return {key: restored(entry, item) for key, entry in cell}
        case _ if stored == FLOAT:
            return Float32(cell)
        case _:
            return parsed(cell) if stored in (JSON, MIXED, EMPTY) else cell


def parsed(text: str) -> object:
    """Parse a string if the converter writes some other value in exactly this way."""
    with suppress(ValueError, RecursionError):
        value = parse_json(text)
        if value is not None and not isinstance(value, str) and to_json(value, []) == text:
            return value
    return text


def with_bytes(value: Any, cell: Any) -> Any:  # noqa: ANN401 -- any decoded value
    """Take the bytes from a restored cell where JSON has them only as base64."""
    match value, cell:
        case str(), bytes():
            return cell
        case dict(), dict():
            return type(value)({key: with_bytes(value[key], cell.get(key)) for key in value})
        case list(), list() if len(value) == len(cell):
            return list(map(with_bytes, value, cell))
        case _:
            return value


def is_same(value: Any, other: Any) -> bool:  # noqa: ANN401 -- any decoded value
    """Return whether a restored cell equals the converted value, and spells strings alike."""
    match value, other:
        case dict(), dict():
            return all(is_same(value.get(key), other.get(key)) for key in value | other)
        case list(), list():
            return len(value) == len(other) and all(map(is_same, value, other))
        case str(), Decimal():
            return False  # A later conversion would take it for a number.
        case int() | float() | Decimal(), int() | float() | Decimal():
            return value == other or str(value) == str(other) or _exact(value) == _exact(other)
        case _:
            return value == other or to_json(value, []) == to_json(other, [])


def _exact(number: float | Decimal) -> Decimal:
    return Decimal(repr(number) if isinstance(number, float) else number)
