"""Queries on topics that are also Iceberg tables: each record is there once, wherever it is."""

import asyncio
import io
import json
from collections.abc import Mapping

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import tidings
from tidings.data.sql import session as session_module
from tidings.data.sql import table_files
from tidings.data.sql.child import CONFIG
from tidings.data.sql.session import Session
from tidings.data.sql.source import LoopReader, TableFiles
from tidings.embedded import EmbeddedLog
from tidings.embedded.topic_source import LogSource
from tidings.types import Offset, TopicPartition

ORDERS = [b'{"id": %d}' % number for number in range(10)]
IN_TABLE = 7
"""So many records are in the files; the topic has deleted the first two since."""


class WithTable(LogSource):
    """A log whose topic has a table with these values."""

    in_table = IN_TABLE

    def values(self) -> list[object]:
        return [{"id": float(number)} for number in range(self.in_table)]

    async def table(self, topic: str) -> TableFiles | None:
        return TableFiles(await self.topic_id(topic), {0: self.in_table}, [f"table/{topic}/0"])

    async def file(self, topic: str, name: str, position: int) -> bytes | None:
        assert name == f"table/{topic}/0"
        count = self.in_table
        rows = pa.table(
            {
                "partition": pa.array([0] * count, pa.int32()),
                "offset": pa.array(range(count)),
                "time": pa.array([0] * count, pa.timestamp("us", "UTC")),
                "headers": pa.array([[{"key": "a", "value": "b", "raw": None}]] * count),
                "value": pa.array(self.values()),
                "raw": pa.array([None, None, b"odd", *[None] * (count - 3)], pa.binary()),
            }
        )
        file = io.BytesIO()
        pq.write_table(rows, file)
        return file.getvalue()[position : position + 1000]


class WithText(WithTable):
    """A table that took the field for text, so that it does not go with the rest."""

    def values(self) -> list[object]:
        return [{"id": str(number)} for number in range(self.in_table)]


class AheadOfQuery(WithTable):
    """A table that got more records after the query began."""

    in_table = 20


class OfFormerTopic(WithTable):
    """The table of another topic with the same name."""

    async def table(self, topic: str) -> TableFiles | None:
        found = await super().table(topic)
        return None if found is None else found._replace(topic_id="other")


class WithoutFile(WithTable):
    """A table whose files are deleted after DuckDB has learned their types."""

    opened = 0

    async def table(self, topic: str) -> TableFiles | None:
        found = await super().table(topic)
        return None if found is None else found._replace(names=[*found.names, "table/orders/1"])

    async def file(self, topic: str, name: str, position: int) -> bytes | None:
        del name
        self.opened += position == 0
        return None if self.opened > 2 else await super().file(topic, "table/orders/0", position)


async def topic_with_orders(log: EmbeddedLog) -> None:
    await log.create_topic("orders")
    await log.append_many("orders", ORDERS)
    await log.append("orders", b'{"id": 0.5, "new": "x"}')
    await log._log.delete_records(TopicPartition("orders", 0), Offset(2))


@pytest.mark.parametrize(
    ("kind", "read"),
    [(WithTable, 4), (WithText, 9), (AheadOfQuery, 0), (OfFormerTopic, 9), (WithoutFile, 9)],
)
@pytest.mark.parametrize("is_locked", [False, True], ids=["ours", "a visitor's"])
def test_each_record_is_there_once(
    kind: type[WithTable], read: int, monkeypatch: pytest.MonkeyPatch, *, is_locked: bool
) -> None:
    monkeypatch.setattr(table_files, "CACHE_BYTES_MAX", 0)

    async def main() -> None:
        async with tidings.open("memory:") as log:
            await topic_with_orders(log)
            source = kind(log._log, log._lifetime, None)
            reader = LoopReader(source, asyncio.get_running_loop())
            session = Session(reader, CONFIG, is_locked=is_locked)
            query = "select offset, value.id as id, key, raw from orders order by 1"
            found = await session.ask_soon(query, lambda rows: rows.read_all().to_pylist())
            session.close()
        assert [row["offset"] for row in found] == [*range(2, 11)]
        assert [row["id"] for row in found][:8] == [*range(2, 10)]
        assert session.tables["orders"].records_read == read
        assert session.tables["orders"].misfits == (read in (0, 4)), "the table tells of its own"

    asyncio.run(main())


def test_error_after_a_file_was_lost_is_told_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session_module, "ATTEMPTS_MAX", 6)
    monkeypatch.setattr(table_files, "CACHE_BYTES_MAX", 0)

    async def main() -> None:
        async with tidings.open("memory:") as log:
            await topic_with_orders(log)
            source = WithoutFile(log._log, log._lifetime, None)
            session = Session(LoopReader(source, asyncio.get_running_loop()))
            query = "select offset, error('no such number') from orders"
            with pytest.raises(tidings.errors.InvalidRequest, match="no such number"):
                await session.ask_soon(query, lambda rows: rows.read_all())
            session.close()

    asyncio.run(main())


class WithFraction(WithTable):
    """A table in which only one record tells that a number has fractions."""

    def values(self) -> list[object]:
        each = [{"id": float(n), "total": 4.0, "items": [{"n": 1.0}]} for n in range(self.in_table)]
        return [*each[:4], {**each[4], "total": 4.5}, *each[5:]]


def test_whole_numbers_are_the_same_in_a_table() -> None:
    """There they are floats, which are other texts: a join with keys would find nothing."""

    async def main() -> None:
        async with tidings.open("memory:") as log:
            await log.create_topic("orders")
            order = b'{"id": %d, "total": 4, "items": [{"n": 1}]}'
            await log.append_many("orders", [order % number for number in range(10)])
            reader = LoopReader(
                WithFraction(log._log, log._lifetime, None), asyncio.get_running_loop()
            )
            session = Session(reader)

            async def ask(query: str) -> list[dict[str, object]]:
                return await session.ask_soon(query, lambda rows: rows.read_all().to_pylist())

            assert await ask("select value.id::text as id from orders where offset = 3") == [
                {"id": "3"}
            ]
            assert await ask("select sum(value.total) as t, max(value.id) as m from orders") == [
                {"t": 40.5, "m": 9}
            ]
            (row,) = await ask("from orders where offset = 4")
            told = json.dumps(row["value"], sort_keys=True)
            assert told == '{"id": 4, "items": [{"n": 1}], "total": 4.5}'
            session.close()

    asyncio.run(main())


class MadeAgain(LogSource):
    """A topic that is deleted and made again while it is read for the first time."""

    is_new = False

    async def spans(self, topic: str) -> Mapping[int, tuple[int, int]]:
        found = await super().spans(topic)
        if not self.is_new:
            self.is_new = True
            await self._log.delete_topic(topic)
            await self._log.create_topic(topic, 1)
        return found


def test_topic_that_is_made_again_meanwhile_is_asked_again() -> None:
    async def main() -> None:
        async with tidings.open("memory:") as log:
            await topic_with_orders(log)
            reader = LoopReader(
                MadeAgain(log._log, log._lifetime, None), asyncio.get_running_loop()
            )
            session = Session(reader)
            found = await session.ask_soon("from orders", lambda rows: rows.read_all())
            session.close()
            assert len(found) == 0

    asyncio.run(main())


def test_files_of_tables_cannot_be_written() -> None:
    async def main() -> None:
        async with tidings.open("memory:") as log:
            await topic_with_orders(log)
            reader = LoopReader(
                WithTable(log._log, log._lifetime, None), asyncio.get_running_loop()
            )
            session = Session(reader, CONFIG, is_locked=True)
            for query in (
                "copy (from orders) to 'tidings://table/orders/0' (use_tmp_file false)",
                "from read_text('tidings://table/payments/0')",
            ):
                with pytest.raises(tidings.errors.InvalidRequest, match="can only be read"):
                    await session.ask_soon(query, lambda rows: rows.read_all())
            session.close()

    asyncio.run(main())
