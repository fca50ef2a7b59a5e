"""A broker with real clients on a small file system that fills up."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaException, Producer, TopicPartition

from tests.programs.chaos.broker import START_TIMEOUT_S, FolderBroker
from tests.programs.chaos.clients import WAIT_TIMEOUT_S, create_topics, open_consumer

pytestmark = [pytest.mark.extended, pytest.mark.real]

MIB = 1024 * 1024
DISK_BYTES = 32 * MIB
BALLAST_BYTES = 16 * MIB
SMALL, MEDIUM, LARGE = 200, 40_000, 200_000
"""Value sizes in bytes. Small values are stored in the journal, and large ones in blobs. Medium
ones spill into blobs if several are waiting."""

TOPIC = "full"
PARTITION = TopicPartition(TOPIC, 0)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """Mount a small file system, or skip the test if that is not possible."""
    mount_point = tmp_path / "disk"
    mount_point.mkdir()
    mount = shutil.which("mount")
    if os.geteuid() != 0 or mount is None:
        pytest.skip("mounting a tmpfs requires root")
    command = [mount, "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", str(mount_point)]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        pytest.skip(f"cannot mount a tmpfs: {result.stderr.strip()}")
    try:
        yield mount_point
    finally:
        subprocess.run(["umount", "--lazy", str(mount_point)], check=True)


@pytest.fixture
def broker(disk: Path, tmp_path: Path) -> Iterator[FolderBroker]:
    broker = FolderBroker(disk / "data", tmp_path / "broker.log")
    broker.start()
    try:
        assert broker.is_ready_within(START_TIMEOUT_S)
        create_topics(broker.address, [TOPIC], partition_count=1)
        yield broker
    finally:
        broker.kill()


def fill(path: Path, size_bytes: int | None = None) -> None:
    """Write a file of the given size, or until the disk is full."""
    block = bytes(4096)
    try:
        with path.open("wb", buffering=0) as file:
            while size_bytes is None or file.tell() < size_bytes:
                file.write(block)
    except OSError:
        assert size_bytes is None, "the disk is too small for this test"


class NonRetryingProducer:
    """A producer without retries."""

    def __init__(self, address: str) -> None:
        config = {"message.send.max.retries": 0, "message.timeout.ms": 1000 * int(WAIT_TIMEOUT_S)}
        self._producer = Producer({"bootstrap.servers": address, **config})
        self.acknowledged: list[bytes] = []
        """The acknowledged values, in order."""

    def try_produce(self, value: bytes) -> str:
        """Produce one record; return the error name, or an empty string if it was acknowledged."""
        errors: list[Any] = []
        self._producer.produce(TOPIC, value, partition=0, on_delivery=lambda e, _: errors.append(e))
        self._producer.flush(WAIT_TIMEOUT_S)
        (error,) = errors
        if error is None:
            self.acknowledged.append(value)
            return ""
        name: str = error.name()
        return name

    def produce_until_rejected(self, size_bytes: int) -> str:
        """Produce records until one is rejected; return the error name."""
        for number in range(DISK_BYTES // SMALL):
            if error := self.try_produce(b"%d " % number + bytes(size_bytes)):
                return error
        pytest.fail("the disk never became full")


def read_all(address: str, count: int) -> list[bytes | None]:
    """Return the values of the first `count` records."""
    consumer = open_consumer(address, "readers", {})
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    values: list[bytes | None] = []
    while len(values) < count and (
        records := consumer.consume(count - len(values), WAIT_TIMEOUT_S)
    ):
        assert all(record.error() is None for record in records)
        values += [record.value() for record in records]
    consumer.close()
    return values


@pytest.mark.guarantee(name="full-disk")
def test_full_disk_rejects_writes_serves_reads_and_recovers(
    disk: Path, broker: FolderBroker
) -> None:
    fill(disk / "ballast", BALLAST_BYTES)
    producer = NonRetryingProducer(broker.address)
    assert producer.produce_until_rejected(LARGE) == "KAFKA_STORAGE_ERROR"
    fill(disk / "rest")
    assert producer.produce_until_rejected(SMALL) == "KAFKA_STORAGE_ERROR"
    stored_values = list(producer.acknowledged)
    assert read_all(broker.address, len(stored_values)) == stored_values

    (disk / "ballast").unlink()
    assert producer.try_produce(b"again") == ""
    assert producer.try_produce(b"large" + bytes(LARGE)) == ""
    assert read_all(broker.address, len(stored_values) + 2) == producer.acknowledged

    broker.kill()
    assert broker.verify()[0]
    broker.start()
    assert broker.is_ready_within(START_TIMEOUT_S)
    assert read_all(broker.address, len(stored_values) + 2) == producer.acknowledged


def test_spilled_records_fill_the_disk_and_none_is_lost(disk: Path, broker: FolderBroker) -> None:
    fill(disk / "ballast", BALLAST_BYTES)
    acknowledged: dict[int, bytes] = {}
    errors: list[str] = []

    def note(error: Any, message: Any) -> None:
        if error is None:
            acknowledged[message.offset()] = message.value()
        else:
            errors.append(error.name())

    config = {"message.send.max.retries": 0, "batch.num.messages": 1, "on_delivery": note}
    producer = Producer({"bootstrap.servers": broker.address, **config})
    for number in range(DISK_BYTES // MEDIUM):
        producer.produce(TOPIC, b"%d " % number + bytes(MEDIUM), partition=0)
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    assert set(errors) == {"KAFKA_STORAGE_ERROR"}
    assert any((disk / "data" / "blobs" / "packs").iterdir())
    (disk / "ballast").unlink()
    broker.kill()
    assert broker.verify()[0]
    broker.start()
    assert broker.is_ready_within(START_TIMEOUT_S)
    assert dict(enumerate(read_all(broker.address, len(acknowledged)))) == acknowledged


@pytest.mark.guarantee(name="full-disk")
def test_broker_started_on_a_full_disk_serves_reads_and_recovers(
    disk: Path, broker: FolderBroker
) -> None:
    fill(disk / "ballast", BALLAST_BYTES)
    producer = NonRetryingProducer(broker.address)
    assert producer.try_produce(b"large" + bytes(LARGE)) == ""
    fill(disk / "rest")
    assert producer.produce_until_rejected(SMALL) == "KAFKA_STORAGE_ERROR"
    broker.kill()
    broker.start()
    assert broker.is_ready_within(START_TIMEOUT_S)
    assert read_all(broker.address, len(producer.acknowledged)) == producer.acknowledged
    assert producer.try_produce(b"still") == "KAFKA_STORAGE_ERROR"

    (disk / "ballast").unlink()
    assert producer.try_produce(b"again") == ""
    assert read_all(broker.address, len(producer.acknowledged)) == producer.acknowledged


@pytest.mark.guarantee(name="full-disk")
def test_full_disk_rejects_commits_until_space_is_freed(disk: Path, broker: FolderBroker) -> None:
    producer = NonRetryingProducer(broker.address)
    assert producer.try_produce(b"first") == ""
    consumer = open_consumer(broker.address, "group", {})
    fill(disk / "ballast")
    assert producer.produce_until_rejected(SMALL) == "KAFKA_STORAGE_ERROR"
    with pytest.raises(KafkaException):
        consumer.commit(offsets=[TopicPartition(TOPIC, 0, 1)], asynchronous=False)

    (disk / "ballast").unlink()
    consumer.commit(offsets=[TopicPartition(TOPIC, 0, 1)], asynchronous=False)
    (committed_offset,) = consumer.committed([PARTITION], WAIT_TIMEOUT_S)
    assert committed_offset.offset == 1
    consumer.close()


@pytest.mark.guarantee(name="full-disk")
def test_idempotent_producer_resumes_when_space_is_freed(disk: Path, broker: FolderBroker) -> None:
    values = [b"%d " % number + bytes(SMALL) for number in range(100)]
    errors: list[Any] = []
    producer = Producer({"bootstrap.servers": broker.address, "enable.idempotence": True})
    producer.produce(TOPIC, b"first", partition=0)
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    fill(disk / "ballast")
    filler = NonRetryingProducer(broker.address)
    assert filler.produce_until_rejected(SMALL) == "KAFKA_STORAGE_ERROR"
    for value in values:
        producer.produce(TOPIC, value, partition=0, on_delivery=lambda e, _: errors.append(e))
    assert producer.flush(1.0) == len(values), "a record was acknowledged on a full disk"

    (disk / "ballast").unlink()
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    assert errors == [None] * len(values)
    expected = [b"first", *filler.acknowledged, *values]
    assert read_all(broker.address, len(expected)) == expected
