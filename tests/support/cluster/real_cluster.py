"""Broker processes on real store servers, with real clients."""

import contextlib
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ClusterMetadata
from confluent_kafka.cimpl import NewTopic

from tests.support.servers import databases
from tests.support.servers.databases import Server
from tests.support.servers.members import cluster_member
from tests.support.servers.ports import free_port
from tests.support.sweeps import sample

BROKERS = 3
RECORDS_PER_S = sample(40, sweep=500)

PARTITIONS = 6
WAIT_TIMEOUT_S = 180.0
"""A safety timeout. No assertion depends on it."""

SESSION_MS = 6_000
"""The members' session timeout, which is the minimum that brokers allow."""


@dataclass(frozen=True, slots=True)
class RealCluster:
    """The brokers of a cluster and their store servers."""

    order: Server
    blobs: Server
    """The blob store's server, which may also be the order store's."""
    brokers: list[Server]
    metrics_ports: list[int]

    def unready_reason(self, index: int) -> str:
        """Return why the broker at this index is not ready, or an empty string."""
        return self._health_error(index, "readyz")

    def is_ready(self, index: int) -> bool:
        return not self.unready_reason(index)

    def is_healthy(self, index: int) -> bool:
        return not self._health_error(index, "healthz")

    def _health_error(self, index: int, path: str) -> str:
        """Return the body of a failed health check, or an empty string if it passes."""
        try:
            url = f"http://127.0.0.1:{self.metrics_ports[index]}/{path}"
            with urllib.request.urlopen(url, timeout=WAIT_TIMEOUT_S):
                return ""
        except urllib.error.HTTPError as error:
            with error:
                return error.read().decode()

    @property
    def bootstrap(self) -> str:
        """The bootstrap addresses of all brokers."""
        return ",".join(broker.address for broker in self.brokers)

    def broker_at(self, address: str) -> Server:
        return next(broker for broker in self.brokers if broker.address == address)


@contextlib.contextmanager
def cluster_on(kind: str) -> Iterator[RealCluster]:
    """Run brokers on new stores.

    Raises:
        Missing: A store server cannot be installed.
    """
    with contextlib.ExitStack() as stack:
        if kind == "postgres":
            order = blobs = stack.enter_context(databases.postgres())
            options = ["--store", databases.postgres_url(order.address)]
        else:
            order = stack.enter_context(databases.etcd())
            blobs = stack.enter_context(databases.s3())
            options = ["--order", f"etcd://{order.address}"]
            options += ["--blobs", databases.s3_url(blobs.address)]
        metrics_ports = [free_port() for _ in range(BROKERS)]
        brokers = [
            cluster_member(stack, [*options, "--metrics-port", str(port)]) for port in metrics_ports
        ]
        for broker in brokers:
            broker.begin_start()
        for broker in brokers:
            broker.await_ready()
        cluster = RealCluster(order, blobs, brokers, metrics_ports)
        wait_until(lambda: all_know_broker_count(brokers, BROKERS))
        yield cluster


def wait_until(condition: Callable[[], object]) -> None:
    """Wait until a condition holds."""
    deadline = time.monotonic() + WAIT_TIMEOUT_S  # noqa: TID251 -- real processes
    while not condition():
        assert time.monotonic() < deadline, "timed out waiting for a condition"  # noqa: TID251 -- as above
        time.sleep(0.05)


def output_of(broker: Server) -> str:
    """Return a broker's output since its last start."""
    return broker.read_output().decode()


# Clients ------------------------------------------------------------------------------------------


def quiet(config: dict[str, str | int | float | bool]) -> dict[str, str | int | float | bool]:
    """Disable a client's logging, because connection errors are expected."""
    return {"log_level": 0, **config}


RETRIABLE_ERRORS = (
    KafkaError._DESTROY_BROKER,
    KafkaError._TRANSPORT,
    KafkaError._TIMED_OUT,
    KafkaError.REQUEST_TIMED_OUT,
    KafkaError.NOT_LEADER_FOR_PARTITION,
    KafkaError.LEADER_NOT_AVAILABLE,
    KafkaError.NOT_COORDINATOR,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
)
"""Errors that librdkafka leaves to its caller to retry while brokers come and go.

A broker that was paused or starved of CPU is dropped from the metadata, and later returns.
"""


def with_retries[T](call: Callable[[], T]) -> T:
    """Call a client function, retrying while brokers come and go."""
    deadline = time.monotonic() + WAIT_TIMEOUT_S  # noqa: TID251 -- real processes
    while True:
        try:
            return call()
        except KafkaException as error:
            is_late = time.monotonic() > deadline  # noqa: TID251 -- as above
            if is_late or error.args[0].code() not in RETRIABLE_ERRORS:
                raise


def metadata_from(address: str, topic: str | None = None) -> ClusterMetadata:
    """Return the cluster metadata from an address, for one topic or all."""
    options = {"timeout": WAIT_TIMEOUT_S} | ({} if topic is None else {"topic": topic})
    return with_retries(lambda: admin_of(address).list_topics(**options))


def admin_of(address: str) -> AdminClient:
    return AdminClient(quiet({"bootstrap.servers": address}))


def brokers_known_by(broker: Server) -> list[str]:
    """Return the broker addresses in one broker's metadata."""
    brokers = metadata_from(broker.address).brokers
    return sorted(f"{node.host}:{node.port}" for node in brokers.values())


def all_know_broker_count(brokers: Sequence[Server], count: int) -> bool:
    """Whether the metadata of each of these brokers lists `count` brokers.

    The brokers converge within a second. Until then, librdkafka fails calls to a broker that
    another broker does not list.
    """
    return all(len(brokers_known_by(broker)) == count for broker in brokers)


def create_topic(cluster: RealCluster, topic: str) -> None:
    admin = admin_of(cluster.bootstrap)

    def create() -> None:
        try:
            admin.create_topics([NewTopic(topic, PARTITIONS, 1)])[topic].result(WAIT_TIMEOUT_S)
        except KafkaException as error:
            # An earlier attempt that timed out may have created it.
            if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
                raise

    with_retries(create)


def leaders_of(cluster: RealCluster, topic: str) -> dict[int, str]:
    """Return the address of each partition's leader."""
    metadata = metadata_from(cluster.bootstrap, topic)
    addresses = {broker.id: f"{broker.host}:{broker.port}" for broker in metadata.brokers.values()}
    partitions = metadata.topics[topic].partitions
    return {partition: addresses[details.leader] for partition, details in partitions.items()}


@dataclass
class Load:
    """A producer with default settings that writes to all partitions continuously."""

    cluster: RealCluster
    topic: str
    is_idempotent: bool = False
    """Without idempotence, a retried record may be stored twice."""
    acknowledged: list[bytes] = field(default_factory=list)
    failures: list[KafkaError] = field(default_factory=list)

    def __post_init__(self) -> None:
        self._producer = Producer(
            quiet(
                {
                    "bootstrap.servers": self.cluster.bootstrap,
                    "enable.idempotence": self.is_idempotent,
                }
            )
        )
        self._should_stop = threading.Event()
        self._number = 0

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            value = message.value()
            assert value is not None
            self.acknowledged.append(value)
        else:
            self.failures.append(error)

    def _run(self) -> None:
        while not self._should_stop.is_set():
            self._producer.produce(
                self.topic,
                b"%d" % self._number,
                partition=self._number % PARTITIONS,
                on_delivery=self._on_delivery,
            )
            self._number += 1
            self._producer.poll(0)
            self._should_stop.wait(1 / RECORDS_PER_S)
        assert self._producer.flush(WAIT_TIMEOUT_S) == 0

    @contextlib.contextmanager
    def running(self) -> Iterator[Load]:
        """Produce until the block ends, then flush."""
        thread = threading.Thread(target=self._run)
        thread.start()
        try:
            yield self
        finally:
            self._should_stop.set()
            thread.join()

    def await_more(self) -> None:
        """Wait for the acknowledgements of another second of load."""
        before = len(self.acknowledged)
        wait_until(lambda: len(self.acknowledged) >= before + RECORDS_PER_S)


def end_offset_of(consumer: Consumer, topic_partition: TopicPartition) -> int:
    """Return a partition's end offset."""
    _, end = with_retries(
        lambda: consumer.get_watermark_offsets(topic_partition, timeout=WAIT_TIMEOUT_S)
    )
    return end


def read_all(address: str, topic: str) -> list[bytes]:
    """Return all records of a topic, bootstrapping from one broker."""
    consumer = Consumer(
        quiet({"bootstrap.servers": address, "group.id": "reader", "enable.auto.commit": False})
    )
    values: list[bytes] = []
    try:
        for partition in range(PARTITIONS):
            topic_partition = TopicPartition(topic, partition, 0)
            end = end_offset_of(consumer, topic_partition)
            consumer.assign([topic_partition])
            next_offset = 0
            while next_offset < end:
                for message in consumer.consume(1000, timeout=0.05):
                    assert message.error() is None, message.error()
                    assert message.offset() == next_offset, "gap in the offsets"
                    next_offset += 1
                    values.append(message.value() or b"")
    finally:
        consumer.close()
    return values


def read_count(address: str, topic: str, count: int) -> list[bytes]:
    """Return the given number of records without requesting the end offsets."""
    consumer = Consumer(
        quiet({"bootstrap.servers": address, "group.id": "reader", "enable.auto.commit": False})
    )
    values: list[bytes] = []
    try:
        consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])

        def has_all() -> bool:
            for message in consumer.consume(1000, timeout=0.05):
                assert message.error() is None, message.error()
                values.append(message.value() or b"")
            return len(values) >= count

        wait_until(has_all)
    finally:
        consumer.close()
    return values


def numbers(values: list[bytes]) -> list[int]:
    return sorted(int(value) for value in values)


# Groups -------------------------------------------------------------------------------------------


@dataclass
class Member:
    """A group member with default settings, except for its session timeout and commits."""

    cluster: RealCluster
    topic: str
    group: str
    values: list[bytes] = field(default_factory=list)

    def __post_init__(self) -> None:
        self._should_stop = threading.Event()
        self._consumer = Consumer(
            quiet(
                {
                    "bootstrap.servers": self.cluster.bootstrap,
                    "group.id": self.group,
                    "auto.offset.reset": "earliest",
                    "session.timeout.ms": SESSION_MS,
                    "heartbeat.interval.ms": 500,
                    "enable.auto.commit": False,
                }
            )
        )

    def _run(self) -> None:
        self._consumer.subscribe([self.topic])
        while not self._should_stop.is_set():
            for message in self._consumer.consume(1000, timeout=0.05):
                if message.error() is None:
                    self.values.append(message.value() or b"")
            # Commit synchronously, because librdkafka's retries could reorder commits.
            with contextlib.suppress(KafkaException):
                self._consumer.commit(asynchronous=False)
        self._consumer.close()

    @contextlib.contextmanager
    def running(self) -> Iterator[Member]:
        """Consume until the block ends, then leave the group."""
        thread = threading.Thread(target=self._run)
        thread.start()
        try:
            yield self
        finally:
            self._should_stop.set()
            thread.join()


def coordinator_of(cluster: RealCluster, group: str) -> str:
    """Return the address of a group's coordinator."""
    admin = admin_of(cluster.bootstrap)
    described = with_retries(
        lambda: admin.describe_consumer_groups([group])[group].result(WAIT_TIMEOUT_S)
    )
    return f"{described.coordinator.host}:{described.coordinator.port}"


def committed(cluster: RealCluster, group: str, topic: str) -> dict[int, int]:
    """Return a group's committed offsets by partition, omitting partitions without one."""
    consumer = Consumer(quiet({"bootstrap.servers": cluster.bootstrap, "group.id": group}))
    try:
        partitions = [TopicPartition(topic, partition) for partition in range(PARTITIONS)]
        offsets = with_retries(lambda: consumer.committed(partitions, timeout=WAIT_TIMEOUT_S))
        return {entry.partition: entry.offset for entry in offsets if entry.offset >= 0}
    finally:
        consumer.close()
