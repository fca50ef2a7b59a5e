"""The clients that use a cluster while it is copied, and read both sides afterwards."""

import subprocess
import threading
import zlib
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path
from random import Random

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from tests.support.cluster.real_cluster import with_retries
from tests.support.servers import dependencies

TIMEOUT_S = 300
PARTITIONS = 3


def producer(address: str, **settings) -> Producer:
    named = {name.replace("_", "."): value for name, value in settings.items()}
    common = {"bootstrap.servers": address, "log_level": 0, "message.max.bytes": 10**7}
    return Producer({**common, "enable.idempotence": True, **named})


def consumer(address: str, group: str, isolation: str = "read_committed") -> closing[Consumer]:
    settings = {"bootstrap.servers": address, "group.id": group, "isolation.level": isolation}
    checks = {"enable.partition.eof": True, "check.crcs": True, "auto.offset.reset": "error"}
    return closing(Consumer({**settings, **checks, "enable.auto.commit": False, "log_level": 0}))


def bounds_of(client: Consumer, topic: str) -> list[tuple[int, int]]:
    """Return the start and end offsets of each partition, waiting for leaders that are starting."""

    def ask() -> list[tuple[int, int]]:
        numbers = sorted(client.list_topics(topic, TIMEOUT_S).topics[topic].partitions)
        return [client.get_watermark_offsets(TopicPartition(topic, n), TIMEOUT_S) for n in numbers]

    return with_retries(ask)


def read(address: str, topic: str, isolation: str = "read_committed") -> tuple[list, list]:
    """Return a topic's start and end offsets, and its records. Long values become checksums."""
    with consumer(address, "reader", isolation) as client:
        bounds = bounds_of(client, topic)
        numbers = range(len(bounds))
        client.assign([TopicPartition(topic, n, bounds[n][0]) for n in numbers])
        records, unfinished = [], set(numbers)
        while unfinished:
            message = client.poll(TIMEOUT_S)
            if error := message.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                unfinished.discard(message.partition())
                continue
            value = zlib.crc32(message.value()) if len(message) > 100 else message.value()
            position = message.partition(), message.offset()
            records.append((position, message.key(), value, message.timestamp(), message.headers()))
    return bounds, sorted(records)


def latest(records: list) -> dict:
    """Return the last record of each key that is not deleted."""
    by_key = {record[1]: record for record in records}
    return {key: record for key, record in by_key.items() if record[2] is not None}


def has_counted(address: str) -> bool:
    """Whether the Streams application has counted every order exactly once."""
    expected = Counter(key for _, key, *_ in read(address, "orders")[1])
    return {
        key: int.from_bytes(value) for _, key, value, *_ in read(address, "counts")[1]
    } == expected


@contextmanager
def streams(address: str, state: Path) -> Iterator[None]:
    jars = dependencies.software_jars()
    classes = dependencies.java_classes(Path(__file__).with_name("Counts.java"), jars)
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
    command = dependencies.java(quiet, "-cp", f"{classes}:{jars}/*", "Counts", address, str(state))
    with subprocess.Popen(command, stdin=subprocess.PIPE):
        yield


@contextmanager
def load(address: str) -> Iterator[None]:
    """Write overlapping transactions, updates, tombstones and large records."""
    stop = threading.Event()

    def write(codec: str) -> None:
        rng = Random(codec)
        plain = producer(address, compression_type=codec)
        client = producer(address, compression_type=codec, transactional_id=codec)
        client.init_transactions(TIMEOUT_S)
        for step in count():
            client.begin_transaction()
            for _ in range(40):
                key = b"%d" % rng.randrange(300)
                client.produce("orders", rng.randbytes(200), key, headers={"codec": codec})
                client.produce("prices", rng.choice([None, b"%d" % step, key * 20]), key)
            plain.produce("appended", b"%d" % step)
            if step % 40 == 0:
                plain.produce("large", rng.randbytes(3_000_000))
                plain.produce("appended", bytes(2_000_000))
            try:
                client.flush(TIMEOUT_S)
                (client.abort_transaction if rng.random() < 0.3 else client.commit_transaction)()
            except KafkaException as error:
                if not error.args[0].txn_requires_abort():
                    raise
                client.abort_transaction()
            if stop.wait(0.3):
                assert plain.flush(TIMEOUT_S) == 0
                return

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, codec) for codec in ("gzip", "snappy", "lz4", "zstd")]
        try:
            yield
        finally:
            stop.set()
        for writer in writers:
            writer.result()
