"""Measures a replay, transactions of librdkafka and Kafka Streams on lingering topics.

Records are written through the first zone's broker, and read through the last zone's.
"""

import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from statistics import median

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from cluster.zone_load import TIMEOUT_S
from tests.support.servers import dependencies

PARTITIONS = {"history": 200, "transactions": 120, "live": 1, "source": 1, "sink": 1}

VALUE = bytes(5000)

HISTORY_FACTOR = 4
"""The history is written for this many times the length of a measurement, to exceed the caches."""

TRANSACTIONS = 3


def streams_command() -> list[str]:
    """Build the Kafka Streams application, and return its command."""
    jars = dependencies.software_jars()
    source = Path(__file__).with_name("zone_clients") / "ZoneStreams.java"
    classes = dependencies.java_classes(source, jars)
    return [*dependencies.java("-Xmx256m", "-cp", f"{classes}:{jars}/*"), "ZoneStreams"]


class Applications:
    """The clients of one cluster."""

    def __init__(
        self,
        servers: str,
        zones: Sequence[str],
        linger_ms: int,
        requests: Callable[[], Counter[str]],
    ) -> None:
        """`requests` returns the number of requests to S3 so far, by method."""
        self._writing, self._reading = (
            {"bootstrap.servers": servers, "client.id": f"app,tidings_az={zone}"}
            for zone in (zones[0], zones[-1])
        )
        self._linger_s, self._requests = linger_ms / 1000, requests
        admin, config = AdminClient(self._writing), {"blob.linger.ms": str(linger_ms)}
        topics = [NewTopic(name, count, config=config) for name, count in PARTITIONS.items()]
        for created in admin.create_topics(topics).values():
            created.result(TIMEOUT_S)

    def replay(self, seconds: float) -> dict[str, float]:
        """Write a history, and read it beside a live consumer."""
        producer, before = Producer(self._writing), self._requests()
        round_count = int(HISTORY_FACTOR * seconds / self._linger_s)
        for _ in range(round_count):
            _send_to_each(producer, "history")
            assert not producer.flush(TIMEOUT_S)
        puts = (self._requests() - before)["PUT"]
        with self._probe("live", "live") as delay_ms, ThreadPoolExecutor(1) as pool:
            usual_ms, before = _sample(delay_ms, seconds), self._requests()
            reading = pool.submit(self._read_history, round_count * PARTITIONS["history"])
            during_ms = [delay_ms()]
            while not reading.done():
                during_ms.append(delay_ms())
        # Each probe has read one blob.
        gets = (self._requests() - before)["GET"] - len(during_ms)
        return {
            "replay: GETs per PUT": gets / puts,
            "replay: times the write rate": round_count * self._linger_s / reading.result(),
            "live consumer: p99, ms": _p99(usual_ms),
            "live consumer during the replay: p99, ms": _p99(during_ms),
        }

    def transactions(self) -> dict[str, float]:
        """Commit transactions with one record for each partition."""
        producer = Producer(self._writing | {"transactional.id": "zones", "linger.ms": 100})
        producer.init_transactions(TIMEOUT_S)
        before, times_s = self._requests(), []
        for _ in range(TRANSACTIONS):
            start_s = time.perf_counter()
            producer.begin_transaction()
            _send_to_each(producer, "transactions")
            producer.commit_transaction(TIMEOUT_S)
            times_s.append(time.perf_counter() - start_s)
        return {
            "librdkafka transaction: s": median(times_s),
            "librdkafka transaction: PUTs": (self._requests() - before)["PUT"] / TRANSACTIONS,
        }

    def streams(self, seconds: float, folder: Path) -> dict[str, float]:
        """Time records from their acknowledgement until Kafka Streams has committed their copy."""
        arguments = [*self._reading.values(), str(folder / "streams"), "source", "sink"]
        with subprocess.Popen([*streams_command(), *arguments], stdout=subprocess.DEVNULL) as java:
            try:
                with self._probe("source", "sink") as delay_ms:
                    return {"Kafka Streams: p99, ms": _p99(_sample(delay_ms, seconds))}
            finally:
                java.kill()

    def _consumer(self, topic: str) -> closing[Consumer]:
        # By default, librdkafka pauses for a second whenever its own queue is full.
        config = {"group.id": "unused", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
        consumer = Consumer(self._reading | config)
        consumer.assign([TopicPartition(topic, number, 0) for number in range(PARTITIONS[topic])])
        return closing(consumer)

    def _read_history(self, count: int) -> float:
        start_s = time.perf_counter()
        with self._consumer("history") as consumer:
            while count:
                assert time.perf_counter() < start_s + TIMEOUT_S, f"{count} records were not read"
                count -= sum(not record.error() for record in consumer.consume(1000, 0.1))
            return time.perf_counter() - start_s

    @contextmanager
    def _probe(self, source: str, sink: str) -> Iterator[Callable[[], float]]:
        """Yield a function that times a record from its acknowledgement to its arrival."""
        producer = Producer(self._writing)
        with self._consumer(sink) as consumer:

            def delay_ms() -> float:
                producer.produce(source, b"probe")
                assert not producer.flush(TIMEOUT_S)
                start_s = time.perf_counter()
                record = consumer.poll(TIMEOUT_S)
                assert record is not None, f"no record arrived in {sink}"
                assert not record.error(), record.error()
                return 1000 * (time.perf_counter() - start_s)

            # The first record waits for the clients to start.
            delay_ms()
            yield delay_ms


def _send_to_each(producer: Producer, topic: str) -> None:
    for partition in range(PARTITIONS[topic]):
        producer.produce(topic, VALUE, partition=partition)


def _sample(delay_ms: Callable[[], float], seconds: float) -> list[float]:
    end_s, delays_ms = time.perf_counter() + seconds, [delay_ms()]
    while time.perf_counter() < end_s:
        delays_ms.append(delay_ms())
    return delays_ms


def _p99(values: list[float]) -> float:
    return sorted(values)[len(values) * 99 // 100]
