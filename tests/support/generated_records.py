"""Generates schemas, and records that differ from each other as little as possible.

Values come from small sets that look alike in some form, such as NaN and "NaN". The payloads do not
come from Tidings' encoders.
"""

import math
import struct
from itertools import count
from random import Random

from google.protobuf.message_factory import GetMessageClass

FLOATS = [0.0, -0.0, 1.0, 0.5, 4.1, 2.0**40, math.nan, math.inf, -math.inf]
STRINGS = ["", "A", "1", "1.0", "NaN", "null", "AA==", "1234", "1970-01-01", "{}"]
BYTES = [b"", b"\0", b"A", b"\xd7\x6d\xf8"]

# Avro ---------------------------------------------------------------------------------------------

_SCALARS = [
    *({"type": kind} for kind in ("boolean", "int", "long", "float", "double", "string", "bytes")),
    {"type": "int", "logicalType": "date"},
    {"type": "long", "logicalType": "timestamp-millis"},
    {"type": "long", "logicalType": "timestamp-nanos"},
    {"type": "long", "logicalType": "time-micros"},
    {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 1},
    {"type": "string", "logicalType": "uuid"},
    {"type": "enum", "symbols": ["A", "NaN"]},
    {"type": "fixed", "size": 1},
]


def avro_schema(rng: Random) -> object:
    numbers = count()

    def record(depth):
        names = rng.sample("ab", rng.choice([0, 1, 1, 1, 2]))
        fields = [{"name": name, "type": any_type(depth + 1)} for name in names]
        for field in fields:
            if field["type"] == {"type": "long"}:
                field["default"] = 1
        return {"type": "record", "name": f"R{next(numbers)}", "fields": fields}

    def member(depth):
        kind = rng.choice(["scalar"] * (3 + 4 * depth) + ["record", "record", "array", "map"])
        if kind == "scalar":
            scalar = rng.choice(_SCALARS)
            is_named = scalar["type"] in ("enum", "fixed")
            return scalar | {"name": f"N{next(numbers)}"} if is_named else scalar
        if kind == "record":
            return record(depth)
        return {"type": kind, "items" if kind == "array" else "values": any_type(depth + 1)}

    def any_type(depth):
        if rng.random() < 0.4:
            return member(depth)
        if rng.random() < 0.3:
            # Records with the same field, which may be optional in the second.
            kinds = [
                {"type": "long"},
                rng.choice([{"type": "long"}, [{"type": "null"}, {"type": "long"}]]),
            ]
            return [
                {
                    "type": "record",
                    "name": f"R{next(numbers)}",
                    "fields": [{"name": "a", "type": kind}],
                }
                for kind in kinds
            ]
        members = [{"type": "null"}] * rng.randrange(2) + [member(depth) for _ in range(3)]
        return [*{part.get("name", part["type"]): part for part in members}.values()]

    if rng.random() < 0.2:
        return [record(0), record(0)]
    return {"type": "record", "name": "Top", "fields": [{"name": "a", "type": any_type(0)}]}


def zigzag(number: int) -> bytes:
    rest, data = (number << 1) ^ (number >> 63), b""
    while rest > 127:
        rest, data = rest >> 7, data + bytes([rest & 127 | 128])
    return data + bytes([rest])


def _sized(data: bytes) -> bytes:
    return zigzag(len(data)) + data


def avro_payload(rng: Random, schema) -> bytes:
    """Return a payload in canonical form, so that different bytes are different values."""
    if isinstance(schema, list):
        index = rng.randrange(len(schema))
        return zigzag(index) + avro_payload(rng, schema[index])
    match schema["type"]:
        case "null":
            return b""
        case "boolean" | "enum" as kind:
            return bytes([rng.randrange(2) * (2 if kind == "enum" else 1)])
        case "int" | "long" as kind:
            return zigzag(rng.choice([0, 1, -1, 1234, 2**31 - 1 if kind == "int" else 2**62]))
        case "float" | "double" as kind:
            return struct.pack("<" + kind[0], rng.choice(FLOATS))
        case "string":
            return _sized(rng.choice(STRINGS).encode())
        case "bytes":
            return _sized(rng.choice([b"\0", b"\n"] if "scale" in schema else BYTES))
        case "fixed":
            return rng.choice([b"\0", b"A"])
        case "record":
            return b"".join(avro_payload(rng, field["type"]) for field in schema["fields"])
        case "array":
            return rng.choice([b"", b"\2" + avro_payload(rng, schema["items"])]) + b"\0"
        case _:
            entry = _sized(rng.choice([b"a", b"long", b"map"])) + avro_payload(
                rng, schema["values"]
            )
            return rng.choice([b"", b"\2" + entry]) + b"\0"


# Protobuf -----------------------------------------------------------------------------------------

_WELL_KNOWN = {"timestamp": "Timestamp", "duration": "Duration", "wrappers": "DoubleValue"}
_PROTO_TYPES = [
    *("int32", "uint64", "double", "float", "bool", "string", "bytes", "Kind", "Inner"),
    *("sint64", "fixed64", "sfixed32", "uint32"),
    *(f"google.protobuf.{name}" for name in _WELL_KNOWN.values()),
]


def protobuf_schema(rng: Random) -> str:
    def field(name, number):
        kind = rng.choice(_PROTO_TYPES)
        form = rng.choice(["{}", "{}", "optional {}", "repeated {}", "map<int32, {}>", "oneof"])
        if form == "oneof":
            return f"oneof {name}_kind {{ {kind} {name} = {number}; }}"
        return f"{form.format(kind)} {name} = {number};"

    bodies = [" ".join(map(field, rng.sample("ab", rng.randrange(3)), count(1))) for _ in range(2)]
    messages = [f"message M{n} {{ {rng.choice(bodies)} }}" for n in range(3)]
    imports = [f'import "google/protobuf/{name}.proto";' for name in _WELL_KNOWN]
    types = ["message Inner { int32 x = 1; }", "enum Kind { ZERO = 0; ONE = 1; }"]
    return "\n".join(['syntax = "proto3";', *imports, *messages, *types])


def protobuf_payload(rng: Random, message_type_of) -> bytes:
    """Return message indexes and a message. `message_type_of` maps the first to a descriptor."""
    indexes = rng.choice([b"\0", b"\2\2", b"\2\4"])
    message = GetMessageClass(message_type_of(indexes))()
    _fill(rng, message)
    return indexes + message.SerializeToString(deterministic=True)


def _fill(rng: Random, message) -> None:
    message.SetInParent()
    if rng.random() < 0.15:
        message.MergeFromString(rng.choice([b"\x78\1", b"\x78\2"]))  # an unknown field
    for field in message.DESCRIPTOR.fields:
        if rng.random() < 0.3:
            continue
        holder = getattr(message, field.name)
        if field.message_type and field.message_type.GetOptions().map_entry:
            entry = field.message_type.fields_by_name["value"]
            if entry.message_type:
                _fill(rng, holder[1])
            else:
                holder[1] = _proto_scalar(rng, entry)
        elif field.message_type:
            _fill(rng, holder.add() if field.is_repeated else holder)
        elif field.is_repeated:
            holder.append(_proto_scalar(rng, field))
        else:
            setattr(message, field.name, _proto_scalar(rng, field))


def _proto_scalar(rng: Random, field) -> object:
    choices = {
        field.TYPE_UINT64: [0, 1, 2**64 - 1],
        field.TYPE_FIXED64: [0, 1, 2**63],
        field.TYPE_INT64: [0, 1, -1, 2**40],
        field.TYPE_SINT64: [0, 1, -(2**63)],
        field.TYPE_DOUBLE: FLOATS,
        field.TYPE_FLOAT: FLOATS,
        field.TYPE_BOOL: [False, True],
        field.TYPE_STRING: STRINGS,
        field.TYPE_BYTES: BYTES,
    }
    return rng.choice(choices.get(field.type, [0, 1, 1000]))


# JSON Schema --------------------------------------------------------------------------------------

_JSON_VALUES = {
    "integer": ["1", "2", str(2**53 + 1), str(2**70)],
    "number": ["1", "2.5", "0.1", "0.1000000000000000000001", "1e400", "1e401", "NaN"],
    "string": ['"1"', '"NaN"', '"true"', '"\\ud800"', '"\\ud801"'],
    "boolean": ["true", "false"],
    "array": ["[]", "[1]", '["1"]'],
    "object": ["{}", '{"x":1}', '{"x":2,"x":1}'],
}


def json_schema(rng: Random) -> object:
    properties = {name: {"type": rng.choice([*_JSON_VALUES]), "default": 1} for name in "ab"}
    return {"type": "object", "title": f"T{rng.randrange(10**6)}", "properties": properties}


def json_payload(rng: Random, schema) -> bytes:
    """Return an object that may violate its schema. It has no nulls, which equal missing fields."""
    members = [
        f'"{name}":{rng.choice(_JSON_VALUES[kind])}'
        for name in rng.choice(["", "a", "a", "b", "b", "ab", "c"])
        for declared in [schema["properties"].get(name, {"type": "number"})["type"]]
        for kind in [declared if rng.random() < 0.9 else rng.choice([*_JSON_VALUES])]
    ]
    return f"{{{','.join(members)}}}".encode()
