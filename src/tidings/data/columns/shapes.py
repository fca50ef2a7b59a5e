"""Finds the Arrow type that fits all values of a column, by the rules of `kinds`."""

import json
from collections.abc import Sequence
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any

import msgspec
import pyarrow as pa

from tidings.data.columns.kinds import (
    DEPTH_MAX,
    DIGITS_MAX,
    EXACT_MAX,
    FIELDS_MAX,
    FLOAT,
    LARGE,
    NOTHING,
    TEXT,
    WHOLE,
    decimal,
    settled,
)

_REFUSED = (pa.ArrowException, ValueError, OverflowError)
"""What Arrow raises for a value that it lacks."""

_LEAVES: dict[type, pa.DataType] = {
    bool: pa.bool_(),
    str: TEXT,
    bytes: pa.binary(),
    float: FLOAT,
    date: pa.date32(),
    time: pa.time64("us"),
}


class Shape:
    """The types of the values of a column or field so far."""

    def __init__(self, depth: int = 0) -> None:
        self._depth = depth
        # How many values have each of Python's types, but None; datetimes with a time zone count as
        # their own.
        self._types: dict[object, int] = {}
        self._largest = 0
        self._digits_before = self._digits_after = 0
        self._fields: dict[str, Shape] = {}
        self._items: Shape | None = None

    def see(self, value: Any) -> None:  # noqa: ANN401 -- any value that a schema can have
        """Add a value."""
        if value is None:
            return
        kind: object = type(value)
        if kind is dict:
            self._see_object(value)
        elif kind is list or kind is tuple:
            kind = list
            if self._items is None:
                self._items = Shape(self._depth + 1)
            if self._depth < DEPTH_MAX:
                for item in value:
                    self._items.see(item)
        elif kind is int:
            self._largest = max(self._largest, value if value >= 0 else ~value)
        elif kind is datetime:
            kind = (datetime, value.tzinfo is not None)
        elif kind is Decimal:
            self._see_decimal(value)
        self._types[kind] = self._types.get(kind, 0) + 1

    def _see_object(self, value: dict[str, Any]) -> None:
        if self._depth >= DEPTH_MAX or len(self._fields) > FIELDS_MAX:
            return
        for name, each in value.items():
            shape = self._fields.get(name)
            if shape is None:
                shape = self._fields[name] = Shape(self._depth + 1)
            shape.see(each)

    def _see_decimal(self, value: Decimal) -> None:
        _, digits, exponent = value.as_tuple()
        after = -exponent if isinstance(exponent, int) else DIGITS_MAX
        self._digits_after = max(self._digits_after, after)
        self._digits_before = max(self._digits_before, len(digits) - after, 1)

    def type(self) -> pa.DataType:
        """Return the type that fits all values."""
        return settled(self.kind())

    def kind(self, odd: float = 0) -> pa.DataType:
        """Return what is known of the type so far; see `kinds`.

        `odd` is the part of a column's values that may be left out for the sake of the others.
        """
        fewest = odd * sum(self._types.values())
        match [kind for kind, count in self._types.items() if count >= fewest]:
            case []:
                return NOTHING
            case [kind] if kind in _LEAVES:
                return _LEAVES[kind]
            case [(_, has_zone)]:
                return pa.timestamp("us", "UTC" if has_zone else None)
            case [kind] if kind is int:
                if self._largest >= 2**63:
                    return TEXT
                return WHOLE if self._largest <= EXACT_MAX else LARGE
            case [kind] if kind is Decimal:
                return decimal(self._digits_before, self._digits_after)
            case [kind] if kind is dict:
                return self._struct(odd)
            case [kind] if kind is list and self._items and self._depth < DEPTH_MAX:
                return pa.list_(self._items.kind(odd))
            case [one, other] if {one, other} == {int, float} and self._largest <= EXACT_MAX:
                return FLOAT
            case _:
                return TEXT

    def array(self, values: Sequence[Any]) -> pa.Array:
        """Return values that were all seen as an array."""
        kind = self.type()
        if not self.fits_as_is(kind):
            values = [fit(value, kind) for value in values]
        return array_of(values, kind)

    def fits_as_is(self, kind: pa.DataType) -> bool:
        """Whether Arrow converts the values itself, which is faster."""
        if pa.types.is_struct(kind):
            known = [(self._fields.get(field.name), field.type) for field in kind]
            return all(shape is None or shape.fits_as_is(each) for shape, each in known)
        if pa.types.is_list(kind):
            return self._items is None or self._items.fits_as_is(kind.value_type)
        return kind != TEXT or all(each is str for each in self._types)

    def _struct(self, odd: float) -> pa.DataType:
        if len(self._fields) > FIELDS_MAX or self._depth >= DEPTH_MAX:
            return TEXT
        return pa.struct([(name, shape.kind(odd)) for name, shape in self._fields.items()])


def array_of(values: Sequence[Any], kind: pa.DataType) -> pa.Array:
    """Return values as an array; what Arrow lacks is null, such as text with half a character."""
    try:
        return pa.array(values, kind)
    except _REFUSED:
        return pa.array([value if _takes(kind, value) else None for value in values], kind)


def fit(value: Any, kind: pa.DataType) -> Any:  # noqa: ANN401 -- see `Shape.see`
    """Convert a value to a type that `Shape` returned."""
    if value is None:
        return None
    if pa.types.is_struct(kind):
        return {field.name: fit(value.get(field.name), field.type) for field in kind}
    if pa.types.is_list(kind):
        return [fit(item, kind.value_type) for item in value]
    if pa.types.is_string(kind) and type(value) is not str:
        return text_of(value)
    return value


def text_of(value: Any) -> str:  # noqa: ANN401 -- see `Shape.see`
    """Return a text unchanged, and other values in JSON."""
    plain = msgspec.to_builtins(value)
    if isinstance(plain, str):
        return plain
    try:
        return msgspec.json.encode(plain).decode()
    except OverflowError:
        return json.dumps(plain)  # It also writes numbers of more than 64 bits.


def _takes(kind: pa.DataType, value: Any) -> bool:  # noqa: ANN401 -- see `Shape.see`
    try:
        pa.array([value], kind)
    except _REFUSED:
        return False
    return True
