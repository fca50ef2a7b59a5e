"""Adapts the Java client to the confluent-kafka methods that `clients` uses.

Each producer and consumer is a `Remote.java` process that reads commands line by line. A send is
recorded before its command and completed after its reply, so the history's intervals are valid.
"""

import base64
import contextlib
import queue
import re
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from tests.programs.chaos.clients import (
    POLL_RECORDS_MAX,
    TOPICS,
    ClientContext,
    ProducerClient,
    ReaderClient,
)
from tests.programs.chaos.judge import BLOCKED, IDEMPOTENT, ONCE, RETRYING
from tests.programs.chaos.load import Load
from tests.support.servers import dependencies

_PRODUCER_CONFIGS: dict[str, dict[str, Any]] = {
    # Java's defaults, with a delivery timeout longer than any fault.
    IDEMPOTENT: {"enable.idempotence": True, "delivery.timeout.ms": 600_000},
    RETRYING: {"enable.idempotence": False, "acks": "all", "delivery.timeout.ms": 600_000},
    ONCE: {"enable.idempotence": False, "acks": "all", "retries": 0},
}

LIFETIME_S = 60.0
"""The mean lifetime of a client, which allows for JVM startup."""

CLOSE_TIMEOUT_S = 15.0
"""The timeout for closing a client."""

REMEMBERED_BATCHES = 5
"""The number of batches of a producer whose resends a partition recognizes, as in Kafka."""

_SEQUENCE_ERROR = re.compile(rb"topic-partition (\S+), retrying .* OUT_OF_ORDER_SEQUENCE_NUMBER")

DeliveryCallback = Callable[[Any, Any], None]


def java_command() -> list[str]:
    """Return the command prefix of the Java client.

    Raises:
        Missing: Java is not installed, or the registry is unreachable.
    """
    path = f"{dependencies.java_client()}:{dependencies.kafka_jars()}/*"
    log_level = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
    return dependencies.java("-Xmx128m", log_level, "-cp", path, "Remote")


def java_copier() -> list[str]:
    """Return the command of the Java copier. Raises the same errors as `java_command`."""
    return [*java_command()[:-1], "Copier"]


def java_aborter() -> list[str]:
    """Return the command of the Java aborter. Raises the same errors as `java_command`."""
    return [*java_command()[:-1], "Aborter"]


class JavaRecord(NamedTuple):
    """A record or an error, with confluent-kafka's interface."""

    position: tuple[str, int, int | None]
    data: bytes = b""
    failure: JavaError | None = None

    def error(self) -> JavaError | None:
        """Return the error, if any."""
        return self.failure

    def topic(self) -> str:
        """Return the topic."""
        return self.position[0]

    def partition(self) -> int:
        """Return the partition."""
        return self.position[1]

    def offset(self) -> int | None:
        """Return the offset, or None if the delivery was inferred."""
        return self.position[2]

    def value(self) -> bytes:
        """Return the value."""
        return self.data


class JavaError(NamedTuple):
    """An error reported by a Java client."""

    text: str

    def name(self) -> str:
        """Return a name that the judge treats as fatal."""
        return "_FATAL"

    def __str__(self) -> str:
        return self.text


class _Process:
    """A client process. Its output is read continuously so that the pipe does not fill."""

    def __init__(self, kind: str, config: Mapping[str, Any], error_log: Path) -> None:
        arguments = [f"{name}={value}" for name, value in config.items()]
        with error_log.open("ab") as log:
            self._process = subprocess.Popen(
                [*java_command(), kind, *arguments],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        self.replies: queue.SimpleQueue[str] = queue.SimpleQueue()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            self.replies.put(line.rstrip("\n"))
        # Wake any caller that waits for a reply.
        self.replies.put("error stdout closed: the client exited")

    def send(self, line: str) -> None:
        """Send a command line."""
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.write(f"{line}\n")
            self._process.stdin.flush()

    def close(self, timeout_s: float) -> bool:
        """Close stdin and wait for the exit, killing on timeout; return whether it succeeded."""
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.close()
        try:
            self._process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            self._process.kill()
        with self._process:
            self._reader.join()
        return self._process.returncode == 0


@dataclass(slots=True)
class _PendingRecord:
    partition: str
    """The topic and the partition number, as the Java client logs them."""
    on_delivery: DeliveryCallback
    batch_number: int | None = None
    """The position of its batch among those of the partition, once the client has queued it."""


class JavaProducer:
    """A Java `KafkaProducer` with confluent-kafka's interface."""

    def __init__(self, config: Mapping[str, Any], error_log: Path) -> None:
        """`config` has Java client properties. The client's stderr goes to `error_log`."""
        self._error_log = error_log
        self._log_start = error_log.stat().st_size if error_log.exists() else 0
        self._process = _Process("producer", config, error_log)
        self._pending: dict[str, _PendingRecord] = {}
        self._count = 0
        self._batch_counts: Counter[str] = Counter()
        self._newest_acknowledged: Counter[str] = Counter()

    def produce(
        self, topic: str, value: bytes, partition: int, on_delivery: DeliveryCallback
    ) -> None:
        """Send a record; `poll` and `flush` deliver the result."""
        token = str(self._count)
        self._count += 1
        self._pending[token] = _PendingRecord(f"{topic}-{partition}", on_delivery)
        encoded = base64.b64encode(value).decode()
        self._process.send(f"{token} {topic} {partition} {encoded}")

    def poll(self, seconds: float) -> int:
        """Wait for a reply of the client and run its callback; return the number of replies."""
        try:
            self._handle_reply(self._process.replies.get(timeout=seconds))
        except queue.Empty:
            return 0
        return 1

    def _handle_reply(self, reply: str) -> None:
        outcome, token, detail = reply.split(" ", 2)
        record = self._pending.get(token)
        if record is None:
            return
        if outcome == "queued":
            self._batch_counts[record.partition] += int(detail) == 0
            record.batch_number = self._batch_counts[record.partition]
            return
        del self._pending[token]
        if outcome != "ok":
            record.on_delivery(JavaError(detail), None)
            return
        newest = self._newest_acknowledged[record.partition]
        self._newest_acknowledged[record.partition] = max(newest, record.batch_number)
        record.on_delivery(None, JavaRecord(("", 0, int(detail))))

    def _overtaken_count(self, record: _PendingRecord) -> int:
        """Return how many later batches are stored: all up to the newest acknowledged one."""
        if record.batch_number is None:
            return 0
        return max(0, self._newest_acknowledged[record.partition] - record.batch_number)

    def flush(self, seconds: float) -> None:
        """Wait for all delivery reports, and stop the process."""
        end_s = time.perf_counter() + seconds
        while self._pending and (remaining_s := end_s - time.perf_counter()) > 0:
            if not self.poll(min(remaining_s, 1.0)):
                self._give_up_stuck_partitions()
        self._process.close(CLOSE_TIMEOUT_S)

    def _give_up_stuck_partitions(self) -> None:
        """Complete the records of each partition that has forgotten an unacknowledged batch.

        The Java client writes to a new leader without waiting for the former one's response. If it
        then resends a batch that five others have overtaken, Kafka too answers with a sequence
        error, until the batch expires. The success of a later batch implies that this batch was
        stored, which the judge verifies. The records behind it may never be sent.
        """
        partitions = {
            record.partition
            for record in self._pending.values()
            if self._overtaken_count(record) >= REMEMBERED_BATCHES
        }
        if not partitions:
            return
        with self._error_log.open("rb") as log:
            log.seek(self._log_start)
            partitions &= {name.decode() for name in _SEQUENCE_ERROR.findall(log.read())}
        for token, record in list(self._pending.items()):
            if record.partition in partitions:
                del self._pending[token]
                if self._overtaken_count(record):
                    record.on_delivery(None, JavaRecord(("", 0, None)))
                else:
                    record.on_delivery(JavaError(BLOCKED), None)


class JavaConsumer:
    """A manually assigned Java `KafkaConsumer` with confluent-kafka's interface."""

    def __init__(self, config: Mapping[str, Any], error_log: Path) -> None:
        """`config` has Java client properties. The client's stderr goes to `error_log`."""
        self._process = _Process("consumer", config, error_log)

    def assign(self, partitions: Sequence[Any]) -> None:
        """Assign partitions, each with its start offset."""
        arguments = [
            f"{partition.topic}:{partition.partition}:{partition.offset}"
            for partition in partitions
        ]
        self._process.send(f"assign {' '.join(arguments)}")

    def consume(self, count: int, seconds: float) -> list[JavaRecord]:
        """Poll once. `count` is ignored, because max.poll.records sets the limit."""
        del count
        self._process.send(f"poll {seconds * 1000:.0f}")
        return list(self._read_records())

    def _read_records(self) -> Iterator[JavaRecord]:
        while (reply := self._process.replies.get()) != "done":
            kind, rest = reply.split(" ", 1)
            if kind == "error":
                yield JavaRecord(("", 0, 0), failure=JavaError(rest))
                return
            topic, partition, offset, value = rest.split(" ")
            position = topic, int(partition), int(offset)
            yield JavaRecord(position, base64.b64decode(value))

    def close(self) -> None:
        """Stop the process."""
        self._process.close(CLOSE_TIMEOUT_S)


def open_java_producer(
    error_log: Path, context: ClientContext, topic: str, linger_ms: int
) -> JavaProducer:
    """Return a Java producer for a topic, like `clients.open_producer`."""
    config: dict[str, Any] = {
        **_client_config(context),
        **_PRODUCER_CONFIGS[topic],
        "linger.ms": linger_ms,
        "max.block.ms": 600_000,
    }
    # The Java client requires at least request.timeout.ms + linger.ms.
    config.setdefault("delivery.timeout.ms", context.request_timeout_ms + linger_ms)
    return JavaProducer(config, error_log)


def open_java_reader(error_log: Path, context: ClientContext) -> JavaConsumer:
    """Return a Java consumer, like `clients.open_reader`."""
    config = {
        **_client_config(context),
        "auto.offset.reset": "none",
        "enable.auto.commit": False,
        "max.poll.records": POLL_RECORDS_MAX,
        "default.api.timeout.ms": 600_000,
    }
    return JavaConsumer(config, error_log)


def _client_config(context: ClientContext) -> dict[str, Any]:
    return {
        "bootstrap.servers": context.address,
        "request.timeout.ms": context.request_timeout_ms,
        "reconnect.backoff.ms": 20,
        "reconnect.backoff.max.ms": 200,
        "retry.backoff.ms": 20,
        "retry.backoff.max.ms": 200,
        "enable.metrics.push": False,
    }


def java_clients(
    context: ClientContext, load: Load, error_log: Path
) -> Iterator[ProducerClient | ReaderClient]:
    """Yield a Java producer for each topic and a reader, in addition to the clients of `load`."""
    producer, reader = partial(open_java_producer, error_log), partial(open_java_reader, error_log)
    for topic in TOPICS:
        rng = Random(f"{load.seed}/java/{topic}")
        yield ProducerClient(context, topic, rng, load.rate, LIFETIME_S, open_=producer)
    yield ReaderClient(context, Random(f"{load.seed}/java/reader"), LIFETIME_S, reader)
