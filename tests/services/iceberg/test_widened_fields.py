"""A table widens a field for a value that does not fit, and changes no stored value."""

import json
import logging
import math
import re
import shlex
from base64 import b64decode
from decimal import Decimal
from itertools import product
from random import Random

import pytest
from confluent_kafka import Producer
from pyiceberg.catalog import load_catalog
from pyiceberg.manifest import clear_manifest_cache

from tests.data.columns.test_connect_types import envelope, fixed, unscaled
from tests.services.iceberg.test_schemas import avro_schema, encode_avro, framed, register
from tests.support.iceberg.in_memory_table import InMemoryTable
from tests.support.iceberg.table_broker import duckdb_reader, running_broker
from tests.support.row_oracle import same
from tests.support.sweeps import sample
from tidings.data.columns import types
from tidings.data.columns.types import List, Map, Struct
from tidings.services.iceberg.format import Names, RebuildRefused
from tidings.services.iceberg.worker.metadata import Metadata
from tidings.services.iceberg.worker.snapshots import RAW_ROWS, raw_rows
from tidings.services.iceberg.worker.types import INT, evolved

BIG = 2**60 + 1
TOO_LONG = -(10**20)
"""A decimal with all its scale has no room for these 21 digits."""


@pytest.fixture
def table():
    return InMemoryTable()


def field(table, name="n"):
    return [row["value"] and row["value"][name] for row in table.rows()]


def type_of(table, path="value.n"):
    return str(table.opened().schema().find_field(path).field_type)


def operations(table):
    return [snapshot.summary.operation.value for snapshot in table.opened().snapshots()]


def raw_count(table):
    return raw_rows(Metadata.decode(table.base), table.store.open("", Names("", 0)))


def as_released(table, *values):
    """Commit as 0.6.0 did, which neither widened a field nor counted anything."""
    with table.without_widening():
        table.append_json(*values) if isinstance(values[0], dict) else table.append(values)
    metadata = json.loads(table.base)
    del metadata["snapshots"][-1]["summary"][RAW_ROWS]
    table.files[table.metadata] = json.dumps(metadata).encode()


@pytest.mark.parametrize(
    ("commits", "expected"),
    [
        ([[10, 20], [12.5, 19.99]], "double"),
        ([[BIG], [0.5]], "decimal(38, 18)"),
        ([[1], [0.5, BIG]], "decimal(38, 18)"),
        ([[1], [10**30]], "decimal(38, 0)"),
        ([[1], [10**30], [0.25]], "decimal(38, 7)"),
        ([[BIG, 0.5]], "decimal(38, 18)"),
        ([[None], [BIG, 0.5]], "decimal(38, 18)"),
        ([[1], [0.5, -0.25], [BIG]], "decimal(38, 18)"),
        ([[1], [1e300, -0.5]], "double"),
        ([[0.5], [BIG]], "decimal(38, 18)"),
        ([[0.5], [2**60], [BIG]], "decimal(38, 18)"),
        ([[2.0], [BIG]], "decimal(38, 18)"),
    ],
)
def test_field_gets_a_type_that_holds_all_its_numbers(table, commits, expected):
    for numbers in commits:
        table.append_json(*({"n": number, "id": 1} for number in numbers))
    assert (field(table), type_of(table)) == ([n for ns in commits for n in ns], expected)
    assert raw_count(table) == 0


@pytest.mark.parametrize(
    ("commits", "cells"),
    [
        ([[3, 4], ["A-5"]], ["3", "4", "A-5"]),
        ([[3], ["4", "12.50"]], ["3", "4", "12.50"]),
        ([[3, 4, "A-5"]], ["3", "4", "A-5"]),
        ([[True, None], [0]], ["true", None, "0"]),
        ([[0], [False]], ["0", "false"]),
        ([[1], [{"a": 1}, [2]]], ["1", '{"a":1}', "[2]"]),
        ([[3], [0.5, 2**60], ["x"]], ["3", "0.5", str(2**60), "x"]),
        ([[BIG, 0.5, 10], ["007"]], [str(BIG), "0.5", "10", "007"]),
        ([[BIG], [0.5], [TOO_LONG]], [str(BIG), "0.5", str(TOO_LONG)]),
        ([[1e-30], [BIG]], ["1e-30", str(BIG)]),
        ([[math.nan, -math.inf], [BIG]], ["NaN", "-Infinity", str(BIG)]),
        ([[1], [10**40]], ["1", str(10**40)]),
    ],
)
def test_field_becomes_a_string_if_no_other_type_holds_its_values(table, commits, cells):
    for values in commits:
        table.append_json(*({"n": value, "all": [value]} for value in values))
    assert (field(table), field(table, "all")) == (cells, [[cell] for cell in cells])
    assert raw_count(table) == 0
    table.append_json({"n": 7}, {"n": "8"})
    table.rebuild("")
    assert (field(table), raw_count(table)) == ([*cells, "7", "8"], 0)


@pytest.mark.parametrize(
    ("text", "cell"),
    [("0.12345678901234567890123", Decimal("0.12345678901234567890123")), ("1e999", "1E+999")],
)
def test_fraction_that_a_double_would_change_widens_its_field(table, text, cell):
    table.append_json({"n": 0.5})
    table.append([f'{{"n": {text}}}'.encode()])
    assert (field(table)[1], raw_count(table)) == (cell, 0)


def test_key_widens_like_a_value(table):
    for key in b'{"id": 3}', b'{"id": "A-3"}':
        table.append([b"x"], keys=[key])
    assert table.column("key") == [{"id": "3"}, {"id": "A-3"}]


def test_stray_line_and_scalar_in_place_of_an_object_stay_in_raw(table):
    table.append_json({"n": 1, "address": {"zip": 1}})
    table.append([b"hello", b'{"n": 2, "address": 5}'])
    assert (field(table), raw_count(table), operations(table)) == ([1, None, 2], 2, ["append"] * 2)


@pytest.mark.parametrize(
    ("hints", "usual", "odd", "change"),
    [
        ("", {"id": 3}, {"id": "A-3"}, "value.id from long to string"),
        ("value.at:date", {"it's": [1]}, {"it's": [0.5]}, "value.it's[] from long to double"),
        ("value.m:map", {"m": {"a": True}}, {"m": {"a": 2}}, "value.m[] from boolean to string"),
        ("", {"n": 0.5}, {"n": BIG}, "value.n from double to decimal(38,18)"),
    ],
)
def test_log_names_the_record_and_a_command_that_undoes_the_widening(
    table, caplog, hints, usual, odd, change
):
    caplog.set_level(logging.INFO, "tidings")
    table.hints = hints
    table.append_json(usual)
    before = table.rows()
    table.append_json(usual, odd, odd)
    (line,) = caplog.messages
    assert f"orders widens {change}, for the record at offset 2 in partition 0. " in line
    *command, undoing = shlex.split(re.search("`(.*)`", line)[1])
    assert command == ["tidings", "tables", "rebuild", "orders", "--types"]
    assert undoing.startswith(hints)
    table.rebuild(undoing)
    table.append_json(odd)
    assert table.rows()[:1] == before
    assert [json.loads(raw) for raw in table.column("raw") if raw] == [odd] * 3


def test_log_names_the_record_that_needs_the_widest_type(table, caplog):
    caplog.set_level(logging.INFO, "tidings")
    table.append_json({"n": 1})
    table.append_json({"n": 0.5}, {"n": BIG}, {"n": "x"}, {"n": "y"})
    assert "to string, for the record at offset 3 " in caplog.text


SPECIFIED_TYPES = [
    *(INT, types.BOOLEAN, types.LONG, types.FLOAT, types.DOUBLE, types.STRING, types.BINARY),
    *(types.DATE, types.TIMESTAMP, types.TIMESTAMPTZ),
    *(types.decimal(7, 2), types.decimal(18, 2), types.decimal(17, 3)),
    *(Struct({"a": types.LONG}), List(types.LONG), Map(types.LONG)),
]
PROMOTIONS = [
    (INT, types.LONG),
    (types.FLOAT, types.DOUBLE),
    (types.decimal(7, 2), types.decimal(18, 2)),
]
"""The column for format versions 1 and 2 in the table of Iceberg's section "Schema Evolution"."""


@pytest.mark.parametrize("container", [lambda type_: type_, List, Map])
def test_field_keeps_its_id_only_in_a_promotion_of_the_specification(container):
    for old, new in product(SPECIFIED_TYPES, repeat=2):
        before, last_id = evolved({"n": container(old)}, None, 0)
        after, _ = evolved({"n": container(new)}, before, last_id)
        is_promotion = old == new or (old, new) in PROMOTIONS
        kept_ids = before.field_ids & after.field_ids
        assert kept_ids == (before.field_ids if is_promotion else set()), (old, new)


@pytest.mark.parametrize(
    ("first", "second"),
    [(1, 0.5), (1, 10**20), (1, "x"), (0.5, BIG), (0.5, "x"), (BIG, 0.5), (True, 1)],
)
def test_incremental_scan_reads_across_a_widening(table, first, second):
    """It projects the files from before the widening onto the new schema."""
    table.append_json({"id": 1, "n": first})
    table.append_json({"id": 2, "n": second})
    clear_manifest_cache()  # The files of all tables in memory have the same names.
    rows = table.opened().incremental_append_scan().to_arrow().sort_by("offset")
    assert rows["value"].to_pylist() == [{"id": 1, "n": None}, {"id": 2, "n": field(table)[1]}]
    assert None not in field(table)


def test_one_rewrite_serves_all_fields_and_the_others_keep_their_ids(table):
    table.hints = "value.stock:map"
    first = {"id": 1, "n": 1, "items": [{"price": 1, "sku": 2}], "sizes": [1], "stock": {"a": 1}}
    second = first | {"n": 0.5, "items": [{"price": 1.5, "sku": 2}], "sizes": [2.5]}
    second["stock"] = {"a": 0.5}
    table.append_json(first)
    before = table.opened().schema()
    table.append_json(second)
    after = table.opened().schema()
    assert operations(table) == ["append", "overwrite", "append"]
    assert [value | {"stock": dict(value["stock"])} for value in table.column("value")] == [
        first,
        second,
    ]
    lost = {before.find_column_name(number) for number in before.field_ids - after.field_ids}
    widened = {"value.n", "value.items.element.price", "value.sizes", "value.stock"}
    assert lost == widened | {"value.sizes.element", "value.stock.key", "value.stock.value"}


def test_every_snapshot_has_the_right_sum_and_a_follower_sees_the_overwrite(table):
    table.append_json({"n": 10}, {"n": 20})
    table.append_json({"n": 12.5})
    table.append_json({"n": 19.75})
    opened, followed, sums = table.opened(), [], []
    for snapshot in opened.snapshots():
        rows = opened.scan(snapshot_id=snapshot.snapshot_id).to_arrow().sort_by("offset")
        numbers = [value["n"] for value in rows["value"].to_pylist()]
        is_append = snapshot.summary.operation.value == "append"
        added = int(snapshot.summary["added-records"])
        followed = [*followed, *numbers[-added:]] if is_append else numbers
        sums.append((sum(numbers), sum(followed)))
    assert sums == [(30, 30), (30, 30), (42.5, 42.5), (62.25, 62.25)]


def test_declared_types_widen_for_each_larger_scale(table):
    def decimal(scale):
        return avro_schema(
            ("n", {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": scale})
        )

    scales = [2, 4, 6, 17, 25]
    register(table, *(("AVRO", decimal(scale)) for scale in scales))
    numbers = [Decimal(1).scaleb(-scale) for scale in scales]
    for number, (scale, value) in enumerate(zip(scales, numbers, strict=True), 1):
        table.append([framed(number, encode_avro(decimal(scale), {"n": value}))])
    assert (field(table), type_of(table), raw_count(table)) == (numbers, "decimal(38, 25)", 0)


def test_decimal_of_connect_that_outgrows_38_digits_keeps_its_value(table):
    table.hints = "value:connect"
    for scale, digits in (0, 10**18), (20, 15), (2, 150):
        table.append([envelope(fixed(scale), unscaled(digits))])
    cells = [Decimal(row["x"]) for row in field(table, "payload")]
    assert (cells, raw_count(table)) == ([10**18, Decimal("15e-20"), Decimal("1.5")], 0)
    table.rebuild("")
    cells = [int.from_bytes(b64decode(row["x"])) for row in field(table, "payload")]
    assert cells == [10**18, 15, 150]


@pytest.mark.parametrize("value", [1.5, "A-3"])
@pytest.mark.parametrize("hint", ["value.n:long", "value.n:decimal(9,0)"])
def test_hint_pins_its_type(table, hint, value):
    table.hints = hint
    table.append_json({"n": 1})
    table.append_json({"n": value})
    assert (field(table), raw_count(table), operations(table)) == ([1, None], 1, ["append"] * 2)


def test_rebuild_widens_a_field_that_loses_its_hint(table):
    table.hints = "value.n:long"
    table.append_json({"n": 1}, {"n": 2}, {"n": "A-3"})
    table.rebuild("")
    assert (field(table), raw_count(table)) == (["1", "2", "A-3"], 0)


def test_widening_applies_no_pending_hint_to_stored_rows(table):
    table.append_json({"n": 1, "code": "n/a"})
    table.hints = "value.code:long"
    table.append_json({"n": 1.5})
    assert (field(table), field(table, "code")) == ([1, 1.5], ["n/a", None])


@pytest.mark.parametrize("action", ["rebuild", "append"])
def test_values_that_an_earlier_version_left_in_raw_come_back(table, action):
    as_released(table, {"id": 3, "n": 0.5, "total": 1})
    as_released(table, {"id": "A-4", "n": BIG, "total": 2})
    assert (field(table, "id"), field(table)) == ([3, None], [0.5, float(BIG)])
    table.rebuild("") if action == "rebuild" else table.append_json({"total": 0.5})
    assert (field(table, "id")[:2], field(table)[:2]) == (["3", "A-4"], [0.5, BIG])
    assert raw_count(table) == 0


def test_repair_moves_the_numbers_out_of_raw(table):
    table.hints = "value.id:long"
    as_released(table, {"n": 10, "id": 1})
    as_released(table, {"n": 12.5, "id": 2}, {"n": 1.5, "id": "n/a"}, {"n": 3, "id": 4})
    as_released(table, b"junk")
    assert raw_count(table) == 3
    table.widen()
    assert (field(table), field(table, "id")) == ([10, 12.5, 1.5, 3, None], [1, 2, None, 4, None])
    assert [raw is not None for raw in table.column("raw")] == [False, False, True, False, True]
    assert raw_count(table) == 2
    snapshots = operations(table)
    table.widen()
    assert operations(table) == snapshots


def test_repaired_rows_of_connect_survive_a_rebuild(table):
    table.hints = "value:connect"
    as_released(table, envelope(fixed(2), unscaled(150)))
    as_released(table, envelope(fixed(4), unscaled(12345)), envelope(fixed(2), unscaled(7)))
    table.widen()
    assert [row["x"] for row in field(table, "payload")] == [
        *map(Decimal, ("1.5", "1.2345", "0.07"))
    ]
    table.rebuild("")
    cells = [int.from_bytes(b64decode(row["x"])) for row in field(table, "payload")]
    assert cells == [150, 12345, 7]


def test_repair_is_refused_if_it_would_change_a_stored_value(table):
    table.hints = "value.at:timestamptz(s)"
    as_released(table, {"n": 1, "at": 1})
    as_released(table, {"n": 1.5, "at": 2})
    table.hints = "value.at:timestamptz(ms)"
    with pytest.raises(RebuildRefused, match="would change some values"):
        table.widen()


VALUES = [0, -7, 2**53, 2**60, BIG, -(10**19), TOO_LONG, 0.5, -12.25, 1e-30, True, "x", None]


@pytest.mark.parametrize("seed", range(sample(5, sweep=200)))
def test_no_value_becomes_null_or_changes_in_any_order(table, seed):
    rng, expected = Random(seed), []
    for _ in range(4):
        pool = rng.sample(VALUES, 2)
        values = [rng.choice(pool) for _ in range(3)]
        table.append_json(*({"n": value, "all": [value, 1]} for value in values))
        expected += values
    for cells in field(table), [cells[0] for cells in field(table, "all")]:
        for cell, value in zip(cells, expected, strict=True):
            assert same(value, cell) or cell == Decimal(repr(value)), (value, cell)


@pytest.mark.real
@pytest.mark.extended
def test_broker_widens_a_table_for_duckdb_and_pyiceberg(tmp_path):
    with running_broker(tmp_path) as broker, duckdb_reader(broker.catalog) as connection:
        broker.run("topics", "create", "orders")
        broker.alter("orders", "table.enable=true", "table.interval=1s")
        producer = Producer({"bootstrap.servers": broker.address})
        for count, totals in (2, [10, 20]), (4, [12.5, 19.75]):
            for total in totals:
                producer.produce("orders", json.dumps({"total": total}))
            producer.flush()
            broker.wait_for_rows("orders", count)
        query = "SELECT sum(value.total), count(raw) FROM tidings.topics.orders"
        assert connection.sql(query).fetchall() == [(62.25, 0)]
        rows = load_catalog("tidings", uri=broker.catalog).load_table("topics.orders").scan()
        assert sum(value["total"] for value in rows.to_arrow()["value"].to_pylist()) == 62.25
