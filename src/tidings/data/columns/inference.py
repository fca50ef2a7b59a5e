"""Infers a type from values and from registered schemas.

A `TypeCounts` counts the types that were seen in each field, and `infer` chooses among them.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any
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
    TEXT,
    UNSIGNED,
    List,
    Map,
    Scalar,
    Struct,
    Type,
)
from tidings.data.schemas.json_values import LongNumber, is_unicode
from tidings.inputs.float32 import Float32
from tidings.inputs.type_hints import DEPTH_MAX, FIELDS_MAX, PRECISION_MAX, ItemStep, Path

KEYS_MAX = 1000
"""An object with more distinct keys than this is treated as a map."""

# Kinds that a profile counts in addition to the scalar types.
OBJECT, ARRAY, DECIMAL = Scalar("object"), Scalar("array"), Scalar(types.DECIMAL)
INTEGER = Scalar("integer")
"""An integer that both a long and a double can represent exactly. Larger integers are counted as
`LONG`.
"""
UNION = Scalar("union")
"""The type of a field for which a schema allows several types."""

_QUOTED = {STRING, BINARY, types.DATE, types.TIME, types.TIMESTAMP, types.TIMESTAMPTZ}
"""The kinds that JSON represents as strings."""

_WIDER_THAN_FLOAT = {INTEGER, LONG, DOUBLE}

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


class TypeCounts:
    """Counts how often each type has occurred in a field."""

    __slots__ = ("counts", "entries", "fields", "integer_digits", "is_unsigned", "items", "scale")

    def __init__(self) -> None:
        self.counts: Counter[Scalar] = Counter()
        self.fields: dict[str, TypeCounts] = {}
        self.items: TypeCounts | None = None
        """The profile of the field's list items."""
        self.entries: TypeCounts | None = None
        """The profile of the map values, once the field's objects are known to be maps."""
        self.integer_digits = self.scale = 0
        self.is_unsigned = False
        """Whether a schema allows integers up to 2⁶⁴. Those above a long are counted as `JSON`."""

    def at(self, path: Path) -> "TypeCounts":
        """Return the profile of a nested field, or of its items."""
        profile = self
        for step in path:
            if step is ItemStep.LIST:
                profile.items = profile.items or TypeCounts()
                profile = profile.items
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
        elif isinstance(value, dict | list) and depth >= DEPTH_MAX:
            self.counts[UNION] += 1
        elif isinstance(value, dict):
            self.counts[OBJECT] += 1
            for name, item in value.items():
                (self.fields.get(name) or self.field(name)).add(item, depth + 1)
        elif isinstance(value, list):
            items = self.add_list()
            for item in value:
                items.add(item, depth + 1)
        elif isinstance(value, datetime):
            self.counts[types.TIMESTAMPTZ if value.tzinfo else types.TIMESTAMP] += 1
        elif isinstance(value, Decimal):
            _, digits, exponent = value.as_tuple()
            self.add_decimal(len(digits) + int(exponent), -int(exponent))

    def add_list(self) -> "TypeCounts":
        """Count a list, and return the profile of its items."""
        self.counts[ARRAY] += 1
        self.items = self.items or TypeCounts()
        return self.items

    def add_map(self) -> "TypeCounts":
        """Count a map, and return the profile of its values."""
        self.counts[OBJECT] += 1
        return self.as_map()

    def add_decimal(self, integer_digits: int, scale: int) -> None:
        """Count a decimal, given its number of digits before and after the decimal point."""
        self.counts[DECIMAL] += 1
        self.integer_digits = max(self.integer_digits, integer_digits)
        self.scale = max(self.scale, scale)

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

    def field(self, name: str) -> "TypeCounts":
        """Return the profile of a nested field."""
        if name in self.fields:
            return self.fields[name]
        # Arrow's C interface cannot represent a name that contains NUL.
        if self.entries or len(self.fields) == KEYS_MAX or "\0" in name or not is_unicode(name):
            return self.as_map()
        self.fields[name] = TypeCounts()
        return self.fields[name]

    def as_map(self) -> "TypeCounts":
        """Treat this field's objects as maps, and return the profile of their values."""
        if self.entries is None:
            self.entries = TypeCounts()
            for field in self.fields.values():
                self.entries.merge(field)
            self.fields = {}
        return self.entries

    def merge(self, other: "TypeCounts", weight: int = 1) -> None:
        """Add the counts of another profile, multiplied by `weight`."""
        for kind, count in other.counts.items():
            self.counts[kind] += count * weight
        self.integer_digits = max(self.integer_digits, other.integer_digits)
        self.scale = max(self.scale, other.scale)
        self.is_unsigned |= other.is_unsigned
        if other.items is not None:
            self.items = self.items or TypeCounts()
            self.items.merge(other.items, weight)
        if other.entries is not None:
            self.as_map().merge(other.entries, weight)
        for name, field in other.fields.items():
            self.field(name).merge(field, weight)


def infer(
    profile: TypeCounts,
    current: Type,
    *,
    fits_all: bool,
    is_permanent: bool = False,
    has_floats: bool = True,
) -> Type:
    """Infer the type of a column from its profile and its current type.

    With `fits_all`, a field that has values of several types becomes a string. Otherwise the most
    common type is chosen and then kept: later values can only add fields or widen numeric types.
    With `is_permanent`, unsigned integers get their full range before a value needs it. Without
    `has_floats`, 32-bit floats become doubles.
    """
    fields_left = FIELDS_MAX - types.width(current)
    inference = _Inference(
        fields_left, fits_all=fits_all, is_permanent=is_permanent, has_floats=has_floats
    )
    kinds = candidates(profile)
    if current is None and len(kinds) > 1:
        # A whole record can be stored as a string or as binary without conversion.
        if fits_all:
            return BINARY if BINARY in kinds else TEXT
        if kinds[OBJECT] == max(kinds.values()):
            current = Struct({})
    return inference.type_of(profile, current)


def with_json(column: Type, inferred: Type, profile: TypeCounts | None, stored: Type) -> Type:
    """Mark the fields of a table's column that have the hint `string` as `JSON` if they hold any.

    Only then must a rebuild consider that "5" may have been a number.
    """
    match column, inferred:
        case Struct(fields), Struct(inferred_fields):
            profiles = profile.fields if profile else {}
            old = stored.fields if isinstance(stored, Struct) else {}
            return Struct(
                {
                    name: with_json(field, inferred_fields[name], profiles.get(name), old.get(name))
                    for name, field in fields.items()
                }
            )
        case (List(item), List(inferred_item)) | (Map(item), Map(inferred_item)):
            items = profile and (profile.items if isinstance(column, List) else profile.entries)
            old_item = stored.item if isinstance(stored, List | Map) else None
            container = List if isinstance(column, List) else Map
            return container(with_json(item, inferred_item, items, old_item))
        case _:
            has_json = stored == JSON or (profile is not None and profile.counts.keys() - _QUOTED)
            return JSON if inferred == TEXT and has_json else column


def with_wider_decimals(stored: Type, profile: TypeCounts | None) -> Type:
    """Give the decimals of a stored type the largest scale in a profile, where the digits allow.

    A long becomes a decimal if it has unsigned values that do not fit.
    """
    if profile is None:
        return stored
    match stored:
        case Struct(fields):
            return Struct(
                {n: with_wider_decimals(fields[n], profile.fields.get(n)) for n in fields}
            )
        case List(item):
            return List(with_wider_decimals(item, profile.items))
        case Map(item):
            return Map(with_wider_decimals(item, profile.entries))
        case Scalar(types.DECIMAL, precision, scale) if (
            precision - scale + profile.scale <= PRECISION_MAX
        ):
            return _widened(stored, profile)
        case Scalar("long") if profile.is_unsigned and JSON in profile.counts:
            return UNSIGNED
        case _:
            return stored


def candidates(profile: TypeCounts) -> Counter[Scalar]:
    """Return a field's candidate types, each with the number of values that it can represent."""
    if UNION in profile.counts:
        return Counter([JSON])
    kinds = profile.counts.copy()
    if FLOAT in kinds and kinds.keys() & _WIDER_THAN_FLOAT:
        kinds[DOUBLE] += kinds.pop(FLOAT)
    if integers := kinds.pop(INTEGER, 0):
        for kind in [kind for kind in (LONG, DOUBLE) if kind in kinds] or [LONG]:
            kinds[kind] += integers
    return kinds


def has_conflicts(profile: TypeCounts) -> bool:
    """Return whether any field has several candidate types, so that its values must decide."""
    inner = [*profile.fields.values(), profile.items, profile.entries]
    return len(candidates(profile)) > 1 or any(map(has_conflicts, filter(None, inner)))


class _Inference:
    def __init__(
        self, fields_left: int, *, fits_all: bool, is_permanent: bool, has_floats: bool
    ) -> None:
        self._fields_left = fields_left
        self._is_permanent = is_permanent
        self._has_floats = has_floats
        self._fits_all = fits_all

    def type_of(self, profile: TypeCounts | None, current: Type) -> Type:
        if profile is None or not profile.counts:
            return current
        match current or self._choose(profile):
            case Struct() if profile.entries is not None:
                return Map(self.type_of(profile.entries, None))
            case Struct(fields):
                return self._struct(profile, dict(fields))
            case Map(item):
                return Map(self.type_of(profile.as_map(), item))
            case List(item):
                return List(self.type_of(profile.items, item))
            case Scalar("long") if self._needs_unsigned(profile):
                return UNSIGNED
            case Scalar() as scalar:
                return _widened(scalar, profile)

    def _needs_unsigned(self, profile: TypeCounts) -> bool:
        # A query keeps the long while it can, because SQL has more functions for it.
        is_needed = self._is_permanent or JSON in profile.counts
        return profile.is_unsigned and is_needed and not self._fits_all

    def _choose(self, profile: TypeCounts) -> Scalar | Struct | List:
        kinds = candidates(profile)
        if self._fits_all and len(kinds) > 1:
            return JSON
        if profile.is_unsigned and LONG in kinds:
            kinds[LONG] += kinds.pop(JSON, 0)
        # A string wins a tie, because it can also represent the other values.
        kind = max(kinds, key=lambda kind: (kinds[kind], kind == STRING, kind.name))
        if kind == OBJECT:
            return Struct({}) if len(profile.fields) <= self._fields_left else JSON
        if kind == FLOAT and not self._has_floats:
            return DOUBLE
        return List(None) if kind == ARRAY else kind

    def _struct(self, profile: TypeCounts, fields: dict[str, Type]) -> Struct:
        added = [name for name in profile.fields if name not in fields][: max(self._fields_left, 0)]
        self._fields_left -= len(added)
        fields |= dict.fromkeys(added)
        return Struct(
            {name: self.type_of(profile.fields.get(name), field) for name, field in fields.items()}
        )


def _widened(scalar: Scalar, profile: TypeCounts) -> Scalar:
    counts = profile.counts
    if scalar == LONG and counts.keys() & {FLOAT, DOUBLE} and LONG not in counts:
        return DOUBLE
    if scalar == FLOAT and counts.keys() & _WIDER_THAN_FLOAT:
        return DOUBLE
    if scalar.name == types.DECIMAL and DECIMAL in counts:
        integer_digits = max(profile.integer_digits, scalar.precision - scalar.scale)
        return types.decimal(integer_digits, max(profile.scale, scalar.scale))
    if scalar == STRING and any(kind in counts for kind in (UNION, types.TIME, DECIMAL)):
        # Tables store these types as strings, and their schemas do not record the original type.
        return JSON
    return scalar
