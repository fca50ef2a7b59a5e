"""A float computes as its exact double does, and still equals the literal that was stored."""

import asyncio
import struct
from contextlib import closing

import pytest

import tidings
from tests.support.generated_records import zigzag
from tests.support.realistic_records import record
from tests.support.schema_catalogs import catalog_of, framed
from tidings.data.schemas.topic_records import SCHEMA, RecordKey
from tidings.data.sql import floats
from tidings.data.sql.async_session import open_session
from tidings.data.sql.results import rows_of
from tidings.inputs.float32 import nearest_float32

ROWS = [(19.5, 1_000_001), (250.0, 1_700_000_000_000), (2.0**30, 2**30 + 1), (4.1, 3)]

AS_WITH_DOUBLES = [
    "select value.f * value.n, value.n + value.f, value.f - 1, value.n / value.f from {t}",
    "select value.n % value.f, value.n // value.f, -value.f * value.f, round(value.f, 7) from {t}",
    "select sum(value.f * value.n), max(value.f) + 1, avg(value.f) from {t}",
    "select f * n from (select unnest(value) from {t}) where f * n <> 19500020",
    "select value.f * 3, count(*) from {t} group by value.f * 3 order by 1",
    "select list_transform([value.f], lambda a: a + value.n) from {t}",
    "select list_dot_product([value.f], [value.f]) from {t}",
    "select value.f + 1 from latest('{t}') order by 1",
    "select 'é', value.f < value.n, value.f = value.n // 1 from {t} -- comment",
    "select greatest(value.f, value.n), coalesce(nullif(value.f, 250), 1700000000001) from {t}",
    "select case when value.n > 3 then value.n else value.f end from {t}",
    "select value.f from {t} union all select value.n from {t} order by 1",
    "select count(*) from {t} a join {t} b on a.value.f = b.value.n",
    "select value.f * value.n, time + '1 hour' > time from {t}",
    "create or replace table kept as from {t}; select value.f + 1 from kept",
    "create or replace view seen as select value.f + 1 as x from {t}; from seen",
    "create or replace macro total(a, b) as a * b; select total(value.f, value.n) from {t}",
    "pivot (select key, unnest(value) from {t}) on key using sum(f * n)",
    "copy (select value.f * value.n as x from {t}) to '{file}'; from '{file}'",
    "select value.f + 1 from {t} join '{file}' on x = value.f * value.n order by 1",
]


def results(queries):
    """Return the names, printed rows and warnings of queries on `singles` and `doubles`."""
    catalog = catalog_of(record("R", f="float", n="long"), record("R", f="double", n="long"))
    versions = {RecordKey(SCHEMA, v.subject, v.version): v for v in catalog.live("t-value")}

    def take(reader):
        return reader.schema.names, [[*row] for row in rows_of(reader)]

    async def run():
        async with tidings.open("memory:") as log:
            for topic in "_schemas", "singles", "doubles":
                await log.create_topic(topic)
            for key, value in catalog.records(versions):
                await log.append("_schemas", value, key=key)
            for schema_id, (topic, layout) in enumerate([("singles", "<f"), ("doubles", "<d")], 1):
                for number, count in ROWS:
                    payload = struct.pack(layout, nearest_float32(number)) + zigzag(count)
                    await log.append(topic, framed(payload, schema_id), key=b"k%d" % count)
            with closing(await open_session(log.source())) as session:
                return [
                    (*await session.execute_async(query, take, is_printed=True), session.warnings())
                    for query in queries
                ]

    return asyncio.run(run())


@pytest.mark.extended
def test_floats_compute_as_doubles(tmp_path):
    singles, doubles = (
        results([q.format(t=t, file=tmp_path / f"{t}.csv") for q in AS_WITH_DOUBLES])
        for t in ("singles", "doubles")
    )
    assert doubles[0][1][0][0] == 19_500_019.5
    for query, single, double in zip(AS_WITH_DOUBLES, singles, doubles, strict=True):
        assert single == double, query


def test_float_equals_its_literal_and_is_printed_as_it():
    expected = {
        "f = 4.1": [4.1],
        "f = 4.1 and f > n and f * n > 12": [4.1],
        "-f = -4.1 and coalesce(f, 0) = 4.1 and f - 1 > 0": [4.1],
        "f between 4.1 and 19.5": [19.5, 4.1],
        "f in (4.1, 1073741824)": [2**30, 4.1],
        "f = n::float": [2**30],
    }
    query = "select f from (select unnest(value) from singles) where "
    assert results([query + condition for condition in expected]) == [
        (["f"], [[number] for number in numbers], []) for numbers in expected.values()
    ]


def test_single_precision_that_remains_gets_a_warning():
    queries = [
        "select value.f + value.f, time + '1 hour' from singles",
        "select 1 from singles where value.f in (select value.n from singles)",
        "pivot (select key, time + '1 hour' as later from singles) on key using max(later)",
    ]
    assert [warnings for *_, warnings in results(queries)] == [[floats.WARNING]] * 3
