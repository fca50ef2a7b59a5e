"""A query has the same answer whether its topic is also a table or not."""

import asyncio
from collections.abc import Mapping, Sequence

import pytest
from kept_table import KeptTable, batch_of

import tidings
from tidings.data.sql.session import Session
from tidings.data.sql.source import LoopReader, TableFiles
from tidings.embedded import NewRecord
from tidings.embedded.topic_source import LogSource
from tidings.protocol.batches.records import RecordFields


def values(*some: bytes | None) -> list[RecordFields]:
    return [RecordFields(1, None, value, ()) for value in some]


TOPICS: Mapping[str, tuple[bool, Sequence[RecordFields]]] = {
    "plain": (True, values(b'{"id": 1}', b'{"id": 2, "to": {"city": "Ulm"}}', b"poison")),
    "deleted": (True, [RecordFields(1, b"a", None, ())]),
    "empty objects": (False, values(b"{}", b'{"a": null}', None)),
    "quotes in names": (False, values(b'{"a\\"b": {"c\\"d": 1}}')),
    "cases": (False, values(b'{"userId": 1}', b'{"userid": 2}')),
    "sometimes a list": (False, values(b'{"tag": "a"}', b'{"tag": ["a", "b"]}')),
    "twice": (False, values(b'{"a": 1, "a": 2}', b'{"a": 3}')),
    "digits": (False, values(b'{"n": 1}', b'{"n": 9007199254740993}', b'{"n": 1}')),
    "digits and fractions": (
        False,
        values(*[b'{"n": 1}'] * 60, b'{"n": 9007199254740993}', b'{"n": 1.5}'),
    ),
    "bytes in headers": (False, [RecordFields(1, None, b"x", (("id", b"\xff"), ("n", None)))]),
}
"""Records of topics, and whether the files of their tables can answer."""


class WithTables(LogSource):
    """A log whose topics have tables, unless they are switched off."""

    tables: Mapping[str, KeptTable] = {}

    async def table(self, topic: str) -> TableFiles | None:
        if topic not in self.tables:
            return None
        table = self.tables[topic]
        names = [f"{topic}/{name}" for name, data in table.files.items() if data[:4] == b"PAR1"]
        return TableFiles(await self.topic_id(topic), {0: table.end}, names)

    async def file(self, topic: str, name: str, position: int) -> bytes | None:
        return self.tables[topic].files[name.removeprefix(f"{topic}/")][position:]


def written(records: Sequence[RecordFields]) -> KeptTable:
    table = KeptTable()
    table.append_batches([batch_of(records, 0)])
    return table


@pytest.mark.parametrize("name", TOPICS)
def test_answer_is_the_same_with_a_table(name: str) -> None:
    can_answer, records = TOPICS[name]

    async def main() -> None:
        async with tidings.open("memory:") as log:
            await log.create_topic("t")
            await log.append_many(
                "t", [NewRecord(each.value, each.key, each.headers, 1) for each in records]
            )
            source = WithTables(log._log, log._lifetime, None)
            session = Session(LoopReader(source, asyncio.get_running_loop()))

            async def ask() -> str:
                rows = await session.ask_soon(
                    "select * from t order by offset", lambda rows: rows.read_all()
                )
                return str(rows.to_pylist())

            without = await ask()
            source.tables = {"t": written(records)}
            assert await ask() == without
            assert session.tables["t"].is_after_table == can_answer
            session.close()

    asyncio.run(main())
