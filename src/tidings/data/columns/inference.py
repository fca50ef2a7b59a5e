"""Chooses a column's type from its profile.

Values without a schema vote for a type. Declared types do not: `widening` makes room for them all.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from tidings.data.columns import types
from tidings.data.columns.type_counts import ANY, ARRAY, DECIMAL, INTEGER, OBJECT, UNION, TypeCounts
from tidings.data.columns.types import (
    BINARY,
    DOUBLE,
    FLOAT,
    JSON,
    LONG,
    STRING,
    STRINGS,
    TEXT,
    UNSIGNED,
    List,
    Map,
    Scalar,
    Struct,
    Type,
)
from tidings.data.columns.widening import common_kind, decimal_for, kind_of, valid_kinds
from tidings.inputs.type_hints import FIELDS_MAX, ItemStep

_QUOTED = {STRING, BINARY, types.DATE, types.TIME, types.TIMESTAMP, types.TIMESTAMPTZ}
"""The kinds that JSON represents as strings."""

_WIDER_THAN_FLOAT = {INTEGER, LONG, DOUBLE}


class Rules(NamedTuple):
    """How the types of a column are chosen."""

    fits_all: bool = False
    """Whether every value must fit. Otherwise values without a schema get their most common type,
    and later ones can only add fields or widen numeric types.
    """
    is_permanent: bool = False
    """Whether numbers get their range before a value needs it."""
    has_floats: bool = True
    """If False, 32-bit floats become doubles."""
    has_votes: bool = False
    """Whether some records have no schema."""


def infer(profile: TypeCounts, current: Type, rules: Rules, fixed: Type = None) -> Type:
    """Infer the type of a column. `fixed` is the part of `current` that is hinted or stored."""
    inference = _Inference(rules, FIELDS_MAX - types.width(current))
    kinds = candidates(profile)
    if current is None and len(kinds) > 1 and rules.has_votes:
        # A whole record can be stored as a string or as binary without conversion.
        if rules.fits_all:
            return BINARY if BINARY in kinds else TEXT
        if kinds[OBJECT] == max(kinds.values()):
            current = Struct({})
        elif kinds[BINARY] == max(kinds.values()) > kinds[STRING]:
            current = BINARY
    if current == BINARY and rules.has_votes:
        return BINARY
    return inference.type_of(profile, current, fixed, ())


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
        case _ if stored == types.MIXED:
            return stored
        case _:
            has_json = stored == JSON or (profile is not None and {*profile.kinds} - _QUOTED)
            return JSON if inferred == TEXT and has_json else column


def rebuilt(stored: Type, profile: TypeCounts | None, allowed: Sequence[TypeCounts] = ()) -> Type:
    """Widen a stored type for the declared values in a profile, beyond what Iceberg allows."""
    if profile is None or stored is None or stored in STRINGS:
        return stored
    allowed = [*allowed, profile.allowed] if profile.allowed else allowed
    kind = common_kind([kind_of(stored), *valid_kinds(profile, allowed)], profile)
    match stored:
        case _ if kind is None:
            return JSON
        case Struct(fields):
            return Struct(
                {n: rebuilt(fields[n], profile.fields.get(n), _inside(allowed, n)) for n in fields}
            )
        case List(item):
            return List(rebuilt(item, profile.items, _inside(allowed, ItemStep.LIST)))
        case Map(item):
            return Map(rebuilt(item, profile.entries, _inside(allowed, ItemStep.MAP)))
        case Scalar():
            return decimal_for(profile, stored, is_permanent=True) if kind == DECIMAL else kind


def candidates(profile: TypeCounts) -> Counter[Scalar]:
    """Return a field's candidate types, each with the number of values that it can represent."""
    kinds = Counter({kind: profile.counts[kind] for kind in profile.kinds})
    if UNION in kinds:
        return Counter([JSON])
    if FLOAT in kinds and kinds.keys() & _WIDER_THAN_FLOAT:
        kinds[DOUBLE] += kinds.pop(FLOAT)
    if INTEGER in kinds:
        integers = kinds.pop(INTEGER)
        for kind in [kind for kind in (LONG, DOUBLE) if kind in kinds] or [LONG]:
            kinds[kind] += integers
    return kinds


def has_conflicts(profile: TypeCounts) -> bool:
    """Return whether any field has several candidate types, so that its values must decide."""
    inner = [*profile.fields.values(), profile.items, profile.entries]
    return len(candidates(profile)) > 1 or any(map(has_conflicts, filter(None, inner)))


@dataclass
class _Inference:
    rules: Rules
    fields_left: int

    def type_of(
        self, profile: TypeCounts | None, current: Type, fixed: Type, allowed: Sequence[TypeCounts]
    ) -> Type:
        if profile is None or not (profile.counts or profile.declared):
            return current
        allowed = [*allowed, profile.allowed] if profile.allowed else allowed
        if current is None or (fixed is None and current not in (JSON, TEXT)):
            current = self._choose(profile, current, allowed)
        fixed_item = fixed.item if isinstance(fixed, List | Map) else None
        match current:
            case Struct(fields) if profile.entries is None:
                return self._struct(profile, dict(fields), fixed, allowed)
            case Struct() | Map():
                item = current.item if isinstance(current, Map) else None
                allowed = _inside(allowed, ItemStep.MAP)
                return Map(self.type_of(profile.as_map(), item, fixed_item, allowed))
            case List(item):
                allowed = _inside(allowed, ItemStep.LIST)
                return List(self.type_of(profile.items, item, fixed_item, allowed))
            case Scalar():
                return self._widened(current, profile)

    def _choose(
        self, profile: TypeCounts, current: Type, allowed: Sequence[TypeCounts]
    ) -> Scalar | Struct | List | Map:
        current_kind = None if current is None else kind_of(current)
        kind = self._kind(profile, current_kind, valid_kinds(profile, allowed))
        if current is not None and kind == current_kind:
            return current
        if kind == OBJECT:
            return Struct({}) if len(profile.fields) <= self.fields_left else JSON
        if kind == FLOAT and not self.rules.has_floats:
            return DOUBLE
        return List(None) if kind == ARRAY else kind

    def _kind(self, profile: TypeCounts, current: Scalar | None, valid: list[Scalar]) -> Scalar:
        declared = [*profile.declared]
        if not (declared or valid):
            return current or self._vote(profile)
        if UNION in declared and current is None:
            return JSON
        if self.rules.fits_all:
            if JSON in profile.counts:
                return JSON
            valid = [*profile.counts]
        elif self.rules.has_votes and profile.counts:
            current = current or self._vote(profile)
            if current in profile.counts or (current == LONG and INTEGER in profile.counts):
                valid = [*valid, current]
        kept = [*valid, current] if current else valid
        choices = [*declared, *kept], kept, valid or declared[:1]
        return next(filter(None, (common_kind(kinds, profile) for kinds in choices)), JSON)

    def _vote(self, profile: TypeCounts) -> Scalar:
        kinds = candidates(profile)
        if self.rules.fits_all and len(kinds) > 1:
            return JSON
        # A string wins a tie, because it can also represent the other values.
        return max(kinds, key=lambda kind: (kinds[kind], kind == STRING, kind.name))

    def _struct(
        self,
        profile: TypeCounts,
        fields: dict[str, Type],
        fixed: Type,
        allowed: Sequence[TypeCounts],
    ) -> Struct:
        added = [name for name in profile.fields if name not in fields][: max(self.fields_left, 0)]
        self.fields_left -= len(added)
        fields |= dict.fromkeys(added)
        fixed_fields = fixed.fields if isinstance(fixed, Struct) else {}
        for name, field in fields.items():
            inner = profile.fields.get(name)
            fields[name] = self.type_of(
                inner, field, fixed_fields.get(name), _inside(allowed, name)
            )
        return Struct(fields)

    def _widened(self, scalar: Scalar, profile: TypeCounts) -> Scalar:
        kinds = {*profile.kinds}
        # A query keeps the long while it can, because SQL has more functions for it.
        if scalar == LONG and profile.is_unsigned and self.rules.is_permanent:
            return UNSIGNED
        if scalar == LONG and kinds & {FLOAT, DOUBLE} and LONG not in kinds:
            return DOUBLE
        if scalar == FLOAT and kinds & _WIDER_THAN_FLOAT:
            return DOUBLE
        if scalar.name == types.DECIMAL and kinds & {DECIMAL, JSON}:
            return decimal_for(profile, scalar, is_permanent=self.rules.is_permanent)
        if scalar == STRING and kinds & {UNION, types.TIME, DECIMAL}:
            # Tables store these types as strings, and their schemas do not record the original.
            return JSON
        return scalar


def _inside(allowed: Sequence[TypeCounts], step: str | ItemStep) -> list[TypeCounts]:
    """Return the profiles of `TypeCounts.allowed` for a nested field, or for the items."""
    inner: list[TypeCounts | None] = []
    for profile in allowed:
        if ANY in profile.declared:
            return [profile]
        if isinstance(step, str):
            inner += profile.fields.get(step), profile.entries
        else:
            inner.append(profile.items if step is ItemStep.LIST else profile.entries)
    return [*filter(None, inner)]
