"""Tests for `tidings trouble` and `supervise` with services that keep state outside Kafka."""

import re
import sys
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
from click.testing import CliRunner

from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.table_service import (
    CORRECT_STEP,
    TABLE_OPTIONS,
    expect_no_delayed_outputs,
    run_trouble,
    service,
    shorten_runs,
)
from tidings.cli import main
from tidings.errors import InvalidRequest
from tidings.system.process import Process
from tidings.testing import broker
from tidings.trouble.cluster.moments import At
from tidings.trouble.history import What, commit_checks
from tidings.trouble.kinds import produce
from tidings.trouble.planning.plan import Plan

pytestmark = pytest.mark.real


@pytest.fixture(autouse=True)
def short_runs(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    shorten_runs(monkeypatch, tmp_path)


@pytest.fixture
def kafka():
    with broker() as running:
        yield running


@pytest.mark.extended
def test_commit_before_the_insert_fails_without_trouble(monkeypatch) -> None:
    monkeypatch.setattr(commit_checks, "DELAY_MAX_S", 30)  # A busy machine reads the sink slowly.
    result = run_trouble(*TABLE_OPTIONS, step="commit(order); insert(order)")
    assert "committed offset 1 before id 0 (orders/0 offset 0) had its output" in result.output
    assert "It fails without trouble." in result.output
    assert "the sink command" in Path("runs/report.html").read_text()
    assert "Not judged: early commits" not in result.output


@pytest.mark.extended
@pytest.mark.usefixtures("baselines_suffice")
def test_pass_says_that_the_sink_was_too_slow_to_show_early_commits(monkeypatch) -> None:
    monkeypatch.setattr(commit_checks, "DELAY_MAX_S", 0)
    *options, sink = TABLE_OPTIONS
    result = run_trouble(*options, f"sleep 0.2; {sink}", "--seed=0")
    assert result.exit_code == 0, result.output
    assert "Not judged: early commits" in result.output


@pytest.mark.extended
def test_outputs_written_only_at_sigterm_count_as_hang() -> None:
    result = run_trouble(*TABLE_OPTIONS, "--idle-timeout=0.5", step="held.append(order)")
    assert " s: hung\n" in result.output
    assert "wrote these outputs only when it was stopped" in result.output
    assert next(Path("runs").glob("baseline-2-*/invoices")).read_text() == "0\n1\n2\n3\n"


@pytest.mark.extended
def test_consumer_with_reset_latest_gets_input_after_kill() -> None:
    with forced(kind_named("killed application", "before", At.COMMIT)):
        result = run_trouble(*TABLE_OPTIONS, "--seed=1", reset="latest")
    assert result.exit_code == 0, result.output
    assert "auto.offset.reset=latest" in result.output
    assert "occurred: killed application (1)" in Path("runs/search.log").read_text()


@pytest.mark.extended
def test_consumer_without_a_group_gets_input_at_the_end_and_loses_it_only_in_a_kill() -> None:
    options = "--sink=invoices", "--runs=2", "--no-shrink", "--idle-timeout=2"
    with forced(kind_named("killed application", "before", At.PRODUCE)):
        result = run_trouble(*options, step="send(order)", reset="end")
    assert re.search(
        r"written once it reads.\n(?s:.*)seed 0, .*: ok\n", Path("runs/search.log").read_text()
    ), result.output
    assert "lost: id 3" in result.output
    assert "add --no-restart" in result.output


@pytest.mark.extended
def test_check_command_sees_state_kept_across_restarts_within_a_run() -> None:
    check = 'test "$(wc -l < $TROUBLE_FOLDER/invoices)" -eq 4 || { echo too many; false; }'
    with forced(kind_named("killed application", "before", At.COMMIT)):
        result = run_trouble(
            "--runs=3", "--check", check, "--jobs=2", "--keep-going", "--junit=ci.xml"
        )
    assert re.search(r"seed 0, no trouble.*: ok\n", Path("runs/search.log").read_text())
    assert "The check failed: it exited with status 1:\ntoo many" in result.output
    assert re.search(r"2 of 3 runs failed:\n  1\. .*; seeds: 1, \d+\n$", result.output)
    messages = [failure.get("message") for failure in ET.parse("ci.xml").iter("failure")]
    assert messages == ["failed its check after killed application"] * 2


@pytest.mark.extended
def test_kill_after_delivery_lands_between_two_side_effects() -> None:
    step = (
        "is_new = not os.path.exists(f'{folder}/{order.offset()}'); insert(order, order.offset()); "
        "order.offset() == 0 and is_new and os.environ['TROUBLE_RUN'] == '1' and time.sleep(60); "
        "is_new and insert(order); commit(order)"
    )
    with forced(kind_named("killed application", "500 ms", At.DELIVERY)):
        result = run_trouble(*TABLE_OPTIONS, "--seed=1", step=step)
    assert "killed 500 ms after it received" in result.output
    assert "lost: id 0" in result.output


@pytest.mark.extended
def test_unchecked_delivery_failure_is_reported_as_loss(monkeypatch) -> None:
    monkeypatch.setattr(produce, "DENIAL_S", 0.1)
    options, step = ("--sink=invoices", "--seed=1"), "send(order); commit(order)"
    with forced(kind_named("failed delivery")):
        excluded = run_trouble(*options, "--exclude=failed-delivery", step=step)
        result = run_trouble(*options, step=step)
    assert ("Trouble that occurred: none." in excluded.output, excluded.exit_code) == (True, 3)
    assert result.exit_code == 1
    assert "lost: id 0" in result.output
    assert "never sent those records again" in result.output
    assert "retries" not in result.output


@pytest.mark.extended
@pytest.mark.parametrize(
    ("options", "status", "message"),
    [
        (
            ["--sink-command=echo no table >&2; exit 3"],
            1,
            "sink command: it exited with status 3:\nno table",
        ),
        (["--sink-command=echo 1"], 2, "would hide a loss"),
        (["--setup=false"], 2, "--setup failed: it exited with status 1"),
        (["--relay=localhost:5432"], 2, "NAME=ADDRESS"),
        (["--sink-key=id", "--check=true"], 2, "need a sink"),
        (["--input=orders"], 2, "Each --input needs --source"),
        (["--jobs=2", "--port=1"], 2, "omit --port"),
    ],
    ids=["sink", "stale", "setup", "relay", "key", "inputs", "port"],
)
def test_unreadable_sink_or_invalid_option_fails_the_run(options, status, message) -> None:
    result = run_trouble(*options, "--idle-timeout=0.3")
    assert message in result.output
    assert result.exit_code == status


@pytest.mark.extended
def test_run_without_clients_fails_even_if_baseline_had_clients() -> None:
    producer = (
        "producer = confluent_kafka.Producer({'bootstrap.servers': os.environ['KAFKA_BROKER']})"
    )
    script = (
        f"import os\nif os.environ['TROUBLE_RUN'] == '1':\n import confluent_kafka\n {producer}\n"
    )
    script += " producer.list_topics('orders'); producer.produce('orders'); producer.flush()"
    result = CliRunner().invoke(main, ["trouble", "--output=runs", sys.executable, "-c", script])
    assert re.match(r"seed 1.*tested nothing\n", result.output)
    assert result.exit_code == 1


def supervise(
    kafka, folder: Path, *kinds, step: str = CORRECT_STEP, instances: int = 2, once: bool = False
) -> None:
    """Run instances of the service on two partitions, which have two orders each."""
    table = folder / "invoices"
    table.touch()
    with forced(*kinds):
        kafka.begin_trouble(Plan(1) if kinds else None)
        kafka.reset()
        kafka.create_topic("orders", partitions=2)
        for partition in (0, 1):
            kafka.append("orders", [{"id": partition}, {"id": partition + 2}], partition=partition)
        kafka.expect("orders", lambda: table.read_text().split(), "id", once=once)
        kafka.supervise(service(step), env={"TROUBLE_FOLDER": str(folder)}, instances=instances)


def test_both_instances_process_records(kafka, tmp_path: Path) -> None:
    step = "insert(order, os.environ['TROUBLE_INSTANCE']); " + CORRECT_STEP
    supervise(kafka, tmp_path, step=step)
    assert sorted(Path(name).read_text() for name in "12") == ["0\n2\n", "1\n3\n"]


@pytest.mark.extended
def test_paused_instance_continues_as_a_zombie(kafka, tmp_path: Path, monkeypatch) -> None:
    pause = Process.pause

    def pause_between_check_and_insert(process: Process, *, is_paused: bool) -> None:
        for _ in range(1000):
            if not Path(f"checked-{process.pid}").exists():
                process.wait(0.02)
        pause(process, is_paused=is_paused)
        Path("paused").touch()

    monkeypatch.setattr(Process, "pause", pause_between_check_and_insert)
    step = (
        "is_new = str(json.loads(order.value())['id']) not in open(f'{folder}/invoices').read(); "
        "open(f'checked-{os.getpid()}', 'w').close()\n"
        "        while not os.path.exists('paused'): time.sleep(0.02)\n"
        "        is_new and insert(order); commit(order)"
    )
    with pytest.raises(AssertionError, match=r"repeated: id \d") as raised:
        supervise(kafka, tmp_path, kind_named("paused instance", "50 ms"), step=step, once=True)
    assert "was paused; resuming it" in str(raised.value)
    assert What.RESTARTED not in [event.what for event in kafka.history()]


@pytest.mark.extended
def test_rolling_restart_replaces_each_instance_once(kafka, tmp_path: Path) -> None:
    supervise(kafka, tmp_path, kind_named("rolling restart"))
    restarted = [event.client for event in kafka.history() if event.what is What.RESTARTED]
    assert sorted(restarted) == ["instance 1", "instance 2"]


@pytest.mark.extended
def test_supervised_crash_fails_the_test_with_the_output(kafka, tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match=r"crashed with exit status 1(?s:.*)no price"):
        supervise(kafka, tmp_path, step="sys.exit('no price')", instances=1)


def test_supervise_requires_a_promise(kafka) -> None:
    with pytest.raises(InvalidRequest, match="call expect first"):
        kafka.supervise(["true"])


RETRYING_PRODUCER = """
import asyncio, os
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.errors import KafkaError

async def main():
    broker = {"bootstrap_servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
    group = {"group_id": "g", "auto_offset_reset": "earliest", "enable_auto_commit": False}
    async with (
        AIOKafkaProducer(**broker, enable_idempotence=True) as producer,
        AIOKafkaConsumer("orders", **broker, **group) as consumer,
    ):
        async for order in consumer:
            while True:
                try:
                    await producer.send_and_wait("invoices", order.value)
                    break
                except KafkaError as error:
                    print("ERROR", repr(error), flush=True)
                    await asyncio.sleep(0.2)
            await consumer.commit()

asyncio.run(main())
"""


@pytest.mark.extended
def test_producer_that_is_stuck_at_a_sequence_gap_is_not_called_slow(monkeypatch) -> None:
    monkeypatch.setattr(produce, "DENIAL_S", 0.1)
    Path("orders").write_text('{"id": 1}\n{"id": 2}\n{"id": 3}\n')
    options = [
        "--source=orders",
        "--input=orders",
        "--key=id",
        "--sink=invoices",
        "--topic=invoices",
    ]
    options += [
        "--seed=1",
        "--no-shrink",
        "--time-limit=10",
        "--output=runs",
    ]
    with forced(kind_named("failed delivery"), position=2):
        result = CliRunner().invoke(
            main, ["trouble", *options, sys.executable, "-c", RETRYING_PRODUCER]
        )
    assert "aiokafka producer leaves a gap in its sequence numbers" in result.output, result.output
    assert "raise --time-limit" not in result.output


@pytest.mark.parametrize(
    ("settings", "is_explained"),
    [
        ({"security.protocol": "SSL"}, True),
        ({"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}, True),
        ({}, False),
    ],
    ids=["TLS", "SASL", "plain text"],
)
def test_failed_start_says_if_the_client_needs_sasl_or_tls(settings, is_explained: bool) -> None:
    script = f"""import os, confluent_kafka
servers = {{"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}}
login = {{"sasl.username": "ada", "sasl.password": "secret"}}
confluent_kafka.Producer(servers | login | {settings}).list_topics(timeout={3 if settings else 60})
raise SystemExit(1)"""
    Path("orders").write_text("1\n")
    arguments = ["--input=orders", "--output=runs", sys.executable, "-c", script]
    output = CliRunner().invoke(main, ["trouble", *arguments]).output
    assert "It fails without trouble." in output
    assert ("neither SASL nor TLS" in output) == is_explained, output


@pytest.mark.extended
@pytest.mark.usefixtures("baselines_suffice")
def test_batch_job_may_exit_while_a_baseline_withholds_its_input() -> None:
    is_at_end = (
        "order.offset() + 1 == consumer.get_watermark_offsets(TopicPartition('orders', 0))[1]"
    )
    step = f"is_last = {is_at_end}; {CORRECT_STEP}; is_last and stops.append(1)"
    result = run_trouble(*TABLE_OPTIONS, "--no-restart", "--seed=0", step=step)
    assert result.exit_code == 0, result.output


@pytest.mark.extended
@pytest.mark.parametrize(("reaction", "status"), [("pass", 1), ("sys.exit(1)", 0)])
def test_write_to_an_unforeseen_dead_letter_topic_fails_too(monkeypatch, reaction, status) -> None:
    expect_no_delayed_outputs(monkeypatch)
    step = f"""producer, errors = Producer(common), []
        for topic in ("invoices", "dead-letters"):
            producer.produce(topic, order.value(), on_delivery=lambda e, _: errors.append(e))
            producer.flush()
            if not errors[-1]:
                break
        else:
            {reaction}
        commit(order)"""
    result = run_trouble("--only=failed-delivery", "--runs=2", "--no-shrink", step=step)
    assert result.exit_code == status, result.output
    assert any("of dead-letters was rejected" in log.read_text() for log in Path().glob("*/*.log"))


@pytest.mark.extended
@pytest.mark.parametrize(("attempts", "outcome"), [(10**6, "hung in a rebalance"), (5, "ok")])
def test_member_that_retries_a_refused_commit_forever_hangs(attempts: int, outcome: str) -> None:
    step = f"""orders = [order, *consumer.consume(3, 0.5)]
        for order in orders:
            insert(order)
        for _ in range({attempts}):
            with suppress(KafkaException):
                if stops or consumer.commit(order, asynchronous=False):
                    break
            time.sleep(0.2)"""
    options = "--only=lost-commit", "--runs=2", "--no-shrink", "--idle-timeout=15"
    run_trouble(*TABLE_OPTIONS, *options, step=step)
    assert re.findall(r"(?m)^seed 1.* s: (.*)", Path("runs/search.log").read_text()) == [outcome]
