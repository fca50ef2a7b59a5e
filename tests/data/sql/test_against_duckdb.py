"""Generated queries return the same rows from a topic as from its JSON in plain DuckDB.

To run more queries:

    TIDINGS_SQL_QUERIES=5000 pytest tests/data/sql/test_against_duckdb.py
"""

import asyncio
import json
import math
import os
from pathlib import Path
from random import Random

import duckdb
import pyarrow as pa
import pytest

import tidings
from tests.support.sweeps import sample
from tidings.data.sql.async_session import open_session
from tidings.embedded import NewRecord

QUERY_COUNT = int(os.environ.get("TIDINGS_SQL_QUERIES", sample("30", sweep="120")))
PARTITIONS, BATCHES, BATCH_RECORDS = 3, 4, 10
DAY_MS = 86_400_000
START_MS = 1_700_000_000_000

STRINGS = ["paid", "new", "", "offset", "from shop.orders", "value.userid", "it's", "ö;--"]
DOUBLES = [0.5, -0.0, 2.0, 3.25, math.nan, None]

VALUE_TYPE = """struct(
    userId bigint, x double, status text, "to" struct(City text, "offset" bigint), tags text[]
)"""
"""An explicit type, because DuckDB 2 infers no struct if a field has an empty name."""

# `{t}` is the topic and `{o}` is the `offset` column; both are quoted only for plain DuckDB. `{a}`
# and `{b}` are random conditions.
TEMPLATES = [
    "select partition, {o} from {t} where {a}",
    "select count(*), count(*) filter ({a}), sum(value.userid) from {t} where {b}",
    "select value.status, max({o}), min(epoch_ms(time)) from {t} where {a} group by all",
    "select key, value.to, value.tags from {t} where {a} order by partition, {o} limit 5 offset 2",
    "select {o} + 1 from {t} where {a} union all select partition from {t} where {b}",
    "select (select count(*) from {t} where {a}), (select count(*) from {t})",
    "with orders as (from {t} where {a}) select count(*) from orders where {b}",
    "with x as materialized (from {t}) select count(*) from x, (from x where {a}) where x.{o} = 1",
    "select count(*), max(orders.{o}) from {t} orders join (from {t} where {a}) shop using (key)",
    "select count(y.key) from (from {t} where {a}) x left join (from {t} where {b}) y using ({o})",
    "select count(*) from {t} where time = (select min(time) from {t} where {a})",
    "select count(*) from {t} where value.x in (select value.x from {t} where {a})",
    "select count(*) from {t} x where not exists (from {t} where {a} and {o} = x.{o} + 1)",
    "select {o} from (from {t} qualify rank() over (partition by key order by time) = 1) where {a}",
    "select count(*) from (from {t} order by partition, {o} limit 50) where {a}",
    "with x({o}, partition) as (from {t}) select count(*) from x where {a}",
    "create or replace table kept as from {t} where {a}; select count(*) from {t}, kept",
    "select count(*) /* from {t} */ from {t} where {a} -- ; offset",
]


def literal(text: str) -> str:
    return "'{}'".format(text.replace("'", "''"))


def random_record(rng: Random, position: int) -> tuple[int, str, dict]:
    """Return a timestamp, a key and a value. Some timestamps are days out of order."""
    time_ms = START_MS + 1000 * position - rng.choice([0, 0, 0, 0, 1, 2, 9]) * DAY_MS
    value = {
        "userId": rng.choice([1, 2, 3, None]),
        "x": rng.choice(DOUBLES),
        "status": rng.choice([*STRINGS, None]),
        "to": rng.choice([{"City": "Ulm", "offset": 1}, {"City": None, "offset": 2}, None]),
        "tags": rng.choice([[], ["a"], ["b", None], None]),
        "": position,
    }
    return time_ms, f"k{rng.randrange(9)}", value


def random_condition(rng: Random, times_ms: list[int], depth: int = 0) -> str:
    if depth < 2 and rng.random() < 0.5:
        left, right = (random_condition(rng, times_ms, depth + 1) for _ in range(2))
        return rng.choice([f"({left} and {right})", f"({left} or {right})", f"not ({left})"])
    timestamps = [
        f"'epoch'::timestamptz + to_microseconds({1000 * rng.choice(times_ms) + shift})"
        for shift in (-1, 0, 0, 0, 1)
    ]
    column, constants = rng.choice(
        [
            ("partition", ["0", "1", "2", "7", "0.5", "null"]),
            ("{o}", ["-1", "0", "9", "10", "25", "39", "19.5", "9223372036854775807"]),
            ("time", timestamps),
            ("time", [*timestamps, "now()", "'infinity'", "'-infinity'", "date '2023-11-13'"]),
            ("key", ["'k1'", "'k5'"]),
            (rng.choice(["value.userid", "value.userId", 'VALUE."USERID"']), ["1", "2", "2.5"]),
            ("value.x", ["0", "2", "'nan'::double", "'inf'::double"]),
            ("value.status", [*map(literal, STRINGS)]),
            ("value.to.city", ["'Ulm'", "null"]),
            ("value.to.offset", ["1", "2"]),
            ("value.tags[1]", ["'a'", "'b'"]),
        ]
    )
    first, second = rng.choice(constants), rng.choice(constants)
    predicates = [
        f"{operator} {first}" for operator in ("=", "<>", "<", "<=", ">", ">=", "is distinct from")
    ]
    predicates += [f"in ({first}, {second})", f"between {first} and {second}", "is null"]
    return f"({column} {rng.choice(predicates)})"


def sorted_rows(rows: pa.RecordBatchReader) -> list[str]:
    columns = (column.to_pylist() for column in rows.read_all().columns)
    return sorted(map(repr, zip(*columns, strict=True)))


@pytest.mark.extended
def test_generated_queries_match_plain_duckdb(tmp_path: Path) -> None:
    rng = Random(QUERY_COUNT)
    records = {
        (partition, offset): random_record(rng, offset)
        for partition in range(PARTITIONS)
        for offset in range(BATCHES * BATCH_RECORDS)
    }
    file = tmp_path / "records.jsonl"
    file.write_text(
        "\n".join(
            json.dumps({"p": partition, "o": offset, "ms": time_ms, "key": key, "value": value})
            for (partition, offset), (time_ms, key, value) in records.items()
        )
    )
    reference = duckdb.connect()
    reference.execute(
        'create table "shop.orders" as select p as partition, o as "offset", '
        "'epoch'::timestamptz + to_milliseconds(ms) as time, key, value "
        "from read_json(?, columns = ?)",
        [
            str(file),
            {"p": "int", "o": "bigint", "ms": "bigint", "key": "text", "value": VALUE_TYPE},
        ],
    )
    # DuckDB 1.5's optimizer fails on some conditions on nested fields of native tables.
    reference.execute("pragma disable_optimizer")
    times_ms = [time_ms for time_ms, _, _ in records.values()]

    async def main() -> None:
        async with tidings.open("memory:") as log:
            await log.create_topic("orders")
            await log.create_topic("shop.orders", PARTITIONS, configs={"retention.ms": "-1"})
            for partition, first in list(records)[::BATCH_RECORDS]:
                batch = [records[partition, first + delta] for delta in range(BATCH_RECORDS)]
                new_records = [
                    NewRecord(json.dumps(value).encode(), key.encode(), timestamp_ms=time_ms)
                    for time_ms, key, value in batch
                ]
                await log.append_many("shop.orders", new_records, partition=partition)
            session = await open_session(log.source())
            results, partial_reads = set(), 0
            for _ in range(QUERY_COUNT):
                conditions = {name: random_condition(rng, times_ms) for name in "ab"}
                query = rng.choice(TEMPLATES).format(t="{t}", o="{o}", **conditions)
                relation = reference.sql(query.format(t='"shop.orders"', o='"offset"'))
                expected = sorted_rows(pa.table(relation).to_reader())
                query = query.format(t="shop.orders", o="offset")
                assert await session.execute_async(query, sorted_rows) == expected, query
                results.add(tuple(expected))
                partial_reads += 0 < session.tables["shop.orders"].records_read < len(records)
            session.close()
            assert len(results) > QUERY_COUNT / 5, "too few distinct results"
            assert partial_reads > QUERY_COUNT / 50, "too few queries used predicate pushdown"

    asyncio.run(main())
