"""Tests for `tidings trouble`, which runs an application in any language as a subprocess."""

import itertools
import math
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from tests.support.trouble.forced_trouble import forced, kind_named
from tidings.cli import main
from tidings.trouble.cluster.moments import At
from tidings.trouble.history import Content, Event, Recorder, What
from tidings.trouble.injection.injector import Trouble
from tidings.trouble.promises import promise
from tidings.trouble.runs import idle_detection, search
from tidings.trouble.runs.idle_detection import COMMIT_TIMEOUT_S, WORK_TIMEOUT_S, Waiter
from tidings.trouble.supervision import phases, supervisor

pytestmark = pytest.mark.real

SERVICE = """
import os, signal, sys, time
from confluent_kafka import Consumer, Producer, TopicPartition

print("started", flush=True)
common = {"bootstrap.servers": os.environ["MY_KAFKA"], "log_level": 0}
producer = Producer({**common, "enable.idempotence": IDEMPOTENT})
consumer = Consumer(
    {**common, "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    | {"heartbeat.interval.ms": 100}
)
consumer.subscribe(["orders"], on_revoke=lambda *_: print("revoked", flush=True))
producer.list_topics("invoices")

def write(order):
    producer.produce("invoices", order.value())
    producer.flush()

def commit(order):
    consumer.commit(order, asynchronous=False)

SETUP
while True:
    order = consumer.poll(0.1)
    if order is not None and not order.error():
        STEP
"""
"""A service template. It exits on its own only if a commit fails."""

PRODUCER = """
import os, confluent_kafka
producer = confluent_kafka.Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
producer.list_topics("orders")
producer.produce("orders", b"apples", key=b"1")
producer.flush()
"""

EXIT_TIMEOUT_S = 100.0


@pytest.fixture(autouse=True)
def short_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search, "REPEATS", 1)
    monkeypatch.setattr(phases, "QUIET_S", 0.1)


def invoke(folder: Path, *arguments: str) -> Result:
    return CliRunner().invoke(main, ["trouble", "--output", str(folder / "runs"), *arguments])


def details(folder: Path) -> str:
    return (folder / "runs/search.log").read_text()


def test_new_output_folder_is_private(tmp_path: Path) -> None:
    invoke(tmp_path, "--runs", "1", "--", "true")
    assert (tmp_path / "runs").stat().st_mode & 0o777 == 0o700


def run_service(
    folder: Path, *options: str, step="write(order); commit(order)", setup="", is_idempotent=True
) -> Result:
    """Run the service with two orders of one customer."""
    service, orders = folder / "service.py", folder / "orders.txt"
    source = SERVICE.replace("IDEMPOTENT", str(is_idempotent)).replace("SETUP", setup)
    service.write_text(source.replace("STEP", step))
    orders.write_text('{"id": 1, "customer": "ada"}\n{"id": 2, "customer": "ada"}\n')
    promise_options = [
        "--source",
        "orders",
        "--sink",
        "invoices",
        "--key",
        "id",
        "--input",
        str(orders),
    ]
    command = ["--variable", "MY_KAFKA", "--", sys.executable, str(service)]
    return invoke(folder, *promise_options, *options, *command)


@pytest.mark.extended
def test_broken_promise_report_has_rate_advice_and_replay_command(tmp_path) -> None:
    with forced(kind_named("lost acknowledgement")):
        result = run_service(tmp_path, "--runs", "2", "--once", is_idempotent=False)
    assert result.exit_code == 1, result.output
    assert re.search(r"repeated: id \d .* has 2 outputs", result.output)
    assert "the producer wrote it again" in result.output
    assert "it failed in 2 of 2 runs" in result.output
    assert "set enable.idempotence=true" in result.output
    replay = shlex.split(result.output.rpartition("Repeat it with:\n")[2].partition("\n")[0])
    assert replay[:2] == ["tidings", "trouble"]
    assert re.fullmatch(r"--seed=1:\w{8}", replay[2])
    assert replay[-1] == str(tmp_path / "service.py")
    assert "--runs" not in replay
    assert f"tidings trouble {replay[2]}" in (tmp_path / "runs" / "report.html").read_text()


@pytest.mark.extended
def test_application_is_restarted_after_rejected_commit(tmp_path: Path) -> None:
    with forced(kind_named("rebalance")):
        result = run_service(tmp_path, "--seed", "1")
    assert result.exit_code == 0, result.output
    assert "restarted after 1 exit" in details(tmp_path)
    assert "was restarted in 1 run, first in run-1.log" in details(tmp_path)
    assert "Trouble that occurred: rebalance (1)." in details(tmp_path)
    assert "Not judged: order" in result.output


@pytest.mark.extended
@pytest.mark.parametrize(
    ("step", "options", "outcome", "violation", "starts"),
    [
        ("sys.exit(3)", [], "crashed with exit status 3", "unprocessed: id 1", 3),
        ("sys.exit(3)", ["--no-restart"], "crashed with exit status 3", "unprocessed: id 1", 1),
        ("sys.exit()", [], "exited with records unprocessed", "unprocessed: id 1", 3),
        ("time.sleep(60)", ["--idle-timeout", "0.5"], "hung", "use --idle-timeout", 1),
        ("commit(order)", [], "broke its promise", "lost: id 1", 1),
    ],
    ids=["crash", "no restart", "early exit", "hang", "loss"],
)
def test_crash_hang_and_loss_are_distinguished(
    *, tmp_path, monkeypatch, step, options, outcome, violation, starts
) -> None:
    monkeypatch.setattr(idle_detection, "COMMIT_TIMEOUT_S", 0.2)
    result = run_service(tmp_path, *options, step=step)
    assert result.exit_code == 1
    assert f" s: {outcome}\n" in result.output
    assert violation in result.output
    assert ("lost:" in result.output) == ("lost" in violation)
    assert (tmp_path / "runs" / "baseline-2.log").read_text().count("started") == starts


@pytest.mark.extended
def test_late_input_detects_consumer_that_stopped_reading(tmp_path, monkeypatch) -> None:
    # Late input must wait for the commit, however long that takes.
    monkeypatch.setattr(phases, "PAUSE_TIMEOUT_S", math.inf)
    setup = (
        "orders = [consumer.poll(60)]\n"
        "if os.environ['TROUBLE_RUN'] != '1':  # a baseline\n"
        "    orders.append(consumer.poll(60))\n"
        "for order in orders: write(order)\n"
        "commit(order)\n"
        "while consumer.get_watermark_offsets(TopicPartition('orders', 0))[1] < 2:\n"
        "    time.sleep(0.05)\n"
        "sys.exit()"
    )
    with forced(kind_named("late input")):
        result = run_service(tmp_path, "--seed", "1", "--no-restart", setup=setup)
    assert "1. orders got its last records only when the application had become" in result.output
    assert "unprocessed: id 2" in result.output
    assert "id 1" not in result.output


@pytest.mark.extended
def test_late_input_is_produced_after_idle_group_rebalances(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(phases, "PAUSE_TIMEOUT_S", math.inf)
    step = "print('offset', order.offset(), flush=True); write(order); commit(order)"
    with forced(kind_named("late input"), kind_named("second member", at=At.IDLE)):
        result = run_service(tmp_path, "--seed", "1", step=step)
    assert result.exit_code == 0, result.output
    assert "occurred: late input (1), second member (1)." in details(tmp_path)
    log = (tmp_path / "runs" / "run-1.log").read_text()
    assert re.match(r"started\noffset 0\n--- tidings: trouble: .*\n(revoked\n)+offset 1\n", log), (
        log
    )


def test_batch_job_gets_no_late_input(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(phases, "QUIET_S", EXIT_TIMEOUT_S)
    setup = "for order in consumer.consume(2, 60): write(order); commit(order)\nsys.exit()"
    result = run_service(tmp_path, "--runs", "2", "--only", "late-input", setup=setup)
    assert "No trouble could happen" in result.output


def test_member_failing_to_rejoin_is_reported_as_hung(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(Trouble, "is_rejoin_overdue", True)
    monkeypatch.setattr(phases, "WORK_TIMEOUT_S", 0.1)
    result = run_service(tmp_path, "--runs", "1")
    assert " s: hung in a rebalance\n" in result.output
    assert "kept repeating its commit" in result.output


def test_order_is_judged_by_the_input_key(tmp_path: Path) -> None:
    setup = "for order in reversed(consumer.consume(2, 60)): write(order)"
    result = run_service(tmp_path, "--runs", "1", "--input-key", "customer", setup=setup)
    assert "out of order: id 2" in result.output


def test_in_memory_deduplication_fails_after_kill(tmp_path: Path) -> None:
    step = "order.value() in seen or (seen.add(order.value()), write(order))"
    with forced(kind_named("killed application")):
        result = run_service(tmp_path, "--seed", "1", "--once", setup="seen = set()", step=step)
    assert "the application was killed after record 0 of invoices was" in result.output
    assert "repeated: id 1" in result.output
    assert "its session timed out" in (tmp_path / "runs" / "report.html").read_text()


@pytest.mark.extended
def test_stop_sends_one_sigterm_to_parent_process_only(tmp_path) -> None:
    setup = (
        "import subprocess\n"
        "worker = subprocess.Popen(['sleep', '60'])\n"
        "signals = []\n"
        "def stop(*_):\n"
        "    signals.append(1)\n"
        "    time.sleep(0.5)\n"
        "    print('signals:', len(signals), 'worker:', worker.poll(), flush=True)\n"
        "    os._exit(0)\n"
        "signal.signal(signal.SIGTERM, stop)"
    )
    with forced(kind_named("stopped application")):
        result = run_service(tmp_path, "--seed", "1", setup=setup)
    assert result.exit_code == 0, result.output
    log = (tmp_path / "runs" / "run-1.log").read_text()
    assert re.findall(r"signals.*", log) == ["signals: 1 worker: None"] * 2


def test_idle_timeout_depends_on_remaining_work() -> None:
    recorder = Recorder(map(float, itertools.count()).__next__)

    def timeout_after(what: What, topic: str, offset: int) -> float | None:
        records = (Content(str(offset)),)
        event = Event(at=0, what=what, topic=topic, first=offset, last=offset, records=records)
        recorder.note(event)
        waiter = Waiter([promise("orders", "invoices")], recorder, lambda: False)
        while not waiter.is_over():
            pass
        return waiter.timed_out_after_s

    assert timeout_after(What.PRODUCED, "orders", 0) == WORK_TIMEOUT_S
    assert timeout_after(What.COMMITTED, "orders", 1) == COMMIT_TIMEOUT_S
    assert timeout_after(What.PRODUCED, "invoices", 0) is None


def test_application_is_not_done_during_a_rebalance() -> None:
    rebalancing = iter([True, False])
    waiter = Waiter([promise("orders", "invoices")], Recorder(lambda: 0.0), rebalancing.__next__)
    assert [waiter.is_over(), waiter.is_over()] == [False, True]


def test_repeating_the_same_commit_or_fetch_is_not_progress() -> None:
    recorder = Recorder(lambda: 0.0)
    for offset in (1, 1, 2):
        for what in (What.COMMITTED, What.FETCHED):
            recorder.note(Event(at=0, what=what, topic="orders", first=offset, last=offset))
    assert recorder.steps == 4


def test_command_is_stopped_at_output_limit(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(supervisor, "OUTPUT_BYTES_MAX", 1000)
    result = invoke(tmp_path, "--", "sh", "-c", "seq 1000; exec sleep 60")
    assert "stopped after 1 GiB of output" in result.output
    assert "\n  1000\n" in result.output


def test_run_waits_for_all_child_processes(tmp_path: Path) -> None:
    # The shell exits at once. Its child takes a while, and has no connection.
    child = "trap 'sleep 0.5; touch ended; exit' TERM; touch ready; while :; do sleep 0.01; done"
    script = f"cd {tmp_path}; sh -c {shlex.quote(child)} & until [ -e ready ]; do sleep 0.01; done"
    invoke(tmp_path, "--runs", "1", "--", "sh", "-c", script)
    assert (tmp_path / "ended").exists()


@pytest.mark.extended
def test_sigterm_interrupts_the_run_and_exits_130(tmp_path: Path) -> None:
    arguments = ["-m", "tidings", "trouble", "--", "sh", "-c", "echo > ready; exec sleep 60"]
    os.mkfifo(tmp_path / "ready")
    with subprocess.Popen(
        [sys.executable, *arguments], cwd=tmp_path, stderr=subprocess.PIPE
    ) as process:
        (tmp_path / "ready").read_text()
        process.terminate()
        _, errors = process.communicate(timeout=EXIT_TIMEOUT_S)
    assert (process.returncode, errors) == (130, b"interrupted\n")


@pytest.mark.extended
def test_closed_output_ends_the_command_quietly(tmp_path: Path) -> None:
    arguments = ["-m", "tidings", "trouble", "--output", str(tmp_path), "--", "true"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([sys.executable, *arguments], **pipes) as process:
        process.stdout.close()
        assert process.stderr.read() == b""


PRODUCE = ["--", sys.executable, "-c", PRODUCER]
PROMISE = ["--source", "order", "--sink", "invoices"]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("arguments", "status", "message"),
    [
        (
            ["--runs", "2", "--only", "slow-answer", *PRODUCE],
            0,
            "2 runs passed",
        ),
        (["--exempt-topic", "ord*", *PRODUCE], 1, "Nothing was tested. No trouble could happen"),
        ([*PROMISE, *PRODUCE], 1, "Clients wrote to orders: check --source."),
        (["--runs", "1", "true", "--runs"], 1, "No client has connected to the broker"),
        (["--", "false"], 1, "It fails without trouble."),
        (["--time-limit", "0.1", "--", "sleep", "60"], 1, "stopped after the time limit"),
        (["--", "/no/such/command"], 2, "cannot run"),
        (["--seed", "x", "--", "true"], 2, "not a valid seed"),
        (["--exclude", "rebalanse", "--", "true"], 2, "did you mean 'rebalance'?"),
        (["--input", __file__, "--", "true"], 1, "No client has connected"),
        (
            [*PROMISE, "--input", __file__, "--input-key", "id", "true"],
            2,
            "line 1",
        ),
        ([*PROMISE, "--input", os.devnull, "true"], 2, "has no records"),
        ([*PROMISE, "--input", sys.executable, "true"], 2, "add --input-json"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_exit_status_reflects_outcome(tmp_path, arguments, status, message) -> None:
    result = invoke(tmp_path, *arguments)
    assert message in result.output
    assert result.exit_code == status
