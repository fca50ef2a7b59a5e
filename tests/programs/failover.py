"""Fails PostgreSQL over to an asynchronous replica that lags, under load and compaction."""

import contextlib
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from itertools import count
from pathlib import Path

from confluent_kafka import KafkaError, Message, Producer
from confluent_kafka.admin import NewTopic

from tests.support.cluster.operator import (
    NO_SERVICES,
    Records,
    new_database,
    postgres_tool,
    read,
    tidings,
)
from tests.support.cluster.real_cluster import (
    admin_of,
    all_know_broker_count,
    output_of,
    quiet,
    wait_until,
)
from tests.support.servers import databases
from tests.support.servers.databases import Server
from tests.support.servers.members import cluster_member

TOPICS = {
    "compacted": {
        "cleanup.policy": "compact",
        "segment.ms": "100",
        "min.cleanable.dirty.ratio": "0.01",
    },
    "kept": {},
}
"""Every key is unique, so compaction moves all records and removes none."""

IN_FLIGHT_MAX = 100

VALUE_BYTES = 2000
"""Compaction ends a page at 1 MiB, so a checkpoint takes about a thousand records per topic."""

OPTIONS = ("--compaction-interval-ms", "500", "--blob-delete-delay-ms", "5m")
"""The replica lags until the next checkpoint, which takes long on a busy machine."""


class Load:
    """A producer that writes to all topics in a thread."""

    def __init__(self, brokers: Sequence[Server], prefix: str) -> None:
        addresses = ",".join(broker.address for broker in brokers)
        settings = {"batch.num.messages": 1, "linger.ms": 0, "enable.idempotence": True}
        self._producer = Producer(quiet({"bootstrap.servers": addresses, **settings}))
        self._prefix = prefix
        self._is_stopping = threading.Event()
        self.acknowledged: dict[str, Records] = {topic: {} for topic in TOPICS}

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self.acknowledged[message.topic()][message.offset()] = message.value()

    def _run(self) -> None:
        for number in count():
            while len(self._producer) >= IN_FLIGHT_MAX and not self._is_stopping.is_set():
                self._producer.poll(0.1)
            if self._is_stopping.is_set():
                return
            key = f"{self._prefix} {number}".encode()
            for topic in TOPICS:
                self._producer.produce(topic, key.ljust(VALUE_BYTES), key, 0, self._on_delivery)

    @contextlib.contextmanager
    def running(self) -> Iterator[Load]:
        thread = threading.Thread(target=self._run)
        thread.start()
        try:
            yield self
        finally:
            self._is_stopping.set()
            thread.join()
            self._producer.purge()

    def await_more(self, record_count: int) -> None:
        wanted = len(self.acknowledged["compacted"]) + record_count
        wait_until(lambda: len(self.acknowledged["compacted"]) >= wanted)


def query(server: Server, statement: str) -> str:
    with tempfile.NamedTemporaryFile("r") as output:
        postgres_tool(server, "psql", "-d", "postgres", "-At", "-o", output.name, "-c", statement)
        return output.read().strip()


def await_next_checkpoint(primary: Server) -> None:
    statement = "SELECT value FROM tidings.cell WHERE name = 'checkpoint'"
    current = query(primary, statement)
    wait_until(lambda: time.sleep(0.5) or query(primary, statement) != current)


def stop_replication(primary: Server, replica: Server) -> None:
    """Let the replica catch up, and then receive nothing more."""
    position = query(primary, "SELECT pg_current_wal_lsn()")
    wait_until(lambda: query(replica, f"SELECT pg_last_wal_replay_lsn() >= '{position}'") == "t")
    query(replica, "ALTER SYSTEM SET primary_conninfo = ''")
    query(replica, "SELECT pg_reload_conf()")
    wait_until(lambda: query(replica, "SELECT count(*) FROM pg_stat_wal_receiver") == "0")


def restart_when_stopped(broker: Server) -> None:
    """Wait until a broker stops because of the failover, and start it again."""
    wait_until(lambda: "Restart" in output_of(broker))
    broker.kill()
    broker.start()


@contextlib.contextmanager
def output_on_failure(brokers: Sequence[Server]) -> Iterator[None]:
    try:
        yield
    except AssertionError as error:
        for broker in brokers:
            error.add_note(f"{broker.address}:\n{output_of(broker)[-3000:]}")
        raise


def lagging_replica(folder: Path, postgres: Server) -> None:
    """Promote a replica that lacks the newest checkpoint, while one broker stands still."""
    with (
        databases.postgres() as primary,
        databases.postgres_replica(primary) as replica,
        contextlib.ExitStack() as stack,
    ):
        order = databases.postgres_url(f"{primary.address},{replica.address}")
        blobs = new_database(postgres, "failover")
        stores = ["--order", order, "--blobs", blobs]
        *others, paused = brokers = [
            cluster_member(stack, [*NO_SERVICES, *OPTIONS, *stores]) for _ in range(3)
        ]
        stack.enter_context(output_on_failure(brokers))
        for broker in brokers:
            broker.start()
        wait_until(lambda: all_know_broker_count(brokers, len(brokers)))
        admin = admin_of(paused.address)
        topics = [NewTopic(topic, 1, config=configs) for topic, configs in TOPICS.items()]
        for creation in admin.create_topics(topics).values():
            creation.result()

        with Load(brokers, "old").running() as old:
            await_next_checkpoint(primary)
            replicated = {topic: dict(records) for topic, records in old.acknowledged.items()}
            stop_replication(primary, replica)
            await_next_checkpoint(primary)
            old.await_more(200)
            paused.pause()
            primary.kill()
        query(replica, "SELECT pg_promote()")
        for broker in others:
            restart_when_stopped(broker)

        with Load(others, "new").running() as new:
            new.await_more(500)
            paused.resume()
            restart_when_stopped(paused)
            new.await_more(500)

        for topic in TOPICS:
            expected = replicated[topic] | new.acknowledged[topic]
            for broker in brokers:
                records = read(broker.address, topic=topic)
                wrong = [offset for offset in expected if records.get(offset) != expected[offset]]
                assert not wrong, f"{len(wrong)} records of {topic} differ, the first at {wrong[0]}"
            assert old.acknowledged[topic].items() - records.items(), "the replica did not lag"
        backup = ["--from", order, "--from-blobs", blobs, "--to", str(folder / "backup")]
        for command in (["verify", *stores], ["copy", "--keep-source", *backup]):
            status, output = tidings(*command)
            assert status == 0, output
