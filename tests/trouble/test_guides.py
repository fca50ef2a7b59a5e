"""Run the examples in the trouble documentation. `make trouble` runs the Spring example."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests import ROOT
from tests.support.servers import databases
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import skip_if_missing
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.trouble.runs.test_plugin import run_pytest
from tidings.cli import main
from tidings.trouble.cluster.moments import At
from tidings.trouble.runs import search
from tidings.trouble.supervision import feeder

pytestmark = [pytest.mark.extended, pytest.mark.real]

PAGE = (ROOT / "docs" / "guides" / "testing-your-app.md").read_text()

COMPOSE_SUITE = """
from confluent_kafka import Producer

def test_order_is_published():
    producer = Producer({"bootstrap.servers": "127.0.0.1:PORT"})
    assert "orders" in producer.list_topics(timeout=60).topics
    for topic in ("test-setup", "orders"):
        producer.produce(topic, b"apples")
        assert producer.flush(60) == 0
"""


EXAMPLE = ROOT / "examples" / "billing"

MARKER_FIRST = """
import asyncio, json, os, asyncpg
from confluent_kafka import Consumer

run = asyncio.new_event_loop().run_until_complete
database = run(asyncpg.connect(os.environ["DATABASE_URL"], ssl=False))
settings = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], **settings})
consumer.subscribe(["orders"])
while True:
    if (order := consumer.poll(0.1)) is not None and not order.error():
        id_ = json.loads(order.value())["order_id"]
        marker = run(database.execute(f"insert into handled values ({id_}) on conflict do nothing"))
        if marker == "INSERT 0 1":
            run(database.execute(f"insert into invoices values ({id_})"))
        consumer.commit(order, asynchronous=False)
"""


def python_block(page: str, word: str) -> str:
    blocks = re.findall(r"^```python\n(.*?)^```", page, re.MULTILINE | re.DOTALL)
    (block,) = (block for block in blocks if word in block)
    return block


def test_testcontainers_example_passes_with_trouble(tmp_path: Path) -> None:
    tests = python_block(PAGE, "def bootstrap_servers")
    report = run_pytest(tmp_path, "--kafka-trouble=2", tests=tests)
    assert "2 passed" in report
    assert "Kafka trouble that occurred: " in report


def test_supervised_process_is_killed_and_restarted(tmp_path: Path) -> None:
    shutil.copy(EXAMPLE / "billing.py", tmp_path)
    tests = python_block((ROOT / "docs" / "reference" / "promises.md").read_text(), "supervise(")
    options = "--kafka-trouble=2", "--kafka-trouble-only=killed-application"
    report = run_pytest(tmp_path, *options, tests=tests)
    assert "1 passed" in report
    assert "Kafka trouble that occurred: killed application" in report


def test_promise_example_passes(tmp_path: Path) -> None:
    tests = python_block((ROOT / "docs" / "reference" / "promises.md").read_text(), "def bill(")
    assert "1 passed" in run_pytest(tmp_path, tests=tests)


@pytest.mark.parametrize("has_bug", [True, False])
def test_billing_example_loses_an_invoice_only_with_its_bug(tmp_path, monkeypatch, has_bug) -> None:
    page = (ROOT / "docs" / "guides" / "trouble.md").read_text().replace("\n   ", "\n")
    (line,) = re.findall(r"^tidings trouble (.* billing.py) --skip-known", page, re.MULTILINE)
    monkeypatch.chdir(EXAMPLE)
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setattr(search, "REPEATS", 0)
    monkeypatch.setattr(feeder, "PACE_S", 0)
    options = ["--seed=1:268e4111", "--idle-timeout=2", f"--output={tmp_path}"]
    arguments = [*options, *shlex.split(line), *["--skip-known"] * has_bug]
    result = CliRunner().invoke(main, ["trouble", *arguments])
    assert result.exit_code == has_bug, result.output
    assert "failed delivery" in (tmp_path / "search.log").read_text()
    assert "What helps" not in result.output  # It checks its writes already.
    learned, failure = re.findall(r"```text\n(.*?)```", page, re.DOTALL)
    assert learned in result.output
    assert [part in result.output for part in failure.split("...\n")] == [has_bug] * 4
    assert not Path("shop.db").exists()


def test_compose_example_passes_with_trouble(tmp_path: Path, monkeypatch) -> None:
    port = str(free_port())
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests" / "test_orders.py").write_text(COMPOSE_SUITE.replace("PORT", port))
    (line,) = re.findall(r"^tidings trouble (--port .*)", PAGE, re.MULTILINE)
    line = line.replace("9092", port).replace("pytest", f"{shlex.quote(sys.executable)} -m pytest")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    result = CliRunner().invoke(
        main, ["trouble", "--runs=2", "--output=runs", "--outage=1", *shlex.split(line)]
    )
    assert result.exit_code == 0, result.output
    assert "seed 1, 1 event" in Path("runs/search.log").read_text()


def test_database_example_detects_marker_written_before_invoice(tmp_path, monkeypatch) -> None:
    page = (ROOT / "docs" / "reference" / "trouble-command.md").read_text().replace("\\\n", "")
    (line,) = re.findall(r"^tidings trouble (.* --relay DATABASE_URL.*)", page, re.MULTILINE)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(search, "REPEATS", 0)
    Path("billing").write_text(f"#!{sys.executable}{MARKER_FIRST}")
    Path("billing").chmod(0o755)
    Path("orders.jsonl").write_text('{"order_id": 1}\n{"order_id": 2}\n')
    with ExitStack() as stack:
        with skip_if_missing():
            server = stack.enter_context(databases.postgres("fsync=off"))
        host, _, port = server.address.rpartition(":")
        for name, value in {
            "HOST": host,
            "PORT": port,
            "USER": "tidings",
            "DATABASE": "shop",
        }.items():
            monkeypatch.setenv(f"PG{name}", value)
        tables = "create table invoices (order_id int); create table handled (id int primary key)"
        subprocess.run(["psql", "-c", "create database shop", "postgres"], check=True)
        subprocess.run(["psql", "-c", tables], check=True)
        arguments = shlex.split(line.replace("localhost:5432", server.address))
        with forced(kind_named("killed application", "executed: True", At.DEPENDENCY)):
            result = CliRunner().invoke(main, ["trouble", "--seed=1", "--output=runs", *arguments])
    assert (
        "after request 1 to DATABASE_URL (insert into handled values (?) on conflict"
        in result.output
    )
    assert "lost: order_id 1 (orders/0 offset 0) has no output in the sink command" in result.output
