"""The encoder accepts whatever the decoder prints, and writes the same Protobuf message.

Every type appears in every position, with strings that look like other JSON. For Avro and JSON
Schema, see `test_views_agree`. `TIDINGS_SCHEMAS` sets the number of messages for each syntax.
"""

import os
from random import Random

import pytest
from google.protobuf.message_factory import GetMessageClass

from tests.support.generated_records import BYTES, FLOATS, STRINGS
from tidings.data.schemas.parsed_schema import JsonDialect, SchemaSource
from tidings.data.schemas.protobuf.schema import parse_all

MESSAGES = int(os.environ.get("TIDINGS_SCHEMAS", "400"))

KEYS = ["string", "bool", "int32", "uint32", "sint64", "fixed64"]
WELL_KNOWN = ["Any", "Duration", "Empty", "FieldMask", "Struct", "Value", "Timestamp"]
WELL_KNOWN += [
    f"{name}Value" for name in ("List", "Null", "String", "Bytes", "Float", "Bool", "UInt64")
]
TYPES = [
    *(*KEYS, "float", "double", "bytes", "Kind", "M", "Names"),
    *("google.type.Date", "confluent.type.Decimal"),
    *(f"google.protobuf.{name}" for name in WELL_KNOWN),
]
FILES = ["any", "duration", "empty", "field_mask", "struct", "timestamp", "wrappers"]
WORDS = [*STRINGS, "true", "false", "@type", "@unknown", "[x]", "a_b", "aB", "x/M", "é\0\n"]


def schema_text(syntax):
    forms = ["optional {} {};", "repeated {} {};", "map<string, {}> {};"]
    fields = [(form, kind) for form in forms for kind in TYPES]
    fields += [("map<{}, bool> {};", kind) for kind in KEYS]
    body = [form.format(kind, f"f{n} = {n}") for n, (form, kind) in enumerate(fields, 1)]
    members = [f"{kind} f{n} = {n};" for n, kind in enumerate(TYPES, 200)]
    files = [
        *(f"google/protobuf/{name}" for name in FILES),
        "google/type/date",
        "confluent/type/decimal",
    ]
    imports = " ".join(f'import "{name}.proto";' for name in files)
    extensions = "extensions 300 to 301; extend M { optional M e = 300; repeated bytes r = 301; }"
    return f"""syntax = "{syntax}"; {imports}
        message M {{ {" ".join(body)} oneof o {{ {" ".join(members)} }}
            {extensions if syntax == "proto2" else ""} }}
        message Names {{ optional int32 from = 1; optional int32 Value = 2; optional M value = 3; }}
        enum Kind {{ null = 0; NaN = 1; }}"""


def scalar(rng, field):
    choices = {
        field.CPPTYPE_STRING: BYTES if field.type == field.TYPE_BYTES else WORDS,
        field.CPPTYPE_BOOL: [False, True],
        field.CPPTYPE_ENUM: [*field.enum_type.values_by_number] if field.enum_type else [],
        field.CPPTYPE_INT32: [0, 1, -1, 1000, 2**31 - 1],
        field.CPPTYPE_INT64: [0, 1, -1, -62_000_000_000, -(2**63)],
        field.CPPTYPE_UINT32: [0, 2**32 - 1],
        field.CPPTYPE_UINT64: [0, 2**64 - 1],
    }
    return rng.choice(choices.get(field.cpp_type, [*FLOATS, 3.4028234663852886e38, 1e-45]))


def fill(rng, message):
    message.SetInParent()
    kind = message.DESCRIPTOR
    if kind.name == "Any" and rng.random() < 0.7:
        name = rng.choice([name for name in TYPES[10:] if "Null" not in name])
        fill(rng, inner := GetMessageClass(kind.file.pool.FindMessageTypeByName(name))())
        message.type_url, message.value = f"x/{name}", inner.SerializeToString(deterministic=True)
        return
    if rng.random() < 0.03:
        message.MergeFromString(b"\xf8\x7f\1")  # an unknown field
    for field in rng.choices(
        [*kind.fields, *kind.extensions], k=rng.randint(0, 3) * bool(kind.fields)
    ):
        holder = message.Extensions[field] if field.is_extension else getattr(message, field.name)
        if field.message_type and field.message_type.GetOptions().map_entry:
            key, value = field.message_type.fields
            if value.message_type:
                fill(rng, holder[scalar(rng, key)])
            else:
                holder[scalar(rng, key)] = scalar(rng, value)
        elif field.message_type:
            fill(rng, holder.add() if field.is_repeated else holder)
        elif field.is_repeated:
            holder.append(scalar(rng, field))
        else:
            setattr(message, field.name, scalar(rng, field))


@pytest.mark.parametrize("syntax", ["proto2", "proto3"])
def test_printed_message_is_encoded_as_it_was(syntax):
    (schema,), rng, exact_count = parse_all([SchemaSource(schema_text(syntax))]), Random(syntax), 0
    for _ in range(MESSAGES):
        fill(rng, message := GetMessageClass(schema.message_type(b"\0"))())
        payload, losses, changes = b"\0" + message.SerializeToString(deterministic=True), {}, {}
        again = schema.encode(schema.to_json(payload, JsonDialect.PRINTED, losses), None, changes)
        assert losses or (again, changes) == (payload, {}), str(message)
        exact_count += not losses
    assert exact_count > 0.8 * MESSAGES
