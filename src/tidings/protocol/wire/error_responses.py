"""Builds a response that rejects a whole request with one error, for any API.

The error goes into every error field of the response: at the top level, and for each topic,
partition or other resource named in the request.
"""

from collections.abc import Mapping
from typing import Any

import msgspec
from kio.schema.errors import ErrorCode

from tidings.protocol.wire.schema import Entity, Field, fields_of, response_class

_KEY_KINDS = ("string", "uuid", "int8", "int32")
"""The types of fields that identify a resource in a response."""


def refusing(
    module: str, version: int, request: Entity, error_code: ErrorCode, reason: str
) -> dict[str, Any]:
    """Return the body of an error response that rejects the whole request."""
    refusal = {
        "error_code": error_code,
        "partition_error_code": error_code,
        "error_message": reason,
    }
    return _values(response_class(module, version), request, refusal, is_top=True)


def _values(
    entity: Entity,
    requested: msgspec.Struct,
    refusal: Mapping[str, object],
    *,
    is_top: bool = False,
) -> dict[str, Any]:
    request_fields = msgspec.structs.asdict(requested)
    values: dict[str, Any] = dict(refusal)
    for field in fields_of(entity):
        if field.name in refusal:
            continue
        if field.is_array and field.entity is not None:
            if _has_error(field.entity):
                items = _requested_items(request_fields, field.name)
                values[field.name] = [_item(field.entity, item, refusal) for item in items]
        elif not is_top and field.kind in _KEY_KINDS and request_fields.get(field.name) is not None:
            values[field.name] = request_fields[field.name]
    return values


def _requested_items(request_fields: dict[str, Any], name: str) -> Any:  # noqa: ANN401 -- of any kind
    """Return the request's array field `name`.

    If there is no such field, return the items of all array fields.
    """
    if name in request_fields:
        return request_fields[name] or ()
    return [
        item
        for value in request_fields.values()
        if isinstance(value, tuple | list)
        for item in value
    ]


def _item(entity: Entity, requested: object, refusal: Mapping[str, object]) -> dict[str, Any]:
    if isinstance(requested, msgspec.Struct):
        return _values(entity, requested, refusal)
    # The request has only a name or an index.
    key = next(field for field in fields_of(entity) if _fits(field, requested))
    return {**refusal, key.name: requested}


def _fits(field: Field, value: object) -> bool:
    is_string = field.kind == "string" and not field.is_nullable
    return field.name != "error_code" and is_string == isinstance(value, str)


def _has_error(entity: Entity) -> bool:
    """Whether a structure, or any structure nested in it, has an error code field."""
    return any(
        field.name.startswith(("error_code", "partition_error"))
        or (field.entity is not None and _has_error(field.entity))
        for field in fields_of(entity)
    )
