"""A query that restarts does not repeat what a rollback cannot undo."""

import asyncio

import duckdb
import pytest

import tidings
from tidings.data.sql import reader, table

COUNT = 9
APPEND = "to '{folder}/copy' (format parquet, partition_by (day), append)"


@pytest.fixture
def run_script(monkeypatch, tmp_path):
    """Run a script on `orders`, whose sample lacks a field, and on `shops`."""
    for module, name in (reader, "FIRST_BYTES"), (reader, "MOST_BYTES"), (table, "FIRST_BYTES"):
        monkeypatch.setattr(module, name, 1)
    monkeypatch.setattr(table, "SAMPLED_RECORDS", 1)

    async def main(script):
        async with tidings.open("memory:") as log:
            for topic in "orders", "shops":
                await log.create_topic(topic)
            for number in range(COUNT):
                coupon = b', "coupon": "A"' if number == 4 else b""
                value = b'{"id": %d, "day": %d%s}' % (number, number % 3, coupon)
                await log.append("orders", value, key=b"%d" % number)
            await log.append("shops", b'{"id": 0, "day": 0}')
            return (await log.sql(script.format(folder=tmp_path))).to_pylist()

    return lambda script: asyncio.run(main(script))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("script", "count"),
    [
        (f"copy (select value.id, value.day from orders) {APPEND}", COUNT),
        (f"copy (select value.coupon, value.day from orders) {APPEND}", COUNT),
        (f"copy (select value.id, value.day from latest('orders')) {APPEND}", COUNT),
        (f"copy (select unnest(value) from orders where offset > 2) {APPEND}", COUNT - 3),
        (f"copy (select value.id, value.day from shops) {APPEND}; from orders", 1),
        (f"copy (select 1 as id, 1 as day) {APPEND}; from shops; from orders", 1),
        (f"create table t as select unnest(value) from orders; copy t {APPEND}; from shops", COUNT),
        (
            f"explain analyze copy (select 1 a, o.value.day from orders o, shops) {APPEND}",
            COUNT,
        ),
        (f"prepare p as copy (select 1 as id, 1 as day) {APPEND}; execute p; from orders", 1),
    ],
)
def test_copy_appends_each_row_once(run_script, tmp_path, script, count):
    run_script(script)
    assert duckdb.sql(f"select count(*) from '{tmp_path}/copy/*/*.parquet'").fetchall() == [
        (count,)
    ]


def test_later_statement_sees_file_and_attached_database(run_script):
    script = (
        "copy (from shops) to '{folder}/shops.parquet'; attach '{folder}/d.duckdb' as d; "
        "create table d.t as select o.value.id from orders o, '{folder}/shops.parquet'; "
        "select count(*) as n from d.t"
    )
    assert run_script(script) == [{"n": COUNT}]


def test_sequence_has_no_gaps(run_script):
    script = "create sequence s; set threads = 1; select nextval('s') as n, value.id from orders"
    assert [row["n"] for row in run_script(script)] == list(range(1, COUNT + 1))


@pytest.mark.parametrize(
    "query",
    [
        "with flat as (select unnest(value) from orders) select count(coupon) as n from flat",
        "select count(f.coupon) as n from (select value.* from orders) f",
        "select count(columns('coup.*')) as n from (select unnest(value) from latest('orders'))",
        "create view v as select value.* from orders; set threads=1; select count(coupon) n from v",
    ],
)
def test_rare_field_is_found_after_flattening(run_script, query):
    assert run_script(query) == [{"n": 1}]
