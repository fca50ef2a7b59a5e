"""A data folder at format level 6 opens without loss and upgrades to the newest level.

Commit ad41976 wrote `level_6.tar.xz` with librdkafka clients. It contains 500 records from an
idempotent producer, a compacted topic, a committed, an aborted and an open transaction, a group of
each protocol, and a deleted topic.
"""

import asyncio
import tarfile
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, ShareConsumer

import tidings
from tidings.core.levels import NEWEST_LEVEL
from tidings.testing import broker

ARCHIVE = Path(__file__).with_name("level_6.tar.xz")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    with tarfile.open(ARCHIVE) as archive:
        archive.extractall(tmp_path)
    return tmp_path / "folder"


def test_level_6_folder_is_complete_and_writable(folder: Path) -> None:
    async def read() -> tuple[object, ...]:
        async with tidings.open(folder) as log:
            by_topic = {
                topic: [(record.partition, record.value) async for record in log.read(topic)]
                for topic in ("news", "latest", "ledger")
            }
            ids = await log.transactional_ids()
            groups = [await log.committed(group, "news") for group in ("classic", "consumer")]
            return {topic: sorted(rows) for topic, rows in by_topic.items()}, list(ids), groups

    async def write() -> None:
        async with tidings.open(folder) as log:
            await log.create_topic("new")
            assert log._log.state.level == NEWEST_LEVEL

    records, ids, groups = expected = asyncio.run(read())
    assert records["news"] == sorted((number % 2, b"%d" % number) for number in range(500))
    assert {value for _, value in records["latest"]} >= {b"295", b"296", b"297", b"298", b"299"}
    assert records["ledger"] == [(0, b"commit")]
    assert (ids, groups) == (["books"], [{0: 100, 1: 7}, {0: 100, 1: 7}])
    asyncio.run(write())
    assert asyncio.run(read()) == expected


@pytest.mark.real
def test_clients_resume_on_level_6_folder(folder: Path) -> None:
    with broker(data=folder) as kafka:
        config = {"bootstrap.servers": kafka.bootstrap_servers}
        producer = Producer({**config, "transactional.id": "books"})
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce("ledger", b"next")
        producer.commit_transaction()
        assert [record.value for record in kafka.records("ledger")] == [b"commit", b"next"]
        consumer = Consumer({**config, "group.id": "consumer", "group.protocol": "consumer"})
        consumer.subscribe(["news"])
        first = consumer.poll(60)
        assert first.offset() == {0: 100, 1: 7}[first.partition()]
        consumer.close()
        kafka.append("news", [b"new"])
        share_consumer = ShareConsumer({**config, "group.id": "queue"})
        share_consumer.subscribe(["news"])
        received: list[bytes] = []
        while b"new" not in received:
            received += [record.value() for record in share_consumer.poll(1) or []]
        share_consumer.close()
