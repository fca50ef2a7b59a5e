"""Real idempotent producers lose their connection before the Produce response arrives."""

import asyncio
from collections.abc import Callable, Iterator
from importlib import import_module
from typing import Any

import pytest
from confluent_kafka import Producer

from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker

aiokafka: Any = import_module("aiokafka")
kafka_python: Any = import_module("kafka")

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0
DISCONNECTS = 4
VALUES = [b"v%d" % number for number in range(200)]


@pytest.fixture(scope="module")
def shared_broker() -> Iterator[RunningBroker]:
    with broker() as running:
        yield running


def produce_with_confluent_kafka(address: str) -> None:
    producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "linger.ms": 0})
    for value in VALUES:
        producer.produce("news", value, partition=0)
        producer.poll(0)
    assert producer.flush(WAIT_TIMEOUT_S) == 0


def produce_with_kafka_python(address: str) -> None:
    producer = kafka_python.KafkaProducer(
        bootstrap_servers=address, enable_idempotence=True, batch_size=100, retry_backoff_ms=10
    )
    futures = [producer.send("news", value, partition=0) for value in VALUES]
    for future in futures:
        future.get(WAIT_TIMEOUT_S)
    producer.close()


def produce_with_aiokafka(address: str) -> None:
    async def main() -> None:
        producer = aiokafka.AIOKafkaProducer(
            bootstrap_servers=address,
            enable_idempotence=True,
            max_batch_size=100,
            retry_backoff_ms=10,
        )
        async with producer:
            futures = [await producer.send("news", value, partition=0) for value in VALUES]
            for future in futures:
                await future

    asyncio.run(main())


@pytest.mark.parametrize(
    "produce", [produce_with_confluent_kafka, produce_with_kafka_python, produce_with_aiokafka]
)
def test_idempotent_producer_writes_each_record_once_in_order(
    shared_broker: RunningBroker, produce: Callable[[str], None]
) -> None:
    shared_broker.reset()
    shared_broker.create_topic("news")
    with shared_broker.cut_before_reply("Produce", times=DISCONNECTS) as fault:
        produce(shared_broker.bootstrap_servers)
    assert fault.hits == DISCONNECTS
    assert [record.value for record in shared_broker.records("news")] == VALUES
