"""confluent-kafka clients for chaos runs, each in its own thread.

Each client runs until it is stopped, and records its operations and their results. A record's value
contains its message number and a checksum.
"""

import logging
import re
import threading
import time
import zlib
from collections.abc import Callable, Sequence
from random import Random
from typing import Any, NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from tests.programs.chaos.history import NEMESIS, RESEND, Recorder
from tests.programs.chaos.judge import IDEMPOTENT, ONCE, RETRYING
from tidings.types import Json

WAIT_TIMEOUT_S = 120.0
"""The timeout for operations that must succeed while the broker is up."""

REQUEST_TIMEOUT_MS = 120_000
"""The request timeout. It is long so that a slow machine does not cause failures."""

PARTITIONS = 2
"""Partitions per topic."""

IN_FLIGHT_MAX = 20
"""The maximum number of in-flight records per producer."""

LARGE_FRACTION = 0.02
"""The fraction of records that are large enough to be stored in blobs."""
LARGE_SIZES = (60_000, 150_000)
"""On a data folder, values of the first size may spill. One of the second size needs a blob."""

POLL_RECORDS_MAX = 200

_null_logger = logging.getLogger("chaos.librdkafka")
_null_logger.addHandler(logging.NullHandler())
_null_logger.propagate = False

_COMMON_CONFIG: dict[str, Any] = {
    "reconnect.backoff.ms": 20,
    "reconnect.backoff.max.ms": 200,
    "retry.backoff.ms": 20,
    "log.connection.close": False,
    "logger": _null_logger,
    "error_cb": lambda _: None,
}

_UNLIMITED_RETRIES = {
    "message.timeout.ms": 600_000,
    "message.send.max.retries": 1_000_000,
}

_PRODUCER_CONFIGS: dict[str, dict[str, Any]] = {
    IDEMPOTENT: {**_UNLIMITED_RETRIES, "enable.idempotence": True},
    RETRYING: {**_UNLIMITED_RETRIES, "enable.idempotence": False},
    ONCE: {"enable.idempotence": False, "message.send.max.retries": 0, "message.timeout.ms": 5000},
}
"""The producer configuration of each topic."""

TOPICS = tuple(_PRODUCER_CONFIGS)

Key = tuple[str, int]
"""A topic and a partition number."""

KEYS: tuple[Key, ...] = tuple(
    (topic, partition) for topic in TOPICS for partition in range(PARTITIONS)
)


class ClientContext(NamedTuple):
    """The state that all clients of a run share."""

    address: str
    """Comma-separated `HOST:PORT` addresses."""
    recorder: Recorder
    stop: threading.Event
    request_timeout_ms: int = REQUEST_TIMEOUT_MS
    """The request timeout, after which the connection is closed."""


def key_of(topic: str, partition: int) -> str:
    """Return the history's key for a partition."""
    return f"{topic}/{partition}"


def to_value(message: int, size_bytes: int) -> bytes:
    """Return a record value of at least the given size."""
    text = b"%d " % message
    text += b"." * (size_bytes - len(text))
    return b"%08x " % zlib.crc32(text) + text


def to_message(value: bytes | None) -> Json:
    """Return the message in a value. A corrupt value gives a message that was never sent."""
    checksum, _, text = (value or b"").partition(b" ")
    if checksum != b"%08x" % zlib.crc32(text):
        return f"corrupt: {value!r:.60}"
    return int(text.partition(b" ")[0])


class ProducerClient:
    """Produces to the partitions of one topic."""

    def __init__(
        self,
        context: ClientContext,
        topic: str,
        rng: Random,
        rate: float,
        lifetime_s: float,
        *,
        open_: Callable[[ClientContext, str, int], Any] | None = None,
    ) -> None:
        """Send about `rate` records per second, replacing the producer after `lifetime_s`.

        `open_` creates producers, like `open_producer`.
        """
        self._open = open_ or open_producer
        self._work = context
        self._topic = topic
        self._rng = rng
        self._rate = rate
        self._life_s = lifetime_s
        self._idle_processes = [context.recorder.new_process() for _ in range(IN_FLIGHT_MAX)]

    def run(self) -> None:
        """Produce until stopped, then flush."""
        while not self._work.stop.is_set():
            producer = self._open(self._work, self._topic, self._rng.choice([0, 5]))
            self._produce(producer, time.perf_counter() + self._life_s * self._rng.random() * 2)
            producer.flush(WAIT_TIMEOUT_S)
            if len(self._idle_processes) < IN_FLIGHT_MAX:
                self._work.recorder.report_violation(f"a producer to {self._topic} did not drain")
                return

    def _produce(self, producer: Any, end_s: float) -> None:
        while not self._work.stop.is_set() and time.perf_counter() < end_s:
            for _ in range(self._rng.randint(1, max(1, len(self._idle_processes)))):
                if self._idle_processes:
                    self._send(producer)
            # This produces bursts, which share a batch, separated by pauses.
            pause_s = self._rng.expovariate(self._rate / (IN_FLIGHT_MAX / 4))
            resume_s = time.perf_counter() + min(pause_s, 1.0)
            while producer.poll(0.005) or time.perf_counter() < resume_s:
                pass

    def _send(self, producer: Any) -> None:
        recorder = self._work.recorder
        process, message = self._idle_processes.pop(), recorder.new_message()
        partition = self._rng.randrange(PARTITIONS)
        key = key_of(self._topic, partition)
        is_large = self._rng.random() < LARGE_FRACTION
        size = self._rng.choice(LARGE_SIZES) if is_large else self._rng.randint(10, 400)

        def on_delivery(error: Any, record: Any) -> None:
            if error is None:
                value: Json = [["send", key, [record.offset(), message]]]
                recorder.record_event("ok", process, "send", value)
                self._idle_processes.append(process)
            else:
                # After an indeterminate result, the client continues as a new process.
                recorder.record_event("info", process, "send", [["send", key, message]], str(error))
                self._idle_processes.append(recorder.new_process())

        recorder.record_event("invoke", process, "send", [["send", key, message]])
        value = to_value(message, size)
        producer.produce(self._topic, value, partition=partition, on_delivery=on_delivery)


def open_producer(context: ClientContext, topic: str, linger_ms: int) -> Producer:
    """Return a producer with this topic's configuration."""
    config = {
        **client_config(context),
        **_PRODUCER_CONFIGS[topic],
        "request.timeout.ms": context.request_timeout_ms,
    }
    if topic == ONCE:
        config |= {"debug": "msg", "logger": _ResendLog(context.recorder)}
    return Producer({**config, "linger.ms": linger_ms})


class _ResendLog:
    """A logger for librdkafka, which records the resends that ignore `retries=0`.

    librdkafka gives up the requests to a broker that has disappeared from Metadata, and assumes
    that they had no effect. Only its debug log shows this.
    """

    _ABANDONED = re.compile(r"(\S+) \[(\d+)\]: MessageSet .* error: Local: Broker handle destroyed")

    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder

    def log(self, _level: int, template: str, *arguments: object) -> None:
        if match := self._ABANDONED.search(template % arguments):
            self._recorder.record_event("info", NEMESIS, RESEND, key_of(match[1], int(match[2])))


class _PollRecorder:
    """Records one consumer's polls as a sequence of processes."""

    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder
        self._polled: dict[str, Json] = {}
        self._is_open = False
        self.process = recorder.new_process()
        self.positions: dict[Key, int] = {}
        """The offset after the last polled record."""

    def start_process(self, f: str, partitions: Sequence[Any]) -> None:
        """Continue as a new process of the history, and record its assignment as `f`."""
        was_open = self._is_open
        self.end()
        self.process = self._recorder.new_process()
        self.positions = {}
        keys: Json = [key_of(partition.topic, partition.partition) for partition in partitions]
        self._recorder.record_event("invoke", self.process, f, keys)
        self._recorder.record_event("ok", self.process, f, keys)
        if was_open:
            self.begin()

    def begin(self) -> None:
        """Record the start of a poll."""
        self._recorder.record_event("invoke", self.process, "poll", [["poll"]])
        self._polled, self._is_open = {}, True

    def add(self, record: Any) -> None:
        """Record a polled record or a fatal error."""
        if record.error() is None:
            records = self._polled.setdefault(key_of(record.topic(), record.partition()), [])
            records.append([record.offset(), to_message(record.value())])
            self.positions[record.topic(), record.partition()] = record.offset() + 1
        elif record.error().name() in _UNEXPECTED_ERRORS:
            self._recorder.report_violation(f"a consumer received {record.error()}")

    def end(self) -> None:
        """Record the completion of a poll."""
        if self._is_open:
            self._recorder.record_event("ok", self.process, "poll", [["poll", self._polled]])
        self._is_open = False


_UNEXPECTED_ERRORS = (
    "_AUTO_OFFSET_RESET",
    "OFFSET_OUT_OF_RANGE",
    "CORRUPT_MESSAGE",
    "_BAD_MSG",
    "_FATAL",
)
"""Errors that no broker failure should cause."""


class ReaderClient:
    """Reads all partitions, and occasionally seeks back."""

    def __init__(
        self,
        context: ClientContext,
        rng: Random,
        lifetime_s: float,
        open_: Callable[[ClientContext], Any] | None = None,
    ) -> None:
        """`open_` creates consumers, like `open_reader`."""
        self._open = open_ or open_reader
        self._work = context
        self._rng = rng
        self._life_s = lifetime_s
        self._polls = _PollRecorder(context.recorder)

    def run(self) -> None:
        """Read until stopped."""
        while not self._work.stop.is_set():
            self._read(time.perf_counter() + self._life_s * self._rng.random() * 2)

    def _read(self, end_s: float) -> None:
        consumer = self._open(self._work)
        starts = {key: self._rng.randint(0, self._polls.positions.get(key, 0)) for key in KEYS}
        partitions = [TopicPartition(*key, start) for key, start in starts.items()]
        consumer.assign(partitions)
        self._polls.start_process("assign", partitions)
        while not self._work.stop.is_set() and time.perf_counter() < end_s:
            self._polls.begin()
            for record in consumer.consume(POLL_RECORDS_MAX, 0.2):
                self._polls.add(record)
            self._polls.end()
        consumer.close()


def open_reader(context: ClientContext) -> Consumer:
    """Return a consumer for manual assignment."""
    return _open(context, "readers", {"auto.offset.reset": "error"})


class MemberClient:
    """A group member that commits what it has polled, and occasionally leaves."""

    def __init__(self, context: ClientContext, rng: Random, lifetime_s: float) -> None:
        self._work = context
        self._rng = rng
        self._life_s = lifetime_s
        self._polls = _PollRecorder(context.recorder)

    def run(self) -> None:
        """Consume until stopped."""
        while not self._work.stop.is_set():
            config = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500}
            consumer = _open(self._work, GROUP, config)
            consumer.subscribe(list(TOPICS), on_assign=self._on_assign, on_revoke=self._on_revoke)
            end_s = time.perf_counter() + self._life_s * self._rng.random() * 2
            while not self._work.stop.is_set() and time.perf_counter() < end_s:
                self._poll(consumer)
                if self._rng.random() < 0.5:
                    self._commit(consumer)
            _leave_group(consumer)
            consumer.close()

    def _on_assign(self, consumer: Any, partitions: Sequence[Any]) -> None:
        del consumer
        self._polls.start_process("subscribe", partitions)

    def _on_revoke(self, consumer: Any, partitions: Sequence[Any]) -> None:
        del consumer, partitions
        self._polls.positions = {}

    def _poll(self, consumer: Consumer) -> None:
        self._polls.begin()
        for _ in range(self._rng.randint(1, POLL_RECORDS_MAX)):
            record = consumer.poll(0.1)
            if record is None:
                break
            self._polls.add(record)
        self._polls.end()

    def _commit(self, consumer: Consumer) -> None:
        partitions = [TopicPartition(*key, offset) for key, offset in self._polls.positions.items()]
        if not partitions:
            return
        value: Json = {
            key_of(partition.topic, partition.partition): partition.offset
            for partition in partitions
        }
        process, recorder = self._polls.process, self._work.recorder
        recorder.record_event("invoke", process, "commit", value)
        try:
            results = consumer.commit(offsets=partitions, asynchronous=False)
            errors = [str(partition.error) for partition in results if partition.error is not None]
        except KafkaException as error:
            errors = [str(error)]
        recorder.record_event(
            "info" if errors else "ok", process, "commit", value, "; ".join(errors) or None
        )


def _leave_group(consumer: Consumer) -> None:
    """Leave the group before the consumer is closed.

    Closing a librdkafka consumer with a pending assignment hangs while it holds the GIL:
    https://github.com/confluentinc/librdkafka/issues/4884
    """
    consumer.unsubscribe()
    while consumer.poll(0) is not None or consumer.assignment():
        pass


class ObserverClient:
    """Polls the group's committed offsets."""

    def __init__(self, context: ClientContext) -> None:
        self._work = context

    def run(self) -> None:
        """Poll until stopped."""
        consumer = _open(self._work, GROUP)
        while not self._work.stop.wait(0.2):
            fetch_committed(self._work.recorder, consumer, 2.0)
        consumer.close()


def fetch_committed(recorder: Recorder, consumer: Consumer, timeout_s: float) -> bool:
    """Fetch the offsets once, as a new process; return whether that succeeded."""
    process = recorder.new_process()
    keys: Json = dict.fromkeys((key_of(*key) for key in KEYS), 0)
    recorder.record_event("invoke", process, "committed", keys)
    try:
        offsets = consumer.committed([TopicPartition(*key) for key in KEYS], timeout_s)
    except KafkaException as error:
        recorder.record_event("fail", process, "committed", None, str(error))
        return False
    if any(partition.error is not None for partition in offsets):
        recorder.record_event(
            "fail", process, "committed", None, str([partition.error for partition in offsets])
        )
        return False
    value: Json = {
        key_of(partition.topic, partition.partition): max(partition.offset, 0)
        for partition in offsets
    }
    recorder.record_event("ok", process, "committed", value)
    return True


def read_all_partitions(context: ClientContext) -> None:
    """Read all partitions from their beginning to their end, as a new process."""
    recorder = context.recorder
    consumer = open_reader(context)
    partitions = [TopicPartition(*key, OFFSET_BEGINNING) for key in KEYS]
    ends = {key: end_offset(consumer, key) for key in KEYS}
    consumer.assign(partitions)
    polls = _PollRecorder(recorder)
    polls.start_process("assign", partitions)
    end_s = time.perf_counter() + WAIT_TIMEOUT_S
    while any(polls.positions.get(key, 0) < end for key, end in ends.items()):
        if time.perf_counter() > end_s:
            recorder.report_violation(f"the final read stopped at {polls.positions}, before {ends}")
            break
        positions = dict(polls.positions)
        polls.begin()
        for record in consumer.consume(POLL_RECORDS_MAX, 1.0):
            polls.add(record)
        polls.end()
        if polls.positions != positions:
            end_s = time.perf_counter() + WAIT_TIMEOUT_S
    if not fetch_committed(recorder, _open(context, GROUP), WAIT_TIMEOUT_S):
        recorder.report_violation("the group's committed offsets could not be fetched")
    consumer.close()


def end_offset(consumer: Consumer, key: Key) -> int:
    """Return a partition's end offset, retrying after a lost connection."""
    end_s = time.perf_counter() + WAIT_TIMEOUT_S
    while True:
        try:
            ends: tuple[int, int] = consumer.get_watermark_offsets(
                TopicPartition(*key), timeout=WAIT_TIMEOUT_S
            )
        except KafkaException:
            if time.perf_counter() > end_s:
                raise
            time.sleep(0.5)
        else:
            return ends[1]


def create_topics(
    address: str, names: Sequence[str], partition_count: int, configs: dict[str, str] | None = None
) -> None:
    """Create topics and wait for the response."""
    admin = AdminClient({**_COMMON_CONFIG, "bootstrap.servers": address})
    topics = [
        NewTopic(name, num_partitions=partition_count, config=configs or {}) for name in names
    ]
    for future in admin.create_topics(topics).values():
        future.result(WAIT_TIMEOUT_S)


GROUP = "members"


def open_consumer(address: str, group: str, config: dict[str, Any]) -> Consumer:
    """Return a consumer without auto-commit."""
    return Consumer(
        {
            **_COMMON_CONFIG,
            "socket.timeout.ms": REQUEST_TIMEOUT_MS,
            "bootstrap.servers": address,
            "group.id": group,
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "fetch.wait.max.ms": 100,
            **config,
        }
    )


def _open(context: ClientContext, group: str, config: dict[str, Any] | None = None) -> Consumer:
    return open_consumer(context.address, group, {**client_config(context), **(config or {})})


def client_config(context: ClientContext) -> dict[str, Any]:
    """Return the settings that all clients of a run share."""
    return {
        **_COMMON_CONFIG,
        "bootstrap.servers": context.address,
        "socket.timeout.ms": context.request_timeout_ms,
        "socket.connection.setup.timeout.ms": min(context.request_timeout_ms, 30_000),
    }
