"""Runs operator commands and brokers, and writes and reads records to check the result."""

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Message,
    Producer,
    TopicPartition,
)

from tests.support.cluster.real_cluster import WAIT_TIMEOUT_S, quiet
from tests.support.servers import databases
from tests.support.servers.databases import Server
from tests.support.servers.members import cluster_member

TOPIC = "orders"

Records = dict[int, bytes]
"""Values by offset."""


def tidings(*arguments: str, timeout_s: float = WAIT_TIMEOUT_S) -> tuple[int, str]:
    """Run a command; return its exit status and all of its output."""
    result = subprocess.run(
        [sys.executable, "-m", "tidings", *arguments],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        env=os.environ | databases.S3_ENVIRONMENT,
        text=True,
        timeout=timeout_s,
        check=False,
    )
    return result.returncode, result.stdout


def postgres_tool(server: Server, tool: str, *arguments: str) -> None:
    """Run a PostgreSQL client program, such as `pg_dump`."""
    host, _, port = server.address.rpartition(":")
    program = str(databases.postgres_bin_folder() / tool)
    login = ["-h", host, "-p", port, "-U", "tidings"]
    subprocess.run([program, *login, *arguments], check=True, capture_output=True)


def new_database(server: Server, name: str, *options: str) -> str:
    """Create a database, and return its URL."""
    postgres_tool(server, "createdb", *options, name)
    return databases.postgres_url(server.address).replace("/postgres?", f"/{name}?")


NO_SERVICES = ("--no-console", "--no-schema-registry", "--no-tables")


@contextlib.contextmanager
def serving(options: Sequence[str]) -> Iterator[Server]:
    """Run a broker, and shut it down gracefully when the block ends."""
    with contextlib.ExitStack() as stack:
        broker = cluster_member(stack, [*NO_SERVICES, *options])
        broker.start()
        yield broker
        broker.stop()


def write(
    address: str, prefix: str, count: int, size_bytes: int = 0, topic: str = TOPIC
) -> Records:
    """Produce each record in its own batch; return the acknowledged values by offset."""
    acknowledged: Records = {}

    def on_delivery(error: KafkaError | None, message: Message) -> None:
        assert error is None, error
        acknowledged[message.offset()] = message.value()

    settings = {"batch.num.messages": 1, "linger.ms": 0, "enable.idempotence": False}
    producer = Producer(quiet({"bootstrap.servers": address, **settings}))
    for number in range(count):
        value = f"{prefix} {number:05}".encode().ljust(size_bytes, b".")
        producer.produce(topic, value, partition=0, on_delivery=on_delivery)
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    return acknowledged


def read(
    address: str,
    start: int = OFFSET_BEGINNING,
    timeout_s: float = WAIT_TIMEOUT_S,
    topic: str = TOPIC,
) -> Records:
    """Read from an offset until the end of the partition, or until a poll times out."""
    settings = {"group.id": "check", "enable.partition.eof": True, "enable.auto.commit": False}
    consumer = Consumer(quiet({"bootstrap.servers": address, **settings}))
    consumer.assign([TopicPartition(topic, 0, start)])
    records: Records = {}
    with contextlib.closing(consumer):
        while (message := consumer.poll(timeout_s)) is not None and not message.error():
            records[message.offset()] = message.value()
    return records
