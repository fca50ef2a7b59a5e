"""Every valid record of every registered version has its value in a query and an export.

`TIDINGS_SCHEMAS` sets the number of generated topics for each format.
"""

import io
import json
import os
from base64 import b64encode
from datetime import UTC, date, datetime, time
from decimal import Decimal
from random import Random

import fastavro
import pyarrow as pa
import pytest

from tests.support.iceberg.in_memory_table import InMemoryTable
from tests.support.realistic_records import record
from tests.support.schema_catalogs import batch_of, catalog_of, framed
from tests.support.sweeps import sample
from tidings.data.columns.column import ColumnPurpose
from tidings.data.columns.converter import Converter
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.schemas.decoding import Decoder

QUERY, TABLE, EXPORT = ColumnPurpose

TOPICS = int(os.environ.get("TIDINGS_SCHEMAS", sample("10", sweep="40")))


def decimal(precision, scale):
    return {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}


AMOUNTS = [Decimal("19.99"), Decimal("-150000000.25"), Decimal(0)]

TYPES = {
    "AVRO": [
        ("boolean", [True, False]),
        ("int", [0, -7]),
        ("long", [1, 2**60, 2**53 + 1, -(2**63)]),
        ("float", [0.5, 2.0**30]),
        ("double", [0.1, 1e300]),
        ("string", ["x", "5", ""]),
        ("bytes", [b"\xff"]),
        (["null", "string"], [None]),
        (["long", "double"], [2**53 + 1, 0.5]),
        (decimal(11, 2), AMOUNTS),
        (decimal(38, 0), [Decimal("9" * 38), Decimal(1)]),
        (decimal(65, 30), [*AMOUNTS, Decimal("1e-30"), Decimal("9" * 35)]),
        (decimal(77, 38), AMOUNTS),
        (decimal(100, 50), [*AMOUNTS, Decimal("1e-50")]),
        ({"type": "int", "logicalType": "date"}, [date(2024, 2, 29)]),
        ({"type": "long", "logicalType": "time-micros"}, [time(1, 2, 3)]),
        ({"type": "long", "logicalType": "timestamp-millis"}, [datetime(2024, 1, 1, tzinfo=UTC)]),
        ({"type": "array", "items": "int"}, [[], [1]]),
        ({"type": "array", "items": "string"}, [["x"]]),
        ({"type": "map", "values": "double"}, [{"b": 0.5}]),
        (record("B", b="string"), [{"b": "x"}]),
        (
            record("N", b=["int", "string"], c=["null", "N"]),
            [{"b": 1, "c": {"b": b, "c": None}} for b in (1, 2, "x")],
        ),
    ],
    "PROTOBUF": [
        ("int32", [0, -7]),
        ("int64", [0, 2**53 + 1, -(2**63)]),
        ("uint64", [0, 2**64 - 1]),
        ("bool", [True, False]),
        ("double", [0.0, 0.1]),
        ("Status", ["NEW", "PAID", 9]),
        ("string", ["", "x"]),
        ("repeated string", [[], ["x"]]),
        ("map<string, uint64>", [{"b": 2**63}]),
        ("B", [{"b": "x"}]),
    ],
    "JSON": [
        ({"type": "integer"}, [1, 2**53 + 1, 2**70, 10**40]),
        ({"type": "number"}, [1, 0.5, 2**53 + 1]),
        ({"type": "string"}, ["x"]),
        ({"type": ["integer", "string"]}, [1, 2, "x"]),
        ({"oneOf": [{"type": "boolean"}, {"$ref": "#/definitions/list"}]}, [True, [1], ["x"]]),
        ({"type": "object", "additionalProperties": {"enum": [1, "x"]}}, [{"b": 1}, {"b": "x"}]),
    ],
}


def schema_of(schema_type, kind):
    if schema_type == "PROTOBUF":
        others = "enum Status { NEW = 0; PAID = 1; } message B { string b = 1; }"
        return f'syntax = "proto3"; message M {{ {kind} a = 1; }} {others}'
    if schema_type == "AVRO":
        return record("R", a=kind)
    definitions = {"list": {"type": "array", "items": {"type": ["integer", "string"]}}}
    return {"type": "object", "properties": {"a": kind}, "definitions": definitions}


def avro(schema, value, schema_id=1):
    fastavro.schemaless_writer(data := io.BytesIO(), schema, value)
    return framed(data.getvalue(), schema_id)


def values_of(schemas, records, purpose, sampled=0):
    """Convert records a few at a time, so that later ones change the types."""
    converter, batch = Converter("t", schemas, purpose), batch_of(records)
    converter.learn([batch[:sampled]])
    batches = [batch[start : start + 3] for start in range(0, len(batch), 3)]
    rows = converter.until_stable(lambda: [*converter.convert_all(batches)])
    return pa.Table.from_batches(rows)["value"].combine_chunks()


def has(cell, value):
    """Return whether a cell is a value, or spells it."""
    match value, cell:
        case dict() | list() | bool(), str():
            return has(json.loads(cell), value)
        case dict(), dict() | list():
            return all(has(dict(cell).get(name), item) for name, item in value.items())
        case list(), list():
            return len(cell) == len(value) and all(map(has, cell, value))
        case bytes(), str():
            return cell == b64encode(value).decode()
        case date() | time(), str():
            return type(value).fromisoformat(cell) == value
        case int() | float() | Decimal(), str() | float() | Decimal():
            return cell == value or Decimal(str(cell)) == Decimal(str(value))
        case _:
            return cell == value or (isinstance(cell, Decimal) and cell == Decimal(value))


@pytest.mark.extended
@pytest.mark.parametrize("schema_type", TYPES)
def test_every_valid_record_has_its_value(schema_type):
    rng, kinds = Random(schema_type), TYPES[schema_type]
    versions = [schema_of(schema_type, kind) for kind, _ in kinds]
    catalog = catalog_of(*versions)
    decoder, schemas = Decoder(catalog), Schemas(lambda: catalog)
    for _ in range(TOPICS):
        numbers = rng.choices(rng.sample(range(len(kinds)), rng.randint(1, 3)), k=7)
        values = [{"a": rng.choice(kinds[number][1])} for number in numbers]
        records = [
            avro(versions[number], value, number + 1)
            if schema_type == "AVRO"
            else decoder.encode("t-value", number + 1, json.dumps(value))
            for number, value in zip(numbers, values, strict=True)
        ]
        without_schema = rng.choice([[], [], [b'{"a": true}'] * 9])
        for purpose in QUERY, EXPORT:
            column = values_of(schemas, records + without_schema, purpose, rng.choice([0, 2, 16]))
            cells = column.to_pylist()[: len(values)]
            assert has(cells, values), (purpose, column.type, cells, values)


@pytest.mark.parametrize("purpose", [QUERY, EXPORT])
@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ([(decimal(65, 30), AMOUNTS[0])], pa.decimal128(38, 30)),
        ([(decimal(65, 30), AMOUNTS[1])], pa.decimal128(37, 2)),
        ([(decimal(77, 38), AMOUNTS[0])], pa.decimal128(38, 2)),
        ([(decimal(11, 2), AMOUNTS[0]), ("long", 10**12)], pa.decimal128(15, 2)),
        ([(["null", "string"], None)] * 4 + [("int", 1)], pa.int64()),
        ([("long", 2**60), ("double", 0.5)], pa.float64()),
        ([(["long", "double"], 2**53 + 1)], pa.int64()),
    ],
)
def test_field_is_a_number_while_its_values_are(fields, expected, purpose):
    versions = [record("R", a=kind) for kind, _ in fields]
    records = [avro(versions[n], {"a": value}, n + 1) for n, (_, value) in enumerate(fields)]
    column = values_of(Schemas(lambda: catalog_of(*versions)), records, purpose).field("a")
    assert (column.type, column.to_pylist()) == (expected, [value for _, value in fields])


def test_records_that_violate_their_schema_do_not_change_its_types():
    catalog = catalog_of(schema_of("JSON", {"type": "integer"}))
    records = [framed(b'{"a": %s}' % text) for text in (b'"x"', b'"y"', b"1")]
    column = values_of(Schemas(lambda: catalog), records, QUERY, 3)
    assert column.field("a").to_pylist() == [None, None, 1]


def test_record_with_many_fields_is_a_struct():
    value = {"name": "Ada"} | {f"f{number}": 0.5 for number in range(1100)}
    schema = record("R", **dict.fromkeys([*value][1:], "double"))
    schema["fields"].append({"name": "name", "type": "string"})
    column = values_of(Schemas(lambda: catalog_of(schema)), [avro(schema, value)], QUERY)
    assert column.to_pylist() == [value]


def test_rebuilt_table_has_every_declared_value():
    rng, kinds = Random(0), TYPES["AVRO"]
    versions = [record("R", a=kind) for kind, _ in kinds]
    for _ in range(TOPICS // 3):
        table, values = InMemoryTable(), []
        table.catalog = catalog_of(*versions)
        for number in rng.choices(range(len(kinds)), k=2):
            values.append({"a": rng.choice(kinds[number][1])})
            table.append([avro(versions[number], values[-1], number + 1)])
        table.rebuild("")
        assert has(cells := [row["value"] for row in table.rows()], values), (cells, values)


def test_table_leaves_room_in_a_wide_decimal():
    table, schema = InMemoryTable(), record("R", a=decimal(65, 30))
    table.catalog = catalog_of(schema)
    for amount in AMOUNTS:
        table.append([avro(schema, {"a": amount})])
    assert table.column("value") == [{"a": amount} for amount in AMOUNTS]
