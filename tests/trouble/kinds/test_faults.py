"""Tests for the faults that need more than one request: held requests, outages and redeliveries."""

import asyncio
import math
import re
import shlex
import sys
import urllib.error
import urllib.request
from pathlib import Path
from time import perf_counter
from types import SimpleNamespace
from xml.etree import ElementTree as ET

import pytest
from click.testing import CliRunner
from confluent_kafka import TopicPartition

from tests import ROOT
from tests.support.trouble.command_line import task_of_arguments
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.table_service import TABLE_OPTIONS, run_trouble, shorten_runs
from tests.trouble.kinds.test_kinds import TIMEOUT_S, create_consumer, start_run
from tidings.cli import main
from tidings.testing import broker
from tidings.trouble.cluster import redeliveries
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At
from tidings.trouble.cluster.scope import UNLIMITED
from tidings.trouble.history import Event, Recorder, What
from tidings.trouble.history.listings import Listing
from tidings.trouble.kinds import KIND_NAMES, dependencies, holds
from tidings.trouble.relays.relay import RelayedRequest
from tidings.trouble.supervision import phases
from tidings.trouble.wire.messages import ClientRequest

pytestmark = pytest.mark.real


@pytest.fixture(scope="module")
def kafka():
    with broker() as running:
        yield running


def test_slow_request_is_held_until_a_slow_commit_has_been_checked(monkeypatch) -> None:
    monkeypatch.setattr(holds, "DELAY_S", 0)
    cluster = Cluster(UNLIMITED, print)
    recorder = cluster.recorder = Recorder(perf_counter)
    recorder.add_listing(Listing("rows", list, ["id"]), is_sink=True, is_unused=True)
    commit = ClientRequest("offset_commit", 0, "", SimpleNamespace(topics=["offset 5"]))
    call = RelayedRequest(cluster, "API", 0, SimpleNamespace(has_client_left=False))

    async def main() -> None:
        async with asyncio.TaskGroup() as tasks:
            with cluster.commits.tracking(commit):
                held = tasks.create_task(kind_named("slow dependency").apply(call))
                for _ in range(100):
                    await asyncio.sleep(0)
                assert not held.done()
                recorder.note(Event(at=0, what=What.COMMITTED))
            with cluster.commits.tracking(commit):  # An automatic commit repeats its offsets.
                await held

    asyncio.run(main())
    assert [event.what for event in recorder.events] == [What.COMMITTED, What.CHECKED]


def test_registry_is_down_only_for_an_application_at_work(kafka, monkeypatch) -> None:
    def status() -> int:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"{kafka.schema_registry_url}/subjects") as response:
                return response.status
        except urllib.error.HTTPError as error:
            with error:
                return error.code

    monkeypatch.setattr(dependencies, "OUTAGE_S", math.inf)
    with forced(kind_named("registry outage")):
        start_run(kafka)
        statuses = [status()]
        kafka.thread.trouble.cluster.instances.working.add(0)
        statuses += [status(), status()]
        with kafka.without_trouble():
            statuses.append(status())
    assert statuses == [200, 503, 503, 200]
    (event,) = kafka.trouble()
    assert event.step == "a request to the schema registry (GET /subjects)"


def test_empty_rebalance_revokes_nothing_from_a_cooperative_consumer(kafka) -> None:
    changes = []
    with forced(kind_named("empty rebalance")):
        start_run(kafka)
        kafka.create_topic("orders", partitions=2)
        consumer = create_consumer(
            kafka, partition_assignment_strategy="cooperative-sticky", heartbeat_interval_ms=200
        )
        consumer.subscribe(
            ["orders"],
            on_assign=lambda _, partitions: changes.append(("assigned", len(partitions))),
            on_revoke=lambda _, partitions: changes.append(("revoked", len(partitions))),
        )
        deadline_s = perf_counter() + TIMEOUT_S
        for count in (1, 2):
            while len(changes) < count and perf_counter() < deadline_s:
                consumer.poll(0.02)
            kafka.thread.call(lambda: kafka.thread.trouble.note_idle("orders", At.RECOVERED))
    assert changes == [("assigned", 2), ("assigned", 0)]
    consumer.close()


def test_redelivery_is_split_until_its_first_batch_is_committed(kafka, monkeypatch) -> None:
    monkeypatch.setattr(redeliveries, "GAP_MAX_S", math.inf)
    with forced(kind_named("split redelivery")):
        start_run(kafka)
        kafka.create_topic("orders")
        for value in (b"a", b"b", b"c"):
            kafka.append("orders", [value])
        consumer = create_consumer(kafka, enable_auto_commit=False)
        consumer.assign([TopicPartition("orders", 0, 0)])
        assert len(consumer.consume(3, TIMEOUT_S)) == 3
        consumer.seek(TopicPartition("orders", 0, 0))
        first = consumer.poll(TIMEOUT_S)
        assert (first.value(), consumer.poll(0.3)) == (b"a", None)
        consumer.commit(first, asynchronous=False)
        assert [record.value() for record in consumer.consume(2, TIMEOUT_S)] == [b"b", b"c"]
        consumer.close()


def test_restarted_process_with_only_redeliveries_counts_as_active(kafka) -> None:
    with forced():
        start_run(kafka)
        kafka.create_topic("orders")
        kafka.append("orders", [b"a"])
        instances = kafka.thread.trouble.cluster.instances
        for _ in range(2):
            instances.note_exit(0)
            consumer = create_consumer(kafka, enable_auto_commit=False)
            consumer.assign([TopicPartition("orders", 0, 0)])
            assert consumer.poll(TIMEOUT_S).value() == b"a"
            consumer.close()
            assert instances.working == {0}, "its requests to dependencies would get no faults"


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_subscription_creates_its_topic_for_a_service(kafka, protocol: str) -> None:
    with forced():
        start_run(kafka)
        kafka.thread.trouble.create_requested_topics()
        consumer = create_consumer(kafka, group_protocol=protocol)
        consumer.subscribe(["orders"])
        deadline_s = perf_counter() + TIMEOUT_S
        while not consumer.assignment() and perf_counter() < deadline_s:
            consumer.poll(0.02)
        assert [partition.topic for partition in consumer.assignment()] == ["orders"]
        consumer.close()


BAD_RECORDS = {"malformed input", "null input"}


@pytest.mark.parametrize(
    ("options", "excluded"),
    [
        ([], BAD_RECORDS),
        (["--source=orders"], BAD_RECORDS),
        (["--source=orders", "--sink=invoices", "--key=id"], BAD_RECORDS),
        (["--source=orders", "--bad-records"], set()),
        (["--source=orders", "--only=deadlock"], set(KIND_NAMES) - {"deadlock"}),
        (["--exclude=deadlock"], BAD_RECORDS | {"deadlock"}),
        (["--exclude=late-input"], BAD_RECORDS | {"late input", "late backlog"}),
    ],
)
def test_only_bad_records_need_an_option(options, excluded, tmp_path) -> None:
    (tmp_path / "orders").write_text("1\n")
    task, _ = task_of_arguments(
        [f"--input={tmp_path}/orders", f"--output={tmp_path}", *options, "a"]
    )
    assert task.scope.excluded_kinds == excluded


def test_suite_gets_the_same_kinds_as_a_service(tmp_path) -> None:
    task, _ = task_of_arguments([f"--output={tmp_path}", "a"])
    assert task.scope.excluded_kinds == BAD_RECORDS


@pytest.mark.extended
@pytest.mark.parametrize(
    ("kind", "errors", "failure"),
    [
        ("malformed input", "ValueError", None),
        ("null input", "TypeError", None),
        ("null input", "ValueError", "crashed with exit status 1"),
    ],
)
def test_service_must_get_past_bad_records(kind, errors, failure, tmp_path, monkeypatch) -> None:
    shorten_runs(monkeypatch, tmp_path)
    step = f"with suppress({errors}): insert(order)\n        commit(order)"
    options = "--bad-records", "--seed=1", "--no-shrink", "--junit=ci.xml"
    with forced(kind_named(kind)):
        result = run_trouble(*TABLE_OPTIONS, *options, step=step)
    (case,) = ET.parse("ci.xml").iter("testcase")
    assert case.get("name") == f"{kind} [seed 1]"
    assert [entry.get("message") for entry in case] == [failure] * bool(failure), result.output


@pytest.mark.extended
def test_unshrunk_failure_names_its_step_and_shows_the_log_around_it(tmp_path, monkeypatch) -> None:
    shorten_runs(monkeypatch, tmp_path)
    step = "print('order', order.offset(), flush=True); insert(order); commit(order)"
    options = "--once", "--seed=1", "--no-shrink", "--junit=ci.xml"
    with forced(kind_named("killed application", "before", At.COMMIT)):
        result = run_trouble(*TABLE_OPTIONS, *options, step=step)
    assert "  order 0\n  --- tidings: trouble: the application was killed" in result.output
    assert (result.exit_code, "fewer events" in result.output) == (1, False)
    (case,) = ET.parse("ci.xml").iter("testcase")
    assert case.get("name") == "killed application at commit (billing) [seed 1]"
    assert "order 0" in Path("runs/report.html").read_text()


@pytest.mark.extended
def test_documented_search_loses_an_invoice_after_a_kill(tmp_path, monkeypatch) -> None:
    page = (ROOT / "docs" / "reference" / "trouble-kinds.md").read_text().replace("\\\n", "")
    (line,) = re.findall(r"^tidings trouble (.*)", page, re.MULTILINE)
    arguments = shlex.split(line.replace("python", shlex.quote(sys.executable)))
    monkeypatch.chdir(ROOT / "examples" / "billing")
    with forced(kind_named("killed application", "before", At.PRODUCE)):
        options = "--seed=1", f"--output={tmp_path}"
        result = CliRunner().invoke(main, ["trouble", *options, *arguments])
    assert "lost: order_id 1 (orders/0 offset 0)" in result.output


@pytest.mark.extended
@pytest.mark.parametrize(("status", "end_offset"), [(1, 3), (0, 4)])
def test_late_input_stays_late_after_a_crash(status, end_offset, monkeypatch, tmp_path) -> None:
    shorten_runs(monkeypatch, tmp_path)
    monkeypatch.setattr(phases, "PAUSE_TIMEOUT_S", TIMEOUT_S)
    step = (
        "_, end = consumer.get_watermark_offsets(TopicPartition('orders', 0)); "
        "print(order.offset(), 'of', end, flush=True); insert(order); commit(order); "
        f"order.offset() or os._exit({status})"
    )
    with forced(kind_named("late input")):
        result = run_trouble(*TABLE_OPTIONS, "--seed=1", step=step)
    assert result.exit_code == 0, result.output
    assert f"1 of {end_offset}" in Path("runs/run-1.log").read_text().splitlines()
