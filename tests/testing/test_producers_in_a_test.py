"""Idempotent producers keep working across broker resets, topic deletion and errors."""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Protocol

import aiokafka
import kafka
import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

TOPIC = "orders"
WAIT_TIMEOUT_S = 60.0
RECORD_COUNT = 20
"""The number of records sent at once, each in its own request if the client allows."""


class Sender(Protocol):
    """An idempotent producer of any client library."""

    def send(self, values: Sequence[bytes]) -> None:
        """Send the records without waiting in between. Raise if any is not stored."""

    def close(self) -> None:
        """Close the producer."""


class Confluent:
    """A `Sender` that uses confluent-kafka."""

    def __init__(self, servers: str) -> None:
        self._errors: list[object] = []
        self._producer = Producer(
            {
                "bootstrap.servers": servers,
                "enable.idempotence": True,
                "linger.ms": 0,
                "batch.num.messages": 1,
                "log_level": 0,
                "error_cb": self._errors.append,
            }
        )

    def send(self, values: Sequence[bytes]) -> None:
        for value in values:
            self._producer.produce(TOPIC, value, on_delivery=self._on_delivery)
        assert self._producer.flush(WAIT_TIMEOUT_S) == 0
        errors = [str(error) for error in self._errors if "TRANSPORT" not in repr(error)]
        assert not [error for error in errors if "brokers are down" not in error], errors

    def close(self) -> None:
        self._producer.close()

    def _on_delivery(self, error: object, _: object) -> None:
        if error is not None:
            self._errors.append(error)


class KafkaPython:
    """A `Sender` that uses kafka-python."""

    def __init__(self, servers: str) -> None:
        self._producer = kafka.KafkaProducer(
            bootstrap_servers=servers, enable_idempotence=True, batch_size=0
        )

    def send(self, values: Sequence[bytes]) -> None:
        for future in [self._producer.send(TOPIC, value) for value in values]:
            future.get(WAIT_TIMEOUT_S)

    def close(self) -> None:
        self._producer.close(WAIT_TIMEOUT_S)


class Aiokafka:
    """A `Sender` that uses aiokafka on its own event loop."""

    def __init__(self, servers: str) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()

        async def start() -> aiokafka.AIOKafkaProducer:
            producer = aiokafka.AIOKafkaProducer(
                bootstrap_servers=servers, enable_idempotence=True, max_batch_size=80
            )
            await producer.start()
            return producer

        self._producer = self._run(start)

    def send(self, values: Sequence[bytes]) -> None:

        async def send() -> None:
            for future in [await self._producer.send(TOPIC, value) for value in values]:
                await future

        self._run(send)

    def close(self) -> None:
        self._run(self._producer.stop)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _run[T](self, function: Callable[[], Awaitable[T]]) -> T:
        async def run() -> T:
            return await function()

        return asyncio.run_coroutine_threadsafe(run(), self._loop).result(WAIT_TIMEOUT_S)


@pytest.fixture(scope="module")
def running() -> Iterator[RunningBroker]:
    with broker() as running_broker:
        yield running_broker


@pytest.fixture(params=[Confluent, KafkaPython, Aiokafka], ids=lambda kind: kind.__name__)
def sender(request: pytest.FixtureRequest, running: RunningBroker) -> Iterator[Sender]:
    running.reset()
    running.create_topic(TOPIC)
    sender: Sender = request.param(running.bootstrap_servers)
    yield sender
    sender.close()


def numbers(count: int = RECORD_COUNT) -> list[bytes]:
    return [b"%d" % number for number in range(count)]


def stored(kafka: RunningBroker) -> list[bytes | None]:
    return [record.value for record in kafka.records(TOPIC)]


@pytest.mark.parametrize("error", ["NOT_LEADER_OR_FOLLOWER", "REQUEST_TIMED_OUT"])
def test_order_is_preserved_when_first_batch_is_rejected(
    running: RunningBroker, sender: Sender, error: str
) -> None:
    fault = running.fail("Produce", error)
    sender.send(numbers())
    assert fault.hits == 1
    assert stored(running) == numbers()


def test_producer_continues_after_resets_alongside_newer_producers(
    running: RunningBroker, sender: Sender
) -> None:
    for _ in range(3):
        sender.send(numbers())
        assert stored(running) == numbers()
        running.reset(keep_clients=True)
        running.create_topic(TOPIC)
        newer = Confluent(running.bootstrap_servers)
        newer.send([b"newer"])
        newer.close()
        sender.send(numbers())
        assert stored(running) == [b"newer", *numbers()]
        running.reset(keep_clients=True)
        running.create_topic(TOPIC)


def test_producer_continues_in_a_recreated_topic(running: RunningBroker, sender: Sender) -> None:
    admin = AdminClient({"bootstrap.servers": running.bootstrap_servers})
    for _ in range(3):
        sender.send(numbers())
        assert stored(running) == numbers()
        admin.delete_topics([TOPIC])[TOPIC].result(WAIT_TIMEOUT_S)
        running.create_topic(TOPIC)
