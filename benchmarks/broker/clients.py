"""Measurements with one librdkafka (confluent-kafka) producer and one consumer."""

import contextlib
import os
import random
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from threading import Thread
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
)
from confluent_kafka.cimpl import NewTopic
from harness.session import MeasurementError

WAIT_TIMEOUT_S = 120.0
"""The timeout for each blocking client call."""

POLL_MESSAGES = 10_000
# Start at offset 0, because librdkafka waits half a second to look up the earliest offset.
FIRST_OFFSET, END_OFFSET = 0, -1
TIMESTAMPED_VALUE_BYTES = 100

UNRELATED_ACLS = 1000
"""The number of ACLs that do not apply to the benchmark."""


CA_VARIABLE = "AUTHORITY"
"""The environment variable with the path of the CA certificate, if the brokers use TLS.

Child processes inherit it.
"""


def client_config(address: str) -> dict[str, Any]:
    """Return the client configuration for a broker."""
    config = {"bootstrap.servers": address}
    if CA_VARIABLE in os.environ:
        config |= {"security.protocol": "SSL", "ssl.ca.location": os.environ[CA_VARIABLE]}
    return config


def create_topic(
    address: str, topic: str, partitions: int, config: dict[str, str] | None = None
) -> None:
    """Create a topic, and wait until it appears in the metadata."""
    admin = AdminClient(client_config(address))
    (future,) = admin.create_topics([NewTopic(topic, partitions, 1, config=config or {})]).values()
    future.result(WAIT_TIMEOUT_S)
    deadline = time.perf_counter() + WAIT_TIMEOUT_S
    while time.perf_counter() < deadline:
        metadata = admin.list_topics(timeout=WAIT_TIMEOUT_S).topics.get(topic)
        if metadata is not None and len(metadata.partitions) == partitions:
            return
    raise MeasurementError(f"the topic {topic} did not appear in the metadata")


def set_group_config(address: str, group: str, name: str, value: str) -> None:
    """Set a config of a group, which need not exist yet."""
    entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=[entry])
    admin = AdminClient(client_config(address))
    admin.incremental_alter_configs([resource])[resource].result(WAIT_TIMEOUT_S)


def create_acls(address: str) -> None:
    """Allow all clients to use the benchmark's topics and all groups, and add unrelated ACLs.

    Afterwards, a client needs an ACL to use a topic or a group.
    """

    def acl(resource: ResourceType, name: str, user: str, *, is_prefix: bool = False) -> AclBinding:
        pattern = ResourcePatternType.PREFIXED if is_prefix else ResourcePatternType.LITERAL
        allowed = AclOperation.ALL, AclPermissionType.ALLOW
        return AclBinding(resource, name, pattern, f"User:{user}", "*", *allowed)

    acls = [
        acl(ResourceType.TOPIC, "benchmark", "*", is_prefix=True),
        acl(ResourceType.TOPIC, "first", "*"),
        acl(ResourceType.GROUP, "*", "*"),
        acl(ResourceType.TRANSACTIONAL_ID, "*", "*"),
    ]
    acls += [
        acl(ResourceType.TOPIC, f"of-others-{number}", f"other-{number % 50}")
        for number in range(UNRELATED_ACLS)
    ]
    admin = AdminClient(client_config(address))
    for future in admin.create_acls(acls).values():
        future.result(WAIT_TIMEOUT_S)


def warm_up_partitions(address: str, topic: str, partitions: int) -> None:
    """Produce one record to each partition, since new Kafka partitions take a moment to start."""
    producer = new_producer(address)
    for partition in range(partitions):
        producer.produce(topic, b"first", b"first", partition=partition)
    if producer.flush(WAIT_TIMEOUT_S):
        raise MeasurementError(f"not every partition of {topic} acknowledged a record")


def end_offsets(address: str, topic: str, partitions: int) -> list[int]:
    """Return the end offset of each partition."""
    admin = AdminClient({**client_config(address), "log_level": 0})
    latest = {TopicPartition(topic, number): OffsetSpec.latest() for number in range(partitions)}
    futures = admin.list_offsets(latest, request_timeout=WAIT_TIMEOUT_S)
    return [futures[partition].result().offset for partition in latest]


def wait_for_coordinator(consumer: Consumer, topic: str) -> None:
    """Wait until the group's coordinator responds, or for at most `WAIT_TIMEOUT_S`."""
    # A new Kafka names a coordinator before that has loaded its partition.
    deadline_s = time.perf_counter() + WAIT_TIMEOUT_S
    while time.perf_counter() < deadline_s:
        with contextlib.suppress(KafkaException):
            consumer.committed([TopicPartition(topic, 0)], WAIT_TIMEOUT_S)
            return
        time.sleep(0.1)


def commit(address: str, group: str, topic: str, offsets: Sequence[int]) -> None:
    """Commit an offset for each partition, in a group without members."""
    positions = [TopicPartition(topic, number, offset) for number, offset in enumerate(offsets)]
    with contextlib.closing(Consumer({**client_config(address), "group.id": group})) as consumer:
        wait_for_coordinator(consumer, topic)
        for result in consumer.commit(offsets=positions, asynchronous=False):
            if result.error:
                raise MeasurementError(f"a commit failed: {result.error}")


def produce(address: str, topic: str, count: int, size: int) -> float:
    """Produce as fast as possible; return the seconds until all records are acknowledged."""
    producer = new_producer(address)
    value = random.Random(size).randbytes(size)
    failures: list[str] = []
    started = time.perf_counter()
    for _ in range(count):
        while True:
            try:
                producer.produce(topic, value, on_delivery=lambda e, _: failures.append(str(e)))
                break
            except BufferError:
                producer.poll(0.01)
    unacknowledged = producer.flush(WAIT_TIMEOUT_S)
    elapsed_s = time.perf_counter() - started
    if unacknowledged or failures:
        raise MeasurementError(
            f"{unacknowledged} records were not acknowledged, {len(failures)} failed {failures[:1]}"
        )
    return elapsed_s


def new_producer(
    address: str,
    *,
    linger_ms: float = 5,
    batch_records_max: int = 10_000,
) -> Producer:
    """Return a producer whose `poll` and `flush` raise `MeasurementError` if a record fails."""
    config = {
        **client_config(address),
        "acks": "all",
        "linger.ms": linger_ms,
        "batch.num.messages": batch_records_max,
        "queue.buffering.max.messages": 1_000_000,
        "enable.metrics.push": False,
        # A callback for each of a million records would make the client the bottleneck.
        "delivery.report.only.error": True,
        "on_delivery": _raise_failure,
    }
    return Producer(config)


def _raise_failure(error: KafkaError | None, _message: Message) -> None:
    raise MeasurementError(f"a record failed: {error}")


@contextlib.contextmanager
def assigned_consumer(address: str, topic: str, partitions: int, start: int) -> Iterator[Consumer]:
    """Yield a consumer that is assigned all partitions of a topic, starting at an offset."""
    consumer = Consumer(
        {
            **client_config(address),
            "group.id": "benchmark",
            "enable.auto.commit": False,
            "enable.metrics.push": False,
            # When more records than this are queued, librdkafka stops fetching for a second.
            "queued.min.messages": 10_000_000,
            "queued.max.messages.kbytes": 1_000_000,
        }
    )
    consumer.assign([TopicPartition(topic, number, start) for number in range(partitions)])
    try:
        yield consumer
    finally:
        consumer.close()


def _poll(consumer: Consumer, deadline: float, count_max: int = POLL_MESSAGES) -> Sequence[Message]:
    """Poll for up to 0.1 s; return early when enough records have arrived."""
    messages: list[Message] = consumer.consume(min(count_max, POLL_MESSAGES), timeout=0.1)
    if time.perf_counter() > deadline:
        raise MeasurementError(f"not all records arrived within {WAIT_TIMEOUT_S:g} s")
    return [message for message in messages if is_record(message)]


def is_record(message: Message) -> bool:
    """Whether a message is a record, and not the end of a partition. An error is raised."""
    error = message.error()
    if error is not None and error.code() != KafkaError._PARTITION_EOF:  # noqa: SLF001 -- no public name
        raise MeasurementError(str(error))
    return error is None


def consume(address: str, topic: str, count: int, partitions: int) -> float:
    """Read `count` records from the beginning of a topic; return the elapsed seconds."""
    started = time.perf_counter()
    with assigned_consumer(address, topic, partitions, FIRST_OFFSET) as consumer:
        _consume_records(consumer, count)
    return time.perf_counter() - started


def _consume_records(consumer: Consumer, count: int) -> None:
    deadline = time.perf_counter() + WAIT_TIMEOUT_S
    while count > 0:
        count -= len(_poll(consumer, deadline, count))


def _reach_log_end(consumer: Consumer, address: str, topic: str) -> None:
    """Produce records until the consumer receives one, then drain the partition."""
    producer = new_producer(address, linger_ms=0)
    deadline = time.perf_counter() + WAIT_TIMEOUT_S
    sent = received = 0
    while received == 0:
        producer.produce(topic, b"first")
        producer.flush(WAIT_TIMEOUT_S)
        sent += 1
        received += len(_poll(consumer, deadline))
    drain_deadline = time.perf_counter() + 2
    while received < sent and time.perf_counter() < drain_deadline:
        received += len(_poll(consumer, deadline))


def produce_synchronously(address: str, topic: str, count: int, size: int = 100) -> list[float]:
    """Produce records synchronously; return the latency of each, in seconds."""
    producer = new_producer(address, linger_ms=0)
    value = random.Random(size).randbytes(size)
    latencies_s = []
    for _ in range(count):
        started = time.perf_counter()
        producer.produce(topic, value)
        if producer.flush(WAIT_TIMEOUT_S):
            raise MeasurementError("a record was not acknowledged")
        latencies_s.append(time.perf_counter() - started)
    return latencies_s[count // 10 :]


def end_to_end(
    address: str, topic: str, rate: float, seconds: float, partitions: int
) -> list[float]:
    """Produce at a fixed rate while consuming; return the end-to-end latencies in seconds."""
    producer = new_producer(address, linger_ms=0)
    count = int(rate * seconds)
    produce_records = partial(_produce_timestamps, producer, topic, rate, count)
    return consume_latencies(
        address, topic, partitions, count=count, seconds=seconds, produce_records=produce_records
    )


def consume_latencies(
    address: str,
    topic: str,
    partitions: int,
    *,
    count: int,
    seconds: float,
    produce_records: Callable[[], object],
    clock_ns: Callable[[], int] = time.perf_counter_ns,
) -> list[float]:
    """Consume while `produce_records` runs; return the end-to-end latencies in seconds.

    Expect `count` records within the given time. Each value starts with a `clock_ns` timestamp.
    """
    with assigned_consumer(address, topic, partitions, END_OFFSET) as consumer:
        _reach_log_end(consumer, address, topic)
        thread = Thread(target=produce_records)
        thread.start()
        latencies_s: list[float] = []
        deadline = time.perf_counter() + seconds + WAIT_TIMEOUT_S
        while len(latencies_s) < count:
            message = consumer.poll(1)
            now = clock_ns()
            if message is not None and is_record(message):
                value = message.value() or b""
                if len(value) == TIMESTAMPED_VALUE_BYTES:
                    latencies_s.append((now - int.from_bytes(value[:8], "big")) / 1e9)
            if time.perf_counter() > deadline:
                raise MeasurementError(
                    f"{count - len(latencies_s)} of {count} records did not arrive"
                )
        thread.join()
    return latencies_s[count // 10 :]


def _produce_timestamps(producer: Producer, topic: str, rate: float, count: int) -> None:
    """Produce records whose values start with their send time."""
    started = time.perf_counter()
    for number in range(count):
        due = started + number / rate
        time.sleep(max(0.0, due - time.perf_counter()))
        now = time.perf_counter_ns()
        producer.produce(topic, now.to_bytes(8, "big").ljust(TIMESTAMPED_VALUE_BYTES, b"\0"))
        producer.poll(0)
    producer.flush(WAIT_TIMEOUT_S)


def read_in_group(address: str, topic: str) -> None:
    """Join a group, and read one record from the beginning."""
    consumer = Consumer(
        {
            **client_config(address),
            "group.id": f"benchmark {topic}",
            "auto.offset.reset": "earliest",
            "enable.metrics.push": False,
        }
    )
    consumer.subscribe([topic])
    deadline = time.perf_counter() + WAIT_TIMEOUT_S
    while time.perf_counter() < deadline:
        message = consumer.poll(0.1)
        if message is not None and is_record(message):
            # Leaving the group is not measured, so the consumer is not closed.
            return
    raise MeasurementError(f"the group received no record within {WAIT_TIMEOUT_S:g} s")
