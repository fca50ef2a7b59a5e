"""A table widens a field for a number that does not fit, and changes no stored value."""

import json
import math
from base64 import b64decode
from decimal import Decimal
from random import Random

import pytest
from confluent_kafka import Producer
from pyiceberg.catalog import load_catalog

from tests.data.columns.test_connect_types import envelope, fixed, unscaled
from tests.services.iceberg.test_schemas import avro_schema, encode_avro, framed, register
from tests.support.iceberg.in_memory_table import InMemoryTable
from tests.support.iceberg.table_broker import duckdb_reader, running_broker
from tests.support.sweeps import sample
from tidings.services.iceberg.format import Names, RebuildRefused
from tidings.services.iceberg.worker.metadata import Metadata
from tidings.services.iceberg.worker.snapshots import RAW_ROWS, raw_rows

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
    table.widens = False
    table.append_json(*values) if isinstance(values[0], dict) else table.append(values)
    metadata = json.loads(table.base)
    metadata["properties"].pop("tidings.widenings", None)
    del metadata["snapshots"][-1]["summary"][RAW_ROWS]
    table.files[table.metadata] = json.dumps(metadata).encode()
    table.widens = True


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
    ],
)
def test_field_gets_a_type_that_holds_all_its_numbers(table, commits, expected):
    for numbers in commits:
        table.append_json(*({"n": number, "id": 1} for number in numbers))
    assert (field(table), type_of(table)) == ([n for ns in commits for n in ns], expected)
    assert raw_count(table) == 0


@pytest.mark.parametrize("commits", [[[0.5]], [[1], [1e-30]], [[1], [math.inf]]])
def test_double_stays_if_a_decimal_may_not_hold_its_fractions(table, commits):
    for numbers in *commits, [BIG]:
        table.append_json(*({"n": number} for number in numbers))
    assert field(table) == [*(n for numbers in commits for n in numbers), float(BIG)]
    assert raw_count(table) == 1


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


def test_declared_types_widen_twice_at_most(table):
    def decimal(scale):
        return avro_schema(
            ("n", {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": scale})
        )

    scales = [2, 4, 6, 17, 25]
    register(table, *(("AVRO", decimal(scale)) for scale in scales))
    numbers = [Decimal(1).scaleb(-scale) for scale in scales]
    for number, (scale, value) in enumerate(zip(scales, numbers, strict=True), 1):
        table.append([framed(number, encode_avro(decimal(scale), {"n": value}))])
    assert field(table) == [*numbers[:-1], None]
    assert (operations(table).count("overwrite"), raw_count(table)) == (2, 1)


@pytest.mark.parametrize("hint", ["value.n:long", "value.n:decimal(9,0)"])
def test_hint_keeps_its_type(table, hint):
    table.hints = hint
    table.append_json({"n": 1})
    table.append_json({"n": 1.5})
    assert (field(table), raw_count(table), operations(table)) == ([1, None], 1, ["append"] * 2)


def test_widening_applies_no_pending_hint_to_stored_rows(table):
    table.append_json({"n": 1, "code": "n/a"})
    table.hints = "value.code:long"
    table.append_json({"n": 1.5})
    assert (field(table), field(table, "code")) == ([1, 1.5], ["n/a", None])


def test_value_of_another_type_widens_nothing(table):
    table.append_json({"n": 1})
    table.append_json({"n": "12.50"}, {"n": True})
    assert (type_of(table), raw_count(table), operations(table)) == ("long", 2, ["append"] * 2)


def test_field_that_was_given_up_holds_no_commit_until_a_rebuild(table):
    table.append_json({"n": 1})
    table.widens = False
    table.append_json({"n": 1.5})
    table.widens = True
    table.append_json({"n": 2.5})
    assert (field(table), raw_count(table)) == ([1, None, None], 2)
    table.rebuild("value.n:double")
    assert (field(table), raw_count(table)) == ([1, 1.5, 2.5], 0)


def test_repair_moves_the_numbers_out_of_raw(table):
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


@pytest.mark.parametrize("seed", range(sample(5, sweep=200)))
def test_no_number_of_20_digits_becomes_null_in_any_order(table, seed):
    rng, expected = Random(seed), []
    for _ in range(4):
        pool = rng.sample([0, -7, 2**53, BIG, -(10**19), TOO_LONG, 0.5, -12.25, None], 2)
        numbers = [rng.choice(pool) for _ in range(3)]
        table.append_json(*({"n": number, "all": [number, 1]} for number in numbers))
        expected += numbers
    for cells in field(table), [cells[0] for cells in field(table, "all")]:
        for cell, number, row in zip(cells, expected, table.rows(), strict=True):
            if cell is None and number == TOO_LONG:
                assert row["raw"] is not None
            else:
                # A double that exists before the first large integer rounds that integer.
                assert (cell and float(cell)) == (number and float(number))


def test_integer_of_21_digits_stays_in_raw_once_a_decimal_has_all_its_scale(table):
    for number in (BIG, 0.5, 10**20):
        table.append_json({"n": number})
    assert field(table) == [BIG, 0.5, None]
    assert [row["raw"] is None for row in table.rows()] == [True, True, False]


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
