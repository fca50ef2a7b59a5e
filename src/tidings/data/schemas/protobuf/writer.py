"""Fills Protobuf messages from JSON. It accepts the dialects that `reader` writes."""

import binascii
from base64 import b64decode
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from typing import Any, Final

from google.protobuf import json_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import DecodeError, Message

from tidings.data.schemas.literals import ValuePath, is_unchanged, stored_as
from tidings.data.schemas.protobuf.reader import (
    GOOGLE,
    STRING_TYPES,
    UNKNOWN,
    WRAPPERS,
    Field,
    is_map,
    message_named,
    special_name,
)
from tidings.data.schemas.protobuf.scalars import fields_of_scalar, scalar_name
from tidings.data.schemas.record_types import TYPE
from tidings.types import Json

_FLOATS: Final = (FieldDescriptor.CPPTYPE_DOUBLE, FieldDescriptor.CPPTYPE_FLOAT)


def fill(message: Message, value: Json, where: ValuePath) -> None:
    """Fill a new message from a result of `MessageReader.read`, or from Protobuf's standard JSON.

    Raises:
        ValueError: The value does not match the message type. The error gives the location.
    """
    special = special_name(message.DESCRIPTOR)
    if special == "Any" and isinstance(value, dict) and TYPE in value:
        _fill_any(message, value, where)
    elif special in ("Struct", "ListValue", "Value"):
        _parse(message, _with_doubles(value, where), where)
    elif special in WRAPPERS:
        _set(message, message.DESCRIPTOR.fields[0], value, where)
    elif special in STRING_TYPES and not isinstance(value, dict):
        _parse(message, value, where)
    elif isinstance(value, dict):
        names: dict[str, str] = {}
        for name, item in value.items():
            if name == UNKNOWN:
                _fill_unknown(message, item, where)
                continue
            field = _field_named(message, name, where)
            # Setting a member of a oneof clears the others.
            slot = (field.containing_oneof or field).full_name
            if item is not None and (earlier := names.setdefault(slot, name)) != name:
                raise ValueError(f"{where}: only one of {earlier} and {name} can be set")
            _set(message, field, item, where.inside(f"field {name}"))
    elif name := scalar_name(message.DESCRIPTOR):
        try:
            message.MergeFrom(type(message)(**fields_of_scalar(name, value)))
        except ValueError as error:
            raise ValueError(f"{where}: {value!r} is not of the type {name}: {error}") from error
    else:
        raise ValueError(f"{where}: {value!r} is not an object")


def _fill_unknown(message: Message, text: Json, where: ValuePath) -> None:
    try:
        message.MergeFromString(b64decode(text, validate=True))
    except (DecodeError, TypeError, ValueError) as error:
        raise ValueError(f"{where}: {UNKNOWN} is not the base64 of Protobuf fields") from error


def _parse(message: Message, value: Json, where: ValuePath) -> None:
    try:
        json_format.ParseDict(value, message)
    except (json_format.ParseError, TypeError) as error:
        raise ValueError(f"{where}: {error}") from error


def _with_doubles(value: Json, where: ValuePath) -> Json:
    """Convert the numbers in a JSON value to doubles, which is how a `Struct` stores them."""
    match value:
        case dict():
            return {k: _with_doubles(item, where.inside(f"field {k}")) for k, item in value.items()}
        case list():
            return [_with_doubles(item, where.inside(f"item {n}")) for n, item in enumerate(value)]
        case int() | float() if not isinstance(value, bool):
            try:
                return _float("double", where, value)
            except OverflowError as error:
                raise ValueError(f"{where}: {value} is too large for a double") from error
        case _:
            return value


def _fill_any(message: Message, value: dict[str, Json], where: ValuePath) -> None:
    url = str(value[TYPE])
    inner = message_named(message, url)
    if inner is None:
        raise ValueError(f"{where}: the schema does not have the type {url!r}")
    rest = {name: item for name, item in value.items() if name != TYPE}
    fill(inner, rest.get("value") if special_name(inner.DESCRIPTOR) else rest, where)
    for name, item in ("type_url", url), ("value", inner.SerializeToString(deterministic=True)):
        setattr(message, name, item)


def _field_named(message: Message, name: str, where: ValuePath) -> Field:
    kind = message.DESCRIPTOR
    if name.startswith("[") and name.endswith("]"):
        try:
            return kind.file.pool.FindExtensionByName(name[1:-1])
        except KeyError:
            pass
    field = kind.fields_by_name.get(name) or kind.fields_by_camelcase_name.get(name)
    if field is None:
        raise ValueError(f'{where}: {kind.full_name} has no field named "{name}"')
    return field


def _set(message: Message, field: Field, value: Json, where: ValuePath) -> None:
    holder: Any = message.Extensions if field.is_extension else _Attributes(message)
    key: Any = field if field.is_extension else field.name
    kind = field.message_type
    if value is None and (kind is None or kind.full_name != f"{GOOGLE}Value"):
        return
    if is_map(field):
        if not isinstance(value, dict):
            raise ValueError(f"{where}: {value!r} is not an object")
        keys, values = (field.message_type.fields_by_name[item] for item in ("key", "value"))
        spellings = {"true": True, "false": False} if keys.type == keys.TYPE_BOOL else {}
        for name, item in value.items():
            location = where.inside(f"key {name}")
            read = _scalar(keys, spellings.get(name, name), location)
            if values.message_type is None:
                holder[key][read] = _scalar(values, item, location)
            else:
                fill(holder[key][read], item, location)
    elif field.is_repeated:
        if not isinstance(value, list):
            raise ValueError(f"{where}: {value!r} is not a list")
        for index, item in enumerate(value):
            location = where.inside(f"item {index}")
            if field.message_type is None:
                holder[key].append(_scalar(field, item, location))
            else:
                fill(holder[key].add(), item, location)
    elif field.message_type is not None:
        holder[key].SetInParent()
        fill(holder[key], value, where)
    else:
        holder[key] = _scalar(field, value, where)


class _Attributes:
    """Provides subscript access to a message's fields, in the style of `Message.Extensions`."""

    def __init__(self, message: Message) -> None:
        self._message = message

    def __getitem__(self, name: str) -> Json:
        return getattr(self._message, name)

    def __setitem__(self, name: str, value: Json) -> None:
        try:
            setattr(self._message, name, value)
        except (TypeError, ValueError) as error:
            raise ValueError(f"field {name}: {error}") from error


def _scalar(field: Field, value: Json, where: ValuePath) -> Json:
    """Convert a JSON value to a scalar field's Python type."""
    read: Callable[[Json], Json]
    if field.enum_type is not None:
        names = field.enum_type.values_by_name
        read = lambda item: names[item].number if isinstance(item, str) else _integer(item)  # noqa: E731 -- one of four
    elif field.cpp_type in _FLOATS:
        read = partial(_float, _KINDS[field.type], where)
    elif field.type == FieldDescriptor.TYPE_BYTES:
        read = lambda item: b64decode(item, validate=True)  # noqa: E731
    elif field.cpp_type == FieldDescriptor.CPPTYPE_STRING:
        read = _text
    elif field.cpp_type == FieldDescriptor.CPPTYPE_BOOL:
        read = _boolean
    else:
        read = _integer
    try:
        return read(value)
    except (binascii.Error, KeyError, OverflowError, TypeError, ValueError) as error:
        kind = field.enum_type.full_name if field.enum_type else _KINDS[field.type]
        raise ValueError(f"{where}: {value!r} is not of the type {kind}") from error


_KINDS: Final = {
    value: name.removeprefix("TYPE_").lower()
    for name, value in vars(FieldDescriptor).items()
    if name.startswith("TYPE_")
}


def _text(value: Json) -> str:
    if not isinstance(value, str):
        raise TypeError("expected a string")
    return value


def _boolean(value: Json) -> bool:
    if not isinstance(value, bool):
        raise TypeError("expected a boolean")
    return value


def _float(kind: str, where: ValuePath, value: Json) -> float:
    if isinstance(value, bool):
        raise TypeError("expected a number")
    stored = stored_as(value, kind)
    if not is_unchanged(value, stored):
        where.note_rounded(value, stored)
    return stored


def _integer(value: Json) -> int:
    if isinstance(value, bool) or (isinstance(value, float) and not value.is_integer()):
        raise ValueError("expected an integer")
    exact = Decimal(str(value)) if isinstance(value, float) else int(value)
    if exact != int(exact):
        raise ValueError("expected an integer")
    return int(exact)
