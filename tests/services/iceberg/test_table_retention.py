"""Retention and compaction wait until records have been written to the topic's table."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

import msgspec
import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.core.table_documents import TableDocument, table_name
from tidings.deployment.standalone import Stores, new_memory
from tidings.kafka import table_retention
from tidings.kafka.broker import Broker
from tidings.kafka.cluster.membership import alone
from tidings.kafka.serve import working
from tidings.kafka.server.runtime import Runtime
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.batches.record_batch import Compression, read_header
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.testing.clock import SimClock
from tidings.types import Offset, TopicPartition

PARTITION = TopicPartition("orders", 0)

SETTINGS = BrokerSettings(retention_check_interval_ms=1_000, compaction_interval_ms=1_000)

GRACE_S = 60.0


@asynccontextmanager
async def running_broker(stores: Stores, seed: int) -> AsyncIterator[Broker]:
    clock = SimClock(asyncio.get_running_loop().time)
    membership = await alone(SETTINGS, [])
    async with working(stores, membership, Runtime(clock=clock, rng=Random(seed))) as broker:
        await broker.log.wait_until_recovered()
        yield broker


async def append_expired(broker: Broker) -> None:
    """Append a record that has already expired."""
    batch = encode_batch([RecordFields(0, None, b"x", ())], Compression.NONE)
    await broker.log.append(PARTITION, batch, max_timestamp_ms=0)


def log_start_offset(broker: Broker) -> int:
    return broker.log.state.log_start_offset(PARTITION)


@on_virtual_time
async def test_retention_waits_for_table_during_grace_period(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(table_retention, "PROTECTION_S_MAX", GRACE_S)
    stores = new_memory()
    configs = {"table.enable": "true", "retention.ms": "1000"}
    async with running_broker(stores, 1) as broker:
        await broker.log.create_topic(PARTITION.topic, configs=configs)
        await append_expired(broker)
    async with running_broker(stores, 2) as broker:
        await asyncio.sleep(GRACE_S / 2)
        assert log_start_offset(broker) == 0
        await asyncio.sleep(GRACE_S)
        assert log_start_offset(broker) == 1
        # After a long idle period, the next record gets the full grace period.
        topic_id = broker.log.state.topics[PARTITION.topic].topic_id
        table = msgspec.msgpack.encode(TableDocument(topic_id, "", [1]))
        await broker.log.save_documents({table_name(PARTITION.topic): table})
        await asyncio.sleep(2 * GRACE_S)
        await append_expired(broker)
        await asyncio.sleep(GRACE_S / 2)
        assert log_start_offset(broker) == 1


@on_virtual_time
async def test_compaction_keeps_records_not_yet_in_table() -> None:
    stores = new_memory()
    configs = {
        "cleanup.policy": "compact",
        "segment.ms": "1",
        "min.cleanable.dirty.ratio": "0.01",
    }
    async with running_broker(stores, 1) as broker:
        log = broker.log
        await log.create_topic(PARTITION.topic, configs={**configs, "table.enable": "true"})
        await log.create_topic("other", configs=configs)
        for name in [PARTITION, TopicPartition("other", 0)] * 3:
            record_batch = encode_batch([RecordFields(0, b"key", b"x", ())], Compression.NONE)
            await log.append(name, record_batch)

        async def remaining_offsets(name: TopicPartition) -> list[int]:
            await asyncio.sleep(GRACE_S)
            batches = await log.fetch(name, Offset(0), 1_000_000)
            return [batch.base_offset for batch in batches if read_header(batch.data).record_count]

        assert await remaining_offsets(TopicPartition("other", 0)) == [2]
        assert await remaining_offsets(PARTITION) == [0, 1, 2]
        topic_id = log.state.topics[PARTITION.topic].topic_id
        table = msgspec.msgpack.encode(TableDocument(topic_id, "", [3]))
        await log.save_documents({table_name(PARTITION.topic): table})
        assert await remaining_offsets(PARTITION) == [2]
