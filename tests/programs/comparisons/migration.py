"""Follows docs/guides/migrating.md from Apache Kafka to Tidings and back. Part of `make clients`.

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
from tests.support.servers import brokers, dependencies

PAGE = (ROOT / "docs" / "guides" / "migrating.md").read_text()
TOPIC, GROUP, PARTITIONS = "orders", "billing", (0, 1)
MIRROR_MAKER = "org.apache.kafka.connect.mirror.MirrorMaker"
TOPIC_COMMAND = "org.apache.kafka.tools.TopicCommand"
DIRECTION_LINES = 5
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
    """Append numbers, most in a transaction, whose markers make the clusters' offsets differ."""
    producer = Producer({"bootstrap.servers": address, "transactional.id": "shop", "log_level": 0})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    for number in numbers[: -len(PARTITIONS)]:
        producer.produce(TOPIC, b"%d" % number, partition=number % len(PARTITIONS))
    producer.commit_transaction(TIMEOUT_S)
    plain = Producer({"bootstrap.servers": address, "log_level": 0})
    for number in numbers[-len(PARTITIONS) :]:
        plain.produce(TOPIC, b"%d" % number, partition=number % len(PARTITIONS))
    assert plain.flush(TIMEOUT_S) == 0


def read(address: str, group: str, *, commits: bool = False) -> list[int] | None:
    """Return what a group has yet to read, partition by partition; None if the topic is missing."""
    numbers = []
    with consumer(address, group) as client:
        if TOPIC not in client.list_topics(timeout=TIMEOUT_S).topics:
            return None
        partitions = [TopicPartition(TOPIC, index) for index in PARTITIONS]
        for start in client.committed(partitions, TIMEOUT_S):
            client.assign([TopicPartition(TOPIC, start.partition, max(start.offset, 0))])
            while not (message := client.poll(TIMEOUT_S)).error():
                numbers.append(int(message.value()))
            if commits:
                end = TopicPartition(TOPIC, start.partition, message.offset())
                client.commit(offsets=[end], asynchronous=False)
    return numbers


def in_partition_order(count: int) -> list[int]:
    return sorted(range(count), key=lambda number: number % len(PARTITIONS))


def java(jars: Path, *arguments: str) -> list[str]:
    return dependencies.java("-cp", f"{jars}/*", *arguments)


@contextmanager
def mirror_maker(properties: str) -> Iterator[None]:
    with tempfile.TemporaryDirectory() as folder, Path(folder, "log").open("w+") as log:
        file = Path(folder, "mirror.properties")
        file.write_text(properties)
        command = java(dependencies.software_jars(), MIRROR_MAKER, str(file))
        with subprocess.Popen(command, stdout=log, stderr=log) as process:
            try:
                yield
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


def main() -> None:
    """Migrate there and back; raise AssertionError if a record is lost or repeated."""
    with brokers.kafka(is_measured=False) as kafka, brokers.tidings() as tidings:
        page = PAGE.replace("kafka:9092", kafka.address).replace("tidings:9092", tidings.address)
        forward, back = re.findall(r"```properties\n(.*?)```", page, re.DOTALL)
        (deletion,) = re.findall(r"```sh\s+kafka-topics.sh (.*?)```", page, re.DOTALL)
        create_topic(kafka.address)
        produce(kafka.address, range(300))
        read(kafka.address, GROUP, commits=True)
        move(forward, tidings.address, 300)

        produce(tidings.address, range(300, 420))
        assert sorted(read(tidings.address, GROUP, commits=True)) == list(range(300, 420))
        # Kafka would refuse a topic with this config.
        alter = [
            "topics",
            "alter",
            TOPIC,
            "--config=table.interval=5m",
            "--broker",
            tidings.address,
        ]
        subprocess.run([sys.executable, "-m", "tidings", *alter], check=True)

        tool = java(dependencies.kafka_jars(), TOPIC_COMMAND, *shlex.split(deletion))
        subprocess.run(tool, check=True, capture_output=True)
        shared = forward.splitlines(keepends=True)[DIRECTION_LINES:]
        move("".join([back, *shared]), kafka.address, 420)
        produce(kafka.address, range(420, 424))
        assert sorted(read(kafka.address, GROUP)) == list(range(420, 424))


if __name__ == "__main__":
    main()
