"""The layout of Kafka's messages, from kio's generated classes.

A *message* is a request or a response of one version; an *entity* is a message or a structure in
one. `fields_of` returns the layout of an entity: its regular fields in order, then, in a flexible
version, its tagged fields (KIP-482).
"""

import dataclasses
import datetime
from collections.abc import Mapping
from functools import cache
from typing import Any

import msgspec

from tidings.protocol.schema_library import message_module, split_annotation
from tidings.protocol.wire.derived_versions import DERIVATIONS, derive

type Entity = Any
"""One of kio's classes, or a decoded object of any message, in code that serves all APIs.

Code for one API uses the types in `tidings.kafka.messages` or `tidings.client.messages` instead.
"""

ENTITY_KIND = "entity"
"""The `kind` of a field that holds a structure. Other kinds are kio's primitive type names."""

_ZERO: Mapping[str, object] = {
    "bool": False,
    "bytes": b"",
    "float64": 0.0,
    "records": None,
    "string": "",
    "uuid": None,
    ENTITY_KIND: {},
}
"""Values of absent fields for which the schema has no default. Numeric kinds get 0."""


class Field(msgspec.Struct, frozen=True):
    """One field of an entity."""

    name: str
    kind: str
    entity: Entity | None
    """The structure's class, or None if the field is not a structure."""
    is_array: bool
    is_nullable: bool
    """Whether the value, or the array as a whole, may be None."""
    tag: int | None
    """The number of a tagged field; None for a regular field."""
    default: object
    """The value of an absent field; for a structure, a dictionary of its fields' defaults."""


def request_class(module: str, version: int) -> Entity:
    """Return a copy of kio's class for a request. `module` is kio's name for the API."""
    return _message_class(module, version, "Request")


def response_class(module: str, version: int) -> Entity:
    """Return a copy of kio's class for a response. `module` is kio's name for the API."""
    return _message_class(module, version, "Response")


@cache
def _message_class(module: str, version: int, suffix: str) -> Entity:
    if derivation := DERIVATIONS.get((module, version)):
        changes = derivation.request if suffix == "Request" else derivation.response
        return derive(_message_class(module, derivation.base_version, suffix), version, changes)
    loaded = message_module(f"kio.schema.{module}.v{version}.{suffix.lower()}")
    name = "".join(word.capitalize() for word in module.split("_")) + suffix
    return getattr(loaded, name)


@cache
def fields_of(entity: Entity) -> tuple[Field, ...]:
    """Return an entity's fields in wire order; tagged fields come last, sorted by tag."""
    fields = [_field(field) for field in dataclasses.fields(entity)]
    plain = [field for field in fields if field.tag is None]
    tagged = [field for field in fields if field.tag is not None]
    return (*plain, *sorted(tagged, key=lambda field: field.tag or 0))


@cache
def item_class(entity: Entity, array: str) -> Entity:
    """Return the kio class for the items of the array field `array`."""
    return next(field.entity for field in fields_of(entity) if field.name == array)


def _field(field: dataclasses.Field[Any]) -> Field:
    inner, is_array, is_nullable = split_annotation(field.type)
    is_entity = dataclasses.is_dataclass(inner)
    kind = ENTITY_KIND if is_entity else field.metadata["kafka_type"]
    return Field(
        name=field.name,
        kind=kind,
        entity=inner if is_entity else None,
        is_array=is_array,
        is_nullable=is_nullable,
        tag=field.metadata.get("tag"),
        default=b""
        if kind == "records" and not is_nullable
        else _default(field, kind, is_array=is_array),
    )


def _default(field: dataclasses.Field[Any], kind: str, *, is_array: bool) -> object:
    if dataclasses.is_dataclass(field.default) and not isinstance(field.default, type):
        return dataclasses.asdict(field.default)
    if isinstance(field.default, datetime.timedelta):
        return field.default // datetime.timedelta(milliseconds=1)
    if field.default is not dataclasses.MISSING:
        return field.default
    return () if is_array else _ZERO.get(kind, 0)
