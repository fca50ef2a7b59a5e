"""`tidings sql` on a running broker and on a data folder, and `RunningBroker.sql`."""

import asyncio
import csv
import json
import os
import signal
import sys
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path

import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner, Result
from confluent_kafka import Producer
from kio.schema.errors import ErrorCode

import tidings.testing
from tidings.cli import main
from tidings.cli.records.sql_shell import until_interrupted
from tidings.client.errors import BrokerRefused
from tidings.data.sql.async_session import open_session
from tidings.embedded.topic_source import LogSource
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

QUERY = "select value.fruit, sum(value.count)::int as n from orders group by 1 order by 1"


def order(fruit: str, count: int) -> bytes:
    return json.dumps({"fruit": fruit, "count": count}).encode()


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("data") / "d"


@pytest.fixture(scope="module")
def kafka(folder: Path) -> Iterator[RunningBroker]:
    """A broker with two plain orders, one committed order and one aborted order."""
    with tidings.testing.broker(data=folder) as broker:
        broker.create_topic("orders", 2)
        broker.append("orders", [order("plums", 2), order("pears", 3)])
        producer = Producer(
            {"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "shop"}
        )
        producer.init_transactions()
        for count, end_transaction in (
            (5, producer.commit_transaction),
            (7, producer.abort_transaction),
        ):
            producer.begin_transaction()
            producer.produce("orders", order("plums", count))
            producer.flush()
            end_transaction()
        yield broker


def run(*arguments: str, stdin: str | None = None) -> Result:
    return CliRunner().invoke(main, ["sql", *arguments], input=stdin)


def test_aborted_records_are_excluded(kafka: RunningBroker) -> None:
    assert kafka.sql(QUERY) == [{"fruit": "pears", "n": 3}, {"fruit": "plums", "n": 7}]


def test_command_writes_table_json_csv_and_parquet(kafka: RunningBroker, tmp_path: Path) -> None:
    broker_option = ("--broker", kafka.bootstrap_servers)
    assert run(QUERY, *broker_option).output.splitlines() == ["fruit  n", "pears  3", "plums  7"]
    escaped = run('select sum(1) as "\x1b[2J", 10 as n', *broker_option).output
    assert escaped.splitlines() == [r"\x1b[2J   n", "      1  10"]
    assert (
        run(*broker_option, "--json", stdin=QUERY).output.splitlines()[1]
        == '{"fruit":"plums","n":7}'
    )
    result = run(
        "select headers, null as x, 'a,b' as y from orders limit 1",
        *broker_option,
        "--format",
        "csv",
    )
    assert list(csv.reader(result.output.splitlines())) == [
        ["headers", "x", "y"],
        ["[]", "", "a,b"],
    ]
    assert run("select map {'a': 1} as m", *broker_option, "--json").output == '{"m":{"a":1}}\n'
    file = tmp_path / "orders.parquet"
    assert run(QUERY, *broker_option, "--to", str(file)).exit_code == 0
    assert pq.read_table(file).to_pylist() == kafka.sql(QUERY)
    overwrite = run(QUERY, *broker_option, "--to", str(file))
    assert overwrite.exit_code == 1
    assert "--overwrite" in overwrite.output


def test_csv_escapes_formulas_unless_exact_csv_is_set(kafka: RunningBroker) -> None:
    query = """select '=1+1' as "@a", ' -1', '+a'::blob, e'x\\r=1', 'x;=1', -5, -'inf'::double"""
    options = (query, "--broker", kafka.bootstrap_servers, "--format", "csv")
    header, row = run(*options).stdout_bytes.decode().rstrip().split("\n")
    assert header.startswith("'@a,")
    assert row == """'=1+1,' -1,'+a,"x\r=1","x;=1",-5,-Infinity"""
    assert "\n=1+1, -1,+a," in run(*options, "--exact-csv").output
    assert "requires CSV" in run(*options[:-2], "--exact-csv").output


def test_csv_keeps_signed_numbers_but_escapes_whatever_resembles_them(kafka: RunningBroker) -> None:
    numbers = ["-12.50", "+4915112345678", "-.5", "+1."]
    formulas = [
        "-1+1",
        "+1e5",
        "-1.2.3",
        "--1",
        "-",
        "+.",
        "-1\n",
        "-1 ",
        "-\u0661",
        "\uff0d1",
        "=1",
    ]
    query = f"select unnest({numbers + formulas})".replace("\\n", "\n")
    result = run(query, "--broker", kafka.bootstrap_servers, "--format", "csv")
    _, *cells = (cell for (cell,) in csv.reader(result.stdout.splitlines(keepends=True)))
    assert cells == numbers + [f"'{formula}" for formula in formulas]


def test_query_succeeds_if_describe_configs_fails(
    kafka: RunningBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse(*_: object) -> None:
        raise BrokerRefused("topic orders", ErrorCode.invalid_request)

    monkeypatch.setattr("tidings.client.admin.topic_configs", refuse)
    assert run(QUERY, "--broker", kafka.bootstrap_servers).output.endswith("plums  7\n")


def test_invalid_query_exits_with_error_message(kafka: RunningBroker) -> None:
    result = run("from ordres", "--broker", kafka.bootstrap_servers)
    assert result.exit_code == 1
    assert result.output == "Error: topic ordres does not exist. Did you mean orders?\n"


@pytest.mark.usefixtures("kafka")
def test_data_folder_in_use_is_rejected_with_hint(folder: Path) -> None:
    result = run(QUERY, "--data", str(folder))
    assert result.exit_code == 1
    assert "in use by process" in result.output
    assert "--broker" in result.output


def test_stopped_broker_data_folder_can_be_queried(tmp_path: Path) -> None:
    with tidings.testing.broker(data=tmp_path / "d") as broker:
        broker.create_topic("orders")
        broker.append("orders", [order("figs", 1)])
    assert run(QUERY, "--data", str(tmp_path / "d")).output.splitlines()[1] == "figs   1"
    empty = tmp_path / "empty"
    empty.mkdir()
    assert "not a Tidings data folder" in run(QUERY, "--data", str(empty)).output
    assert list(empty.iterdir()) == []


class InterruptingSource(LogSource):
    """Sends SIGINT to this process when a query starts to read `orders`."""

    async def spans(self, topic: str) -> Mapping[int, tuple[int, int]]:
        if topic == "orders":
            os.kill(os.getpid(), signal.SIGINT)
        return await super().spans(topic)


@pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot send SIGINT to itself")
def test_ctrl_c_in_shell_cancels_only_current_query(capsys: pytest.CaptureFixture[str]) -> None:
    async def main() -> None:
        async with tidings.open("memory:") as log:
            await log.create_topic("orders")
            await log.create_topic("payments")
            session = await open_session(InterruptingSource(log._log, log._lifetime))
            endless_query = "select count(*) from range(1000000000000), range(1000), orders"

            async def run_query() -> None:
                await session.execute_async(
                    f"{endless_query} union all {endless_query}", lambda _: None
                )

            await until_interrupted(run_query())
            rows = await session.execute_async("from payments", lambda rows: rows.read_all())
            session.close()
            assert len(rows) == 0

    asyncio.run(main())
    assert capsys.readouterr().err == "Stopped.\n"


def test_second_ctrl_c_still_waits_for_the_thread_of_the_query(caplog) -> None:
    started, may_end = threading.Event(), threading.Event()

    def take(_rows) -> None:
        started.set()
        may_end.wait()
        raise InterruptedError

    async def main() -> None:
        async with tidings.open("memory:") as log:
            session = await open_session(LogSource(log._log, log._lifetime))
            async with asyncio.TaskGroup() as tasks:
                query = tasks.create_task(session.execute_async("select 1", take))
                await asyncio.get_running_loop().run_in_executor(None, started.wait)
                for _ in range(2):
                    query.cancel()
                    await asyncio.sleep(0.01)
                has_left_its_thread = query.done()
                may_end.set()
            session.close()
            assert (has_left_its_thread, query.cancelled()) == (False, True)

    asyncio.run(main())
    assert not caplog.records
