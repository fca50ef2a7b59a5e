"""Untrusted queries: their sandbox, limits and cleanup."""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextlib import aclosing
from pathlib import Path

import msgspec
import pytest

import tidings
from tidings.data.sql import query_process
from tidings.data.sql.child import CONFIG, RESULT_BYTES_MAX
from tidings.data.sql.messages import Done, QueryRequest
from tidings.data.sql.query_process import Queries
from tidings.data.sql.session import QuerySession
from tidings.data.sql.source import LoopReader
from tidings.embedded import EmbeddedLog
from tidings.embedded.topic_source import LogSource
from tidings.errors import TidingsError, Unavailable

pytestmark = pytest.mark.real

ORDERS = [b'{"id": %d, "fruit": "%s"}' % (n, b"plums" if n % 3 else b"pears") for n in range(300)]


def with_queries(scenario: Callable[[Queries, EmbeddedLog], Awaitable[None]]) -> None:
    async def main() -> None:
        async with tidings.open("memory:") as log:
            await log.create_topic("orders")
            await log.append_many("orders", ORDERS)
            queries = Queries()
            try:
                await scenario(queries, log)
            finally:
                queries.close()

    asyncio.run(main())


def record_processes(monkeypatch: pytest.MonkeyPatch) -> list[asyncio.subprocess.Process]:
    """Return a list that collects the query processes as they start."""
    processes: list[asyncio.subprocess.Process] = []
    start = query_process._start

    async def start_and_record():
        child = await start()
        processes.append(child.process)
        return child

    monkeypatch.setattr(query_process, "_start", start_and_record)
    return processes


async def run_query(queries: Queries, log: EmbeddedLog, query: str) -> Done:
    messages = [message async for message in queries.execute(log.source(), QueryRequest(query))]
    assert isinstance(messages[-1], Done)
    return messages[-1]


def test_result_contains_rows_types_and_read_statistics() -> None:
    async def scenario(queries: Queries, log: EmbeddedLog) -> None:
        done = await run_query(
            queries, log, "select value.fruit, count(*) as n from orders group by 1 order by 1"
        )
        result = msgspec.json.decode(done.result)
        assert result["columns"] == [
            {"name": "fruit", "type": "text"},
            {"name": "n", "type": "number"},
        ]
        assert result["rows"] == [["pears", 100], ["plums", 200]]
        assert result["read"] == {"orders": 300}

    with_queries(scenario)


def test_query_cannot_access_files_network_or_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret = tmp_path / "secret.csv"
    secret.write_text("secret\n1\n")
    monkeypatch.setenv("TIDINGS_TEST_SECRET", "hidden")
    forbidden_queries = [
        f"from read_csv('{secret}')",
        f"from '{secret}'",
        f"from read_text('{secret}')",
        f"attach '{tmp_path / 'new.db'}'",
        f"copy orders to '{tmp_path / 'out.csv'}' (use_tmp_file false)",
        f"export database '{tmp_path}'",
        "install json",
        "select getenv('TIDINGS_TEST_SECRET')",
        "set enable_external_access = true",
        "set lock_configuration = false",
        "from secret",
        # DuckDB 1.5 allows access to its own database path, even for an in-memory database.
        "copy (select 1) to ':memory:' (use_tmp_file false)",
        f"copy (select 1) to '{tmp_path / ':memory:'}' (use_tmp_file false)",
        "from glob('*')",
        "pragma profiling_output = 'profile'",
        "load httpfs",
        "from 'http://127.0.0.1:1/x.csv'",
        "create secret (type s3, provider credential_chain)",
    ]
    monkeypatch.chdir(tmp_path)

    async def scenario(_queries: Queries, log: EmbeddedLog) -> None:
        # Configure the session as `child` does, to avoid starting a process per query.
        reader = LoopReader(log.source(), asyncio.get_running_loop())
        session = QuerySession(reader, CONFIG, time_zone="UTC", is_locked=True)
        for query in forbidden_queries:
            with pytest.raises(TidingsError):
                await session.execute_async(query, lambda rows: rows.read_all())

    with_queries(scenario)
    assert list(tmp_path.iterdir()) == [secret]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("query", "timeout_s", "reason"),
    [
        ("select count(*) from range(1000000000000), range(1000)", 2.0, "took more"),
        ("select list(range) from range(10000000000)", 900.0, "too much memory"),
    ],
    ids=["time", "memory"],
)
def test_query_exceeding_resource_limit_is_stopped(
    query: str, timeout_s: float, reason: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(query_process, "TIMEOUT_S", timeout_s)

    async def scenario(queries: Queries, log: EmbeddedLog) -> None:
        assert reason in (await run_query(queries, log, query)).reason

    with_queries(scenario)


@pytest.mark.extended
def test_failed_query_reports_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    processes = record_processes(monkeypatch)

    class TerminatingSource(LogSource):
        async def spans(self, topic: str) -> Mapping[int, tuple[int, int]]:
            processes[-1].terminate()
            return await super().spans(topic)

    async def scenario(queries: Queries, log: EmbeddedLog) -> None:
        source = TerminatingSource(log._log, log._lifetime)
        for request, reason in (
            (QueryRequest("select 1", time_zone="Mars/Base"), "unknown time zone Mars/Base"),
            (QueryRequest("from orders"), "ended with SIGTERM"),
        ):
            messages = [message async for message in queries.execute(source, request)]
            assert isinstance(messages[-1], Done)
            assert reason in messages[-1].reason

    with_queries(scenario)


def test_result_values_are_formatted_for_console() -> None:
    query = (
        "select 'infinity'::date, sum(1), 12345678901234567890, 1.5, interval '1 month 90 seconds',"
        " {'at': 'infinity'::timestamp}"
    )

    async def scenario(queries: Queries, log: EmbeddedLog) -> None:
        result = msgspec.json.decode((await run_query(queries, log, query)).result)
        assert result["columns"][1]["type"] == "number"
        ((day, *others, struct),) = result["rows"]
        assert day == "infinity"
        assert struct == {"at": "infinity"}
        assert others == [1, "12345678901234567890", "1.5", "1 month 00:01:30"]

    with_queries(scenario)


def test_concurrent_prepare_calls_start_one_process(monkeypatch: pytest.MonkeyPatch) -> None:
    processes = record_processes(monkeypatch)

    async def scenario(queries: Queries, _log: EmbeddedLog) -> None:
        async with asyncio.TaskGroup() as tasks:
            for _ in range(2):
                tasks.create_task(queries.prepare())
        queries.close()
        assert [await process.wait() for process in processes] == [-signal.SIGKILL]

    with_queries(scenario)


@pytest.mark.extended
def test_large_result_is_truncated() -> None:
    async def scenario(queries: Queries, log: EmbeddedLog) -> None:
        done = await run_query(
            queries, log, "select repeat('x', 10000) as x from range(1000000000)"
        )
        result = msgspec.json.decode(done.result)
        assert result["is_cut"]
        assert len(done.result) < 2 * RESULT_BYTES_MAX

    with_queries(scenario)


@pytest.mark.extended
def test_abandoned_query_is_stopped(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(query_process, "QUERIES_MAX", 1)
    processes = record_processes(monkeypatch)

    async def scenario(queries: Queries, log: EmbeddedLog) -> None:
        endless_query = "select count(*) from range(1000000000000), range(1000), orders"
        async with aclosing(queries.execute(log.source(), QueryRequest(endless_query))) as progress:
            await anext(progress)
            with pytest.raises(Unavailable):
                await run_query(queries, log, "select 1")
        with pytest.raises(ProcessLookupError):
            os.kill(processes[0].pid, 0)
        assert (await run_query(queries, log, "select 1")).result

    with_queries(scenario)


@pytest.mark.skipif(sys.platform == "win32", reason="Windows does not reparent orphans")
def test_child_exits_if_parent_died_before_startup() -> None:
    parent = subprocess.Popen([sys.executable, "-c", ""])
    parent.wait()
    command = [sys.executable, "-m", "tidings.data.sql.child", str(parent.pid)]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as orphan:
        # stdin stays open, so the child can only exit by checking its parent.
        assert orphan.wait(60) == 0


def test_query_runs_after_spare_process_is_killed(monkeypatch: pytest.MonkeyPatch) -> None:
    processes = record_processes(monkeypatch)

    async def scenario(queries: Queries, log: EmbeddedLog) -> None:
        await queries.prepare()
        processes[0].kill()
        await processes[0].wait()
        assert (await run_query(queries, log, "select 1")).result

    with_queries(scenario)
