"""Renamed fields, unknown fields and Kafka Connect's types, in queries, exports and tables."""

import asyncio
import io
import json
from datetime import UTC, date, datetime, time
from decimal import Decimal

import fastavro
import pytest

import tidings
from tests.support.iceberg.in_memory_table import InMemoryTable
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.topic_records import SCHEMA, RecordKey, SchemaVersion
from tidings.embedded import NewRecord


def schema_records(kind: str, schemas: list) -> list[tuple[bytes, bytes | None]]:
    """Return `_schemas` records that register the schemas as `orders-value`, with ids from 1."""
    texts = [schema if isinstance(schema, str) else json.dumps(schema) for schema in schemas]
    return Catalog().records(
        {
            RecordKey(SCHEMA, "orders-value", n): SchemaVersion("orders-value", n, n, text, kind)
            for n, text in enumerate(texts, 1)
        }
    )


def register(table: InMemoryTable, kind: str, schemas: list) -> None:
    table.catalog = Catalog()
    for record in schema_records(kind, schemas):
        table.catalog.apply(*record)
    table.schemas = Schemas(lambda: table.catalog, keeps_former_names=False)


def query_rows(kind: str, schemas: list, values: list[bytes], hints: str = "") -> list[dict]:
    """Return the rows of a query, after checking that an export has the same values."""

    async def main() -> list[dict]:
        async with tidings.open("memory:") as log:
            await log.create_topic("_schemas")
            for key, value in schema_records(kind, schemas):
                await log.append_many("_schemas", [NewRecord(value, key)])
            await log.create_topic("orders", configs={"table.types": hints})
            await log.append_many("orders", values)
            rows = await log.sql("select value, raw from orders order by offset")
            assert (await log.table("orders"))["value"].to_pylist() == rows["value"].to_pylist()
            return rows.to_pylist()

    return asyncio.run(main())


def record(name: str, *fields: dict) -> dict:
    return {"type": "record", "name": name, "fields": list(fields)}


def field(name: str, kind: object, *aliases: str) -> dict:
    return {"name": name, "type": kind, "aliases": list(aliases)}


def framed(schema_id: int, payload: bytes) -> bytes:
    return b"\0" + schema_id.to_bytes(4) + payload


def avro(schemas: list, version: int, value: dict) -> bytes:
    stream = io.BytesIO()
    fastavro.schemaless_writer(stream, schemas[version - 1], value)
    return framed(version, stream.getvalue())


def order(total: dict, sku: dict, *extra_fields: dict) -> dict:
    lines = {"type": "array", "items": record("Line", sku)}
    return record("Order", total, field("lines", lines), *extra_fields)


# A map makes the converter read records one at a time.
@pytest.mark.parametrize("extra_fields", [[], [field("m", {"type": "map", "values": "int"})]])
def test_avro_aliases_are_followed_through_all_versions(extra_fields: list) -> None:
    schemas = [
        order(field("sum", "int"), field("id", "string"), *extra_fields),
        order(field("amount", "int", "sum"), field("sku", "string", "id"), *extra_fields),
        order(field("total", "int", "amount"), field("sku", "string"), *extra_fields),
    ]
    values = [
        avro(schemas, 1, {"sum": 1, "lines": [{"id": "a"}], "m": {}}),
        avro(schemas, 2, {"amount": 2, "lines": [{"sku": "b"}], "m": {}}),
        avro(schemas, 3, {"total": 3, "lines": [{"sku": "c"}], "m": {}}),
    ]
    table = InMemoryTable()
    for count, value in enumerate(values, 1):
        register(table, "AVRO", schemas[:count])
        table.append([value])
    rows = query_rows("AVRO", schemas, values)
    for result in rows, table.read().to_pylist():
        cells = [(r["value"]["total"], r["value"]["lines"][0]["sku"], r["raw"]) for r in result]
        assert cells == [(1, "a", None), (2, "b", None), (3, "c", None)]
    assert [row["value"]["sum"] for row in rows] == [1, None, None]
    assert "sum" not in table.column("value")[0]


def test_rebuild_merges_columns_of_renamed_field() -> None:
    schemas = [record("Order", field("sum", "int")), record("Order", field("total", "int"))]
    table = InMemoryTable()
    register(table, "AVRO", schemas)
    table.append([avro(schemas, 1, {"sum": 1}), avro(schemas, 2, {"total": 2})])
    register(table, "AVRO", [schemas[0], record("Order", field("total", "int", "sum"))])
    assert [value["total"] for value in table.column("value")] == [None, 2]
    table.rebuild("")
    assert [value["total"] for value in table.column("value")] == [1, 2]


@pytest.mark.parametrize(
    ("new_fields", "expected"),
    [
        ("int32 c = 1; int32 b = 2;", {"a": 1, "b": 2, "c": 1}),
        ("int32 b = 1; int32 a = 2;", {"a": 2, "b": 1}),
        ("int32 b = 1;", {"a": 1, "b": 2}),
    ],
)
def test_protobuf_fields_are_identified_by_number(new_fields: str, expected: dict) -> None:
    bodies = ["int32 a = 1; int32 b = 2;", new_fields]
    schemas = [f'syntax = "proto3"; message Order {{ {body} }}' for body in bodies]
    rows = query_rows("PROTOBUF", schemas, [framed(1, b"\0\x08\x01\x10\x02")])
    assert rows == [{"value": expected, "raw": None}]


@pytest.mark.parametrize("hints", ["", "value.inner:string"])
def test_unknown_protobuf_field_is_kept_in_raw(hints: str) -> None:
    schema = 'syntax = "proto3"; message Order { int32 id = 1; Order inner = 2; }'
    payloads = [b"\x08\x01", b"\x08\x01\x1a\x01x", b"\x08\x01\x12\x02\x20\x05"]
    values = [framed(1, b"\0" + payload) for payload in payloads]
    rows = query_rows("PROTOBUF", [schema], values, hints)
    assert [(row["value"]["id"], row["raw"]) for row in rows] == [
        (1, None),
        (1, values[1]),
        (1, values[2]),
    ]


MOMENT = datetime(2024, 1, 31, 10, 0, 0, 123000, tzinfo=UTC)
NAIVE = MOMENT.replace(tzinfo=None)
MOMENT_MS = 1_706_695_200_123

CONNECT_TYPES = {
    "io.debezium.time.Date": (19_753, MOMENT.date()),
    "io.debezium.time.Timestamp": (MOMENT_MS, NAIVE),
    "io.debezium.time.MicroTimestamp": (MOMENT_MS * 1000, NAIVE),
    "io.debezium.time.NanoTimestamp": (MOMENT_MS * 10**6, NAIVE),
    "io.debezium.time.ZonedTimestamp": ("2024-01-31T10:00:00.123Z", MOMENT),
    "io.debezium.time.MicroTime": (36_000_000_000, time(10)),
    "org.apache.kafka.connect.data.Timestamp": (MOMENT_MS, MOMENT),
}
TYPE_NAMES = {f"f{number}": name for number, name in enumerate(CONNECT_TYPES)}
WIRE_VALUES = {field_name: CONNECT_TYPES[name][0] for field_name, name in TYPE_NAMES.items()}
TYPED_VALUES = {field_name: CONNECT_TYPES[name][1] for field_name, name in TYPE_NAMES.items()}


def connect_record(converter: str) -> tuple[str, list, bytes]:
    """Return the schema type, schemas and record value that a Connect converter would write."""
    if converter == "AVRO":
        fields = [
            field(field_name, ["null", {"type": kind, "connect.name": name}])
            for field_name, name in TYPE_NAMES.items()
            for kind in ["string" if "Zoned" in name else "long"]
        ]
        schemas = [record("Envelope", field("payload", ["null", record("Value", *fields)]))]
        return converter, schemas, avro(schemas, 1, {"payload": WIRE_VALUES})
    if converter == "JSON":
        row = {
            field_name: {"oneOf": [{"type": "null"}, {"title": n}]}
            for field_name, n in TYPE_NAMES.items()
        }
        schemas = [{"type": "object", "properties": {"payload": {"properties": row}}}]
        return converter, schemas, framed(1, json.dumps({"payload": WIRE_VALUES}).encode())
    schema = {"type": "struct", "fields": [{"field": s, "name": n} for s, n in TYPE_NAMES.items()]}
    return "AVRO", [], json.dumps({"schema": schema, "payload": WIRE_VALUES}).encode()


@pytest.mark.extended
@pytest.mark.parametrize("converter", ["AVRO", "JSON", "embedded"])
def test_connect_logical_types_apply_only_with_type_hint(converter: str) -> None:
    kind, schemas, value = connect_record(converter)
    expected = {
        "": WIRE_VALUES,
        "value:connect": TYPED_VALUES,
        "value:connect, value.payload.f0:long": TYPED_VALUES | {"f0": 19_753},
        "value.payload.f2:timestamptz(s)": WIRE_VALUES | {"f2": MOMENT},
    }
    for hints, payload in expected.items():
        (row,) = query_rows(kind, schemas, [value], hints)
        assert (row["value"]["payload"], row["raw"]) == (payload, None), hints

    table = InMemoryTable()
    register(table, kind, schemas)
    table.append([value])
    table.hints = "value:connect"
    table.append([value])
    assert [row["payload"] for row in table.column("value")] == [WIRE_VALUES] * 2
    table.rebuild(table.hints)
    table.append([value])
    assert [row["payload"] for row in table.column("value")] == [
        TYPED_VALUES | {"f5": "10:00:00"}
    ] * 3
    assert table.column("raw")[-1] is None


def test_connect_decimal_is_decoded_with_its_scale() -> None:
    name = "org.apache.kafka.connect.data.Decimal"
    schema = {"fields": [{"field": "price", "name": name, "parameters": {"scale": "2"}}]}
    values = [
        json.dumps({"schema": schema, "payload": {"price": price}}).encode()
        for price in ("BNI=", "1234", "?")
    ]
    for hints in "value:connect", "value.payload.price:decimal(9,2)":
        prices = [row["value"]["payload"]["price"] for row in query_rows("", [], values, hints)]
        assert prices == [Decimal("12.34"), Decimal("-26588.24"), None]


@pytest.mark.parametrize(
    ("hint", "number", "expected", "is_exact"),
    [
        ("date(days)", "-1", date(1969, 12, 31), True),
        ("date(ms)", str(MOMENT_MS), MOMENT.date(), False),
        ("date", "19753", None, False),
        ("timestamptz(s)", "1706695200.123", MOMENT, True),
        ("timestamptz(s)", str(MOMENT_MS), None, False),
        ("timestamp(ns)", str(MOMENT_MS * 10**6 + 1), NAIVE, False),
        ("timestamp(ms)", '"2024-01-31T10:00:00.123"', NAIVE, True),
        ("timestamp(ms)", "1e-999999", None, False),
        ("double", "1e-999", None, False),
        ("timestamp(ms)", "NaN", None, False),
        ("timestamp(ms)", "true", None, False),
        ("time(ms)", "36000000", time(10), True),
        ("time(ms)", "86400000", None, False),
        ("time", '"10:00:00+02:00"', None, False),
    ],
)
def test_type_hint_converts_value_with_given_unit(
    hint: str, number: str, expected: object, *, is_exact: bool
) -> None:
    (row,) = query_rows("", [], [b'{"at": %b}' % number.encode()], f"value.at:{hint}")
    assert (row["value"]["at"], row["raw"] is None) == (expected, is_exact)


def test_table_widens_scale_of_avro_decimal() -> None:
    decimals = [
        {"type": "bytes", "logicalType": "decimal", "precision": 8 + scale, "scale": scale}
        for scale in (1, 2)
    ]
    table = InMemoryTable()
    register(table, "AVRO", [record("Order", field("price", decimal)) for decimal in decimals])
    table.append([b"\0\0\0\0\1\2\x0f"])
    table.append([b"\0\0\0\0\2\2\x0f"])
    assert [str(value["price"]) for value in table.column("value")] == ["1.50", "0.15"]
    assert table.column("raw") == [None, None]
