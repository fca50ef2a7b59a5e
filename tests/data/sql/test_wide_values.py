"""A statement that gets only some fields of a wide value has the same result as with all."""

import asyncio
import json
from contextlib import closing

import pytest

import tidings
from tidings.data.sql import views
from tidings.data.sql.async_session import open_session

NARROWED = [
    "select value.F1.a, value['f2'], typeof(value) from wide",
    "select a.value.f1, b.value.f2 from wide a join wide b on a.value.n < b.value.n order by all",
    "select (select max(value.f2.a) from wide) from wide where value.n = 1",
]
OTHERS = [
    "select list_transform([1], lambda x: x + value.f2.a), value.n from wide",
    "from wide where value.n = 2",
    "select wide from wide where value.n = 2",
    "select value.* from wide where value.n = 2",
    "select unnest(value), to_json(value) from wide where value.n = 2",
    "select value['f' || 2], value.n from wide",
    "select (select value.f2.a), value.n from wide",
    "select a.value.n from wide a join wide b using (value) order by 1",
    "select value.n, count(distinct value) over () from wide order by 1",
    "select value.n from wide; create or replace table kept as from wide; from kept",
]


@pytest.mark.extended
def test_unused_fields_make_no_difference(monkeypatch):
    selections, used_fields = [], views._used_fields

    def recording(*arguments):
        selections.append(used_fields(*arguments))
        return selections[-1]

    async def run():
        async with tidings.open("memory:") as log:
            await log.create_topic("wide")
            for n in range(3):
                await log.append("wide", json.dumps({"n": n, f"f{n}": {"a": n}}).encode())
            await log.append("wide", None)
            with closing(await open_session(log.source())) as session:
                for query in NARROWED + OTHERS:
                    results = []
                    for width in 100, 1:
                        monkeypatch.setattr(views, "NARROWED_WIDTH_MIN", width)
                        results.append(await session.execute_async(query, lambda r: r.read_all()))
                    assert results[0] == results[1], query
                    assert query in OTHERS or 0 < len(selections[-1]) < 4, query

    monkeypatch.setattr(views, "_used_fields", recording)
    asyncio.run(run())
