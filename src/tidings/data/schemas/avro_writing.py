"""Writes Avro schemas as JSON: as Java does, or the same for all ways to write a schema."""

import sys
from collections.abc import Iterable
from typing import Final

from tidings.data.schemas.avro_types import MISSING, NAMED, PRIMITIVES, AvroField, AvroType
from tidings.data.schemas.json_text import sorted_json
from tidings.types import Json

_FIXED_ORDER: Final = "ascending"


def canonical(schema: AvroType, known: Iterable[str] = ()) -> Json:
    """Return a schema as Avro's library for Java writes it.

    Clients in Java send this form. `known` are the names of types that others define.
    """
    return _canonical(schema, "", set(known))


def _canonical(schema: AvroType, space: str, known: set[str]) -> Json:
    if schema.kind == "union":
        return [_canonical(part, space, known) for part in schema.parts]
    if schema.kind in PRIMITIVES:
        return {"type": schema.kind, **schema.attributes} if schema.attributes else schema.kind
    if schema.kind not in NAMED:
        below = "items" if schema.kind == "array" else "values"
        inner = _canonical(schema.parts[0], space, known)
        return {"type": schema.kind, below: inner, **schema.attributes}
    if schema.name in known:
        return _reference(schema.name, space)
    known.add(schema.name)
    found: dict[str, Json] = {"type": "error" if schema.is_error else schema.kind}
    found["name"] = schema.short_name
    if schema.space != space:
        found["namespace"] = schema.space
    if schema.doc is not None:
        found["doc"] = schema.doc
    if schema.kind == "enum":
        found["symbols"] = schema.symbols
        if schema.default is not None:
            found["default"] = schema.default
    elif schema.kind == "fixed":
        found["size"] = schema.size
    else:
        found["fields"] = [
            _field(each, _canonical(part, schema.space, known))
            for each, part in zip(schema.fields, schema.parts, strict=True)
        ]
    found |= schema.attributes
    if schema.aliases:
        found["aliases"] = [_reference(each, schema.space) for each in schema.aliases]
    return found


def _field(field: AvroField, kind: Json) -> Json:
    found: dict[str, Json] = {"name": field.name, "type": kind}
    if field.doc is not None:
        found["doc"] = field.doc
    if field.default is not MISSING:
        found["default"] = field.default
    if field.order != _FIXED_ORDER:
        found["order"] = field.order
    if field.aliases:
        found["aliases"] = field.aliases
    return found | field.attributes


def _reference(name: str, space: str) -> str:
    """Return how a type is named within a namespace."""
    # Java drops the dot of an alias without a namespace.
    outside, _, short = (name := name.removeprefix(".")).rpartition(".")
    return short if outside == space and short not in PRIMITIVES else name


def normalized(schema: AvroType, known: Iterable[str] = ()) -> Json:
    """Return the same for all schemas that differ only in their order and in ways of writing."""
    return _normalized(schema, set(known))


def _normalized(schema: AvroType, known: set[str]) -> Json:
    if schema.kind == "union":
        return [_normalized(part, known) for part in schema.parts]
    attributes = {key: sorted_json(each) for key, each in sorted(schema.attributes.items())}
    if schema.kind in PRIMITIVES:
        return {"type": schema.kind, **attributes} if attributes else schema.kind
    if schema.kind not in NAMED:
        below = "items" if schema.kind == "array" else "values"
        return {"type": schema.kind, below: _normalized(schema.parts[0], known), **attributes}
    if schema.name in known:
        return schema.name
    known.add(schema.name)
    found: dict[str, Json] = {"name": schema.name, "type": schema.kind}
    if schema.kind == "enum":
        found["symbols"] = schema.symbols
    elif schema.kind == "fixed":
        found["size"] = schema.size
    else:
        found["fields"] = [
            _normalized_field(each, part, _normalized(part, known))
            for each, part in zip(schema.fields, schema.parts, strict=True)
        ]
    if schema.doc:
        found["doc"] = schema.doc
    if schema.aliases:
        # As `canonical` writes them, and Java then reads them.
        found["aliases"] = sorted(
            schema.space + each if each.startswith(".") else each for each in schema.aliases
        )
    if schema.default is not None:
        found["default"] = schema.default
    return found | attributes


def _normalized_field(field: AvroField, kind: AvroType, written: Json) -> Json:
    found: dict[str, Json] = {"name": field.name, "type": written, "order": field.order}
    if field.doc is not None:
        found["doc"] = field.doc
    if field.aliases:
        found["aliases"] = sorted(field.aliases)
    if field.default is not MISSING:
        found["default"] = _value(field.default, kind)
    return found | {key: sorted_json(each) for key, each in sorted(field.attributes.items())}


def _value(value: Json, kind: AvroType) -> Json:
    """Return a default with a point in its floats, and its names in order."""
    match value:
        case bool() | None:
            return value
        case int() if kind.kind in ("float", "double") and abs(value) <= sys.float_info.max:
            return float(value)
        case list() if kind.kind == "array":
            return [_value(each, kind.parts[0]) for each in value]
        case dict() if kind.kind == "map":
            return {key: _value(each, kind.parts[0]) for key, each in sorted(value.items())}
        case _:
            return sorted_json(value)
