"""Values that registered schemas wrote: read together, each is what it is when it is read alone."""

import io
import json
import random
from collections.abc import Callable
from typing import Any

import fastavro
import pyarrow as pa
import pyarrow.compute as pc
import pytest

from tidings.data.columns.batches import HEADERS
from tidings.data.columns.contents import Contents
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import Decoder
from tidings.data.schemas.topic_records import SCHEMA, Key, SchemaVersion
from tidings.data.sql.registered import columns
from tidings.data.sql.registered.columns import Registered, RegisteredContents

ITEM = {
    "type": "record",
    "name": "Item",
    "fields": [
        {"name": "sku", "type": "string"},
        {"name": "tags", "type": {"type": "array", "items": ["null", "long"]}},
    ],
}
ORDER = {
    "type": "record",
    "name": "Order",
    "fields": [
        {"name": "id", "type": "long"},
        {"name": "small", "type": "int"},
        {"name": "paid", "type": "boolean"},
        {"name": "ratio", "type": "float"},
        {"name": "total", "type": ["null", "double"]},
        {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}},
        {"name": "hash", "type": {"type": "fixed", "name": "Hash", "size": 3}},
        {"name": "data", "type": ["bytes", "null"]},
        {"name": "day", "type": {"type": "int", "logicalType": "date"}},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "local", "type": {"type": "long", "logicalType": "local-timestamp-micros"}},
        {"name": "hour", "type": {"type": "int", "logicalType": "time-millis"}},
        {"name": "items", "type": {"type": "array", "items": ITEM}},
        {"name": "last", "type": ["null", "Item"]},
    ],
}

PROTO = """
syntax = "proto3";
import "google/protobuf/timestamp.proto";
enum State { NEW = 0; PAID = 3; }
message Other { int32 x = 1; }
message Order {
  sint64 id = 9;
  int32 small = 1;
  uint32 count = 2;
  bool paid = 3;
  float ratio = 4;
  optional double total = 5;
  State state = 6;
  bytes data = 7;
  string name = 8;
  fixed64 big = 10;
  google.protobuf.Timestamp at = 11;
  repeated int64 numbers = 12;
  repeated Item items = 13;
  Item last = 14;
  oneof way { string street = 15; sfixed32 box = 16; }
}
message Item { string sku = 1; repeated string tags = 2; }
"""


def avro(rng: random.Random) -> bytes:
    def text() -> str:
        return "".join(rng.choices("aü漢\n", k=rng.randrange(4)))

    def item() -> dict[str, Any]:
        tags = [rng.choice([None, rng.getrandbits(40)]) for _ in range(rng.randrange(3))]
        return {"sku": text(), "tags": tags}

    value = {
        "id": rng.choice([0, -1, 2**63 - 1, -(2**63), rng.getrandbits(20)]),
        "small": rng.randrange(-300, 300),
        "paid": rng.random() < 0.5,
        "ratio": rng.randrange(9) / 4,
        "total": rng.choice([None, rng.random()]),
        "state": rng.choice(["NEW", "PAID"]),
        "hash": rng.randbytes(3),
        "data": rng.choice([None, rng.randbytes(rng.randrange(4))]),
        "day": rng.randrange(-9999, 9999),
        "at": rng.getrandbits(41),
        "local": rng.getrandbits(50),
        "hour": rng.randrange(86_400_000),
        "items": [item() for _ in range(rng.randrange(4))],
        "last": rng.choice([None, item()]),
    }
    # What comes after a number that Python's times lack stays the same.
    value["at"] = 2**60 if rng.random() < 0.02 else value["at"]
    out = io.BytesIO()
    fastavro.schemaless_writer(out, PARSED, value)
    return out.getvalue()


PARSED = fastavro.parse_schema(
    json.loads(json.dumps(ORDER).replace('"logicalType"', '"as"'))  # numbers, as they are written
)


def protobuf(rng: random.Random) -> bytes:
    if rng.random() < 0.02:
        return b"\0\x08\5"  # the message Other
    value = {
        "id": rng.randrange(-(2**62), 2**62),
        "small": rng.choice([0, -1, 5]),
        "count": rng.getrandbits(32),
        "paid": rng.random() < 0.5,
        "ratio": rng.randrange(3) / 4,
        "total": rng.choice([None, 0.0, 2.5]),
        "state": rng.choice(["NEW", "PAID"]),
        "data": rng.choice(["", "AAE="]),
        "name": rng.choice(["", "ü" * rng.randrange(200)]),
        "big": rng.getrandbits(40),
        "at": rng.choice([None, "1999-12-31T23:59:59.000001Z"]),
        "numbers": [rng.randrange(-5, 500) for _ in range(rng.randrange(4))],
        "items": [{"sku": str(n), "tags": ["a"] * n} for n in range(rng.randrange(3))],
        "last": rng.choice([None, {"sku": "x"}]),
        rng.choice(["street", "box"]): 7,
    }
    value = {name: each for name, each in value.items() if each is not None}
    if "street" in value:
        value["street"] = "7"
    return SCHEMAS.encode("order-value", 2, json.dumps(value), b"\0\0\0\0\2\2\2")[5:]


def catalog() -> Catalog:
    schemas = [
        SchemaVersion("order-value", 1, 1, json.dumps(ORDER)),
        SchemaVersion("order-value", 2, 2, PROTO, "PROTOBUF"),
        SchemaVersion("order-value", 3, 3, "{}", "JSON"),
    ]
    found = Catalog()
    for record in found.records(
        {Key(SCHEMA, each.subject, each.version): each for each in schemas}
    ):
        found.apply(*record)
    return found


SCHEMAS = Decoder(catalog())


def in_json(rng: random.Random) -> bytes:
    return json.dumps({"id": rng.randrange(99), "to": {"city": "Ulm"}}).encode()


@pytest.mark.parametrize(("schema_id", "write"), [(1, avro), (2, protobuf), (3, in_json)])
def test_values_read_together_are_what_each_is_alone(
    schema_id: int, write: Callable[[random.Random], bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(columns, "ALONE_MIN", 4)
    rng = random.Random(schema_id)
    values = [bytes([0, 0, 0, 0, schema_id]) + write(rng) for _ in range(120)]
    for place in (7, 50, 51):
        values[place] = values[place][:-1]  # cut off
    data = pa.array([*values, None, b"\0\0\0\0\x63?", b"\0"], pa.binary())
    headers = pa.array([[]] * len(data), HEADERS)

    registered = Registered(catalog())
    alone = Contents("value", registered.decode)
    together = RegisteredContents("value", lambda: registered)
    together.learn(data[:7], headers[:7])
    assert pa.types.is_struct(together.kind)
    alone.kind = together.kind = together.column(data, headers).seen
    quick = together.column(data, headers)
    slow = alone.column(data, headers)
    assert quick.fits.to_pylist() == slow.fits.to_pylist()
    assert quick.values.to_pylist() == slow.values.to_pylist()
    assert pc.sum(quick.fits).as_py() > 110


def test_numbers_have_no_place_among_texts_without_a_schema() -> None:
    """A topic whose first keys a schema wrote as numbers, and later ones nobody did."""
    schema = SchemaVersion("order-key", 1, 1, '"long"')
    known = Catalog()
    for record in known.records({Key(SCHEMA, "order-key", 1): schema}):
        known.apply(*record)
    contents = RegisteredContents("key", lambda: Registered(known))
    data = pa.array([b"\0\0\0\0\1\6", b"ada"], pa.binary())
    headers = pa.array([[], []], HEADERS)
    contents.learn(data[:1], headers[:1])
    found = contents.column(data[:1], headers[:1])
    assert found.values.to_pylist() == [3]
    found = contents.column(data[1:], headers[1:])
    assert (found.values.to_pylist(), found.fits.to_pylist()) == ([None], [False])
    assert found.values.type == pa.int64()
