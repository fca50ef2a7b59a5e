"""Serializes Avro schemas to JSON, either as Avro's Java library does or in normalized form."""

import sys
from collections.abc import Iterable
from typing import Final

from tidings.data.schemas.avro.types import MISSING, NAMED, PRIMITIVES, AvroField, AvroType
from tidings.data.schemas.json_text import sorted_json
from tidings.types import Json

_FIXED_ORDER: Final = "ascending"


def canonical(schema: AvroType, defined: Iterable[str] = ()) -> Json:
    """Serialize a schema exactly as Avro's Java library does.

    Java clients send this form. `defined` are the names of types that other schemas define.
    """
    return _canonical(schema, "", set(defined))


def _canonical(schema: AvroType, space: str, defined: set[str]) -> Json:
    if schema.kind == "union":
        return [_canonical(part, space, defined) for part in schema.parts]
    if schema.kind in PRIMITIVES:
        return {"type": schema.kind, **schema.attributes} if schema.attributes else schema.kind
    if schema.kind not in NAMED:
        below = "items" if schema.kind == "array" else "values"
        inner = _canonical(schema.parts[0], space, defined)
        return {"type": schema.kind, below: inner, **schema.attributes}
    if schema.name in defined:
        return _reference(schema.name, space)
    defined.add(schema.name)
    document: dict[str, Json] = {"type": "error" if schema.is_error else schema.kind}
    document["name"] = schema.short_name
    if schema.space != space:
        document["namespace"] = schema.space
    if schema.doc is not None:
        document["doc"] = schema.doc
    if schema.kind == "enum":
        document["symbols"] = schema.symbols
        if schema.default is not None:
            document["default"] = schema.default
    elif schema.kind == "fixed":
        document["size"] = schema.size
    else:
        document["fields"] = [
            _field(alias, _canonical(part, schema.space, defined))
            for alias, part in zip(schema.fields, schema.parts, strict=True)
        ]
    document |= schema.attributes
    if schema.aliases:
        document["aliases"] = [_reference(alias, schema.space) for alias in schema.aliases]
    return document


def _field(field: AvroField, kind: Json) -> Json:
    document: dict[str, Json] = {"name": field.name, "type": kind}
    if field.doc is not None:
        document["doc"] = field.doc
    if field.default is not MISSING:
        document["default"] = field.default
    if field.order != _FIXED_ORDER:
        document["order"] = field.order
    if field.aliases:
        document["aliases"] = field.aliases
    return document | field.attributes


def _reference(name: str, space: str) -> str:
    """Return the name used to refer to a type from within the namespace `space`."""
    # Java drops the dot of an alias without a namespace.
    namespace, _, short = (name := name.removeprefix(".")).rpartition(".")
    return short if namespace == space and short not in PRIMITIVES else name


def normalized(schema: AvroType, defined: Iterable[str] = ()) -> Json:
    """Return a normalized form, equal for schemas that differ only in order or notation."""
    return _normalized(schema, set(defined))


def _normalized(schema: AvroType, defined: set[str]) -> Json:
    if schema.kind == "union":
        return [_normalized(part, defined) for part in schema.parts]
    attributes = {key: sorted_json(value) for key, value in sorted(schema.attributes.items())}
    if schema.kind in PRIMITIVES:
        return {"type": schema.kind, **attributes} if attributes else schema.kind
    if schema.kind not in NAMED:
        below = "items" if schema.kind == "array" else "values"
        return {"type": schema.kind, below: _normalized(schema.parts[0], defined), **attributes}
    if schema.name in defined:
        return schema.name
    defined.add(schema.name)
    document: dict[str, Json] = {"name": schema.name, "type": schema.kind}
    if schema.kind == "enum":
        document["symbols"] = schema.symbols
    elif schema.kind == "fixed":
        document["size"] = schema.size
    else:
        document["fields"] = [
            _normalized_field(field, part, _normalized(part, defined))
            for field, part in zip(schema.fields, schema.parts, strict=True)
        ]
    if schema.doc:
        document["doc"] = schema.doc
    if schema.aliases:
        # Match how Java reads the aliases that `canonical` writes.
        document["aliases"] = sorted(
            schema.space + alias if alias.startswith(".") else alias for alias in schema.aliases
        )
    if schema.default is not None:
        document["default"] = schema.default
    return document | attributes


def _normalized_field(field: AvroField, kind: AvroType, written: Json) -> Json:
    document: dict[str, Json] = {"name": field.name, "type": written, "order": field.order}
    if field.doc is not None:
        document["doc"] = field.doc
    if field.aliases:
        document["aliases"] = sorted(field.aliases)
    if field.default is not MISSING:
        document["default"] = _value(field.default, kind)
    return document | {key: sorted_json(value) for key, value in sorted(field.attributes.items())}


def _value(value: Json, kind: AvroType) -> Json:
    """Normalize a default value: add a decimal point to floats, and sort object keys."""
    match value:
        case bool() | None:
            return value
        case int() if kind.kind in ("float", "double") and abs(value) <= sys.float_info.max:
            return float(value)
        case list() if kind.kind == "array":
            return [_value(item, kind.parts[0]) for item in value]
        case dict() if kind.kind == "map":
            return {key: _value(item, kind.parts[0]) for key, item in sorted(value.items())}
        case _:
            return sorted_json(value)
