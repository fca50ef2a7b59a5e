"""`tidings trouble`: runs of a command, whatever it is written in."""

import itertools
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from tidings.cli import main
from tidings.cli.trouble import _Telling
from tidings.testing.trouble import commands, drawing, search
from tidings.testing.trouble.commands import SETTLED_S, Ended, _Watched
from tidings.testing.trouble.history import Content, Event, Recorder, What
from tidings.testing.trouble.promises import PATIENCE_S, promise

pytestmark = pytest.mark.real

SERVICE = """
import asyncio, os, aiokafka
from aiokafka.errors import KafkaError
from contextlib import suppress

async def main():
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    assert os.environ["MY_KAFKA"] == servers
    settings = {"group_id": "billing", "auto_offset_reset": "earliest", "enable_auto_commit": False}
    async with (
        aiokafka.AIOKafkaProducer(bootstrap_servers=servers) as producer,
        aiokafka.AIOKafkaConsumer("orders", bootstrap_servers=servers, **settings) as consumer,
    ):
        async for order in consumer:
            await producer.send_and_wait("invoices", order.value)
            with suppress(KafkaError):
                await consumer.commit()

asyncio.run(main())
"""
"""It never ends by itself, and writes an invoice twice if an acknowledgement gets lost."""


FORGETFUL_SERVICE = """
import os, confluent_kafka

print("begun", flush=True)
servers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
producer = confluent_kafka.Producer({**servers, "enable.idempotence": True})
consumer = confluent_kafka.Consumer(
    {**servers, "group.id": "billing", "auto.offset.reset": "earliest"}
)
consumer.subscribe(["orders"])
done = set()
while True:
    order = consumer.poll(1.0)
    if order is not None and not order.error() and order.value() not in done:
        done.add(order.value())
        producer.produce("invoices", order.value())
        producer.flush()
"""
"""It writes each invoice once, until it ends and forgets what it has done."""

END_PATIENCE_S = 100.0


def invoke(folder: Path, *words: str) -> Result:
    return CliRunner().invoke(main, ["trouble", "--output", str(folder / "runs"), *words])


def test_service_that_breaks_its_promise_is_reported_with_the_command_that_repeats_it(
    tmp_path: Path,
) -> None:
    service, orders = tmp_path / "service.py", tmp_path / "orders.txt"
    service.write_text(SERVICE)
    orders.write_text('{"id": 1}\n{"id": 2}\n')
    options = [
        *("--source", "orders", "--sink", "invoices", "--key", "id", "--once"),
        *("--input", str(orders), "--variable", "MY_KAFKA"),
    ]
    command = [sys.executable, str(service)]
    done = invoke(tmp_path, "--runs", "3", *options, "--", *command)
    assert done.exit_code == 1, done.output
    assert "seed 0, no trouble" in done.output
    assert re.search(r"repeated: id \d .* has 2 outputs", done.output)
    assert "the producer wrote it again" in done.output
    assert (tmp_path / "runs" / "report.html").exists()
    repeat = shlex.split(done.output.partition("Repeat it with:\n")[2].partition("\n")[0])
    assert repeat[:2] == ["tidings", "trouble"]
    assert repeat[2].startswith("--seed=1:")
    assert repeat[-len(command) :] == command


def test_application_that_remembers_in_memory_what_it_has_done_is_started_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(drawing, "KINDS", ())  # only those that end the application are left
    monkeypatch.setattr(search, "SMALLER_TRIES_MAX", 1)
    service, orders = tmp_path / "service.py", tmp_path / "orders.txt"
    service.write_text(FORGETFUL_SERVICE)
    orders.write_text('{"id": 1}\n{"id": 2}\n')
    options = ["--source", "orders", "--sink", "invoices", "--key", "id", "--once"]
    command = [*options, "--input", str(orders), "--", sys.executable, str(service)]
    done = invoke(tmp_path, "--seed", "1", *command)
    assert re.search(r"the application was killed when record \d of invoices was", done.output)
    assert "What an application remembers is lost when it ends" in done.output
    assert (tmp_path / "runs" / "run-1.log").read_text().count("begun") > 1


def test_application_that_does_nothing_any_more_is_over() -> None:
    recorder = Recorder(map(float, itertools.count()).__next__)
    watched = _Watched(promise("orders", "invoices"), recorder, lambda: False)

    def wait_s() -> int:
        """Return how long it must do nothing until it is over."""
        assert not watched.is_over()
        return next(second for second in itertools.count(1) if watched.is_over())

    def write(topic: str) -> None:
        content = (Content("1"),)
        recorder.note(
            Event(at=0, what=What.PRODUCED, topic=topic, first=0, last=0, records=content)
        )

    write("orders")
    assert wait_s() == PATIENCE_S + 1
    write("invoices")
    assert wait_s() == SETTLED_S + 1


def test_application_that_has_not_begun_is_waited_for() -> None:
    recorder = Recorder(map(float, itertools.count()).__next__)
    watched = _Watched(promise("orders", "invoices"), recorder, lambda: False)
    assert not any(watched.is_over() for _ in range(100))


def test_command_that_does_not_end_is_told_to_promise_something() -> None:
    late = Ended(None, "the time limit", 300.0, Path("run-1.log"))
    assert "needs --source and --sink" in _Telling(None).advice(late)
    assert not _Telling(promise("orders", "invoices")).advice(late)


def test_command_that_prints_without_end_is_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commands, "OUTPUT_BYTES_MAX", 1000)
    done = invoke(tmp_path, "--", "sh", "-c", "seq 1000; exec sleep 60")
    assert "stopped after 1 GiB of output" in done.output
    assert "\n  1000\n" in done.output


def test_next_run_begins_when_all_processes_of_the_last_have_ended(tmp_path: Path) -> None:
    # The shell ends at once; what it has started takes a while, and has no connection.
    slow = "trap 'sleep 0.5; date +%s.%N >> ends; exit' TERM; while :; do sleep 0.01; done"
    script = f"date +%s.%N >> begins; cd {tmp_path}; sh -c {shlex.quote(slow)} & sleep 0.3"
    done = invoke(tmp_path, "--runs", "2", "--", "sh", "-c", f"cd {tmp_path}; {script}")
    assert done.exit_code == 0, done.output
    begins, ends = ((tmp_path / name).read_text().split() for name in ("begins", "ends"))
    assert [len(begins), len(ends)] == [2, 2]
    assert float(ends[0]) < float(begins[1])


def test_command_ends_with_the_process_that_runs_it(tmp_path: Path) -> None:
    script = "import time; open('begun', 'w').close(); time.sleep(60)"
    words = [sys.executable, "-m", "tidings", "trouble", "--", sys.executable, "-c", script]
    with subprocess.Popen(words, cwd=tmp_path, stderr=subprocess.PIPE) as process:
        while not (tmp_path / "begun").exists():
            assert process.poll() is None
        process.terminate()
        _, errors = process.communicate(timeout=END_PATIENCE_S)
    assert (process.returncode, errors) == (130, b"interrupted\n")


@pytest.mark.parametrize(
    ("words", "status", "said"),
    [
        (["--runs", "2", "--", "true"], 0, "2 runs passed"),
        (["--runs", "1", "true", "--runs"], 0, "No client has connected to the broker"),
        (["--", "false"], 1, "It fails without trouble."),
        (["--time-limit", "0.1", "--", "sleep", "60"], 1, "stopped after the time limit"),
        (["--", "/no/such/command"], 2, "cannot be run"),
        (["--seed", "x", "--", "true"], 2, "no seed of trouble"),
        (["--input", __file__, "--", "true"], 2, "needs --source"),
    ],
    ids=["passes", "alone", "fails", "hangs", "missing", "seed", "input"],
)
def test_exit_status_says_how_the_runs_ended(
    tmp_path: Path, words: list[str], status: int, said: str
) -> None:
    done = invoke(tmp_path, *words)
    assert said in done.output
    assert done.exit_code == status
