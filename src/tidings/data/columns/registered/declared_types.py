"""Derives column types from the parts of an Avro or Protobuf schema, or from a JSON Schema.

All integers become longs, so a later schema version can widen a type.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Any
from urllib.parse import unquote

from tidings.data.columns import types
from tidings.data.columns.registered.parts import (
    FieldBudget,
    Items,
    Leaf,
    Open,
    Part,
    Record,
    Union,
)
from tidings.data.columns.type_counts import ANY, ARRAY, DECIMAL, INTEGER, OBJECT, UNION, TypeCounts
from tidings.data.columns.types import BOOLEAN, DOUBLE, STRING
from tidings.data.schemas.record_types import TYPE
from tidings.inputs.type_hints import DEPTH_MAX

_JSON = {"integer": INTEGER, "number": DOUBLE, "string": STRING, "boolean": BOOLEAN}


def declare(profile: TypeCounts, part: Part) -> None:
    """Add the types of a part to a profile."""
    match part:
        case Leaf(type_) if type_.name == types.DECIMAL:
            profile.declared[DECIMAL] = None
            profile.digits = profile.digits.covering(type_.precision - type_.scale, type_.scale)
        case Leaf(type_):
            profile.declared[INTEGER if type_ == types.LONG else type_] = None
            profile.is_unsigned |= part.is_unsigned
            if part.is_open_enum:
                _allow(profile, INTEGER)
        case Record(_, fields):
            # An empty message differs from a missing one, and only a string can represent the
            # difference.
            profile.declared[OBJECT if fields else UNION] = None
            for field in fields:
                declare(profile.field(field.name, is_declared=True), field.part)
        case Items(_, item):
            profile.declared[ARRAY if part.key is None else OBJECT] = None
            declare(profile.as_list() if part.key is None else profile.as_map(), item)
        case Open(usual_type) if usual_type is not None:
            profile.declared[usual_type] = None
        case Open(is_json=False):
            _allow(profile, ANY)
        case Union():
            _declare_union(profile, part)
        case _:
            pass


def _allow(profile: TypeCounts, kind: types.Scalar) -> None:
    profile.allowed = profile.allowed or TypeCounts()
    profile.allowed.declared[kind] = None


def _declare_union(profile: TypeCounts, union: Union) -> None:
    if union.is_mixed:
        profile.declared[UNION] = None
        return
    if union.has_type:
        profile.declared[OBJECT] = None
        profile.field(TYPE, is_declared=True).declared[STRING] = None
    for _, member, _, _ in union.members:
        if not (union.has_type and isinstance(member, Record) and not member.fields):
            declare(profile, member)


def declare_json(profile: TypeCounts, document: object) -> None:
    """Add the types of a JSON Schema to a profile."""
    _declare_json(profile, document, FieldBudget(), 0)
    profile.allowed = TypeCounts()
    _Alternatives(document).allow(profile.allowed, document, ())


def _declare_json(profile: TypeCounts, schema: Any, budget: FieldBudget, depth: int) -> None:  # noqa: ANN401 -- any JSON
    """Declare the fields that have exactly one type besides null."""
    if not isinstance(schema, dict) or depth >= DEPTH_MAX:
        return
    properties = schema.get("properties")
    match [name for name in _listed(schema.get("type")) if name != "null"]:
        case ["object"] if properties and isinstance(properties, dict):
            if budget.take(len(properties)):
                profile.declared[OBJECT] = None
                for name, part in properties.items():
                    _declare_json(profile.field(name, is_declared=True), part, budget, depth + 1)
        case ["array"]:
            profile.declared[ARRAY] = None
            _declare_json(profile.as_list(), schema.get("items"), budget, depth + 1)
        case [str(name)] if name in _JSON:
            profile.declared[_JSON[name]] = None
        case _:
            pass


class _Alternatives:
    """Collects every type that a JSON Schema names for a field, in any branch."""

    def __init__(self, document: object) -> None:
        self._document = document
        self._budget = FieldBudget()

    def allow(self, profile: TypeCounts, schema: object, parents: tuple[int, ...]) -> None:
        if not isinstance(schema, dict):
            return
        target = self._resolved(str(schema["$ref"])) if "$ref" in schema else True
        is_too_large = len(parents) >= DEPTH_MAX or not self._budget.take(1)
        if target is None or id(schema) in parents or is_too_large:
            profile.declared[ANY] = None
            return
        kinds, constants = _JSON | {"object": OBJECT, "array": ARRAY}, TypeCounts()
        for constant in [*_listed(schema.get("enum")), schema.get("const")]:
            constants.add(constant)
        named = [kinds[name] for name in map(str, _listed(schema.get("type"))) if name in kinds]
        profile.declared |= dict.fromkeys([*named, *constants.counts])
        for inner, part in chain([(profile, target)], _subschemas(profile, schema)):
            self.allow(inner, part, (*parents, id(schema)))

    def _resolved(self, reference: str) -> object:
        """Follow a JSON pointer through the objects of this document, or return None."""
        start, *steps = unquote(reference).split("/")
        target = self._document if start == "#" else None
        for step in steps:
            target = _members(target).get(step.replace("~1", "/").replace("~0", "~"))
        return target


def _subschemas(profile: TypeCounts, schema: dict[str, Any]) -> Iterator[tuple[TypeCounts, object]]:
    """Yield the schemas inside a JSON Schema, each with the profile that it describes."""
    for keyword in "oneOf", "anyOf", "allOf", "then", "else":
        yield from ((profile, part) for part in _listed(schema.get(keyword)))
    for keyword in "items", "prefixItems", "additionalItems":
        yield from ((profile.as_list(), part) for part in _listed(schema.get(keyword)))
    for name, part in _members(schema.get("properties")).items():
        yield profile.field(name, is_declared=True), part
    others = schema.get("additionalProperties"), *_members(schema.get("patternProperties")).values()
    yield from ((profile.as_map(), part) for part in others if isinstance(part, dict))


def _listed(value: object) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]


def _members(value: object) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}
