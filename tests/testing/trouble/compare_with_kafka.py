"""Causes the same trouble with Apache Kafka: `python tests/testing/trouble/compare_with_kafka.py`.

`make clients` does it too. An application copies records with each kind of trouble in `causes`, and
must leave the same ones as with Tidings, also the same ones twice. Two kinds only change what a
consumer gets, and must change it in the same way. `scenarios` has five more.
"""

import asyncio
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from itertools import chain
from pathlib import Path

HERE = Path(__file__).parent
sys.path[:0] = [str(HERE), str(HERE.parents[1] / "kafka"), str(HERE.parents[1] / "servers")]

import aiokafka  # noqa: E402 -- the path is set above
import brokers  # noqa: E402 -- as above
import fetched  # noqa: E402 -- as above
from aiokafka.admin import AIOKafkaAdminClient, NewTopic  # noqa: E402 -- as above
from causes import CAUSES, CONFIG_PAUSE_S, Proxy, Stage  # noqa: E402 -- as above
from copying import ORDERS, copy, run  # noqa: E402 -- as above
from forcing import forced, kind_named  # noqa: E402 -- as above
from ports import free_port  # noqa: E402 -- as above
from scenarios import SCENARIOS, KafkaCluster, read_invoices  # noqa: E402 -- as above

from tidings.embedded import NewRecord  # noqa: E402 -- as above
from tidings.testing import broker  # noqa: E402 -- as above
from tidings.testing.real_broker import RunningBroker  # noqa: E402 -- as above
from tidings.testing.trouble.moments import At  # noqa: E402 -- as above
from tidings.testing.trouble.plan import Plan  # noqa: E402 -- as above

PRICES = [(b"apples", b"1"), (b"apples", b"2"), (b"apples", b"3"), (b"pears", b"4")]
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}

SMALLEST = {"fetch_max_bytes": 1, "max_partition_fetch_bytes": 1}
"""A consumer with these limits gets one batch at a time, as all do with `small batches`."""

CLUSTER_ID = "AAAAAAAAAAAAAAAAAAAAAA"
"""That of `brokers.kafka`."""

Counts = Counter[bytes]


def _settings(kind: str) -> dict[str, object]:
    """Return what the producer of the application needs."""
    return {"transactional_id": "billing"} if "transaction" in kind else {"acks": "all"}


async def _polls(address: str, **limits: int) -> list[list[int]]:
    """Return the offsets that each poll of a consumer gets, from the beginning to the end."""
    consumer = aiokafka.AIOKafkaConsumer(
        "prices", bootstrap_servers=address, auto_offset_reset="earliest", **limits
    )
    found: list[list[int]] = [[]]
    async with consumer:
        while found[-1][-1:] != [len(PRICES) - 1]:
            for records in (await consumer.getmany(timeout_ms=1000)).values():
                found += [[record.offset for record in records]]
    return found[1:]


# Tidings ----------------------------------------------------------------------------------------


def with_tidings(kafka: RunningBroker) -> Iterator[tuple[str, Counts]]:
    """Yield how often each invoice is there after each kind of trouble."""
    for name, make_cause in CAUSES.items():
        cause = make_cause()
        at = At.COMMIT if cause.module == "offset_commit" else None
        with forced(kind_named(name, at=at), position=cause.position or cause.hit):
            assert len(run(kafka, Plan(1), **_settings(name))) == 1, name
        yield name, Counter(record.value for record in kafka.records("invoices", committed=False))


def _reading_from_tidings(
    kafka: RunningBroker, name: str, configs: dict[str, str]
) -> list[list[int]]:
    """Return what a consumer gets with a kind of trouble."""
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


async def with_kafka(name: str, cluster: KafkaCluster) -> Counts:
    """Return how often each invoice is written with one kind of trouble."""
    await prepare(cluster)
    cluster.stage.begin(CAUSES[name]())
    await copy(cluster.address, **_settings(name))
    assert cluster.stage.hits == 1, f"{name} did not happen"
    cluster.stage.begin(None)
    return await read_invoices(cluster.address)


async def _fill(address: str, configs: dict[str, str]) -> None:
    await create_topics(address, {"prices": configs})
    async with aiokafka.AIOKafkaProducer(bootstrap_servers=address) as producer:
        for key, value in PRICES:
            await producer.send_and_wait("prices", value, key)
            await asyncio.sleep(LATER_S)


async def _once_compacted(address: str) -> list[int]:
    """Return the offsets that are left when Kafka has compacted all but the active segment."""
    before: list[int] = []
    while True:
        found = list(chain.from_iterable(await _polls(address)))
        if len(found) < len(PRICES) and found == before:
            return found
        before = found
        await asyncio.sleep(CONFIG_PAUSE_S)


LATER_S = 0.01
"""So that each record has a segment, as `COMPACTED` wants it."""


async def create_topics(address: str, topics: dict[str, dict[str, str]]) -> None:
    """Create topics anew, without the group that has read them."""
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
    """Run another node of the cluster whose first one has its properties in this folder."""
    port = free_port()
    known = dict(
        line.split("=", 1) for line in (first / "server.properties").read_text().splitlines()
    )
    with tempfile.TemporaryDirectory(prefix="tidings-kafka-") as folder:
        known |= {
            "process.roles": "broker",
            "node.id": "2",
            "listeners": f"PLAINTEXT://127.0.0.1:{port}",
            "advertised.listeners": f"PLAINTEXT://{advertise}",
            "log.dirs": f"{folder}/data",
        }
        properties = Path(folder) / "server.properties"
        properties.write_text("".join(f"{name}={value}\n" for name, value in known.items()))
        java = fetched.java(brokers.HEAP, "-cp", f"{fetched.kafka_jars()}/*")
        formatting = ["format", "--cluster-id", CLUSTER_ID, "--config", str(properties)]
        subprocess.run(
            [*java, "kafka.tools.StorageTool", *formatting], check=True, capture_output=True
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
            kept=Path(folder),
            settings=["log.cleaner.backoff.ms=100"],
            is_measured=False,
        ) as first,
        _second_node(Path(folder), addresses[1]) as second,
    ):
        proxies = [
            Proxy(node_id, port, node.address, stage)
            for node_id, port, node in zip((1, 2), ports, (first, second), strict=True)
        ]
        async with AsyncExitStack() as stack:
            for port, proxy in zip(ports, proxies, strict=True):
                server = await asyncio.start_server(proxy.serve, "127.0.0.1", port)
                await stack.enter_async_context(server)
            yield KafkaCluster(proxies, stage)


async def compare(
    counts: dict[str, Counts], polls: dict[str, list[list[int]]], results: dict[str, object]
) -> int:
    """Compare the results from Tidings with those from Kafka; return the exit status."""
    outcomes = []
    async with kafka_cluster() as cluster:
        for name, ours in counts.items():
            theirs = await with_kafka(name, cluster)
            twice = sorted(value.decode() for value, count in theirs.items() if count > 1)
            outcomes.append(
                _say(name, f"written twice: {', '.join(twice) or 'none'}", theirs, ours)
            )
        for name, result in results.items():
            await prepare(cluster)
            theirs = await SCENARIOS[name].with_kafka(cluster)
            outcomes.append(_say(name, str(theirs), theirs, result))
        cluster.stage.begin(None)
        await _fill(cluster.address, {})
        batches = await _polls(cluster.address, **SMALLEST)
        outcomes.append(_say("small batches", f"polls: {batches}", batches, polls["small batches"]))
        await _fill(cluster.address, COMPACTED)
        left = await _once_compacted(cluster.address)
        here = list(chain.from_iterable(polls["just compacted"]))
        outcomes.append(_say("just compacted", f"offsets left: {left}", left, here))
    return 0 if all(outcomes) else 1


def _say(name: str, said: str, theirs: object, ours: object) -> bool:
    seen = "as here" if theirs == ours else f"here: {ours}"
    sys.stdout.write(f"{name:26} {said:34} {seen}\n")
    sys.stdout.flush()
    return theirs == ours


def main() -> int:
    """Compare all; the exit status is 1 if something differs."""
    with broker() as kafka:
        ours = dict(with_tidings(kafka))
        read = {
            "small batches": _reading_from_tidings(kafka, "small batches", {}),
            "just compacted": _reading_from_tidings(
                kafka, "just compacted", {"cleanup.policy": "compact"}
            ),
        }
        results = {name: scenario.with_tidings(kafka) for name, scenario in SCENARIOS.items()}
    return asyncio.run(compare(ours, read, results))


if __name__ == "__main__":
    sys.exit(main())
