"""Conversion of records to rows: type inference, type hints and lossless fallback to `raw`."""

import json
from datetime import UTC, date, datetime
from decimal import Decimal
from random import Random

import pyarrow as pa
import pytest

from tests.support.row_oracle import random_records, recoverable
from tests.support.sweeps import sample
from tidings.data.columns import column, inference
from tidings.data.columns.batches import RAW
from tidings.data.columns.column import ColumnPurpose
from tidings.data.columns.converter import Converter
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.columns.type_counts import KEYS_MAX
from tidings.data.schemas.catalog import Catalog


def batch_of(values, time_ms=0) -> pa.RecordBatch:
    rows = [
        {"partition": 0, "offset": offset, "time": time_ms, "headers": []}
        | {"value": json.dumps(value).encode() if isinstance(value, dict) else value}
        for offset, value in enumerate(values)
    ]
    return pa.RecordBatch.from_pylist(rows, RAW)


def convert(values, target=ColumnPurpose.QUERY, hints="", sample=None) -> pa.Table:
    """Convert values to a table, inferring types from the first `sample` of them."""
    converter, batch = Converter("orders", Schemas(Catalog), target, hints), batch_of(values)
    converter.learn([batch[:sample]])
    table = converter.until_stable(
        lambda: pa.Table.from_batches(converter.convert(batch), converter.schema)
    )
    table.validate(full=True)
    return table


def convert_field(values, target=ColumnPurpose.QUERY, hint="") -> tuple[str, list, list[int]]:
    """Convert values as one JSON field; return its type, its cells and the rows with `raw` set."""
    records = [
        b'{"ok": 1, "f": %s}' % (value if isinstance(value, bytes) else json.dumps(value).encode())
        for value in values
    ]
    table = convert(records, target, hint and f"value.f:{hint}")
    rows = table.to_pylist()
    assert [row["value"]["ok"] for row in rows] == [1] * len(rows), "a sibling field was lost"
    with_raw = [number for number, row in enumerate(rows) if row.get("raw")]
    assert all(rows[number]["raw"] == records[number] for number in with_raw)
    type_ = table.schema.field("value").type.field("f").type
    return str(type_), [row["value"]["f"] for row in rows], with_raw


@pytest.mark.parametrize("target", [ColumnPurpose.QUERY, ColumnPurpose.TABLE])
@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ([1, None, -(2**63)], ("int64", [1, None, -(2**63)], [])),
        (["n/a", 1, 2], ("int64", [None, 1, 2], [0])),
        (["a", "b", 5], ("string", ["a", "b", "5"], [2])),
        ([1, 1.5], ("double", [1.0, 1.5], [])),
        ([1, 2, 2**64], ("int64", [1, 2, None], [2])),
        ([0.5, 1.5, 2**53 + 1], ("double", [0.5, 1.5, 2.0**53], [2])),
        ([0.5, b"0.12345678901234567891"], ("double", [0.5, 0.12345678901234568], [1])),
        ([0.5, b"0.10000000000000001", b"1e999"], ("double", [0.5, 0.1, None], [2])),
        ([True, False, 1], ("bool", [True, False, None], [2])),
        (["2026-01-31"], ("string", ["2026-01-31"], [])),
        (["a", b'"\\ud83d"'], ("string", ["a", "\ufffd"], [1])),
        ([[1], [], [2, "x", 3]], ("list<item: int64>", [[1], [], [2, None, 3]], [2])),
        ([{"a": 1}, {}, 7], ("struct<a: int64>", [{"a": 1}, {"a": None}, None], [2])),
        ([b'{"a": 1, "a": 2}'], ("struct<a: int64>", [{"a": 2}], [0])),
    ],
    ids=str,
)
def test_field_gets_most_common_type_and_mismatches_go_to_raw(target, values, expected):
    assert convert_field(values, target) == expected


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ([None], ("string", [None], [])),
        ([1, 2**63], ("string", ["1", str(2**63)], [])),
        ([2**53 + 1, 1.5], ("string", [str(2**53 + 1), "1.5"], [])),
        (["a", 1, [1], {"b": None}], ("string", ["a", "1", "[1]", '{"b":null}'], [])),
        ([5, "5"], ("string", ["5", "5"], [1])),
        ([[1], [], [2.5]], ("list<item: double>", [[1.0], [], [2.5]], [])),
        ([{}, {}], ("string", ["{}", "{}"], [])),
    ],
    ids=str,
)
def test_export_infers_type_that_fits_all_values(values, expected):
    assert convert_field(values, ColumnPurpose.EXPORT) == expected


def test_export_preserves_large_integer_outside_sample():
    table = convert(
        [{"n": 1}] * 100 + [{"n": 2**53 + 1}] * 200 + [{"n": 0.5}], ColumnPurpose.EXPORT, "", 1
    )
    assert table["value"][100].as_py() == {"n": str(2**53 + 1)}


@pytest.mark.parametrize(
    ("hint", "values", "expected"),
    [
        ("double", [4], ("double", [4.0], [])),
        ("long", [4.0, 0.5], ("int64", [4, None], [1])),
        ("string", [4, "5", [1]], ("string", ["4", "5", "[1]"], [])),
        ("date", ["2026-01-31", "soon"], ("date32[day]", [date(2026, 1, 31), None], [1])),
        (
            "timestamptz",
            ["2026-01-31T01:00:00+01:00", "2026-01-31T00:00:00"],
            ("timestamp[us, tz=UTC]", [datetime(2026, 1, 31, tzinfo=UTC), None], [1]),
        ),
        (
            "decimal(20,2)",
            [b"123456789012345678.91", "1.5", 0.001, 10**18],
            ("decimal128(20, 2)", [Decimal("123456789012345678.91"), 1.5, None, None], [2, 3]),
        ),
        ("map", [{"a": 1}, {}], ("map<string, int64>", [[("a", 1)], []], [])),
        ("list<long>", [[]], ("list<item: int64>", [[]], [])),
    ],
    ids=str,
)
@pytest.mark.parametrize("target", ColumnPurpose)
def test_type_hint_overrides_inference(target, hint, values, expected):
    assert convert_field(values, target, hint) == expected


@pytest.mark.parametrize("target", ColumnPurpose)
def test_object_with_many_keys_becomes_map(target):
    values = [{"stock": {f"sku{number}": number}} for number in range(KEYS_MAX + 50)]
    table = convert(values, target, sample=5)
    assert table["value"].to_pylist() == [{"stock": [*value["stock"].items()]} for value in values]


def test_fields_beyond_limit_fall_back_to_json_string_or_raw(monkeypatch):
    monkeypatch.setattr(inference, "FIELDS_MAX", 5)
    values = [{"a": {"b": 1, "c": 2}, "d": {"e": 3}}, {"f": 4}]
    rows = convert(values, sample=1).to_pylist()
    assert rows[0]["value"] == {"a": {"b": 1, "c": 2}, "d": '{"e":3}'}
    assert [row["raw"] for row in rows] == [None, b'{"f": 4}']


def test_deeply_nested_value_is_recoverable():
    deep = b'{"a":' * 200 + b"1" + b"}" * 200
    (row,) = convert([deep]).to_pylist()
    assert recoverable(deep, json.loads(deep), row["value"], None)


def test_timestamp_after_year_9999_goes_to_raw_time_with_warning():
    converter, batch = (
        Converter("orders", Schemas(Catalog), ColumnPurpose.QUERY),
        batch_of([b"x"], 2**60),
    )
    (rows,) = converter.until_stable(lambda: list(converter.convert(batch)))
    assert rows.select(["time", "raw_time"]).to_pylist() == [{"time": None, "raw_time": 2**60}]
    assert converter.warnings("clock") == [
        "1 time of clock did not fit the column's type. The column raw_time has the original."
    ]


SEEDS = range(sample(10, sweep=40))


@pytest.mark.parametrize("target", ColumnPurpose)
def test_random_records_are_recoverable_in_bulk_and_per_record_conversion(target, monkeypatch):
    monkeypatch.setattr(column, "SINGLY_MIN", 1)
    monkeypatch.setattr(column, "SINGLY_MAX", 1)
    for seed in SEEDS:
        rng = Random(seed)
        values = random_records(rng, 20)
        converter, batch = Converter("orders", Schemas(Catalog), target), batch_of(values)
        converter.learn([batch[: rng.randrange(10)]])
        (rows,) = converter.until_stable(lambda: list(converter.convert(batch)))  # noqa: B023
        rows.validate(full=True)
        for value, data, row in zip(values, batch["value"], rows.to_pylist(), strict=True):
            original = value if isinstance(value, dict) else None
            assert recoverable(data.as_py(), original, row["value"], row.get("raw")), (seed, row)
        values_column = converter.columns[1]
        one_by_one = values_column.fit(values_column.decode(batch["value"], batch["headers"]))
        assert one_by_one.array.to_pylist() == rows["value"].to_pylist(), seed
        assert one_by_one.misfits.to_pylist() == [
            row.get("raw") is not None for row in rows.to_pylist()
        ], seed
