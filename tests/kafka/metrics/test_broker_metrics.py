"""The metrics that a broker exports, compared with the docs and the dashboard."""

import json
import re
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from prometheus_client import Metric
from prometheus_client.parser import text_string_to_metric_families

from tests import ROOT
from tests.kafka.groups.test_queues import create_queue
from tests.support.kafka.single_broker import working_broker
from tidings.core.levels import NEWEST_LEVEL
from tidings.deployment.registrations import CELL, Registration, encode_brokers
from tidings.deployment.standalone import new_memory
from tidings.kafka.cluster.metrics import families
from tidings.kafka.cluster.presence import Presence
from tidings.kafka.cluster.settings import PresenceSettings
from tidings.kafka.metrics.groups import GroupMetrics
from tidings.stores.memory import MemoryOrderStore
from tidings.testing.loop import run
from tidings.web.prometheus import render

pytestmark = pytest.mark.real

DOCS = ROOT / "docs"
WAIT_TIMEOUT_S = 60.0


class BrokerProcess(NamedTuple):
    process: subprocess.Popen[str]
    address: str
    base_url: str
    """The URL of the metrics and health server."""


@contextmanager
def running_broker(folder: Path) -> Iterator[BrokerProcess]:
    options = ["--data", str(folder), "--port", "0", "--metrics-port", "0"]
    command = [sys.executable, "-m", "tidings", "serve", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            output = process.stdout.readline() + process.stdout.readline()
            match = re.search(r"listens on (\S+:\d+);.*\nMetrics are at (\S+)/metrics\n", output)
            assert match, output
            yield BrokerProcess(process, match[1], match[2])
        finally:
            process.kill()


def get(url: str) -> str:
    with urllib.request.urlopen(url, timeout=WAIT_TIMEOUT_S) as response:
        return str(response.read().decode())


def is_ready(broker: BrokerProcess) -> bool:
    try:
        return get(f"{broker.base_url}/readyz") == "ok\n"
    except urllib.error.HTTPError as error:
        error.close()
        return error.code != 503


def scrape(broker: BrokerProcess) -> dict[str, Metric]:
    text = get(f"{broker.base_url}/metrics")
    return {family.name: family for family in text_string_to_metric_families(text)}


def run_workload(address: str) -> None:
    """Produce 30 records, consume and commit 20 in a group, and delete the first 22.

    A second group commits an offset beyond the log end.
    """
    producer = Producer({"bootstrap.servers": address})
    for number in range(30):
        producer.produce("news", b"%d" % number)
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    consumer = Consumer(
        {
            "bootstrap.servers": address,
            "group.id": "readers",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe(["news"])
    consumed = consumer.consume(20, WAIT_TIMEOUT_S)
    consumer.commit(message=consumed[-1], asynchronous=False)
    consumer.close()
    admin = AdminClient({"bootstrap.servers": address})
    for deletion in admin.delete_records([TopicPartition("news", 0, 22)]).values():
        deletion.result()
    offsets = ConsumerGroupTopicPartitions("ahead", [TopicPartition("news", 0, 35)])
    admin.alter_consumer_group_offsets([offsets])["ahead"].result()


@pytest.fixture(scope="module")
def exported(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Metric]:
    with running_broker(tmp_path_factory.mktemp("data")) as broker:
        run_workload(broker.address)
        return scrape(broker)


@pytest.fixture(scope="module")
def exported_in_a_cluster(exported: dict[str, Metric]) -> dict[str, Metric]:
    """Return `exported` plus the metrics that only a broker in a cluster, or with a queue, has."""
    brokers = [
        Registration(number, f"life {number}", "h", 1, "h", 2, None, 0, is_serving=True)
        for number in (1, 2)
    ]

    async def main() -> bytes:
        order = MemoryOrderStore()
        presence = Presence(
            order,
            brokers[0],
            settings=PresenceSettings(),
            is_linked=lambda _: True,
        )
        await order.swap_cell(CELL, None, encode_brokers(brokers))
        await presence.look()
        async with working_broker(new_memory()) as broker:
            await create_queue(broker)
            shares = [one for one in await GroupMetrics(broker).families() if "_share_" in one.name]
        return render([*families(presence, [2]), *shares])

    text = run(main()).decode()
    return exported | {family.name: family for family in text_string_to_metric_families(text)}


def value(metric: Metric, **labels: str) -> float:
    (result,) = [sample.value for sample in metric.samples if sample.labels == labels]
    return float(result)


def test_metrics_reflect_the_client_workload(exported: dict[str, Metric]) -> None:
    labels = {"topic": "news", "partition": "0"}
    assert value(exported["tidings_appended_records"]) == 30
    assert value(exported["tidings_partition_end_offset"], **labels) == 30
    assert value(exported["tidings_partition_log_start_offset"], **labels) == 22
    assert value(exported["tidings_group_lag_records"], group="readers", **labels) == 8
    assert value(exported["tidings_topics"]) == value(exported["tidings_partitions"]) == 1
    assert value(exported["tidings_groups"]) == 2
    (beyond_end,) = exported["tidings_group_beyond_end_records"].samples
    assert (beyond_end.labels, beyond_end.value) == ({"group": "ahead", **labels}, 5)
    assert value(exported["tidings_publishes"], outcome="appended") > 1
    assert value(exported["tidings_journal_next_slot"]) > 1
    assert value(exported["tidings_format_level"]) == NEWEST_LEVEL
    assert value(exported["tidings_format_level_max"]) == NEWEST_LEVEL
    assert value(exported["tidings_index_entries"]) >= 1
    counts = {
        sample.labels["api"]: sample.value
        for sample in exported["tidings_request_duration_seconds"].samples
        if sample.name.endswith("_count")
    }
    assert {"Produce", "Fetch", "Metadata", "JoinGroup", "OffsetCommit"} <= set(counts)
    assert all(count >= 1 for count in counts.values())
    assert value(exported["tidings_request_bytes"], api="Produce") > 30
    assert value(exported["tidings_response_bytes"], api="Fetch") > 30


def documented_types() -> dict[str, str]:
    """Return the type of each documented metric, by name."""
    rows = re.findall(
        r"^\| `(\w+)` \| (counter|gauge|histogram) \|",
        (DOCS / "reference" / "metrics.md").read_text(),
        re.MULTILINE,
    )
    assert len(rows) == len(dict(rows))
    return dict(rows)


def exported_names(exported: dict[str, Metric]) -> dict[str, str]:
    return {
        name + "_total" if metric.type == "counter" else name: metric.type
        for name, metric in exported.items()
    }


@pytest.mark.skipif(sys.platform != "linux", reason="two process metrics require /proc")
def test_docs_list_every_exported_metric_with_its_type(
    exported_in_a_cluster: dict[str, Metric],
) -> None:
    # These are exported only after a checkpoint, with secure listeners, or with Iceberg tables.
    conditional = {
        "tidings_checkpoint_timestamp_seconds": "gauge",
        "tidings_guests": "gauge",
        "tidings_guests_turned_away_total": "counter",
        "tidings_logins_total": "counter",
        "tidings_certificate_expiry_timestamp_seconds": "gauge",
        "tidings_table_records": "gauge",
        "tidings_table_bytes": "gauge",
        "tidings_table_files": "gauge",
        "tidings_table_raw_rows": "gauge",
        "tidings_table_lag_records": "gauge",
        "tidings_table_lag_seconds": "gauge",
        "tidings_table_missed_records_total": "counter",
        "tidings_table_failures_total": "counter",
    }
    assert documented_types() == {**exported_names(exported_in_a_cluster), **conditional}


def dashboard_queries() -> list[str]:
    dashboard = json.loads((DOCS / "guides" / "grafana-dashboard.json").read_text())
    variables = [
        variable["query"]
        for variable in dashboard["templating"]["list"]
        if variable["type"] == "query"
    ]
    return variables + [
        target["expr"] for panel in dashboard["panels"] for target in panel["targets"]
    ]


def labels_of(metric: Metric) -> set[str]:
    """Return the labels of a metric, including those that Prometheus adds."""
    return {"instance", "job"} | {name for sample in metric.samples for name in sample.labels}


@pytest.mark.parametrize("query", dashboard_queries())
@pytest.mark.skipif(sys.platform != "linux", reason="two process metrics require /proc")
def test_dashboard_queries_use_exported_metrics(
    exported_in_a_cluster: dict[str, Metric], query: str
) -> None:
    exported = exported_in_a_cluster
    names = re.findall(r"\b(?:tidings|process)_\w+", query)
    assert names
    available: set[str] = set()
    series = {sample.name for metric in exported.values() for sample in metric.samples}
    for name in names:
        base = re.sub(r"_(bucket|sum|count|total)$", "", name)
        assert base in exported, name
        assert name in series or not exported[base].samples, name
        available |= labels_of(exported[base])
        if not exported[base].samples:
            available |= {"api", "store", "call"}
    used = re.findall(r"(\w+)\s*=~?\s*\"", query)
    for group in re.findall(r"by \(([^)]*)\)", query):
        used += [name.strip() for name in group.split(",")]
    assert set(used) <= available


def test_health_and_readiness_are_served_until_the_broker_stops(tmp_path: Path) -> None:
    with running_broker(tmp_path) as broker:
        assert get(f"{broker.base_url}/healthz") == "ok\n"
        while not is_ready(broker):
            time.sleep(0.01)
        broker.process.send_signal(signal.SIGTERM)
        assert broker.process.wait(WAIT_TIMEOUT_S) == 0


@pytest.mark.extended
def test_metrics_after_a_restart_exclude_earlier_appends(tmp_path: Path) -> None:
    with running_broker(tmp_path) as broker:
        run_workload(broker.address)
    with running_broker(tmp_path) as broker:
        while not is_ready(broker):
            time.sleep(0.01)
        exported = scrape(broker)
    assert value(exported["tidings_appended_records"]) == 0
    labels = {"topic": "news", "partition": "0"}
    assert value(exported["tidings_partition_end_offset"], **labels) == 30


@pytest.mark.extended
def test_metrics_port_in_use_error_names_the_option(tmp_path: Path) -> None:
    with running_broker(tmp_path / "one") as broker:
        port = broker.base_url.rpartition(":")[2]
        command = [sys.executable, "-m", "tidings", "serve", "--memory", "--port", "0"]
        result = subprocess.run(
            [*command, "--metrics-port", port],
            capture_output=True,
            text=True,
            check=False,
            timeout=WAIT_TIMEOUT_S,
        )
    assert result.returncode == 2
    assert "--metrics-port" in result.stderr
