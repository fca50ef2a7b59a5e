"""Requests that Kafka accepts must not exceed the journal's entry size limit."""

import asyncio

import pytest
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.engine.settings import Settings
from tidings.protocol.batches.record_batch import TRANSACTIONAL
from tidings.topics.transactions.transaction_coordinator import ID_EXPIRATION_MS

LONGEST_ID = "x" * 32_767


async def produce(broker, records, partitions, transactional_id=None):
    data = [{"index": index, "records": records} for index in range(partitions)]
    response = await call(
        broker,
        "produce",
        12,
        transactional_id=transactional_id,
        acks=-1,
        timeout=5000,
        topic_data=[{"name": "a", "partition_data": data}],
    )
    return [partition.error_code for partition in response.responses[0].partition_responses]


@pytest.mark.parametrize(("partitions", "value_bytes"), [(100, 10_340), (200, 9000), (300, 16_000)])
@on_virtual_time
async def test_maximum_size_request_of_many_small_batches_is_stored(partitions, value_bytes):
    async with single_broker() as broker:
        await broker.log.create_topic("a", partitions)
        records = batch_of([SampleRecord(value=bytes(value_bytes))])
        assert await produce(broker, records, partitions) == [ErrorCode.none] * partitions


@on_virtual_time
async def test_request_larger_than_the_submission_queue_is_stored():
    async with single_broker(log_settings=Settings(queued_bytes_max=100_000)) as broker:
        await broker.log.create_topic("a", 2)
        records = batch_of([SampleRecord(value=bytes(200_000))])
        assert await produce(broker, records, 2) == [ErrorCode.none] * 2


@on_virtual_time
async def test_request_with_the_longest_transactional_id_is_stored():
    async with single_broker() as broker:
        await broker.log.create_topic("a", 60)
        producer = await broker.transactions.register(LONGEST_ID, 60_000)
        stamp = producer.producer_id, producer.epoch, 0
        records = batch_of(producer=stamp, attributes=TRANSACTIONAL)
        assert await produce(broker, records, 60, LONGEST_ID) == [ErrorCode.none] * 60


@on_virtual_time
async def test_many_idle_transactional_ids_of_maximum_length_expire():
    async with single_broker(transactional_id_expiration_ms=-ID_EXPIRATION_MS) as broker:
        for number in range(40):
            await broker.transactions.register(f"{number}{LONGEST_ID[2:]}", 60_000)
        await broker.transactions.forget_idle()
        assert not broker.log.state.transactions.by_id


@pytest.mark.parametrize("count", [230, 236, 241, 255])
@on_virtual_time
async def test_large_txn_offset_commit_with_maximum_length_ids_is_stored(count):
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        await broker.log.create_topic("a", count)
        producer = await broker.transactions.register(LONGEST_ID, 60_000)
        partitions = [
            {"partition_index": index, "committed_offset": 1, "committed_metadata": "m" * 4096}
            for index in range(count)
        ]
        response = await call(
            broker,
            "txn_offset_commit",
            5,
            transactional_id=LONGEST_ID,
            group_id=LONGEST_ID,
            producer_id=producer.producer_id,
            producer_epoch=producer.epoch,
            topics=[{"name": "a", "partitions": partitions}],
        )
        codes = [partition.error_code for partition in response.topics[0].partitions]
        assert codes == [ErrorCode.none] * count
        running.cancel()
