"""The producers and consumers of the grid. Each call times a new client after it has connected."""

import os
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from itertools import cycle, islice
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any, Protocol

import applications
from clients import WAIT_TIMEOUT_S, MeasurementError, client_config
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

PARTITIONS = 6
RECORD_BYTES = 200

Settings = Mapping[str, object]


def _values() -> list[bytes]:
    """Return different JSON documents, which compress to about a third."""
    rng = Random(1)
    words = [rng.randbytes(rng.randint(2, 4)).hex() for _ in range(100)]
    documents = (
        f'{{"id":"{rng.randbytes(8).hex()}","amount":{rng.randrange(10**5)},"status":"paid",'
        f'"text":"{" ".join(rng.choices(words, k=40))}'
        for _ in range(5000)
    )
    return [document.encode()[: RECORD_BYTES - 2] + b'"}' for document in documents]


VALUES = _values()


class Client(Protocol):
    """A client library."""

    def produce(self, address: str, topic: str, count: int, settings: Settings) -> float:
        """Write one record to each partition, and return the seconds that `count` more take."""


class Librdkafka:
    """See `Client`."""

    def produce(self, address: str, topic: str, count: int, settings: Settings) -> float:
        """See `Client`."""
        errors: list[KafkaError] = []
        config = {
            **_config(address, settings),
            "queue.buffering.max.messages": count,
            "delivery.report.only.error": True,
            "on_delivery": lambda error, _: errors.append(error),
        }
        producer = Producer(config)
        for partition in range(PARTITIONS):
            producer.produce(topic, VALUES[0], partition=partition)
        producer.flush(WAIT_TIMEOUT_S)
        started = time.perf_counter()
        for value in islice(cycle(VALUES), count):
            producer.produce(topic, value)
        if producer.flush(WAIT_TIMEOUT_S) or errors:
            raise MeasurementError(f"not all records were acknowledged: {errors[:1]}")
        return time.perf_counter() - started


def _config(address: str, settings: Settings) -> dict[str, Any]:
    config = {**client_config(address), "enable.metrics.push": False, **settings}
    if settings.get("batch.size") == 1:
        config["batch.num.messages"] = 1
    return config


@contextmanager
def connected_consumer(address: str, topic: str, settings: Settings) -> Iterator[Consumer]:
    """Yield a librdkafka consumer that is connected to the leader of a topic's partitions."""
    defaults = {
        "group.id": "benchmark",
        "enable.auto.commit": False,
        # When more records than this are queued, librdkafka stops fetching for a second.
        "queued.min.messages": 10_000_000,
        "queued.max.messages.kbytes": 1_000_000,
        # Closing waits for the last fetch.
        "fetch.wait.max.ms": 10,
    }
    consumer = Consumer(_config(address, {**defaults, **settings}))
    try:
        consumer.get_watermark_offsets(TopicPartition(topic, 0), WAIT_TIMEOUT_S)
        yield consumer
    finally:
        consumer.close()


class Java:
    """See `Client`. One JVM runs all clients, so that its code is compiled only once."""

    def __init__(self, process: "subprocess.Popen[str]") -> None:
        self._process = process

    def produce(self, address: str, topic: str, count: int, settings: Settings) -> float:
        """See `Client`."""
        return self._run("produce", address, topic, count, settings)

    def consume(self, address: str, topic: str, count: int, settings: Settings) -> float:
        """Read `count` records from the beginning; return the elapsed seconds."""
        return self._run("consume", address, topic, count, settings)

    def _run(self, action: str, address: str, topic: str, count: int, settings: Settings) -> float:
        requests, results = self._process.stdin, self._process.stdout
        assert requests is not None
        assert results is not None
        configs = [f"{name}={str(value).lower()}" for name, value in settings.items()]
        print(action, address, topic, count, *configs, file=requests, flush=True)
        result = results.readline()
        try:
            return float(result)
        except ValueError:
            raise MeasurementError(result or "the Java client has exited") from None


@contextmanager
def java() -> Iterator[Java]:
    """Run the JVM for the Java clients."""
    with TemporaryDirectory() as folder:
        values = Path(folder) / "values"
        values.write_bytes(b"\n".join(VALUES))
        command = applications.java_command("GridClient", os.fspath(values), str(PARTITIONS))
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        with subprocess.Popen(command, text=True, **pipes) as process:  # type: ignore[call-overload]
            try:
                yield Java(process)
            finally:
                process.kill()
