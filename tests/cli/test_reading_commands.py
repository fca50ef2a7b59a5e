"""A command that only reads runs no upkeep, and changes no stored data."""

import asyncio
import json
import shlex
import shutil

import click
import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

import tidings
from tests.support.cli.commands import all_commands
from tidings import testing
from tidings.cli import main
from tidings.clock import SystemClock
from tidings.embedded import NewRecord

pytestmark = pytest.mark.real

MONTH_MS = 30 * 86_400_000

ON_A_FOLDER = [
    "sql --data {data} 'select * from expired'",
    "sql --data {data} 'select * from compacted' --to out.csv",
    "verify {data}",
    "copy --keep-source --from {data} --to backup",
]

ON_A_BROKER = [
    "acls list",
    "brokers configs",
    "consume {topic}",
    "consume {topic} --group {topic} --no-commit",
    "export {topic} --to out.parquet",
    "groups configs {topic}",
    "groups describe {topic}",
    "groups list",
    "groups reset {topic} --to earliest --all-topics --dry-run",
    "health",
    "queues describe {topic}",
    "queues list",
    "resend {topic} --to {topic} --dry-run",
    "schemas check {topic} schema.avsc",
    "schemas compatibility {topic}",
    "schemas list",
    "schemas show {topic}",
    "sql 'select * from {topic}'",
    "topics describe {topic}",
    "topics list",
    "transactions describe {topic}",
    "transactions list",
    "users list",
]

WITHOUT_STORED_DATA = {"challenge", "check", "cluster", "cost", "maelstrom", "sim", "top"}
"""These commands use no stores and no Kafka listener."""

WRITING = {
    *("adopt", "console", "erase", "produce", "run", "serve", "tables rebuild", "trouble"),
    *("acls add", "acls remove", "groups delete", "schemas delete", "schemas register"),
    *("topics alter", "topics create", "topics delete", "topics purge", "transactions abort"),
    *("brokers alter", "groups alter", "queues alter", "queues create", "queues delete"),
    *("users add", "users delete", "users password"),
}


def test_every_command_is_tested_here_or_known_to_write():
    names = {
        name for name, command in all_commands().items() if not isinstance(command, click.Group)
    }
    lines = ON_A_FOLDER + ON_A_BROKER
    reading = {name for name in names if any(f"{line} ".startswith(f"{name} ") for line in lines)}
    assert names - reading == WRITING | WITHOUT_STORED_DATA


def invoke(line, *more, **values):
    return CliRunner().invoke(main, [*shlex.split(line.format(**values)), *more])


def leave_transaction_open(broker, topic):
    config = {"bootstrap.servers": broker.bootstrap_servers, "transactional.id": topic}
    producer = Producer(config | {"log_level": 0})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce(topic, b"open", timestamp=1)
    producer.flush()


@pytest.fixture(scope="module")
def overdue_folder(tmp_path_factory):
    """A folder in which a broker would delete, compact and abort at once."""
    folder = tmp_path_factory.mktemp("overdue") / "data"
    now_ms = SystemClock.now_ms
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SystemClock, "now_ms", lambda clock: now_ms(clock) - MONTH_MS)
        with testing.broker(data=folder) as broker:
            broker.create_topic("expired", configs={"retention.ms": "86400000"})
            broker.create_topic("compacted", configs={"cleanup.policy": "compact"})
            broker.append("expired", [b"before"])
            leave_transaction_open(broker, "expired")
            broker.append("expired", [b"after"])
            for _ in range(3):
                broker.append("compacted", [NewRecord(bytes(100_000), key=b"key")])
    return folder


@pytest.fixture
def data(overdue_folder, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return shutil.copytree(overdue_folder, tmp_path / "data")


def contents(folder):
    """Return the stored bytes, without the lock and the empty files that SQLite's readers leave."""
    files = [path for path in folder.rglob("*") if path.is_file() and path.stat().st_size]
    return {
        path: path.read_bytes() for path in files if path.name not in ("lock", "journal.sqlite-shm")
    }


@pytest.mark.parametrize("line", ON_A_FOLDER)
def test_reading_a_folder_changes_no_byte(line, data):
    before = contents(data)
    result = invoke(line, data=data)
    assert result.exit_code == 0, result.output
    assert contents(data) == before


def test_upkeep_would_change_the_folder(data):
    async def tidy():
        async with tidings.open(data) as log:
            await log._log.tidied()

    before = contents(data)
    asyncio.run(tidy())
    assert contents(data) != before


def test_query_of_a_folder_sees_expired_records_and_skips_an_open_transaction(data):
    result = invoke("sql --data {data} --json 'select value from expired order by 1'", data=data)
    assert [*map(json.loads, result.stdout.splitlines())] == [
        {"value": "after"},
        {"value": "before"},
    ]


@pytest.fixture(scope="module")
def used_broker():
    with testing.broker() as broker:
        broker.create_topic("orders")
        broker.append("orders", [b"first", b"second"])
        broker.create_queue("jobs")
        broker.append("jobs", [b"waits"])
        options = ["--broker", broker.bootstrap_servers]
        assert invoke("consume orders --group orders --count 1 --commit", *options).exit_code == 0
        yield broker


@pytest.mark.parametrize("topic", ["orders", "jobs", "missing"])
@pytest.mark.parametrize("line", ON_A_BROKER)
def test_reading_from_a_broker_adds_no_entry(line, topic, used_broker, tmp_path, monkeypatch):
    async def next_slot(broker):
        return broker.log.state.next_slot

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TIDINGS_BROKER", used_broker.bootstrap_servers)
    monkeypatch.setenv("TIDINGS_SCHEMA_REGISTRY", used_broker.schema_registry_url)
    (tmp_path / "schema.avsc").write_text('"string"')
    before = used_broker.thread.with_broker(next_slot)
    result = invoke(line, topic=topic)
    assert result.exit_code in (0, 1), result.output
    assert isinstance(result.exception, SystemExit | None)
    assert used_broker.thread.with_broker(next_slot) == before
