"""Floats, unsigned integers and Connect's Protobuf types keep their values in every column."""

import json
import struct
from contextlib import nullcontext
from datetime import date, time
from decimal import Decimal

import duckdb
import pyarrow as pa
import pytest

from tests.support.iceberg.in_memory_table import InMemoryTable
from tests.support.realistic_records import record
from tests.support.schema_catalogs import batch_of, catalog_of, converted, framed
from tidings.data.columns.column import ColumnPurpose
from tidings.data.columns.registered import bulk
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.schemas.decoding import Decoder
from tidings.data.schemas.lookup import Origin
from tidings.inputs.conditions.parser import read_condition

QUERY, TABLE, EXPORT = ColumnPurpose

UNSIGNED = pa.decimal128(20, 0)


@pytest.fixture(params=["bulk", "alone"], autouse=True)
def _reader(request, monkeypatch):
    if request.param == "alone":
        monkeypatch.setattr(bulk, "IS_COMPILED", False)


def proto(fields):
    files = "google/protobuf/wrappers google/type/date google/type/timeofday confluent/meta"
    imports = (f'import "{name}.proto";' for name in [*files.split(), "confluent/type/decimal"])
    return f'syntax = "proto3"; {" ".join(imports)} message M {{ {fields} }}'


def encoded(catalog, *values, version=1, subject="t-value"):
    return [Decoder(catalog).encode(subject, version, json.dumps(value)) for value in values]


def field_a(catalog, values, purpose, hints=""):
    """Return the field `a` of all records, and how many records need `raw`."""
    rows = converted(Schemas(lambda: catalog), batch_of(values), purpose, hints)
    raw_count = len(rows) - rows["raw"].null_count if "raw" in rows.column_names else 0
    return rows["value"].combine_chunks().field("a"), raw_count


def table_of(*schemas):
    table = InMemoryTable()
    table.catalog = catalog_of(*schemas, subject="orders-value")
    return table


@pytest.mark.parametrize(
    "schema",
    [
        record("R", a="float"),
        record("R", a=["null", "float"]),
        proto("float a = 1;"),
        proto("google.protobuf.FloatValue a = 1;"),
    ],
)
def test_float_compares_as_in_duckdb(schema):
    numbers, catalog = [0.0, 0.1, 4.1, 4.5, 2.0**30], catalog_of(schema)
    values = encoded(catalog, *({"a": struct.unpack("f", struct.pack("f", n))[0]} for n in numbers))
    decoded = [Decoder(catalog).to_value(Origin("t", "value"), value).value for value in values]
    columns = [field_a(catalog, values, purpose)[0] for purpose in (QUERY, TABLE)]
    connection = duckdb.connect()
    for test, count in [(">= 4.1", 3), ("= 4.1", 1), ("<= 0.1", 2), ("in (0.1, 1073741824)", 2)]:
        condition = read_condition(f"value.a {test}", 0)
        assert sum(condition.matches({"value": value}) for value in decoded) == count
        for column in columns:
            assert len(connection.from_arrow(pa.table({"a": column})).filter(f"a {test}")) == count
    assert field_a(catalog, values, EXPORT)[0].type == pa.float64()


def test_float_column_becomes_double_with_its_schema():
    table = table_of(record("R", a="float"), record("R", a="double"))
    table.append([framed(struct.pack("<f", 4.5))])
    assert table.read().schema.field("value").type[0].type == pa.float32()
    table.append([framed(struct.pack("<d", 0.1), 2)])
    assert [(row["value"], row["raw"]) for row in table.rows()] == [
        ({"a": 4.5}, None),
        ({"a": 0.1}, None),
    ]
    assert table.column("value") == [{"a": 4.5}, {"a": 0.1}]


def test_table_with_a_double_for_a_float_keeps_it_until_a_rebuild_with_a_hint():
    table = table_of(record("R", a="float"))
    table.hints = "value.a:double"
    table.append([framed(struct.pack("<f", 4.1))])
    table.hints = ""
    table.append([framed(struct.pack("<f", 4.1))])
    assert table.read().schema.field("value").type[0].type == pa.float64()
    for hints in "value.a:float", "":
        table.rebuild(hints)
        assert table.read().schema.field("value").type[0].type == pa.float32()
        assert table.column("raw") == [None, None]


def test_hint_float_reports_numbers_with_too_many_digits():
    values = [b'{"a": %s}' % text for text in (b"4.1", b"7", b"0.123456789012", b"1e39", b'"x"')]
    column, raw_count = field_a(catalog_of(), values, QUERY, "value.a:float")
    assert column == pa.array([4.1, 7, 0.123456789012, None, None], pa.float32())
    assert raw_count == 3


@pytest.mark.parametrize(
    ("field", "wrap"),
    [
        ("uint64", lambda n: n),
        ("fixed64", lambda n: n),
        ("google.protobuf.UInt64Value", lambda n: n),
        ("repeated uint64", lambda n: [n] * 3),
        ("map<fixed64, uint64>", lambda n: {str(n): n}),
    ],
)
@pytest.mark.parametrize("numbers", [[1, 2**63 - 1], [1, 2**63, 2**64 - 1]])
@pytest.mark.parametrize("purpose", [QUERY, TABLE])
def test_unsigned_integers_are_never_lost(field, wrap, numbers, purpose):
    catalog = catalog_of(proto(f"{field} a = 1;"))
    values = encoded(catalog, *({"a": wrap(number)} for number in numbers))
    column, raw_count = field_a(catalog, values, purpose)
    assert (column.to_pylist(maps_as_pydicts="strict"), raw_count) == ([*map(wrap, numbers)], 0)
    is_long = purpose is QUERY and max(numbers) < 2**63
    assert str(pa.int64() if is_long else UNSIGNED) in str(column.type)


@pytest.mark.parametrize("widens", [True, False])
def test_existing_long_column_gets_unsigned_range(widens):
    table = table_of(proto("int64 a = 1;"), proto("uint64 a = 1;"))
    for version, number in (1, 5), (2, 2**64 - 1):
        records = encoded(table.catalog, {"a": number}, version=version, subject="orders-value")
        with nullcontext() if widens else table.without_widening():
            table.append(records)
    assert table.column("value") == [{"a": 5}, {"a": 2**64 - 1 if widens else None}]
    table.rebuild("")
    assert table.column("value") == [{"a": 5}, {"a": 2**64 - 1}]
    assert table.column("raw") == [None, None]


SCALE_3 = '[(confluent.field_meta) = {params: [{key: "scale", value: "3"}]}]'


@pytest.mark.parametrize("hints", ["value:connect", "value.a:{}"])
@pytest.mark.parametrize(
    ("field", "hint", "texts", "cells", "raw_count"),
    [
        (
            "confluent.type.Decimal a = 1",
            "decimal(38,3)",
            ["-12.5", "0", 0.125, {}, "1E+2", "1" * 39],
            [*map(Decimal, ["-12.5", "0", "0.125", "0", "100"]), None],
            1,
        ),
        (f"confluent.type.Decimal a = 1 {SCALE_3}", "decimal(38,3)", ["1.5"], [Decimal("1.5")], 0),
        (
            "google.type.Date a = 1",
            "date",
            ["2024-02-29", "0001-01-01", {"year": 2023, "month": 2, "day": 29}, {"year": 2024}],
            [date(2024, 2, 29), date(1, 1, 1), None, None],
            2,
        ),
        (
            "google.type.TimeOfDay a = 1",
            "time",
            ["00:00", "23:59:59.25", "01:02:03.000000004", {"hours": 24}],
            [time(), time(23, 59, 59, 250_000), time(1, 2, 3), None],
            2,
        ),
    ],
)
def test_connect_types_of_protobuf_are_written_and_read(
    *, field, hint, hints, texts, cells, raw_count
):
    catalog = catalog_of(proto(f"{field};"))
    values = encoded(catalog, *({"a": text} for text in texts))
    column, found = field_a(catalog, values, QUERY, hints.format(hint))
    assert (column.to_pylist(), found) == (cells, raw_count)
    assert not pa.types.is_decimal(column.type) or column.type.scale == 3
    assert pa.types.is_struct(field_a(catalog, values, QUERY)[0].type), "without a hint"


def test_variable_scale_decimals_share_the_largest_scale():
    variable = record("V", scale="int", value="bytes")
    variable["connect.name"] = "io.debezium.data.VariableScaleDecimal"
    payloads = [b"\2\2\2\x0f", b"\0", b"\2\4\2\xff", b"\2\1\2\2"]
    catalog = catalog_of(record("R", a=["null", variable]))
    column, raw_count = field_a(catalog, [*map(framed, payloads)], QUERY, "value:connect")
    assert column.to_pylist() == [Decimal("1.5"), None, Decimal("-0.01"), Decimal(20)]
    assert (column.type.scale, raw_count) == (2, 0)


@pytest.mark.parametrize(
    ("kind", "text", "payload"),
    [
        (
            {"type": "long", "logicalType": "timestamp-nanos"},
            "1970-01-01T00:00:00.000000063Z",
            b"\x7e",
        ),
        (
            {"type": "long", "logicalType": "local-timestamp-nanos"},
            "1969-12-31T23:59:59.999999999",
            b"\1",
        ),
        (
            {"type": "fixed", "name": "U", "size": 16, "logicalType": "uuid"},
            "00010203-0405-0607-0809-0a0b0c0d0e0f",
            bytes(range(16)),
        ),
    ],
)
def test_avro_logical_type_accepts_its_usual_string(kind, text, payload):
    assert encoded(catalog_of(record("R", a=kind)), {"a": text}) == [framed(payload)]
    optional = catalog_of(record("R", a=["null", kind]))
    assert encoded(optional, {"a": text}) == [framed(b"\2" + payload)]


def test_own_field_named_like_a_label_is_not_declared_a_string():
    rows = converted(Schemas(catalog_of), batch_of([b'{"@type": ["Person"]}']), EXPORT)
    assert rows["value"].to_pylist() == [{"@type": ["Person"]}]
