"""Measures a compacted topic with many updates of few keys: disk use, restart and full read.

    python benchmarks/compaction.py --updates 10000000 --broker tidings kafka

Each update has an 8-byte key and a 100-byte value. `plain` is Tidings with an uncompacted topic, as
a baseline. A broker is measured once the size of its folder is stable, and `CPU` is its total CPU
time until then. `restart` is the time from process start to the first response, and `read` is the
time to consume the whole topic.
"""

import argparse
import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

sys.path.insert(0, str(Path(__file__).parents[1]))
sys.path.append(str(Path(__file__).parent / "broker"))

import processes

from tests.support.servers import brokers

TOPIC = "state"
SEGMENT_BYTES = 16 * 1024 * 1024
"""Kafka compacts only closed segments, whose default size is 1 GiB."""

STABLE_S = 40.0
"""Both brokers check for compaction work every 15 seconds."""

WAIT_TIMEOUT_S = 300.0
PARTITION_EOF = KafkaError._PARTITION_EOF  # noqa: SLF001 -- no public name
MB = 1e6

Start = Callable[[Path], AbstractContextManager[brokers.Broker]]


def start_tidings(folder: Path) -> AbstractContextManager[brokers.Broker]:
    """Run Tidings on a folder."""
    return brokers.tidings("--data", str(folder / "data"))


def start_kafka(folder: Path) -> AbstractContextManager[brokers.Broker]:
    """Run Apache Kafka on a folder."""
    return brokers.kafka(data_folder=folder)


BROKERS: dict[str, tuple[Start, str]] = {
    "tidings": (start_tidings, "compact"),
    "plain": (start_tidings, "delete"),
    "kafka": (start_kafka, "compact"),
}


def size_mb(folder: Path) -> float:
    """Return the disk usage of a folder."""
    blocks = 0
    for path in folder.rglob("*"):
        try:
            blocks += path.stat().st_blocks
        except FileNotFoundError:
            continue
    return blocks * 512 / MB


def produce(address: str, updates: int, keys: int, policy: str) -> float:
    """Write all updates; return the seconds it took."""
    configs = {"cleanup.policy": policy, "segment.bytes": str(SEGMENT_BYTES)}
    admin = AdminClient({"bootstrap.servers": address})
    created = admin.create_topics([NewTopic(TOPIC, 1, 1, config=configs)])
    created[TOPIC].result(WAIT_TIMEOUT_S)
    producer = Producer({"bootstrap.servers": address, "linger.ms": 5})
    rng = Random(1)
    values = [rng.randbytes(100) for _ in range(997)]
    encoded_keys = [b"%08d" % key for key in range(keys)]
    started = time.perf_counter()
    for number in range(updates):
        while True:
            try:
                producer.produce(TOPIC, values[number % 997], encoded_keys[number * 7919 % keys])
                break
            except BufferError:
                producer.poll(0.01)
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    return time.perf_counter() - started


def settled_mb(folder: Path) -> float:
    """Wait until the size of a folder is stable, and return it."""
    size, stable_since = size_mb(folder), time.perf_counter()
    while time.perf_counter() - stable_since < STABLE_S:
        time.sleep(1)
        current = size_mb(folder)
        if abs(current - size) > 0.01 * size:
            size, stable_since = current, time.perf_counter()
    return size_mb(folder)


def read(address: str) -> tuple[float, int]:
    """Read the topic from its beginning; return the seconds and the number of records."""
    config = {"bootstrap.servers": address, "group.id": "g", "enable.partition.eof": True}
    started = time.perf_counter()
    consumer = Consumer(config)
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    count = 0
    while (message := consumer.poll(WAIT_TIMEOUT_S)) is not None:
        if message.error() is not None:
            break
        count += 1
    assert message is not None, "the consumer did not reach the end of the partition"
    assert message.error().code() == PARTITION_EOF, message.error()
    elapsed_s = time.perf_counter() - started
    consumer.close()
    return elapsed_s, count


def measure(name: str, updates: int, keys: int, folder: Path) -> None:
    """Print the figures of one broker."""
    start, policy = BROKERS[name]
    with start(folder) as broker:
        elapsed_s = produce(broker.address, updates, keys, policy)
        print(f"{name:8} produced {updates / elapsed_s:,.0f} records/s,", flush=True, end=" ")
        disk_mb = settled_mb(folder)
        cpu_s = processes.cpu_s(broker.process.pid)
    with start(folder) as broker:
        AdminClient({"bootstrap.servers": broker.address}).list_topics(TOPIC, WAIT_TIMEOUT_S)
        restart_s = time.perf_counter() - broker.started_s
        read_s, count = read(broker.address)
    print(f"CPU {cpu_s:.1f} s, disk {disk_mb:.1f} MB, restart {restart_s:.2f} s,", end=" ")
    print(f"read {count:,} in {read_s:.2f} s", flush=True)


def main() -> None:
    """Measure the selected brokers in turn."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--updates", type=int, default=1_000_000)
    parser.add_argument("--keys", type=int, default=1_000)
    parser.add_argument("--broker", nargs="+", choices=BROKERS, default=list(BROKERS))
    options = parser.parse_args()
    for name in options.broker:
        with TemporaryDirectory(prefix="tidings-compaction-") as folder:
            measure(name, options.updates, options.keys, Path(folder))


if __name__ == "__main__":
    main()
