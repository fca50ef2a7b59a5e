"""Follows docs/guides/migrating.md from Kafka to Tidings and back. Part of `make migration`.

After each move, every record must be there once and in order, and the group must resume at the end.
"""

import re
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests import ROOT
from tests.support.cluster.operator import serving
from tests.support.cluster.real_cluster import with_retries
from tests.support.servers import brokers, databases, dependencies
from tidings.clock import SystemClock
from tidings.inputs.topic_configs import OWN_CONFIGS

PAGE = (ROOT / "docs" / "guides" / "migrating.md").read_text()
TOPIC, GROUP, PARTITIONS = "orders", "billing", (0, 1)
MIRROR_MAKER_HEAP = ("-Xms256M", "-Xmx2G")  # as in connect-mirror-maker.sh
MIRROR_MAKER = "org.apache.kafka.connect.mirror.MirrorMaker"
TOOLS = {
    "kafka-topics.sh": "org.apache.kafka.tools.TopicCommand",
    "kafka-configs.sh": "org.apache.kafka.tools.ConfigCommand",
}
MONTH_AGO_MS = SystemClock().now_ms() - 30 * 86_400_000
TIMEOUT_S = 600


def wait_until(condition: Callable[[], object], description: str) -> None:
    for _ in range(TIMEOUT_S):
        if condition():
            return
        time.sleep(1)
    raise AssertionError(f"timed out waiting until {description}")


def consumer(address: str, group: str) -> closing[Consumer]:
    settings = {"bootstrap.servers": address, "group.id": group, "log_level": 0}
    return closing(
        Consumer({**settings, "enable.auto.commit": False, "enable.partition.eof": True})
    )


def produce(address: str, numbers: range) -> None:
    """Append numbers, most in a transaction, and the last in 2 MB that compress well."""
    producer = Producer({"bootstrap.servers": address, "transactional.id": "shop", "log_level": 0})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    for number in numbers[: -len(PARTITIONS)]:
        producer.produce(
            TOPIC, b"%d" % number, partition=number % len(PARTITIONS), timestamp=MONTH_AGO_MS
        )
    producer.commit_transaction(TIMEOUT_S)
    # Kafka writes the markers after it has answered the producer.
    committed = set(numbers[: -len(PARTITIONS)])
    wait_until(lambda: committed <= set(read(address, "new")), "the transaction is visible")
    large = {"compression.type": "gzip", "message.max.bytes": 10**7}
    plain = Producer({"bootstrap.servers": address, "log_level": 0, **large})
    for number in numbers[-len(PARTITIONS) :]:
        plain.produce(TOPIC, b"%2000000d" % number, partition=number % len(PARTITIONS))
    assert plain.flush(TIMEOUT_S) == 0


def read(address: str, group: str, *, commits: bool = False) -> list[int] | None:
    """Return what a group has yet to read, partition by partition; None if the topic is missing."""
    numbers = []
    with consumer(address, group) as client:
        if TOPIC not in client.list_topics(timeout=TIMEOUT_S).topics:
            return None
        partitions = [TopicPartition(TOPIC, index) for index in PARTITIONS]
        # The first group request creates Kafka's offsets topic, and may come before its election.
        for start in with_retries(lambda: client.committed(partitions, TIMEOUT_S)):
            client.assign([TopicPartition(TOPIC, start.partition, max(start.offset, 0))])
            while not (message := client.poll(TIMEOUT_S)).error():
                numbers.append(int(message.value()))
            if commits:
                end = TopicPartition(TOPIC, start.partition, message.offset())
                client.commit(offsets=[end], asynchronous=False)
    return numbers


def in_partition_order(count: int) -> list[int]:
    return sorted(range(count), key=lambda number: number % len(PARTITIONS))


def java(jars: Path, *arguments: str, is_measured: bool = False) -> list[str]:
    return dependencies.java("-cp", f"{jars}/*", *arguments, is_measured=is_measured)


def recipe(source: str, target: str) -> str:
    """Return the guide's file for MirrorMaker."""
    (text,) = re.findall(r"```properties\n(.*?)```", PAGE, re.DOTALL)
    return text.replace("tidings:9092", source).replace("kafka:9092", target)


@contextmanager
def mirror_maker(properties: str, *, is_measured: bool = False) -> Iterator[subprocess.Popen]:
    with tempfile.TemporaryDirectory() as folder, Path(folder, "log").open("w+") as log:
        file = Path(folder, "mirror.properties")
        file.write_text(properties)
        command = java(
            dependencies.software_jars(),
            *MIRROR_MAKER_HEAP,
            MIRROR_MAKER,
            str(file),
            is_measured=is_measured,
        )
        with subprocess.Popen(command, stdout=log, stderr=log) as process:
            try:
                yield process
            except AssertionError as error:
                error.add_note(Path(log.name).read_text()[-3000:])
                raise
            finally:
                process.terminate()


def move(properties: str, target: str, count: int) -> None:
    """Run MirrorMaker until the group has no lag on the target, and check the records there."""
    with mirror_maker(properties):
        wait_until(lambda: len(read(target, "new") or ()) >= count, "all records are copied")
        wait_until(lambda: read(target, GROUP) == [], "the group has no lag")
    records = read(target, "new")
    assert records == in_partition_order(count), f"{len(records)} records for {count}"
    sys.stdout.write(f"{count} records arrived once and in order, and the group has no lag\n")


def create_topic(address: str) -> None:
    admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
    admin.create_topics([NewTopic(TOPIC, len(PARTITIONS), 1)])[TOPIC].result()


def run(command: str) -> str:
    program, *arguments = shlex.split(command)
    if program in TOOLS:
        start = java(
            dependencies.kafka_jars(),
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
            TOOLS[program],
        )
    else:
        start = [sys.executable, "-m", program]
    return subprocess.check_output([*start, *arguments], input="yes\n", text=True)


def migrate_back(tidings: str, kafka: str) -> None:
    page = PAGE.replace("kafka:9092", kafka).replace("tidings:9092", tidings)
    # Kafka would refuse a topic with any of these configs.
    configs = " ".join(f"--config={name}={row.default}" for name, row in OWN_CONFIGS.items())
    run(f"tidings topics alter {TOPIC} {configs} --broker {tidings}")
    for command in re.findall(r"^ *(kafka-.*)", page, re.MULTILINE):
        run(command)
    move(recipe(tidings, kafka), kafka, 420)
    ours, theirs = map(run, re.findall(r"^ *(tidings sql .*)", page, re.MULTILINE))
    assert ours == theirs, f"{ours} differs from {theirs}"


def main() -> None:
    """Migrate there and back; raise AssertionError if a record is lost or repeated."""
    with (
        brokers.kafka(is_measured=False, settings=["log.retention.ms=7776000000"]) as kafka,
        databases.postgres() as postgres,
    ):
        url = databases.postgres_url(postgres.address)
        create_topic(kafka.address)
        produce(kafka.address, range(300))
        read(kafka.address, GROUP, commits=True)
        copy = re.search(r"tidings copy --from .*", PAGE)[0]
        run(copy.replace("old:9092", kafka.address).replace("postgres://db/tidings", url))
        with serving(["--store", url, "--retention-check-interval-ms=100"]) as tidings:
            produce(tidings.address, range(300, 420))
            assert sorted(read(tidings.address, GROUP, commits=True)) == list(range(300, 420))
            migrate_back(tidings.address, kafka.address)
        produce(kafka.address, range(420, 424))
        assert sorted(read(kafka.address, GROUP)) == list(range(420, 424))


if __name__ == "__main__":
    main()
