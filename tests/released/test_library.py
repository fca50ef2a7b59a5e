"""Library calls documented in releases 3045ee27 and c6c2f1be still give the same results."""

import asyncio
from datetime import UTC, datetime

import pytest

import tidings
from tidings.errors import Conflict, TidingsError


@pytest.fixture
def with_log(tmp_path):
    """Run a coroutine function with a log that has two orders and an empty topic `other`."""

    async def main(program):
        async with tidings.open(tmp_path / "data") as log:
            await log.create_topic("orders")
            await log.create_topic("other")
            apples = b'{"fruit": "apples", "total": 7.5}'
            await log.append("orders", apples, key=b"ada", headers=[("trace", b"t1")])
            await log.append("orders", b'{"fruit": "pears", "total": 4, "express": true}')
            await program(log)

    return lambda program: asyncio.run(main(program))


def test_conditional_append_checks_offset_and_topic_id(with_log):
    async def program(log):
        seat = await log.append("other", b"12A", expected_offset=0)
        await log.append("other", b"12B", expected_offset=1, topic_id=seat.topic_id)
        with pytest.raises(Conflict):
            await log.append("other", b"12B", expected_offset=1)
        await log.delete_topic("other")
        await log.create_topic("other")
        with pytest.raises(TidingsError):
            await log.append("other", b"12A", expected_offset=0, topic_id=seat.topic_id)

    with_log(program)


def test_offset_is_committed_with_append_or_transaction(with_log):
    async def program(log):
        first, _ = [record async for record in log.read("orders")]
        await log.append("other", b"1", commit=("billing", first))
        assert await log.committed("billing", "orders") == {0: 1}
        async with log.transaction() as transaction:
            transaction.append("other", b"2")
            transaction.commit("shop", first)
        assert [record.topic for record in transaction.records] == ["other"]
        assert [record.offset async for record in log.read("orders", group="shop")] == [1]

    with_log(program)


def test_follow_starts_at_offset_for_timestamp(with_log):
    async def program(log):
        assert (await log.offsets("orders"))[0] == range(2)
        start = await log.offsets_at("orders", datetime(2020, 1, 1, tzinfo=UTC))
        assert (await anext(aiter(log.follow("orders", start=start)))).key == b"ada"

    with_log(program)


def test_sql_exposes_documented_columns_and_functions(with_log):
    async def program(log):
        await log.append("other", b"x", key=(7).to_bytes(4, "big"))
        results = {
            "select value.fruit from orders where value.total > 5": [{"fruit": "apples"}],
            "select header(headers, 'trace') as h from orders where key = 'ada'": [{"h": "t1"}],
            "select number(key) as n from other": [{"n": 7}],
        }
        for query, rows in results.items():
            assert (await log.sql(query)).to_pylist() == rows
        assert "orders" in str((await log.sql("show tables")).to_pylist())
        columns = ["partition", "offset", "time", "key", "headers", "value", "raw"]
        assert (await log.sql("from orders")).column_names == columns

    with_log(program)


def test_table_has_documented_columns_and_offset_bounds(with_log):
    async def program(log):
        table = await log.table("orders")
        assert set(table.column_names) == {"partition", "offset", "time", "key", "headers", "value"}
        assert table["value"][0].as_py() == {"fruit": "apples", "total": 7.5, "express": None}
        assert [sorted(header) for header in table["headers"][0].as_py()] == [["key", "value"]]
        assert (await log.table("orders", start=1))["offset"].to_pylist() == [1]
        assert (await log.table("orders", end=1))["offset"].to_pylist() == [0]

    with_log(program)


@pytest.mark.parametrize(
    ("values", "column"),
    [
        (
            [b'{"zip": 10115}', b'{"zip": 20095}', b'{"zip": "SW1A"}'],
            [{"zip": "10115"}, {"zip": "20095"}, {"zip": "SW1A"}],
        ),
        ([b'{"id": 1}', b'{"id": 2}', b"no JSON"], ['{"id": 1}', '{"id": 2}', "no JSON"]),
    ],
)
def test_table_turns_mixed_values_into_strings(with_log, values, column):
    async def program(log):
        await log.append_many("other", values)
        assert (await log.table("other"))["value"].to_pylist() == column

    with_log(program)
