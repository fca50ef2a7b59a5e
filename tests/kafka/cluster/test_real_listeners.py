"""Two brokers with an internal and an external listener, and real clients on each."""

import asyncio
import contextlib
from collections.abc import Iterator
from importlib import import_module
from itertools import count
from typing import Any, NamedTuple

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from tests.support.cluster.real_cluster import (
    PARTITIONS,
    WAIT_TIMEOUT_S,
    metadata_from,
    quiet,
    wait_until,
    with_retries,
)
from tests.support.servers import databases
from tests.support.servers.members import cluster_member
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip
from tidings.client.cluster import join

# Imported dynamically, because the type checker would resolve `kafka` to tests/kafka.
kafka_python: Any = import_module("kafka")

pytestmark = [pytest.mark.extended, pytest.mark.real]

INSIDE, OUTSIDE = "127.0.0.1", "127.0.0.2"
"""Two loopback addresses, so that the address identifies the listener."""

_numbers = count()


class Endpoints(NamedTuple):
    """The addresses of one listener across the cluster."""

    host: str
    bootstrap: str
    addresses: list[str]


@contextlib.contextmanager
def two_brokers() -> Iterator[list[Endpoints]]:
    """Run two brokers; yield their internal and external listeners."""
    with contextlib.ExitStack() as stack:
        store = stack.enter_context(databases.postgres())
        options = ["--store", databases.postgres_url(store.address)]
        brokers, ports = [], []
        for _ in range(2):
            ports.append(free_port())
            listen = ["--listen", f"outside={OUTSIDE}:{ports[-1]}"]
            advertise = ["--advertise", f"outside={OUTSIDE}:{ports[-1]}"]
            brokers.append(cluster_member(stack, [*options, *listen, *advertise]))
        for broker in brokers:
            broker.begin_start()
        for broker in brokers:
            broker.await_ready()
        inside = sorted(broker.address for broker in brokers)
        outside = sorted(f"{OUTSIDE}:{port}" for port in ports)
        listeners = [Endpoints(INSIDE, inside[0], inside), Endpoints(OUTSIDE, outside[0], outside)]
        wait_until(
            lambda: all(
                bootstrap_addresses(listener) == listener.addresses for listener in listeners
            )
        )
        yield listeners


@pytest.fixture(scope="module")
def listeners() -> Iterator[list[Endpoints]]:
    with start_or_skip(two_brokers) as endpoints:
        yield endpoints


def bootstrap_addresses(listener: Endpoints) -> list[str]:
    """Return the broker addresses that this listener advertises."""
    brokers = metadata_from(listener.bootstrap).brokers
    return sorted(f"{broker.host}:{broker.port}" for broker in brokers.values())


def new_topic(listener: Endpoints) -> str:
    topic = f"news-{next(_numbers)}"
    admin = AdminClient(quiet({"bootstrap.servers": listener.bootstrap}))
    admin.create_topics([NewTopic(topic, PARTITIONS, 1)])[topic].result(WAIT_TIMEOUT_S)
    return topic


def test_clients_get_the_addresses_of_their_listener(
    listeners: list[Endpoints],
) -> None:
    for listener in listeners:
        wait_until(lambda listener=listener: described_brokers(listener) == listener.addresses)
        wait_until(
            lambda listener=listener: (
                asyncio.run(coordinator_addresses(listener)) == listener.addresses
            )
        )


def described_brokers(listener: Endpoints) -> list[str]:
    admin = AdminClient(quiet({"bootstrap.servers": listener.bootstrap}))
    described = with_retries(lambda: admin.describe_cluster().result(WAIT_TIMEOUT_S))
    return sorted(f"{node.host}:{node.port}" for node in described.nodes)


async def coordinator_addresses(listener: Endpoints) -> list[str]:
    """Return the coordinator addresses of enough groups to cover all brokers."""
    host, _, port = listener.bootstrap.rpartition(":")
    async with join((host, int(port))) as cluster:
        responses = [
            await cluster.first.ask("find_coordinator", key=f"group {number}", key_type=0)
            for number in range(20)
        ]
    return sorted({f"{response.host}:{response.port}" for response in responses})


@pytest.mark.parametrize(("write_index", "read_index"), [(0, 1), (1, 0)])
def test_records_written_on_one_listener_are_read_on_the_other(
    write_index: int, read_index: int, listeners: list[Endpoints]
) -> None:
    topic = new_topic(listeners[write_index])
    producer = Producer(quiet({"bootstrap.servers": listeners[write_index].bootstrap}))
    values = [b"%d" % number for number in range(60)]
    for number, value in enumerate(values):
        producer.produce(topic, value, partition=number % PARTITIONS)
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    consumer = Consumer(
        quiet(
            {
                "bootstrap.servers": listeners[read_index].bootstrap,
                "group.id": f"readers of {topic}",
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
            }
        )
    )
    consumer.subscribe([topic])
    consumed: list[bytes] = []

    def has_all() -> bool:
        consumed.extend(record.value() or b"" for record in consumer.consume(60, 0.1))
        return len(consumed) >= len(values)

    wait_until(has_all)
    consumer.commit(asynchronous=False)
    partitions = [TopicPartition(topic, partition) for partition in range(PARTITIONS)]
    committed = with_retries(lambda: consumer.committed(partitions, timeout=WAIT_TIMEOUT_S))
    consumer.close()
    assert sorted(consumed, key=int) == values
    assert [partition.offset for partition in committed] == [10] * PARTITIONS


@pytest.mark.parametrize("index", [0, 1])
def test_kafka_python_produces_and_consumes_on_each_listener(
    index: int, listeners: list[Endpoints]
) -> None:
    listener = listeners[index]
    topic = new_topic(listener)
    producer = kafka_python.KafkaProducer(bootstrap_servers=listener.bootstrap)
    for partition in range(PARTITIONS):
        producer.send(topic, b"%d" % partition, partition=partition).get(WAIT_TIMEOUT_S)
    producer.close()
    consumer = kafka_python.KafkaConsumer(
        bootstrap_servers=listener.bootstrap, auto_offset_reset="earliest", enable_auto_commit=False
    )
    consumer.assign(
        [kafka_python.TopicPartition(topic, partition) for partition in range(PARTITIONS)]
    )
    consumed: list[bytes] = []

    def has_all() -> bool:
        for records in consumer.poll(1000).values():
            consumed.extend(record.value for record in records)
        return len(consumed) >= PARTITIONS

    wait_until(has_all)
    consumer.close()
    assert sorted(consumed) == [b"%d" % partition for partition in range(PARTITIONS)]
