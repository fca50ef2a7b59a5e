"""The profile of a field: the types that schemas declare for it, and those that its values had."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, NamedTuple
from uuid import UUID

import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns import types
from tidings.data.columns.types import (
    BINARY,
    DOUBLE,
    EXACT_MAX,
    FLOAT,
    JSON,
    LONG,
    LONG_MAX,
    STRING,
    Scalar,
)
from tidings.data.schemas.json_values import LongNumber, is_unicode
from tidings.inputs.float32 import Float32
from tidings.inputs.type_hints import DEPTH_MAX, ItemStep, Path

KEYS_MAX = 1000
"""An object with more distinct keys than this, besides the declared ones, is treated as a map."""

# Kinds that a profile counts in addition to the scalar types.
OBJECT, ARRAY, DECIMAL = Scalar("object"), Scalar("array"), Scalar(types.DECIMAL)
INTEGER = Scalar("integer")
"""An integer that both a long and a double can represent exactly. Larger integers are counted as
`LONG`.
"""
UNION = Scalar("union")
"""The type of a field for which a schema allows several types."""
ANY = Scalar("any")
"""Stands for declared types that are not spelled out, such as those inside a recursive type."""

_KINDS: dict[type, Scalar] = {
    str: STRING,
    UUID: STRING,
    bool: types.BOOLEAN,
    float: DOUBLE,
    Float32: FLOAT,
    LongNumber: DOUBLE,
    bytes: BINARY,
    date: types.DATE,
    time: types.TIME,
}


class Digits(NamedTuple):
    """The number of digits before and after the decimal point."""

    integer: int = 0
    scale: int = 0

    def covering(self, integer: int, scale: int) -> Digits:
        """Return the digits that suffice for these too."""
        return Digits(max(self.integer, integer), max(self.scale, scale))


class TypeCounts:
    """Counts how often each type has occurred in a field.

    Values that are read in bulk are counted only if they do not fit the column.
    """

    __slots__ = (
        *("allowed", "counts", "declared", "declared_fields", "digits", "entries"),
        *("exceeds_double", "fields", "is_unsigned", "items", "needed"),
    )

    def __init__(self) -> None:
        self.counts: Counter[Scalar] = Counter()
        self.declared: dict[Scalar, None] = {}
        """The kinds that schemas declare."""
        self.allowed: TypeCounts | None = None
        """Declares further kinds, also for nested fields, that matter only once they occur."""
        self.declared_fields = 0
        self.fields: dict[str, TypeCounts] = {}
        self.items: TypeCounts | None = None
        """The profile of the field's list items."""
        self.entries: TypeCounts | None = None
        """The profile of the map values, once the field's objects are known to be maps."""
        self.digits = Digits()
        """The digits of the decimals, as declared or written."""
        self.needed = Digits()
        """The digits that the values need, without trailing zeros."""
        self.exceeds_double = False
        """Whether a double would change one of the integers or decimals."""
        self.is_unsigned = False
        """Whether a schema allows integers up to 2⁶⁴. Those above a long are counted as `JSON`."""

    @property
    def kinds(self) -> list[Scalar]:
        """The kinds that were declared or have occurred."""
        return [*{**self.declared, **self.counts}]

    def at(self, path: Path) -> TypeCounts:
        """Return the profile of a nested field, or of its items."""
        profile = self
        for step in path:
            if step is ItemStep.LIST:
                profile = profile.as_list()
            else:
                profile = profile.field(step) if isinstance(step, str) else profile.as_map()
        return profile

    def add_all(self, values: Iterable[object], counts: Iterable[int], depth: int) -> None:
        """Count distinct values that each occurred several times."""
        by_count: defaultdict[int, TypeCounts] = defaultdict(TypeCounts)
        for value, count in zip(values, counts, strict=True):
            by_count[count].add(value, depth)
        for count, profile in by_count.items():
            self.merge(profile, count)

    def add(self, value: Any, depth: int = 0) -> None:  # noqa: ANN401 -- any decoded value
        """Count a decoded value."""
        kind = _KINDS.get(type(value))
        if kind is not None:
            self.counts[kind] += 1
        elif type(value) is int:
            size = value if value >= 0 else ~value
            self.counts[INTEGER if size < EXACT_MAX else LONG if size <= LONG_MAX else JSON] += 1
            if abs(value) >= 10**self.needed.integer:
                self.needed = self.needed.covering(Decimal(value).adjusted() + 1, 0)
            if size >= EXACT_MAX:
                self.exceeds_double |= float(Decimal(value)) != value
        elif isinstance(value, dict | list) and depth >= DEPTH_MAX:
            self.counts[UNION] += 1
        elif isinstance(value, dict):
            self.counts[OBJECT] += 1
            for name, item in value.items():
                (self.fields.get(name) or self.field(name)).add(item, depth + 1)
        elif isinstance(value, list):
            self.counts[ARRAY] += 1
            items = self.as_list()
            for item in value:
                items.add(item, depth + 1)
        elif isinstance(value, datetime):
            self.counts[types.TIMESTAMPTZ if value.tzinfo else types.TIMESTAMP] += 1
        elif isinstance(value, Decimal):
            self._add_decimal(value)

    def _add_decimal(self, value: Decimal) -> None:
        self.counts[DECIMAL] += 1
        _, digits, exponent = value.as_tuple()
        integer_digits = len(digits) + int(exponent)
        self.digits = self.digits.covering(integer_digits, -int(exponent))
        if significant := len(bytes(digits).rstrip(b"\0")):
            self.needed = self.needed.covering(integer_digits, significant - integer_digits)
        self.exceeds_double = self.exceeds_double or Decimal(repr(float(value))) != value

    def add_extremes(self, array: pa.Array) -> None:
        """Count the minimum and maximum integers of a converted array.

        This detects integers that are too large to be widened to double.
        """
        if pa.types.is_struct(array.type):
            for name, child in zip(array.type.names, array.flatten(), strict=True):
                if name in self.fields:
                    self.fields[name].add_extremes(child)
        elif pa.types.is_list(array.type) and self.items is not None:
            self.items.add_extremes(array.flatten())
        elif pa.types.is_int64(array.type) and LONG not in self.counts:
            for extreme in pc.min_max(array).as_py().values():
                self.add(extreme)

    def field(self, name: str, *, is_declared: bool = False) -> TypeCounts:
        """Return the profile of a nested field."""
        if name in self.fields:
            return self.fields[name]
        is_full = not is_declared and len(self.fields) - self.declared_fields >= KEYS_MAX
        # Arrow's C interface cannot represent a name that contains NUL.
        if self.entries or is_full or "\0" in name or not is_unicode(name):
            return self.as_map()
        if is_declared:
            self.declared_fields += 1
        self.fields[name] = TypeCounts()
        return self.fields[name]

    def as_list(self) -> TypeCounts:
        """Return the profile of the items of this field's lists."""
        self.items = self.items or TypeCounts()
        return self.items

    def as_map(self) -> TypeCounts:
        """Treat this field's objects as maps, and return the profile of their values."""
        if self.entries is None:
            self.entries = TypeCounts()
            for field in self.fields.values():
                self.entries.merge(field)
            self.fields = {}
        return self.entries

    def merge(self, other: TypeCounts, times: int = 1) -> None:
        """Add the declared types of another profile, and its values as if they occurred `times`."""
        for kind, count in other.counts.items():
            self.counts[kind] += count * times
        self.declared |= other.declared
        self.digits = self.digits.covering(*other.digits)
        self.needed = self.needed.covering(*other.needed)
        self.exceeds_double |= other.exceeds_double
        self.is_unsigned |= other.is_unsigned
        if other.allowed is not None:
            self.allowed = self.allowed or TypeCounts()
            self.allowed.merge(other.allowed)
        if other.items is not None:
            self.as_list().merge(other.items, times)
        if other.entries is not None:
            self.as_map().merge(other.entries, times)
        for name, field in other.fields.items():
            self.field(name, is_declared=other.declared_fields > 0).merge(field, times)
