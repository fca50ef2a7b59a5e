"""Finds the values that became null in a column, because they do not fit their types."""

from collections.abc import Iterator
from typing import Any

from tidings.data.columns import types
from tidings.data.columns.types import List, Map, Scalar, Struct, Type
from tidings.inputs.query_hints import UnfitValue, type_for
from tidings.inputs.type_hints import ItemStep, Path

DOUBLE_SCALE = 6
"""The scale of the decimal that is suggested in place of a double."""

_EXPECTED = {
    "long": "a 64-bit integer",
    "float": "a 32-bit float",
    "double": "a number",
    "binary": "bytes",
    "timestamp": "a timestamp without a zone",
    "timestamptz": "a timestamp with a zone",
    **dict.fromkeys(("json", "text"), "a string"),
}


def lost_values(value: Any, cell: Any, type_: Type, path: Path) -> Iterator[UnfitValue]:  # noqa: ANN401 -- any value
    """Compare a decoded value with its cell, in which a map is a list of pairs."""
    if value is None:
        return
    if cell is None:
        yield unfit(value, type_, path)
        return
    match type_:
        case Struct(fields):
            for name, item in value.items():
                yield from lost_values(item, cell.get(name), fields.get(name), (*path, name))
        case List(item_type):
            # Of a key that occurs twice, the cell may have the other value.
            for item, inner in zip(value, cell, strict=False):
                yield from lost_values(item, inner, item_type, (*path, ItemStep.LIST))
        case Map(item_type):
            entries = dict(cell)
            for key, item in value.items():
                yield from lost_values(item, entries.get(key), item_type, (*path, ItemStep.MAP))
        case _:
            pass


def unknown_time(timestamp_ms: int) -> UnfitValue:
    """Describe a timestamp that SQL and Python cannot represent."""
    return UnfitValue(("time",), timestamp_ms, "in the years 1 to 9999", "")


def unfit(value: object, type_: Type, path: Path) -> UnfitValue:
    """Describe a value that a type cannot hold."""
    remedy = "string"
    match type_:
        case Scalar("decimal", precision, scale):
            expected, remedy = f"a decimal({precision},{scale})", type_for([value], scale)
        case Scalar(name):
            expected = _EXPECTED.get(name, f"a {name}")
            if type_ in (types.LONG, types.FLOAT, types.DOUBLE):
                remedy = type_for([value], DOUBLE_SCALE * (type_ != types.LONG))
        case None:
            expected = "one of the fields that a column has room for"
        case _:
            expected = "a list" if isinstance(type_, List) else "an object"
    is_binary = isinstance(value, bytes) and len(path) == 1
    return UnfitValue(
        path,
        value,
        expected,
        "binary" if is_binary else remedy,
        replaces_container=isinstance(type_, Struct | List | Map),
    )
