"""Table column types derived from registered schemas."""

import io
import json
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import fastavro
import pytest

from tests.support.iceberg.in_memory_table import InMemoryTable
from tidings.data.columns.registered import parts
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.topic_records import SCHEMA, RecordKey, SchemaVersion

MOMENT = datetime(2026, 12, 24, 18, 0, tzinfo=UTC)


def register(table: InMemoryTable, *schemas: tuple[str, str]) -> None:
    """Register schemas with the ids 1, 2 and so on."""
    changes = {
        RecordKey(SCHEMA, "orders-value", number): SchemaVersion(
            "orders-value", number, number, text, kind
        )
        for number, (kind, text) in enumerate(schemas, start=1)
    }
    for record in Catalog().records(changes):
        table.catalog.apply(*record)


def framed(schema_id: int, payload: bytes) -> bytes:
    return b"\0" + schema_id.to_bytes(4, "big") + payload


def avro_schema(*fields: tuple[str, Any]) -> str:
    definitions = [{"name": name, "type": kind} for name, kind in fields]
    return json.dumps({"type": "record", "name": "Order", "fields": definitions})


def encode_avro(text: str, value: object) -> bytes:
    stream = io.BytesIO()
    fastavro.schemaless_writer(stream, fastavro.parse_schema(json.loads(text)), value)
    return stream.getvalue()


@pytest.fixture
def table() -> InMemoryTable:
    return InMemoryTable()


def test_avro_schema_determines_column_types(table: InMemoryTable) -> None:
    text = avro_schema(
        ("id", "int"),
        ("at", {"type": "long", "logicalType": "timestamp-millis"}),
        ("day", ["null", {"type": "int", "logicalType": "date"}]),
        ("price", {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}),
        ("tags", {"type": "map", "values": "long"}),
        ("either", ["string", "long"]),
    )
    register(table, ("AVRO", text))
    value = {"id": 7, "at": MOMENT, "day": date(2026, 12, 24), "price": Decimal("9.50")}
    value |= {"tags": {"a": 1}, "either": 5}
    table.append([framed(1, encode_avro(text, value)), None, framed(9, b"")])
    expected = {**value, "tags": [("a", 1)], "either": "5"}
    assert table.column("value") == [expected, None, None]
    assert table.column("raw") == [None, None, framed(9, b"")]


def test_new_schema_version_adds_fields_and_widens_them(table: InMemoryTable) -> None:
    texts = [
        avro_schema(("id", "int")),
        avro_schema(("id", "long"), ("name", "string")),
        avro_schema(("id", "string")),
    ]
    register(table, *(("AVRO", text) for text in texts))
    originals = [{"id": 1}, {"id": 2**40, "name": "b"}, {"id": "c"}]
    values = [
        framed(number, encode_avro(text, value))
        for number, (text, value) in enumerate(zip(texts, originals, strict=True), start=1)
    ]
    for value in values:
        table.append([value])
    assert table.column("value") == [
        {"id": "1", "name": None},
        {"id": str(2**40), "name": "b"},
        {"id": "c", "name": None},
    ]
    assert table.column("raw") == [None] * 3


@pytest.mark.parametrize("is_same_commit", [True, False])
def test_value_that_no_schema_allows_leaves_a_declared_type(is_same_commit: bool) -> None:
    table = InMemoryTable()
    properties = {"id": {"type": "integer"}, "more": {"type": "object"}}
    register(table, ("JSON", json.dumps({"type": "object", "properties": properties})))
    valid = framed(1, b'{"id": 1, "more": {"n": 1}, "open": 1}')
    table.append([valid])
    table.append([b'{"id": "stray"}', *[valid] * is_same_commit])
    table.append([framed(1, b'{"id": "invalid", "more": {"n": "x"}, "open": "y"}')])
    first, stray, *_, last = table.column("value")
    assert (first, stray["id"]) == ({"id": 1, "more": {"n": "1"}, "open": "1"}, None)
    assert last == {"id": None, "more": {"n": "x"}, "open": "y"}


def test_decimal_gets_more_precision_without_a_widening(table: InMemoryTable) -> None:
    prices = [(3, 2, "1.50"), (20, 2, "123456789012345678.90"), (9, 3, "0.250")]
    decimal = {"type": "bytes", "logicalType": "decimal"}
    texts = [avro_schema(("price", decimal | {"precision": p, "scale": s})) for p, s, _ in prices]
    register(table, *(("AVRO", text) for text in texts))
    for number, (text, (_, _, price)) in enumerate(zip(texts, prices, strict=True), 1):
        table.append([framed(number, encode_avro(text, {"price": Decimal(price)}))])
    assert [snapshot.summary.operation.value for snapshot in table.opened().snapshots()] == [
        "append"
    ] * 3
    assert [value["price"] for value in table.column("value")] == [Decimal(p) for *_, p in prices]


def test_union_and_time_of_day_columns_are_strings(table: InMemoryTable) -> None:
    text = avro_schema(
        ("either", ["string", "long"]), ("at", {"type": "int", "logicalType": "time-millis"})
    )
    register(table, ("AVRO", text))
    for either in (5, "x", 6):
        table.append([framed(1, encode_avro(text, {"either": either, "at": 1000}))])
    assert table.column("value") == [
        {"either": text_value, "at": "00:00:01"} for text_value in "5x6"
    ]
    assert table.column("raw") == [None] * 3


def test_protobuf_schema_determines_column_types(table: InMemoryTable) -> None:
    text = (
        'syntax = "proto3"; import "google/protobuf/timestamp.proto"; enum Kind { A = 0; B = 1; } '
        "message Order { int32 id = 1; Kind kind = 2; repeated string tags = 3; Order parent = 4; "
        "google.protobuf.Timestamp at = 5; map<string, double> prices = 6; }"
    )
    register(table, ("PROTOBUF", text))
    # id 7, kind B, tags x and y, at 1 s, prices {"a": 0.5}
    payload = b"\x08\x07\x10\x01\x1a\x01x\x1a\x01y\x2a\x02\x08\x01" + bytes.fromhex(
        "320c0a016111000000000000e03f"
    )
    table.append([framed(1, b"\0" + payload)])
    (value,) = table.column("value")
    assert value == {
        "id": 7,
        "kind": "B",
        "tags": ["x", "y"],
        "at": datetime(1970, 1, 1, 0, 0, 1, tzinfo=UTC),
        "prices": [("a", 0.5)],
    }


def test_json_schema_determines_integer_type(table: InMemoryTable) -> None:
    schema = {"type": "object", "properties": {"id": {"type": "integer"}, "more": {}}}
    register(table, ("JSON", json.dumps(schema)))
    table.append([framed(1, b'{"id": 1, "more": {"x": "y"}, "new": true}'), b'{"id": 2}'])
    assert table.column("value") == [
        {"id": 1, "more": {"x": "y"}, "new": True},
        {"id": 2, "more": None, "new": None},
    ]
    assert table.read().schema.field("value").type.field("id").type.bit_width == 64


def doubling_schema(count: int) -> dict[str, Any]:
    """Return a nested Avro schema whose number of fields doubles with each level."""
    schema: dict[str, Any] = {"type": "record", "name": "R0", "fields": []}
    for number in range(1, count):
        fields = [("a", schema), ("b", f"R{number - 1}")]
        schema = {
            "type": "record",
            "name": f"R{number}",
            "fields": [{"name": name, "type": ["null", field_type]} for name, field_type in fields],
        }
    return schema


def test_schema_with_billions_of_fields_falls_back_to_raw(
    table: InMemoryTable, monkeypatch
) -> None:
    monkeypatch.setattr(parts, "FIELDS_MAX", 100)
    schema = doubling_schema(40)
    register(table, ("AVRO", json.dumps(schema)))
    value = framed(1, b"\0\0")
    table.append([value, value])
    assert table.column("raw") == [value, value]
