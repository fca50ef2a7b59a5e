"""Checks that each kind of trouble has the same effect as the real fault on Apache Kafka.

    python -m tests.programs.comparisons.trouble [PATTERN]

For each kind in `causes`, an application must write the same records and duplicates on both
brokers. Two kinds only change what a consumer receives, and the remaining ones are in `scenarios`
and `wire_scenarios`. PATTERN is a regular expression that selects kinds. Part of `make clients`.
"""

import asyncio
import re
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from functools import partial
from itertools import chain
from pathlib import Path

import aiokafka
from aiokafka.admin import AIOKafkaAdminClient, NewTopic

from tests.support.servers import brokers, dependencies
from tests.support.servers.ports import free_port
from tests.support.trouble.causes import CAUSES, CONFIG_PAUSE_S, Proxy, Stage
from tests.support.trouble.copy_application import ORDERS, copy, run
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.scenarios import SCENARIOS, KafkaCluster, Scenario, read_invoices
from tests.support.trouble.wire_scenarios import COMPACTED, WIRE_SCENARIOS
from tidings.embedded import NewRecord
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker
from tidings.trouble.cluster.moments import At
from tidings.trouble.planning.plan import Plan

PRICES = [(b"apples", b"1"), (b"apples", b"2"), (b"apples", b"3"), (b"pears", b"4")]

MINIMAL_FETCH = {"fetch_max_bytes": 1, "max_partition_fetch_bytes": 1}
"""With these limits, each fetch returns one batch, which is what `small batches` simulates."""

CLUSTER_ID = "AAAAAAAAAAAAAAAAAAAAAA"
"""The cluster id that `brokers.kafka` uses."""

Counts = Counter[bytes]


def _settings(kind: str) -> dict[str, object]:
    """Return the application's producer settings."""
    return {"transactional_id": "billing"} if "transaction" in kind else {"acks": "all"}


async def _polls(address: str, **limits: int) -> list[list[int]]:
    """Consume `prices` from the beginning, and return the offsets of each poll."""
    consumer = aiokafka.AIOKafkaConsumer(
        "prices", bootstrap_servers=address, auto_offset_reset="earliest", **limits
    )
    polls: list[list[int]] = [[]]
    async with consumer:
        while polls[-1][-1:] != [len(PRICES) - 1]:
            for records in (await consumer.getmany(timeout_ms=1000)).values():
                polls += [[record.offset for record in records]]
    return polls[1:]


# Tidings ----------------------------------------------------------------------------------------


def _copy_with_tidings(name: str, kafka: RunningBroker) -> Counts:
    """Return how often each invoice is written with one kind of trouble."""
    cause = CAUSES[name]()
    at = At.COMMIT if cause.module == "offset_commit" else None
    with forced(kind_named(name, at=at), position=cause.position or cause.hit):
        assert len(run(kafka, Plan(1), **_settings(name))) == 1, name
    return Counter(record.value for record in kafka.records("invoices", committed=False))


def _polls_with_tidings(
    kafka: RunningBroker, name: str, configs: dict[str, str]
) -> list[list[int]]:
    """Return the offsets of each poll under one kind of trouble."""
    with forced(kind_named(name)):
        kafka.begin_trouble(Plan(1))
        kafka.reset()
        kafka.create_topic("prices", configs=configs)
        for key, value in PRICES:
            kafka.append("prices", [NewRecord(value, key=key)])
        return asyncio.run(_polls(kafka.bootstrap_servers))


# Apache Kafka -----------------------------------------------------------------------------------


async def prepare(cluster: KafkaCluster) -> None:
    """Write the orders to a new topic."""
    cluster.stage.begin(None)
    await create_topics(cluster.address, {"orders": {}, "invoices": {}})
    async with aiokafka.AIOKafkaProducer(bootstrap_servers=cluster.address) as producer:
        for order in ORDERS:
            await producer.send_and_wait("orders", order)


async def _copy_with_kafka(name: str, cluster: KafkaCluster) -> Counts:
    """Return how often each invoice is written with one kind of trouble."""
    cluster.stage.begin(CAUSES[name]())
    await copy(cluster.address, **_settings(name))
    assert cluster.stage.hits == 1, f"{name} did not happen"
    cluster.stage.begin(None)
    return await read_invoices(cluster.address)


async def _produce_prices(address: str, configs: dict[str, str]) -> None:
    await create_topics(address, {"prices": configs})
    async with aiokafka.AIOKafkaProducer(bootstrap_servers=address) as producer:
        for key, value in PRICES:
            await producer.send_and_wait("prices", value, key)
            await asyncio.sleep(SEGMENT_GAP_S)


async def _await_compaction(address: str) -> list[int]:
    """Return the offsets that are left when Kafka has compacted all but the active segment."""
    previous: list[int] = []
    while True:
        offsets = list(chain.from_iterable(await _polls(address)))
        if len(offsets) < len(PRICES) and offsets == previous:
            return offsets
        previous = offsets
        await asyncio.sleep(CONFIG_PAUSE_S)


SEGMENT_GAP_S = 0.01
"""The delay that puts each record into its own segment, as `COMPACTED` requires."""


async def create_topics(address: str, topics: dict[str, dict[str, str]]) -> None:
    """Recreate the topics, and delete the group that has read them."""
    admin = AIOKafkaAdminClient(bootstrap_servers=address)
    await admin.start()
    with suppress(Exception):
        await admin.delete_consumer_groups(["billing"])
    existing = [topic for topic in topics if topic in await admin.list_topics()]
    if existing:
        await admin.delete_topics(existing)
        await asyncio.sleep(CONFIG_PAUSE_S)
    await admin.create_topics(
        [NewTopic(topic, 1, 1, topic_configs=configs) for topic, configs in topics.items()]
    )
    await admin.close()


@contextmanager
def _second_node(first: Path, advertise: str) -> Iterator[brokers.Broker]:
    """Run a second Kafka node. `first` is the folder with the first node's properties."""
    port = free_port()
    configs = dict(
        line.split("=", 1) for line in (first / "server.properties").read_text().splitlines()
    )
    with tempfile.TemporaryDirectory(prefix="tidings-kafka-") as folder:
        configs |= {
            "process.roles": "broker",
            "node.id": "2",
            "listeners": f"PLAINTEXT://127.0.0.1:{port}",
            "advertised.listeners": f"PLAINTEXT://{advertise}",
            "log.dirs": f"{folder}/data",
        }
        properties = Path(folder) / "server.properties"
        properties.write_text("".join(f"{name}={value}\n" for name, value in configs.items()))
        java = dependencies.java(brokers.HEAP, "-cp", f"{dependencies.kafka_jars()}/*")
        format_arguments = ["format", "--cluster-id", CLUSTER_ID, "--config", str(properties)]
        subprocess.run(
            [*java, "kafka.tools.StorageTool", *format_arguments], check=True, capture_output=True
        )
        with brokers._running([*java, "kafka.Kafka", str(properties)], port) as node:
            yield node


@asynccontextmanager
async def kafka_cluster() -> AsyncIterator[KafkaCluster]:
    """Run two nodes of Apache Kafka, each behind a proxy."""
    ports = free_port(), free_port()
    addresses = [f"127.0.0.1:{port}" for port in ports]
    stage = Stage()
    with (
        tempfile.TemporaryDirectory(prefix="tidings-kafka-") as folder,
        brokers.kafka(
            advertise=addresses[0],
            data_folder=Path(folder),
            settings=[
                "log.cleaner.backoff.ms=100",
                "transaction.abort.timed.out.transaction.cleanup.interval.ms=500",
            ],
            is_measured=False,
        ) as first,
        _second_node(Path(folder), addresses[1]) as second,
    ):
        proxies = [Proxy(1, first.address, stage), Proxy(2, second.address, stage)]
        async with AsyncExitStack() as stack:
            for port, proxy in zip(ports, proxies, strict=True):
                await stack.enter_async_context(proxy.listening(f"127.0.0.1:{port}"))
            yield KafkaCluster(proxies, stage)


async def _small_batches_with_kafka(cluster: KafkaCluster) -> object:
    await _produce_prices(cluster.address, {})
    return await _polls(cluster.address, **MINIMAL_FETCH)


def _compaction_with_tidings(kafka: RunningBroker) -> object:
    polls = _polls_with_tidings(kafka, "just compacted", {"cleanup.policy": "compact"})
    return list(chain.from_iterable(polls))


async def _compaction_with_kafka(cluster: KafkaCluster) -> object:
    await _produce_prices(cluster.address, COMPACTED)
    return await _await_compaction(cluster.address)


ALL_SCENARIOS = {
    **{
        name: Scenario(partial(_copy_with_tidings, name), partial(_copy_with_kafka, name))
        for name in CAUSES
    },
    "small batches": Scenario(
        lambda kafka: _polls_with_tidings(kafka, "small batches", {}), _small_batches_with_kafka
    ),
    "just compacted": Scenario(_compaction_with_tidings, _compaction_with_kafka),
    **SCENARIOS,
    **WIRE_SCENARIOS,
}


async def compare(tidings_results: dict[str, object]) -> int:
    """Compare the results from Tidings with those from Kafka; return the exit status."""
    status = 0
    async with kafka_cluster() as cluster:
        for name, ours in tidings_results.items():
            await prepare(cluster)
            theirs = await ALL_SCENARIOS[name].with_kafka(cluster)
            outcome = "same" if theirs == ours else f"DIFFERENT\n  Tidings: {ours}"
            sys.stdout.write(f"{name}: {outcome}\n  Kafka: {theirs}\n")
            sys.stdout.flush()
            status |= theirs != ours
    return status


def main(pattern: str = "") -> int:
    """Compare the kinds whose names match; the exit status is 1 if a result differs."""
    with broker() as kafka:
        results = {
            name: scenario.with_tidings(kafka)
            for name, scenario in ALL_SCENARIOS.items()
            if re.search(pattern, name)
        }
    return asyncio.run(compare(results))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
