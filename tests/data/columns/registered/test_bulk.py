"""The bulk reader gives the rows of the decoder for single records, which it rarely needs.

`TIDINGS_SCHEMAS` sets the number of generated schemas for each format.
"""

import json
import os
from collections import Counter
from random import Random

import pytest

from tests.support import generated_records as generated
from tests.support.forms import needs_compiled
from tests.support.realistic_records import MONEY, TOPICS, record
from tests.support.schema_catalogs import batch_of, catalog_of, converted, framed
from tests.support.sweeps import sample
from tidings.data.columns.column import Column, ColumnPurpose
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.columns.types import hints_for
from tidings.data.schemas.decoding import Decoder
from tidings.data.schemas.lookup import Origin

pytestmark = [
    pytest.mark.extended,
    needs_compiled,
]

SCHEMAS = int(os.environ.get("TIDINGS_SCHEMAS", sample("8", sweep="20")))

HINTS = [
    *("long", "float", "double", "string", "boolean", "decimal(12,1)", "decimal(3,0)"),
    *("date(ms)", "date(days)", "time(ms)", "timestamp(ns)", "timestamptz(s)", "timestamptz"),
    *("list<string>", "map<double>"),
]


@pytest.fixture
def decoded(monkeypatch):
    """Count the records that are decoded one at a time."""
    counts, decode_one = Counter(), Column.decode_one

    def counting(self, *record):
        counts[self.name] += 1
        return decode_one(self, *record)

    monkeypatch.setattr(Column, "decode_one", counting)
    return counts


def damaged(rng: Random, payload: bytes) -> bytes:
    at = rng.randrange(len(payload) + 1)
    byte = bytes([rng.choice([0, 1, 2, 3, 8, 10, 0x7F, 0x80, 0xED, 0xFF])])
    return rng.choice(
        [payload[:at], payload[:at] + byte + payload[at + 1 :], payload + payload[1:], byte * 11]
    )


def comparable(cell):
    """Spell out NaN, and ignore the order of a map, which Protobuf's library does not keep."""
    match cell:
        case dict():
            return {name: comparable(item) for name, item in cell.items()}
        case [tuple(), *_]:
            return {key: comparable(item) for key, item in cell}
        case list():
            return [*map(comparable, cell)]
        case _:
            return repr(cell)


def assert_same_rows(schemas, values, purpose, hints, decoded) -> int:
    """Compare both ways to convert, and return how many records the bulk reader left over."""
    batch = batch_of(values)
    column = Column(Origin("t", "value"), schemas, purpose, hints)
    column.sample(batch["value"], batch["headers"])
    result = None
    while result is None:
        decoded.clear()
        result = column.convert(batch["value"], batch["headers"])
    left_over = decoded["value"]
    expected = column.fit(column.decode(batch["value"], batch["headers"]))
    result.array.validate(full=True)
    rows = zip(values, result.array.to_pylist(), result.misfits.to_pylist(), strict=True)
    for row, (value, cell, is_misfit) in enumerate(rows):
        wanted = comparable(expected.array[row].as_py()), expected.misfits[row].as_py()
        assert (comparable(cell), is_misfit) == wanted, (value, column.type, hints)
    return left_over


@pytest.mark.parametrize("schema_type", ["AVRO", "PROTOBUF"])
def test_generated_records_convert_as_they_do_alone(schema_type, decoded):
    rng = Random(schema_type)
    generate = generated.avro_schema if schema_type == "AVRO" else generated.protobuf_schema
    left_over = total = 0
    for _ in range(SCHEMAS):
        schema = generate(rng)
        catalog = catalog_of(schema)
        schemas = Schemas(lambda: catalog)  # noqa: B023
        if schema_type == "AVRO":
            payloads = [generated.avro_payload(rng, schema) for _ in range(20)]
        else:
            parsed = schemas.decoder.parsed(catalog.version("t-value", 1))
            payloads = [generated.protobuf_payload(rng, parsed.message_type) for _ in range(20)]
        intact = [*map(framed, payloads)]
        left_over += assert_same_rows(schemas, intact, rng.choice([*ColumnPurpose]), [], decoded)
        total += len(intact)
        mixed = [*intact, None, *(framed(damaged(rng, payload)) for payload in payloads)]
        rng.shuffle(mixed)
        for hint in "", f"value.a:{rng.choice(HINTS)}", 'value."@type":string':
            purpose = rng.choice([*ColumnPurpose])
            assert_same_rows(schemas, mixed, purpose, hints_for("value", hint), decoded)
    assert left_over < 0.8 * total, "many of these records are unusual on purpose, but not all"


@pytest.mark.parametrize("name", [name for name, topic in TOPICS.items() if topic.schema])
def test_realistic_records_need_no_python_for_each_record(name, decoded):
    topic, rng = TOPICS[name], Random(name)
    catalog = catalog_of(json.loads(topic.schema) if topic.schema_type == "AVRO" else topic.schema)
    schemas, payloads = Schemas(lambda: catalog), [*topic.payloads(30)]
    values = [*map(framed, payloads)]
    for purpose, hints in zip(ColumnPurpose, ["", "value:connect", ""], strict=True):
        assert assert_same_rows(schemas, values, purpose, hints_for("value", hints), decoded) == 0
    values += [framed(damaged(rng, payload)) for payload in payloads * 5]
    assert_same_rows(schemas, values, ColumnPurpose.QUERY, [], decoded)


WELL_KNOWN = """syntax = "proto3";
import "google/protobuf/any.proto"; import "google/protobuf/duration.proto";
import "google/protobuf/empty.proto"; import "google/protobuf/field_mask.proto";
import "google/protobuf/struct.proto"; import "google/protobuf/timestamp.proto";
message M {
  google.protobuf.Any any = 1; repeated google.protobuf.Duration took = 2;
  google.protobuf.Empty empty = 3; google.protobuf.FieldMask mask = 4;
  google.protobuf.Struct extra = 5; google.protobuf.Timestamp at = 6; M next = 7;
}"""


def test_open_field_costs_only_itself(decoded):
    catalog = catalog_of(WELL_KNOWN)
    durations = ["0s", "1000s", "-0.500s", "1.000001s", "-7.000000001s", "100.100s"]
    documents = [
        {"took": durations, "empty": {}, "mask": "a,b", "extra": {"n": 1.5, "tags": ["a"]}},
        {
            "any": {"@type": "type.googleapis.com/M", "mask": "c"},
            "next": {"next": {"took": ["1s"]}},
        },
        {"at": "1969-12-31T23:59:59.000000001Z", "extra": {"n": "one"}},
    ]
    values = [Decoder(catalog).encode("t-value", 1, json.dumps(value)) for value in documents]
    schemas = Schemas(lambda: catalog)
    for purpose in ColumnPurpose:
        assert assert_same_rows(schemas, values, purpose, [], decoded) == 0
    rows = converted(schemas, batch_of(values), ColumnPurpose.QUERY)
    assert rows["value"][0]["took"].as_py() == durations


def test_many_schemas_message_types_and_schema_headers_are_read_in_bulk(decoded):
    versions = [record("R", **{f"f{number}": "long"}) for number in range(30)]
    catalog = catalog_of(*versions, 'syntax = "proto3"; message A {} message B { int32 b = 1; }')
    schemas = Schemas(lambda: catalog)
    values = [framed(b"\2", number) for number in range(1, 31)] + [framed(b"\2\2\x08\1", 31)]
    assert assert_same_rows(schemas, values * 2, ColumnPurpose.QUERY, [], decoded) == 0
    decoded.clear()
    batch = batch_of([b"\x08\7"], [("trace", b"1"), ("__value_schema_id", framed(b"\2\2", 31))])
    assert converted(schemas, batch, ColumnPurpose.QUERY)["value"].to_pylist() == [{"b": 7}]
    assert not decoded


@pytest.mark.parametrize(
    ("schema", "payloads"),
    [
        # A key twice, negative block counts, and a count that no record can hold.
        ({"type": "map", "values": "int"}, [b"\4\2a\2\2a\4\0", b"\1\6\2a\2\2\2b\4\0"]),
        ({"type": "array", "items": "null"}, [b"\6\0", b"\xfe\xff\xff\xff\x0f\0"]),
        # Overlong and surrogate UTF-8, and one beyond U+10FFFF.
        (
            "string",
            [b"\4\xc0\x80", b"\6\xed\xa0\x80", b"\x08\xf4\x90\x80\x80", b"\x08\xf0\x9f\x98\x80"],
        ),
        ("long", [b"\xff" * 9 + b"\1", b"\xff" * 9 + b"\2"]),
        (MONEY, [b"\0", b"\x22" + b"\xff" * 17, b"\x22\0" + b"\xff" * 16, b"\x0c\x7f" + b"\0" * 5]),
        (["null", "R"], [b"\2" * 50 + b"\0", b"\2" * 5000 + b"\0"]),
    ],
)
def test_unusual_avro_encodings(schema, payloads, decoded):
    catalog = catalog_of(record("R", a=schema))
    values = [*map(framed, payloads)]
    assert_same_rows(Schemas(lambda: catalog), values, ColumnPurpose.QUERY, [], decoded)


def test_unusual_protobuf_encodings(decoded):
    catalog = catalog_of(
        'syntax = "proto2"; message M { optional int32 a = 1; repeated sint32 b = 2; '
        "oneof o { bool c = 3; M d = 4; } map<bool, M> e = 5; optional E f = 6; "
        "optional group G = 7 { optional int32 h = 1; } enum E { X = 1; } }"
    )
    schemas = Schemas(lambda: catalog)
    usual = [b"\x10\1\x08\1\x12\2\2\3\x10\4", b"\x08" + b"\xff" * 9 + b"\1", b"\x2a\2\x12\0"]
    unusual = [
        *(b"\x08\1\x08\2", b"\x18\1\x22\0", b"\x18\2", b"\x08\x80\x80\x80\x80\x10", b"\x0a\0"),
        *(b"\x2a\2\x12\0" * 2, b"\x2a\0", b"\x30\5", b"\x3b\x08\1\x3c", b"\x22\0\x22\2\x08\1"),
    ]
    for payloads in usual, usual + unusual:
        values = [framed(b"\0" + payload) for payload in payloads]
        left_over = assert_same_rows(schemas, values, ColumnPurpose.QUERY, [], decoded)
        assert left_over <= len(payloads) - len(usual)


def test_unknown_fields_and_wide_oneofs_are_read_in_bulk(decoded):
    members = " ".join(f"Event e{number} = {number};" for number in range(1, 81))
    catalog = catalog_of(
        f'syntax = "proto3"; message M {{ oneof o {{ {members} }} }} message Event {{ '
        "optional int32 a = 1; optional string b = 2; repeated bool c = 3; optional bool d = 4; }"
    )
    schemas = Schemas(lambda: catalog)
    usual = [b"", b"\x0a\2\x08\7", b"\x0a\3\x12\1x", b"\x82\5\4\x18\1\x20\1", b"\x12\2\x78\1"]
    usual += [b"\xf8\x7f\1", b"\xf9\x7f12345678", b"\xfa\x7f\1x\x0a\0", b"\xfd\x7f1234"]
    # The number 0, one beyond the largest, a group, no such wire type, and too few bytes.
    unusual = [b"\0\1", b"\x80\x80\x80\x80\x10\1", b"\xfb\x7f\xfc\x7f", b"\xfe\x7f", b"\xfa\x7f\2x"]
    values = [framed(b"\0" + payload) for payload in usual + unusual]
    assert assert_same_rows(schemas, values, ColumnPurpose.QUERY, [], decoded) == len(unusual)
