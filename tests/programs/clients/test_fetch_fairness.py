"""Real clients and our own read all partitions of a backlog in turn."""

import asyncio
import json
import subprocess
from collections import Counter
from contextlib import aclosing, closing
from functools import partial

import aiokafka
import confluent_kafka
import kafka
import pytest

from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing
from tidings import testing
from tidings.client import consumer as own_consumer
from tidings.client.cluster import join
from tidings.engine.settings import MIB

pytestmark = pytest.mark.real

TOPIC = "orders"
TIMEOUT_S = 120
POLLS_MAX = 100_000


def write_backlog(address, count, record_count, value_bytes):
    """Write one record in each batch."""
    config = {"bootstrap.servers": address, "batch.num.messages": 1}
    producer = confluent_kafka.Producer(config)
    for _ in range(record_count):
        for number in range(count):
            producer.produce(TOPIC, bytes(value_bytes), partition=number)
        assert producer.flush(TIMEOUT_S) == 0


def read_with_java(address, count, wanted, limits):
    with skip_if_missing():
        classpath = f"{dependencies.java_client()}:{dependencies.kafka_jars()}/*"
        java = dependencies.java("-cp", classpath, "BacklogReader")
    command = [*java, address, TOPIC, *map(str, (count, wanted, *limits))]
    output = subprocess.run(command, capture_output=True, check=True, timeout=TIMEOUT_S).stdout
    return [*Counter(dict(enumerate(json.loads(output.splitlines()[-1])))).elements()]


def poll_until(wanted, poll):
    partitions = []
    for _ in range(POLLS_MAX):
        partitions += poll()
        if len(partitions) >= wanted:
            break
    return partitions


def read_with_kafka_python(address, count, wanted, limits):
    consumer = kafka.KafkaConsumer(
        bootstrap_servers=address,
        auto_offset_reset="earliest",
        fetch_max_bytes=limits[0],
        max_partition_fetch_bytes=limits[1],
    )

    def poll():
        return [record.partition for part in consumer.poll(200).values() for record in part]

    with closing(consumer):
        consumer.assign([kafka.TopicPartition(TOPIC, number) for number in range(count)])
        return poll_until(wanted, poll)


def read_with_librdkafka(address, count, wanted, limits):
    config = {
        "bootstrap.servers": address,
        "group.id": "unused",
        "enable.auto.commit": False,
        "message.max.bytes": 1000,
        "fetch.max.bytes": limits[0],
        "max.partition.fetch.bytes": limits[1],
    }
    with closing(confluent_kafka.Consumer(config)) as consumer:
        consumer.list_topics(TOPIC, TIMEOUT_S)
        consumer.assign([confluent_kafka.TopicPartition(TOPIC, n, 0) for n in range(count)])
        return poll_until(wanted, lambda: [m.partition() for m in consumer.consume(1, 0.2)])


def read_with_aiokafka(address, count, wanted, limits):
    async def read():
        async with aiokafka.AIOKafkaConsumer(
            bootstrap_servers=address,
            auto_offset_reset="earliest",
            fetch_max_bytes=limits[0],
            max_partition_fetch_bytes=limits[1],
        ) as consumer:
            consumer.assign([aiokafka.TopicPartition(TOPIC, number) for number in range(count)])
            return [(await consumer.getone()).partition for _ in range(wanted)]

    return asyncio.run(read())


def read_with_tidings(address, count, wanted, limits):
    async def read():
        host, port = address.rsplit(":", 1)
        async with join((host, int(port))) as cluster:
            positions = dict.fromkeys(range(count), 0)
            records = own_consumer.consume(
                cluster, TOPIC, await cluster.leaders(TOPIC), positions, None
            )
            async with aclosing(records):
                return [(await anext(records)).partition for _ in range(wanted)]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(own_consumer, "FETCH_BYTES_MAX", limits[0])
        patch.setattr(own_consumer, "fetch", partial(own_consumer.fetch, partition_bytes=limits[1]))
        return asyncio.run(read())


extended = partial(pytest.param, marks=pytest.mark.extended)
sweep = partial(pytest.param, marks=pytest.mark.sweep)
READERS = [
    read_with_tidings,
    read_with_kafka_python,
    read_with_librdkafka,
    extended(read_with_java),
]


def assert_all_partitions_advance(read, count, record_count, value_bytes, limits, folder):
    """Check that no partition is unread when half of the backlog is read."""
    with testing.broker(data=folder) as broker:
        broker.create_topic(TOPIC, count)
        write_backlog(broker.bootstrap_servers, count, record_count, value_bytes)
        wanted = count * record_count // 2
        partitions = read(broker.bootstrap_servers, count, wanted, limits)
    assert len(partitions) >= wanted
    assert set(partitions[:wanted]) == set(range(count)), Counter(partitions[:wanted])


@pytest.mark.parametrize("count", [sweep(2), 6, sweep(19), extended(20), sweep(200), sweep(1000)])
@pytest.mark.parametrize("read", READERS)
def test_all_partitions_advance_with_a_small_fetch_limit(read, count, tmp_path):
    limits = 1200 * max(count // 100, 1), 1200
    record_count = 2 * max(count // 100, 1) + 8
    assert_all_partitions_advance(read, count, record_count, 1000, limits, tmp_path / "data")


@pytest.mark.extended
@pytest.mark.parametrize("count", [19, sweep(40)])
@pytest.mark.parametrize("read", [*READERS, read_with_aiokafka])
def test_all_partitions_advance_with_the_default_limits(read, count, tmp_path):
    assert_all_partitions_advance(read, count, 12, 500_000, (50 * MIB, MIB), tmp_path / "data")
