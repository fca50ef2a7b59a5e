"""Protobuf messages as JSON, and back: what is written again unchanged has the same value.

Google's own types have the form that Protobuf's JSON gives them, such as "3.5s" for a Duration. If
one has a value that this form lacks, it is an object with its fields, like any other message.
"""

import binascii
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime, timedelta
from math import isfinite
from typing import Any, Final, TypeAlias

from google.protobuf import json_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from tidings.data.schemas.parsed import FarTime, RoundedTime
from tidings.types import Json

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_GOOGLE: Final = "google.protobuf."
_TEXTS: Final = ("Duration", "FieldMask", "Timestamp")
_WRAPPERS: Final = (
    *("BoolValue", "BytesValue", "DoubleValue", "FloatValue", "Int32Value", "Int64Value"),
    *("StringValue", "UInt32Value", "UInt64Value"),
)
_ENDLESS: Final = {"NaN": float("nan"), "Infinity": float("inf"), "-Infinity": float("-inf")}
"""Numbers that JSON lacks, as Protobuf writes them."""

Field: TypeAlias = Any
"""A descriptor of a field: Protobuf has one class for it in Python and another in C."""

_FLOATS: Final = (FieldDescriptor.CPPTYPE_DOUBLE, FieldDescriptor.CPPTYPE_FLOAT)


def value_of(message: Message, *, for_change: bool = False) -> Json:
    """Return a message as a dictionary by the names of its fields.

    Unset fields have their default; those with presence are left out. Timestamps become datetimes.
    With `for_change` all values are JSON, and `fill` makes the same message of them.
    """
    special = _special(message)
    if special in _WRAPPERS:
        return _one(message.DESCRIPTOR.fields[0], getattr(message, "value"), for_change=for_change)  # noqa: B009 -- only wrappers have it
    if special == "Timestamp" and not for_change:
        return _time_of(message)
    if special in _TEXTS:
        return _text_of(message) or _fields_of(message, for_change=for_change)
    if special == "Any":
        return _any_of(message, for_change=for_change) or _fields_of(message, for_change=for_change)
    if special == "Struct":
        return {key: value_of(each, for_change=for_change) for key, each in _entries(message)}
    if special == "ListValue":
        return [value_of(each, for_change=for_change) for each in getattr(message, "values")]  # noqa: B009 -- see above
    if special == "Value":
        kind = message.WhichOneof("kind")
        if kind in (None, "null_value"):
            return None
        field = message.DESCRIPTOR.fields_by_name[kind]
        return _one(field, getattr(message, kind), for_change=for_change)
    return _fields_of(message, for_change=for_change)


def _special(message: Message) -> str:
    """Return the name of one of Google's types; "" for others."""
    name: str = message.DESCRIPTOR.full_name
    return name.removeprefix(_GOOGLE) if name.startswith(_GOOGLE) else ""


def _entries(message: Message) -> Iterable[tuple[str, Message]]:
    fields: Mapping[str, Message] = getattr(message, "fields")  # noqa: B009 -- see above
    return fields.items()


def _time_of(message: Message) -> object:
    seconds, nanos = (getattr(message, each) for each in ("seconds", "nanos"))
    try:
        moment = _EPOCH + timedelta(seconds=seconds, microseconds=nanos // 1000)
    except OverflowError:
        return FarTime(seconds)
    return RoundedTime.combine(moment, moment.timetz()) if nanos % 1000 else moment


def _text_of(message: Message) -> str | None:
    """Return the text that stands for a value; None if there is none."""
    try:
        told: Json = json_format.MessageToDict(message)
        same = type(message)()
        json_format.ParseDict(told, same)
    except (json_format.Error, ValueError, OverflowError):
        return None
    return str(told) if same == message else None


def _any_of(message: Message, *, for_change: bool) -> Json:
    """Return the message in an Any; None if its type is not known here."""
    url, data = (getattr(message, each) for each in ("type_url", "value"))
    inner = _message_named(message, url)
    if inner is None:
        return None
    try:
        inner.ParseFromString(data)
    except DecodeError:
        return None
    value = value_of(inner, for_change=for_change)
    is_plain = isinstance(value, dict) and not _special(inner)
    return {"@type": url} | (value if is_plain else {"value": value})


def _message_named(near: Message, url: str) -> Message | None:
    """Return a new message of the type that an Any names."""
    try:
        found: Json = near.DESCRIPTOR.file.pool.FindMessageTypeByName(url.rpartition("/")[2])
    except KeyError:
        return None
    return GetMessageClass(found)()


def _fields_of(message: Message, *, for_change: bool) -> Json:
    found = {}
    for field in message.DESCRIPTOR.fields:
        if field.has_presence and not message.HasField(field.name):
            continue
        found[field.name] = _field_value(field, getattr(message, field.name), for_change=for_change)
    for field, value in message.ListFields():
        if field.is_extension:
            found[f"[{field.full_name}]"] = _field_value(field, value, for_change=for_change)
    return found


def _field_value(field: Field, value: Json, *, for_change: bool) -> Json:
    if _is_map(field):
        kind = field.message_type.fields_by_name["value"]
        return {_key(key): _one(kind, value[key], for_change=for_change) for key in value}
    if field.is_repeated:
        return [_one(field, each, for_change=for_change) for each in value]
    return _one(field, value, for_change=for_change)


def _is_map(field: Field) -> bool:
    kind = field.message_type
    return kind is not None and bool(kind.GetOptions().map_entry)


def _key(key: Json) -> str:
    return str(key).lower() if isinstance(key, bool) else str(key)


def _one(field: Field, value: Json, *, for_change: bool) -> Json:
    if isinstance(value, Message):
        return value_of(value, for_change=for_change)
    if field.enum_type is not None:
        known = field.enum_type.values_by_number.get(value)
        return value if known is None else known.name
    if not for_change:
        return value
    if isinstance(value, bytes):
        return b64encode(value).decode()
    if isinstance(value, float) and not isfinite(value):
        return next((name for name, each in _ENDLESS.items() if each == value), "NaN")
    return value


# Filling ----------------------------------------------------------------------------------------


def fill(message: Message, value: Json, where: str = "the value") -> None:
    """Give a new message the value that `value_of` returned, or one in Protobuf's own JSON.

    Raises:
        ValueError: It does not fit; the text names the place.
    """
    special = _special(message)
    if special == "Any" and isinstance(value, dict) and "@type" in value:
        _fill_any(message, value, where)
    elif special in ("Struct", "ListValue", "Value"):
        _parse(message, value, where)
    elif special in _WRAPPERS:
        _set(message, message.DESCRIPTOR.fields[0], value, where)
    elif special in _TEXTS and not isinstance(value, dict):
        _parse(message, value, where)
    elif isinstance(value, dict):
        for name, each in value.items():
            _set(message, _field_named(message, name, where), each, f"{where}, field {name}")
    else:
        raise ValueError(f"{where}: {value!r} is not an object")


def _parse(message: Message, value: Json, where: str) -> None:
    try:
        json_format.ParseDict(value, message)
    except (json_format.ParseError, TypeError) as error:
        raise ValueError(f"{where}: {error}") from error


def _fill_any(message: Message, value: dict[str, Json], where: str) -> None:
    url = str(value["@type"])
    inner = _message_named(message, url)
    if inner is None:
        raise ValueError(f"{where}: the schema does not have the type {url!r}")
    rest = {name: each for name, each in value.items() if name != "@type"}
    fill(inner, rest.get("value") if _special(inner) else rest, where)
    for name, each in ("type_url", url), ("value", inner.SerializeToString(deterministic=True)):
        setattr(message, name, each)


def _field_named(message: Message, name: str, where: str) -> Field:
    kind = message.DESCRIPTOR
    if name.startswith("[") and name.endswith("]"):
        try:
            return kind.file.pool.FindExtensionByName(name[1:-1])
        except KeyError:
            pass
    found = kind.fields_by_name.get(name) or kind.fields_by_camelcase_name.get(name)
    if found is None:
        raise ValueError(f'{where}: {kind.full_name} has no field named "{name}"')
    return found


def _set(message: Message, field: Field, value: Json, where: str) -> None:
    holder: Any = message.Extensions if field.is_extension else _Attributes(message)
    key: Any = field if field.is_extension else field.name
    kind = field.message_type
    if value is None and (kind is None or kind.full_name != f"{_GOOGLE}Value"):
        return
    if _is_map(field):
        if not isinstance(value, dict):
            raise ValueError(f"{where}: {value!r} is not an object")
        keys, values = (field.message_type.fields_by_name[each] for each in ("key", "value"))
        for name, each in value.items():
            here = f"{where}, key {name}"
            read = _scalar(keys, {"true": True, "false": False}.get(name, name), here)
            if values.message_type is None:
                holder[key][read] = _scalar(values, each, here)
            else:
                fill(holder[key][read], each, here)
    elif field.is_repeated:
        if not isinstance(value, list):
            raise ValueError(f"{where}: {value!r} is not a list")
        for place, each in enumerate(value):
            here = f"{where}, item {place}"
            if field.message_type is None:
                holder[key].append(_scalar(field, each, here))
            else:
                fill(holder[key].add(), each, here)
    elif field.message_type is not None:
        holder[key].SetInParent()
        fill(holder[key], value, where)
    else:
        holder[key] = _scalar(field, value, where)


class _Attributes:
    """The fields of a message by name, like its extensions."""

    def __init__(self, message: Message) -> None:
        self._message = message

    def __getitem__(self, name: str) -> Json:
        return getattr(self._message, name)

    def __setitem__(self, name: str, value: Json) -> None:
        try:
            setattr(self._message, name, value)
        except (TypeError, ValueError) as error:
            raise ValueError(f"field {name}: {error}") from error


def _scalar(field: Field, value: Json, where: str) -> Json:
    """Return a value as Protobuf takes it."""
    read: Callable[[Json], Json]
    if field.enum_type is not None:
        names = field.enum_type.values_by_name
        read = lambda each: names[each].number if isinstance(each, str) else int(each)  # noqa: E731 -- one of four
    elif field.cpp_type in _FLOATS:
        read = lambda each: _ENDLESS[each] if each in _ENDLESS else float(each)  # noqa: E731
    elif field.type == FieldDescriptor.TYPE_BYTES:
        read = lambda each: b64decode(each, validate=True)  # noqa: E731
    elif field.cpp_type == FieldDescriptor.CPPTYPE_STRING:
        read = _text
    elif field.cpp_type == FieldDescriptor.CPPTYPE_BOOL:
        read = _truth
    else:
        read = _whole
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
        raise TypeError("this is not a text")
    return value


def _truth(value: Json) -> bool:
    if not isinstance(value, bool):
        raise TypeError("this is neither true nor false")
    return value


def _whole(value: Json) -> int:
    if isinstance(value, bool) or (isinstance(value, float) and not value.is_integer()):
        raise ValueError("this is not a whole number")
    return int(value)
