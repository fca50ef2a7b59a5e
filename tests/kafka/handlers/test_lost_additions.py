"""Transactions survive an upgrade from a broker that did not persist their added partitions."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import batch_of
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import InTransaction
from tidings.protocol.batches.record_batch import TRANSACTIONAL
from tidings.stores.memory import MemoryOrderStore
from tidings.topics.transactions.transaction_coordinator import (
    CHECK_INTERVAL_S,
    FORGET_INTERVAL_S,
    FORGET_INTERVAL_S_MIN,
)
from tidings.types import TopicPartition


@asynccontextmanager
async def upgraded_broker(*, is_open=False, is_exclusive=True, **settings):
    """Yield a restarted broker, and the id and epoch of a producer from before the restart."""
    order = MemoryOrderStore(is_exclusive=is_exclusive)
    async with single_broker(order=order) as old:
        await old.log.create_topic("a", 3)
        producer = await old.transactions.register("id", 600_000)
        identity = producer.producer_id, producer.epoch
        if is_open:
            await old.transactions.add(
                InTransaction("id", *identity, True), [TopicPartition("a", 0)]
            )
    async with (
        single_broker(order=order, seed="new", **settings) as new,
        asyncio.TaskGroup() as tasks,
    ):
        running = tasks.create_task(new.transactions.run())
        await asyncio.sleep(CHECK_INTERVAL_S)
        yield new, identity
        running.cancel()


async def produce_twice(broker, identity, partition):
    """Send a batch and retry it a little later; return both error codes."""
    data = {
        "index": partition,
        "records": batch_of(producer=(*identity, 0), attributes=TRANSACTIONAL),
    }
    topics = [{"name": "a", "partition_data": [data]}]
    codes = []
    for _ in range(2):
        response = await call(
            broker, "produce", 9, transactional_id="id", acks=-1, timeout=5000, topic_data=topics
        )
        codes.append(response.responses[0].partition_responses[0].error_code)
        await asyncio.sleep(2 * CHECK_INTERVAL_S)
    return codes


RESTORED = [ErrorCode.not_enough_replicas, ErrorCode.none]
REJECTED = [ErrorCode.invalid_txn_state] * 2


@pytest.mark.parametrize("is_open", [False, True])
@on_virtual_time
async def test_produce_restores_partitions_only_for_the_ongoing_transaction(is_open):
    async with upgraded_broker(is_open=is_open) as (broker, identity):
        assert await produce_twice(broker, identity, 1) == RESTORED
        await broker.transactions.end("id", identity, is_commit=True, raises_epoch=False)
        assert await broker.log.known_end_offset(TopicPartition("a", 1)) == 2
        assert await produce_twice(broker, identity, 2) == REJECTED


@on_virtual_time
async def test_partitions_are_not_restored_in_a_cluster():
    async with upgraded_broker(is_exclusive=False) as (broker, identity):
        assert await produce_twice(broker, identity, 1) == REJECTED


@on_virtual_time
async def test_partitions_are_not_restored_long_after_startup():
    async with upgraded_broker() as (broker, identity):
        await asyncio.sleep(FORGET_INTERVAL_S + 2 * CHECK_INTERVAL_S)
        assert await produce_twice(broker, identity, 1) == REJECTED


@on_virtual_time
async def test_short_expiration_of_ids_does_not_shorten_the_time_for_restoring():
    async with upgraded_broker(is_open=True, transactional_id_expiration_ms=1) as (
        broker,
        identity,
    ):
        await asyncio.sleep(2 * FORGET_INTERVAL_S_MIN)
        assert await produce_twice(broker, identity, 1) == RESTORED
