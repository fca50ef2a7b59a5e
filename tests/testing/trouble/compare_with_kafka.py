"""Causes the same trouble with Apache Kafka: `python tests/testing/trouble/compare_with_kafka.py`.

`make clients` does it too. An application copies records with each kind of trouble in `causes`, and
must leave the same ones as with Tidings, also the same ones twice. Two kinds only change what a
consumer gets, and must change it in the same way.
"""

import asyncio
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager, suppress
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
from ports import free_port  # noqa: E402 -- as above

from tidings.embedded import NewRecord  # noqa: E402 -- as above
from tidings.testing import broker  # noqa: E402 -- as above
from tidings.testing.real_broker import RunningBroker  # noqa: E402 -- as above
from tidings.testing.trouble import drawing  # noqa: E402 -- as above
from tidings.testing.trouble.kinds import KINDS  # noqa: E402 -- as above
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
    for kind in KINDS:
        if kind.name in CAUSES:
            drawing.KINDS = (kind,)
            cause = CAUSES[kind.name]()
            position = cause.position or cause.hit
            drawing._positions = lambda *_, at=position, **__: iter([at])
            assert len(run(kafka, Plan(1), **_settings(kind.name))) == 1, kind.name
            yield (
                kind.name,
                Counter(each.value for each in kafka.records("invoices", committed=False)),
            )


def _reading_from_tidings(
    kafka: RunningBroker, name: str, configs: dict[str, str]
) -> list[list[int]]:
    """Return what a consumer gets with a kind of trouble."""
    drawing.KINDS = tuple(kind for kind in KINDS if kind.name == name)
    drawing._positions = lambda *_, **__: iter([1])
    kafka.begin_trouble(Plan(1))
    kafka.reset()
    kafka.create_topic("prices", configs=configs)
    for key, value in PRICES:
        kafka.append("prices", [NewRecord(value, key=key)])
    return asyncio.run(_polls(kafka.bootstrap_servers))


# Apache Kafka -----------------------------------------------------------------------------------


async def with_kafka(name: str, stage: Stage, address: str) -> Counts:
    """Return the same for one kind."""
    stage.begin(None)
    await _create(address, {"orders": {}, "invoices": {}})
    async with aiokafka.AIOKafkaProducer(bootstrap_servers=address) as producer:
        for order in ORDERS:
            await producer.send_and_wait("orders", order)
    stage.begin(CAUSES[name]())
    await copy(address, **_settings(name))
    assert stage.hits == 1, f"{name} did not happen"
    stage.begin(None)
    consumer = aiokafka.AIOKafkaConsumer(
        "invoices", bootstrap_servers=address, auto_offset_reset="earliest"
    )
    found: Counts = Counter()
    async with consumer:
        while records := await consumer.getmany(timeout_ms=1000):
            found.update(each.value for some in records.values() for each in some)
    return found


async def _fill(address: str, configs: dict[str, str]) -> None:
    await _create(address, {"prices": configs})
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


async def _create(address: str, topics: dict[str, dict[str, str]]) -> None:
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


async def compare(ours: dict[str, Counts], read: dict[str, list[list[int]]]) -> int:
    """Do the same with two nodes of Kafka; return the exit status."""
    ports = free_port(), free_port()
    addresses = [f"127.0.0.1:{port}" for port in ports]
    stage, outcomes = Stage(), []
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
            for name, counts in ours.items():
                theirs = await with_kafka(name, stage, addresses[0])
                twice = sorted(value.decode() for value, count in theirs.items() if count > 1)
                said = f"written twice: {', '.join(twice) or 'none'}"
                outcomes.append(_say(name, said, theirs, counts))
            stage.begin(None)
            await _fill(addresses[0], {})
            polls = await _polls(addresses[0], **SMALLEST)
            outcomes.append(_say("small batches", f"polls: {polls}", polls, read["small batches"]))
            await _fill(addresses[0], COMPACTED)
            left = await _once_compacted(addresses[0])
            here = list(chain.from_iterable(read["just compacted"]))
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
    return asyncio.run(compare(ours, read))


if __name__ == "__main__":
    sys.exit(main())
