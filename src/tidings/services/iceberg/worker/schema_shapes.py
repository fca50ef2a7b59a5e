"""The types that registered schemas give to a table.

Whole numbers are longs and others doubles, so that a later version may have the wider type. What
Iceberg lacks is text: times of day, unions of several types, and types that contain themselves,
which become JSON.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from tidings.services.iceberg.worker.shapes import (
    BINARY,
    BOOLEAN,
    DOUBLE,
    FIELDS_MAX,
    LONG,
    STRING,
    Leaf,
    List,
    Map,
    Misfit,
    Shape,
    Struct,
    decimal,
)

if TYPE_CHECKING:
    from google.protobuf.descriptor import Descriptor, FieldDescriptor

    from tidings.data.schemas.avro_types import AvroType

DECIMAL_DIGITS_MAX = 38

_DATE, _TIMESTAMP, _TIMESTAMPTZ = Leaf("date"), Leaf("timestamp"), Leaf("timestamptz")

_AVRO: Mapping[str, Shape | None] = {
    "null": None,
    "boolean": BOOLEAN,
    "int": LONG,
    "long": LONG,
    "float": DOUBLE,
    "double": DOUBLE,
    "bytes": BINARY,
    "string": STRING,
    "enum": STRING,
}

_AVRO_LOGICAL: Mapping[str, Shape] = {
    "date": _DATE,
    "time-millis": STRING,
    "time-micros": STRING,
    "timestamp-millis": _TIMESTAMPTZ,
    "timestamp-micros": _TIMESTAMPTZ,
    "local-timestamp-millis": _TIMESTAMP,
    "local-timestamp-micros": _TIMESTAMP,
    "uuid": STRING,
}

_GOOGLE = "google.protobuf."

_WRAPPERS = ("Double", "Float", "Int64", "UInt64", "Int32", "UInt32", "Bool", "String", "Bytes")


class Room:
    """How many more fields a column may get from a schema.

    A few types that each have the next one twice are billions of fields.
    """

    def __init__(self) -> None:
        self._left = FIELDS_MAX

    def take(self, count: int) -> None:
        """Take room for fields.

        Raises:
            Misfit: There is not so much.
        """
        self._left -= count
        if self._left < 0:
            raise Misfit


def avro_shape(schema: "AvroType", room: Room, around: tuple[int, ...] = ()) -> Shape | None:
    """Return the type of values that an Avro schema writes; `around` are the types it is in.

    Raises:
        Misfit: It has too many fields.
    """
    around_all = (*around, id(schema))
    match schema.kind:
        case "union":
            kinds = [part for part in schema.parts if part.kind != "null"]
            return avro_shape(kinds[0], room, around_all) if len(kinds) == 1 else STRING
        case "record" if id(schema) in around:
            return STRING
        case "record":
            room.take(len(schema.fields))
            pairs = zip(schema.fields, schema.parts, strict=True)
            return Struct({field.name: avro_shape(part, room, around_all) for field, part in pairs})
        case "array":
            return List(avro_shape(schema.parts[0], room, around_all))
        case "map":
            return Map(avro_shape(schema.parts[0], room, around_all))
        case "fixed" if schema.logical != "decimal":
            return BINARY
        case _ if schema.logical == "decimal":
            digits = schema.attributes["precision"]
            scale = schema.attributes.get("scale", 0)
            return decimal(digits, scale) if digits <= DECIMAL_DIGITS_MAX else STRING
        case _:
            return _AVRO_LOGICAL.get(schema.logical, _AVRO.get(schema.kind))


def protobuf_shape(message: "Descriptor", room: Room, around: tuple[str, ...] = ()) -> Shape:
    """Return the type of a Protobuf message; `around` are the messages that it is in.

    Raises:
        Misfit: It has too many fields.
    """
    name = message.full_name
    if name.startswith(_GOOGLE):
        special = name.removeprefix(_GOOGLE)
        if special.removesuffix("Value") in _WRAPPERS:
            return _protobuf_leaf(message.fields[0])
        return _TIMESTAMPTZ if special == "Timestamp" else STRING
    if name in around:
        return STRING
    room.take(len(message.fields))
    around = (*around, name)
    return Struct({field.name: _protobuf_field(field, room, around) for field in message.fields})


def _protobuf_field(field: "FieldDescriptor", room: Room, around: tuple[str, ...]) -> Shape:
    kind = field.message_type
    if kind is not None and kind.GetOptions().map_entry:
        return Map(_protobuf_one(kind.fields_by_name["value"], room, around))
    one = _protobuf_one(field, room, around)
    return List(one) if field.is_repeated else one


def _protobuf_one(field: "FieldDescriptor", room: Room, around: tuple[str, ...]) -> Shape:
    kind = field.message_type
    return _protobuf_leaf(field) if kind is None else protobuf_shape(kind, room, around)


def _protobuf_leaf(field: "FieldDescriptor") -> Shape:
    match field.cpp_type:
        case field.CPPTYPE_DOUBLE | field.CPPTYPE_FLOAT:
            return DOUBLE
        case field.CPPTYPE_BOOL:
            return BOOLEAN
        case field.CPPTYPE_ENUM:
            return STRING
        case field.CPPTYPE_STRING:
            return BINARY if field.type == field.TYPE_BYTES else STRING
        case _:
            return LONG


def json_shape(schema: Any) -> Shape | None:  # noqa: ANN401 -- any JSON
    """Return the type of values that a JSON Schema allows; None where the values must tell it."""
    if not isinstance(schema, dict):
        return None
    kinds = schema.get("type")
    known = [kind for kind in kinds if kind != "null"] if isinstance(kinds, list) else [kinds]
    match known:
        case ["object"] if isinstance(fields := schema.get("properties"), dict):
            return Struct({str(name): json_shape(each) for name, each in fields.items()})
        case ["array"]:
            return List(json_shape(schema.get("items")))
        case ["integer"]:
            return LONG
        case ["number"]:
            return DOUBLE
        case ["string"]:
            return STRING
        case ["boolean"]:
            return BOOLEAN
        case _:
            return None


def joined(shapes: Iterable[Shape | None]) -> Shape | None:
    """Return the type that a column has after schemas with these types, one after the other.

    Raises:
        Misfit: Iceberg cannot change one into the next.
    """
    found: Shape | None = None
    for shape in shapes:
        found = _join(found, shape)
    return found


def _join(one: Shape | None, other: Shape | None) -> Shape | None:
    if one is None or other is None or one == other:
        return one or other
    match one, other:
        case Struct(fields), Struct(others):
            both = {
                name: _join(fields.get(name), others.get(name)) for name in {**fields, **others}
            }
            if "" in both or len({name.casefold() for name in both}) < len(both):
                raise Misfit
            return Struct(both)
        case List(item), List(another):
            return List(_join(item, another))
        case Map(value), Map(another):
            return Map(_join(value, another))
        case _:
            raise Misfit
