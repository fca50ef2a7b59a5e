"""Derives column types from the parts of an Avro or Protobuf schema, or from a JSON Schema.

All integers become longs, so a later schema version can widen a type.
"""

from typing import Any

from tidings.data.columns import types
from tidings.data.columns.inference import INTEGER, OBJECT, UNION, TypeCounts
from tidings.data.columns.registered.parts import (
    FieldBudget,
    Items,
    Leaf,
    Open,
    Part,
    Record,
    Union,
)
from tidings.data.columns.types import BOOLEAN, DOUBLE, STRING
from tidings.data.schemas.record_types import TYPE
from tidings.inputs.type_hints import DEPTH_MAX

_JSON = {"integer": INTEGER, "number": DOUBLE, "string": STRING, "boolean": BOOLEAN}


def declare(profile: TypeCounts, part: Part) -> None:
    """Add the types of a part to a profile."""
    match part:
        case Leaf(type_) if type_.name == types.DECIMAL:
            profile.add_decimal(type_.precision - type_.scale, type_.scale)
        case Leaf(type_):
            profile.counts[INTEGER if type_ == types.LONG else type_] += 1
            profile.is_unsigned |= part.is_unsigned
        case Record(_, fields):
            # An empty message differs from a missing one, and only a string can represent the
            # difference.
            profile.counts[OBJECT if fields else UNION] += 1
            for field in fields:
                declare(profile.field(field.name), field.part)
        case Items(_, item):
            declare(profile.add_list() if part.key is None else profile.add_map(), item)
        case Open(usual_type) if usual_type is not None:
            profile.counts[usual_type] += 1
        case Union(is_mixed=True):
            profile.counts[UNION] += 1
        case Union(_, members):
            if part.has_type:
                profile.counts[OBJECT] += 1
                profile.field(TYPE).counts[STRING] += 1
            for member in members:
                if not (
                    part.has_type and isinstance(member.part, Record) and not member.part.fields
                ):
                    declare(profile, member.part)
        case _:
            pass


def declare_json(profile: TypeCounts, schema: Any, budget: FieldBudget, depth: int = 0) -> None:  # noqa: ANN401 -- any JSON
    """Add the types of a JSON Schema to a profile."""
    if not isinstance(schema, dict) or depth >= DEPTH_MAX:
        return
    names, properties = schema.get("type"), schema.get("properties")
    match [name for name in names if name != "null"] if isinstance(names, list) else [names]:
        case ["object"] if properties and isinstance(properties, dict):
            if budget.take(len(properties)):
                profile.counts[OBJECT] += 1
                for name, part in properties.items():
                    declare_json(profile.field(name), part, budget, depth + 1)
        case ["array"]:
            declare_json(profile.add_list(), schema.get("items"), budget, depth + 1)
        case [str(name)] if name in _JSON:
            profile.counts[_JSON[name]] += 1
        case _:
            pass
