"""A short run of `make chaos-cluster`, and tests of its additional checks."""

import subprocess
import sys
import time
from pathlib import Path
from typing import cast

import pytest

from tests import ROOT
from tests.programs.chaos import cluster_run
from tests.programs.chaos.broker import START_TIMEOUT_S, BrokerProcess
from tests.programs.chaos.clients import PARTITIONS, TOPICS, to_value
from tests.programs.chaos.cluster_figures import START, STOP
from tests.programs.chaos.cluster_nemesis import Nemesis
from tests.programs.chaos.cluster_reads import missing, read_through_broker
from tests.programs.chaos.cluster_servers import Cluster, Member
from tests.programs.chaos.history import NEMESIS, Recorder
from tests.programs.chaos.judge import RECOVERY_S, judge
from tests.support.servers.databases import Server
from tests.support.servers.hosts import LOOPBACK, Network, namespaces_unavailable_reason
from tests.support.servers.skipping import skip_if_missing
from tidings.challenge.checker.history import EventType
from tidings.testing import broker
from tidings.types import Json

WAIT_TIMEOUT_S = 600.0

EventRow = tuple[float, EventType, int | str, str, Json]


def skip_unless_supported(store: str) -> None:
    """Skip without network namespaces or servers. In CI, a missing server is a failure."""
    reason = namespaces_unavailable_reason()
    if reason is not None:
        pytest.skip(reason)
    with skip_if_missing():
        cluster_run.install_dependencies(store)


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize(
    ("store", "java"),
    [pytest.param("etcd", [], marks=pytest.mark.sweep), ("postgres", ["--no-java"])],
    ids=["etcd", "postgres"],
)
def test_no_loss_or_duplicate_in_a_cluster_under_faults(
    tmp_path: Path, store: str, java: list[str]
) -> None:
    skip_unless_supported(store)
    options = ["--minutes", "0.4", "--rate", "10", "--keep", str(tmp_path / "run"), *java]
    result = subprocess.run(
        [sys.executable, "-m", "tests.programs.chaos.cluster_run", "--store", store, *options],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=WAIT_TIMEOUT_S,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert "VALID" in result.stdout.splitlines()
    assert (tmp_path / "run" / "history.jsonl.gz").exists()


class Clock:
    """A manual clock."""

    now_s = 0.0

    def __call__(self) -> int:
        return int(self.now_s * 1e9)


@pytest.mark.parametrize(
    ("sent_at_s", "violations"), [(2, []), (9 + RECOVERY_S, []), (11 + RECOVERY_S, ["duplicates"])]
)
def test_duplicate_is_accepted_only_during_or_soon_after_a_fault(
    sent_at_s: float, violations: list[str]
) -> None:
    clock = Clock()
    recorder = Recorder(clock)
    fault = {"number": 0, "kind": "cut", "on": "b1"}
    duplicated_poll: Json = [["poll", {"retrying/0": [[0, 5], [1, 5]]}]]
    events: list[EventRow] = [
        (1, "info", NEMESIS, START, fault),
        (10, "info", NEMESIS, STOP, fault),
        (sent_at_s, "invoke", 1, "send", [["send", "retrying/0", 5]]),
        (sent_at_s, "ok", 1, "send", [["send", "retrying/0", [1, 5]]]),
        (100, "invoke", 2, "poll", [["poll"]]),
        (100, "ok", 2, "poll", duplicated_poll),
    ]
    for clock.now_s, type_, process, f, value in sorted(events, key=lambda event: event[0]):
        recorder.record_event(type_, process, f, value)
    judgement = judge(recorder.events())
    assert [text.partition(":")[0] for text in judgement.violations] == violations


@pytest.mark.parametrize(("acknowledged_at_s", "violations"), [(9, ["duplicates"]), (11, [])])
def test_duplicate_is_accepted_only_after_a_request_timeout(
    acknowledged_at_s: float, violations: list[str]
) -> None:
    clock = Clock()
    recorder = Recorder(clock)
    recorder.record_event("invoke", 1, "send", [["send", "retrying/0", 5]])
    clock.now_s = acknowledged_at_s
    recorder.record_event("ok", 1, "send", [["send", "retrying/0", [1, 5]]])
    recorder.record_event("invoke", 2, "poll", [["poll"]])
    recorder.record_event("ok", 2, "poll", [["poll", {"retrying/0": [[0, 5], [1, 5]]}]])
    judgement = judge(recorder.events(), request_timeout_s=10)
    assert [text.partition(":")[0] for text in judgement.violations] == violations


def test_missing_acknowledged_records_are_reported_per_partition() -> None:
    recorder = Recorder(lambda: 0)
    for offset in range(3):
        recorder.record_event("invoke", offset, "send", [["send", "once/0", offset + 10]])
        recorder.record_event("ok", offset, "send", [["send", "once/0", [offset, offset + 10]]])
    recorder.record_event("invoke", 8, "send", [["send", "once/0", 12]])
    recorder.record_event("ok", 8, "send", [["send", "once/0", [-1001, 12]]])
    recorder.record_event("invoke", 9, "send", [["send", "once/0", 99]])
    recorder.record_event("info", 9, "send", [["send", "once/0", 99]])
    history = recorder.events()
    assert missing(history, {"once/0": [(0, 10), (1, 11), (2, 12)]}) == []
    (text,) = missing(history, {"once/0": [(0, 10), (1, 12)]})
    assert text == "is missing 2 acknowledged records of once/0, such as message 11"
    assert len(missing(history, {})) == 1


def test_final_read_is_recorded_and_reports_missing_records() -> None:
    key = f"{TOPICS[0]}/1"
    recorder = Recorder(lambda: 0)
    with broker() as server:
        for topic in TOPICS:
            server.create_topic(topic, partitions=PARTITIONS)
        server.append(TOPICS[0], [to_value(7, 20)], partition=1)
        read_through_broker("b1", server.bootstrap_servers, recorder)
        (polled,) = [event.value for event in recorder.events() if event.type == "ok"][1:]
        assert polled == [["poll", {key: [[0, 7]]}]]
        sender = recorder.new_process()
        recorder.record_event("invoke", sender, "send", [["send", key, 8]])
        recorder.record_event("ok", sender, "send", [["send", key, [1, 8]]])
        read_through_broker("b1", server.bootstrap_servers, recorder)
    complaints = [event.value for event in recorder.events() if event.f == "complaint"]
    assert complaints == [f"b1 is missing 1 acknowledged records of {key}, such as message 8"]


def cluster_with_exited_broker(tmp_path: Path, program: str) -> Cluster:
    """Return a cluster whose only broker has run this program and exited."""
    broker = BrokerProcess("127.0.0.1:1", [], tmp_path / "log", ["-c", program])
    broker.start()
    while broker.exit_status() is None:
        time.sleep(0.01)
    member = Member("b1", LOOPBACK, broker, tmp_path / "clock")
    return Cluster(cast("Network", None), [member], [], cast("Server", None), tmp_path / "s3")


def supervise_once(cluster: Cluster) -> list[str]:
    recorder = Recorder()
    nemesis = Nemesis(cluster, recorder, print)
    nemesis.restart_exited_brokers()
    return [event.value for event in recorder.events() if event.f == "complaint"]


def test_broker_exit_after_startup_causes_restart_and_violation(
    tmp_path: Path,
) -> None:
    cluster = cluster_with_exited_broker(tmp_path, "print('listens on')")
    exit_status = cluster.members[0].broker.exit_status()
    assert supervise_once(cluster) == ["b1 exited unexpectedly with status 0; see its log"]
    assert exit_status == 0
    assert cluster.members[0].broker.is_ready_within(START_TIMEOUT_S)
    cluster.members[0].broker.kill()


def test_broker_exit_during_startup_causes_restart_without_violation(tmp_path: Path) -> None:
    start_log = tmp_path / "starts"
    cluster = cluster_with_exited_broker(tmp_path, f"open({str(start_log)!r}, 'a').write('x')")
    assert supervise_once(cluster) == []
    while cluster.members[0].broker.exit_status() is None:
        time.sleep(0.01)
    assert start_log.read_text() == "xx"
    cluster.members[0].broker.kill()
