"""Converts Protobuf messages to Python objects or to JSON, without loss.

Well-known types use Protobuf's JSON mapping, such as "3.5s" for a Duration. A value that the
mapping cannot express becomes an object with its fields, like any other message. Fields that the
schema lacks are kept in `UNKNOWN`. Each message type is compiled into a function once.
"""

from base64 import b64encode
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial
from math import isfinite
from typing import Any, Final

from google.protobuf import json_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.unknown_fields import UnknownFieldSet

from tidings.data.schemas.literals import json_float
from tidings.data.schemas.parsed_schema import (
    JsonDialect,
    Losses,
    OutOfRangeTime,
    PartialObject,
    RoundedTime,
)
from tidings.data.schemas.record_types import TYPE
from tidings.inputs.float32 import Float32
from tidings.types import Json

GOOGLE: Final = "google.protobuf."
STRING_TYPES: Final = ("Duration", "FieldMask", "Timestamp")
OPEN_TYPES: Final = ("Any", "Struct", "ListValue", "Value")
WRAPPERS: Final = (
    *("BoolValue", "BytesValue", "DoubleValue", "FloatValue", "Int32Value", "Int64Value"),
    *("StringValue", "UInt32Value", "UInt64Value"),
)

UNKNOWN: Final = "@unknown"
"""The member with the base64 of a message's fields that its schema lacks."""

DURATION_S_MAX: Final = 315_576_000_000
"""The longest duration that Protobuf's JSON mapping allows."""

type MessageType = Any
type Field = Any
"""Descriptors. Protobuf's Python and C implementations use different classes."""

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)

_Read = Callable[[Any, Losses], Json]


class MessageReader:
    """Converts the messages of one schema to one form."""

    def __init__(self, dialect: JsonDialect | None) -> None:
        """Without a dialect, values are Python objects, and timestamps are datetimes."""
        self._dialect = dialect
        self._messages: dict[MessageType, _Read] = {}
        self._fields: dict[Field, _Read | None] = {}

    def read(self, message: Message, losses: Losses) -> Json:
        """Return a message as a dictionary keyed by field name.

        Unset fields get their default value, or are omitted if they track presence. In a dialect
        of JSON, the value round-trips through `writer.fill`.
        """
        kind = message.DESCRIPTOR
        read = self._messages.get(kind)
        if read is None:
            read = self._messages[kind] = self._compile(kind)
        return read(message, losses)

    def read_field(self, field: Field, data: bytes, losses: Losses) -> Json:
        """Return the value of a field, given a message that has no other fields.

        Raises:
            DecodeError, ValueError: The bytes are not values of this field.
        """
        message = GetMessageClass(field.containing_type).FromString(data)
        if len(UnknownFieldSet(message)):
            raise ValueError(f"{field.name} has another type")
        if field.has_presence and not message.HasField(field.name):
            return None
        return self._value_of(field, getattr(message, field.name), losses)

    def _value_of(self, field: Field, value: object, losses: Losses) -> Json:
        if field not in self._fields:
            self._fields[field] = self._field(field)
        read = self._fields[field]
        return value if read is None else read(value, losses)

    def _compile(self, kind: MessageType) -> _Read:
        special, read_fields = special_name(kind), self._object(kind)
        if special not in (*WRAPPERS, *STRING_TYPES, *OPEN_TYPES):
            return read_fields
        read = self._well_known(kind, special, read_fields)

        def read_checked(message: Message, losses: Losses) -> Json:
            if len(UnknownFieldSet(message)):
                losses[f"a {special}"] = "it has a field that the schema lacks"
            return read(message, losses)

        return read_checked

    def _well_known(self, kind: MessageType, special: str, read_fields: _Read) -> _Read:
        match special:
            case "Timestamp":
                return partial(self._timestamp, read_fields)
            case "Duration" | "FieldMask":
                to_text = _duration_text if special == "Duration" else _mapped_text
                return lambda message, losses: to_text(message) or read_fields(message, losses)
            case "Any":
                return lambda message, losses: (
                    self._unpacked(message, losses) or read_fields(message, losses)
                )
            case "Value":
                return self._dynamic_value
            case _:
                # Wrappers, `Struct` and `ListValue` stand for their only field.
                (field,) = kind.fields
                name, read = field.name, self._field(field) or (lambda value, _: value)
                return lambda message, losses: read(getattr(message, name), losses)

    def _object(self, kind: MessageType) -> _Read:
        fields = [(field.name, field.has_presence, self._field(field)) for field in kind.fields]
        is_extendable = kind.is_extendable

        def read(message: Message, losses: Losses) -> Json:
            values, has_field = {}, message.HasField
            for name, has_presence, read_field in fields:
                if not has_presence or has_field(name):
                    value = getattr(message, name)
                    values[name] = value if read_field is None else read_field(value, losses)
            if is_extendable:
                for field, value in message.ListFields():
                    if field.is_extension:
                        values[f"[{field.full_name}]"] = self._value_of(field, value, losses)
            if not len(UnknownFieldSet(message)):
                return values
            if self._dialect is None:
                return PartialObject(values)
            return values | {UNKNOWN: b64encode(_unknown_fields(message)).decode()}

        return read

    def _field(self, field: Field) -> _Read | None:
        """Return the conversion of a field's value, or None if it needs none."""
        if is_map(field):
            key, value = (field.message_type.fields_by_name[name] for name in ("key", "value"))
            read_entry = self._single(value) or (lambda item, _: item)
            to_key = _boolean_key if key.type == FieldDescriptor.TYPE_BOOL else str
            return lambda entries, losses: {
                to_key(name): read_entry(entries[name], losses) for name in entries
            }
        read = self._single(field)
        if not field.is_repeated:
            return read
        if read is None:
            return lambda items, _: items[:]
        return lambda items, losses: [read(item, losses) for item in items[:]]

    def _single(self, field: Field) -> _Read | None:
        if field.message_type is not None:
            return self.read
        if field.enum_type is not None:
            members = field.enum_type.values_by_number
            names = {number: members[number].name for number in members}
            return lambda number, _: names.get(number, number)
        if self._dialect is None:
            is_float = field.type == FieldDescriptor.TYPE_FLOAT
            return (lambda number, _: Float32(number)) if is_float else None
        if field.type == FieldDescriptor.TYPE_BYTES:
            return lambda data, _: b64encode(data).decode()
        is_float = field.type in (FieldDescriptor.TYPE_FLOAT, FieldDescriptor.TYPE_DOUBLE)
        return (lambda number, _: json_float(number)) if is_float else None

    def _timestamp(self, read_fields: _Read, message: Any, losses: Losses) -> Json:  # noqa: ANN401 -- a Timestamp
        moment = _time_of(message.seconds, message.nanos)
        if self._dialect is None:
            return moment
        if isinstance(moment, OutOfRangeTime):
            return read_fields(message, losses)
        if self._dialect is JsonDialect.PRINTED and type(moment) is datetime:
            return moment
        if len(UnknownFieldSet(message)):
            return read_fields(message, losses)
        return f"{moment.isoformat()[:19]}{_fraction(message.nanos)}Z"

    def _dynamic_value(self, message: Message, losses: Losses) -> Json:
        kind = message.WhichOneof("kind")
        if kind is None:
            losses["a Value"] = "it has no kind, and is shown as null"
        if kind in (None, "null_value"):
            return None
        value = getattr(message, kind)
        if kind == "number_value" and self._dialect is not None and not isfinite(value):
            losses["a Value"] = "it is not finite, and is shown as a string"
            return json_float(value)
        return self.read(value, losses) if kind in ("struct_value", "list_value") else value

    def _unpacked(self, message: Any, losses: Losses) -> Json:  # noqa: ANN401 -- an Any
        """Unpack an `Any`; return None if its type is unknown or its content is malformed."""
        inner = message_named(message, message.type_url)
        if inner is None:
            return None
        try:
            inner.ParseFromString(message.value)
        except DecodeError:
            return None
        value = self.read(inner, losses)
        if isinstance(value, dict) and not special_name(inner.DESCRIPTOR):
            return type(value)({TYPE: message.type_url} | value)
        return {TYPE: message.type_url, "value": value}


def special_name(kind: MessageType) -> str:
    """Return the short name of a well-known type, or "" for other types."""
    name: str = kind.full_name
    return name.removeprefix(GOOGLE) if name.startswith(GOOGLE) else ""


def is_map(field: Field) -> bool:
    """Return whether a field is a map."""
    kind = field.message_type
    return kind is not None and bool(kind.GetOptions().map_entry)


def message_named(near: Message, url: str) -> Message | None:
    """Create an empty message of the type named by the type URL of an `Any`."""
    try:
        descriptor: Json = near.DESCRIPTOR.file.pool.FindMessageTypeByName(url.rpartition("/")[2])
    except KeyError:
        return None
    return GetMessageClass(descriptor)()


def _boolean_key(key: object) -> str:
    return "true" if key else "false"


def _time_of(seconds: int, nanos: int) -> datetime | OutOfRangeTime:
    if not 0 <= nanos < 10**9:
        return OutOfRangeTime(seconds)
    try:
        moment = _EPOCH + timedelta(0, seconds, nanos // 1000)
    except OverflowError:
        return OutOfRangeTime(seconds)
    return RoundedTime.combine(moment, moment.timetz()) if nanos % 1000 else moment


def _fraction(nanos: int) -> str:
    """Format a fraction of a second with 0, 3, 6 or 9 digits."""
    return f".{nanos:09}".removesuffix("000").removesuffix("000").removesuffix(".000")


def _duration_text(message: Any) -> str | None:  # noqa: ANN401 -- a Duration
    seconds, nanos = message.seconds, message.nanos
    if abs(seconds) > DURATION_S_MAX or abs(nanos) >= 10**9 or seconds * nanos < 0:
        return None
    if len(UnknownFieldSet(message)):
        return None
    return f"{'-' if seconds < 0 or nanos < 0 else ''}{abs(seconds)}{_fraction(abs(nanos))}s"


def _mapped_text(message: Message) -> str | None:
    """Return the string form of a well-known type, or None if it would not round-trip."""
    try:
        mapped: Json = json_format.MessageToDict(message)
        parsed = type(message)()
        json_format.ParseDict(mapped, parsed)
    except json_format.Error, ValueError, OverflowError:
        return None
    return str(mapped) if parsed == message else None


def _unknown_fields(message: Message) -> bytes:
    unknown = type(message)()
    unknown.CopyFrom(message)
    for field, _ in message.ListFields():
        if field.is_extension:
            unknown.ClearExtension(field)  # type: ignore[arg-type] # the stubs want a subclass
        else:
            unknown.ClearField(field.name)
    return unknown.SerializePartialToString()
