"""Real clients read compacted topics from the beginning to the end offset."""

import asyncio
import time
from collections.abc import Callable, Iterator
from importlib import import_module
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker

aiokafka: Any = import_module("aiokafka")
kafka_python: Any = import_module("kafka")

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0
CONFIGS = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0.01"}
KEYS = [b"key %d" % number for number in range(10)]
ROUNDS = 30

Records = list[tuple[int, bytes, bytes | None]]


@pytest.fixture(scope="module")
def shared_broker() -> Iterator[RunningBroker]:
    with broker() as running:
        yield running


def read_with_confluent_kafka(address: str) -> Records:
    settings = {"bootstrap.servers": address, "group.id": "g", "enable.partition.eof": True}
    consumer = Consumer(settings)
    partition = TopicPartition("state", 0, 0)
    consumer.assign([partition])
    records: Records = []
    while (message := consumer.poll(WAIT_TIMEOUT_S)) is not None:
        error = message.error()
        if error is not None:
            assert error.code() == KafkaError._PARTITION_EOF
            break
        records.append((message.offset(), message.key(), message.value()))
    # Many applications use the position to detect that they have read everything.
    (position,) = consumer.position([partition])
    assert position.offset == consumer.get_watermark_offsets(partition)[1]
    consumer.close()
    return records


def read_with_kafka_python(address: str) -> Records:
    consumer = kafka_python.KafkaConsumer(
        bootstrap_servers=address, isolation_level="read_committed"
    )
    partition = kafka_python.TopicPartition("state", 0)
    consumer.assign([partition])
    consumer.seek(partition, 0)
    end = consumer.end_offsets([partition])[partition]
    records: Records = []
    while consumer.position(partition) < end:
        for fetched in consumer.poll(timeout_ms=1000).values():
            records += [(record.offset, record.key, record.value) for record in fetched]
    consumer.close()
    return records


def read_with_aiokafka(address: str) -> Records:
    async def main() -> Records:
        consumer = aiokafka.AIOKafkaConsumer(
            bootstrap_servers=address, isolation_level="read_committed"
        )
        partition = aiokafka.TopicPartition("state", 0)
        records: Records = []
        async with consumer:
            consumer.assign([partition])
            consumer.seek(partition, 0)
            end = (await consumer.end_offsets([partition]))[partition]
            while await consumer.position(partition) < end:
                for fetched in (await consumer.getmany(timeout_ms=1000)).values():
                    records += [(record.offset, record.key, record.value) for record in fetched]
        return records

    return asyncio.run(main())


def produce(address: str) -> dict[bytes, bytes | None]:
    """Write each key many times, ending with an aborted transaction; return the final values."""
    producer = Producer({"bootstrap.servers": address, "compression.type": "lz4"})
    for number in range(ROUNDS):
        for key in KEYS:
            producer.produce("state", b"%s is %d" % (key, number), key, partition=0)
        assert producer.flush(WAIT_TIMEOUT_S) == 0
    producer.produce("state", None, KEYS[0], partition=0)
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    transactional = Producer({"bootstrap.servers": address, "transactional.id": "aborting"})
    transactional.init_transactions(WAIT_TIMEOUT_S)
    transactional.begin_transaction()
    for key in KEYS:
        transactional.produce("state", b"never", key, partition=0)
    assert transactional.flush(WAIT_TIMEOUT_S) == 0
    transactional.abort_transaction(WAIT_TIMEOUT_S)
    return {key: b"%s is %d" % (key, ROUNDS - 1) for key in KEYS} | {KEYS[0]: None}


def read_repeatedly(read: Callable[[str], Records], address: str) -> Iterator[Records]:
    """Read the topic repeatedly until the timeout, because compaction runs in the background."""
    deadline = time.monotonic() + WAIT_TIMEOUT_S  # noqa: TID251 -- a real broker
    while time.monotonic() < deadline:  # noqa: TID251 -- as above
        yield read(address)
        time.sleep(0.2)


@pytest.mark.parametrize(
    "read", [read_with_confluent_kafka, read_with_kafka_python, read_with_aiokafka]
)
def test_consumer_reads_latest_value_per_key_up_to_end_offset(
    shared_broker: RunningBroker, read: Callable[[str], Records]
) -> None:
    shared_broker.reset()
    shared_broker.create_topic("state", configs=CONFIGS)
    expected = produce(shared_broker.bootstrap_servers)
    records: Records = []
    for records in read_repeatedly(read, shared_broker.bootstrap_servers):
        # Every read includes the latest value of each key.
        assert {key: value for _, key, value in records} == expected
        if len(records) == len(KEYS):
            break
    last_round_offset = (ROUNDS - 1) * len(KEYS)
    assert [offset for offset, _, _ in records] == list(
        range(last_round_offset + 1, last_round_offset + len(KEYS) + 1)
    )


def test_consumer_reaches_end_offset_after_trailing_transaction_marker(
    shared_broker: RunningBroker,
) -> None:
    shared_broker.reset()
    shared_broker.create_topic("state", configs=CONFIGS)
    producer = Producer(
        {"bootstrap.servers": shared_broker.bootstrap_servers, "transactional.id": "t"}
    )
    producer.init_transactions(WAIT_TIMEOUT_S)
    for value in (b"1", b"2"):
        producer.begin_transaction()
        producer.produce("state", value, b"key", partition=0)
        producer.commit_transaction(WAIT_TIMEOUT_S)
    # The read function asserts that the consumer reaches the end offset.
    for records in read_repeatedly(read_with_confluent_kafka, shared_broker.bootstrap_servers):
        if records == [(2, b"key", b"2")]:
            return
    raise AssertionError("the topic was not compacted before the timeout")
