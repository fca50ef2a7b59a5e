"""Dynamic broker configs control compaction and retention."""

import asyncio
from random import Random

from tests.support.kafka.single_broker import working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.standalone import new_memory
from tidings.embedded.opening import running
from tidings.engine.calls.base import eraser_of
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.types import TopicPartition

PRICES = TopicPartition("prices", 0)
WAIT_S = 400


async def append_updates(broker):
    """Append three records with one key, a second apart."""
    for _ in range(3):
        now_ms = broker.clock.now_ms()
        batch = encode_batch([RecordFields(now_ms, b"apples", b"1", ())], Compression.NONE)
        await broker.log.append(PRICES, batch, max_timestamp_ms=now_ms)
        await asyncio.sleep(1)


@on_virtual_time
async def test_cleaner_backoff_changes_at_run_time():
    configs = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
    async with working_broker(new_memory(), compaction_interval_ms=10**9) as broker:
        await broker.log.create_topic(PRICES.topic, configs=configs)

        async def compacts_updates():
            await append_updates(broker)
            slot = broker.log.state.next_slot
            await asyncio.sleep(WAIT_S)
            return broker.log.state.next_slot > slot

        assert not await compacts_updates()
        await broker.configs.change(lambda _: {"log.cleaner.backoff.ms": "60000"})
        assert await compacts_updates()
        await broker.configs.change(lambda _: {"log.cleaner.backoff.ms": None})
        assert not await compacts_updates()


@on_virtual_time
async def test_delete_delay_of_shared_stores_changes_at_run_time():
    stores = new_memory()
    async with working_broker(stores, blob_delete_delay_ms=5000) as broker:
        assert broker.log.delete_delay_s == 0
    stores.order.is_exclusive = False
    async with working_broker(stores, blob_delete_delay_ms=5000) as broker:
        assert broker.log.delete_delay_s == 5
        await broker.configs.change(lambda _: {"blob.delete.delay.ms": "0"})
        assert broker.log.delete_delay_s == 0


@on_virtual_time
async def test_library_keeps_records_of_topic_compacted_by_default():
    stores = new_memory()
    async with working_broker(stores) as broker:
        await broker.configs.change(lambda _: {"log.cleanup.policy": "compact"})
        await broker.log.create_topic(PRICES.topic, configs={"retention.ms": "1000"})
        await append_updates(broker)
    async with running(stores, broker.clock, Random(2)) as log:
        await asyncio.sleep(WAIT_S)
        assert len([record async for record in log.read(PRICES.topic)]) == 3


@on_virtual_time
async def test_library_ignores_default_retention():
    stores = new_memory()
    async with working_broker(stores) as broker:
        await broker.configs.change(lambda _: {"log.retention.ms": "60000"})
        await broker.log.create_topic(PRICES.topic)
        await append_updates(broker)
    async with running(stores, broker.clock, Random(2)) as log:
        await asyncio.sleep(WAIT_S)
        assert len([record async for record in log.read(PRICES.topic)]) == 3


@on_virtual_time
async def test_lowering_the_erasure_lag_starts_a_pass():
    async with working_broker(new_memory()) as broker:
        begun_ms, eraser = broker.clock.now_ms(), eraser_of(broker.log)
        await asyncio.sleep(100)
        assert eraser.last_pass.started_ms <= begun_ms
        await broker.configs.change(lambda _: {"erasure.max.lag.ms": "60000"})
        await asyncio.sleep(10)
        assert eraser.last_pass.started_ms >= begun_ms + 100_000
