"""Requests that read many partitions from a slow store finish before their client times out."""

import asyncio
import uuid

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.groups.test_sharing import configure
from tests.kafka.handlers.test_fetch_slow_store import FRESH, OLD, cold_broker
from tests.support.kafka.broker_in_memory import call
from tests.support.virtual_time import on_virtual_time
from tidings.client.connection import TIMEOUT_S
from tidings.engine.read.cursor import CONCURRENT_SEARCHES_MAX
from tidings.kafka.handlers import list_offsets
from tidings.types import TopicPartition

LATENCY_S = 1.5
"""With this latency, reading the partitions one after another takes longer than `TIMEOUT_S`."""

COLD = range(FRESH.partition)


async def look_up(broker, timestamps_by_topic):
    """Return the error code and the offset for each pair of partition and timestamp."""
    topics = [
        {"name": name, "partitions": [{"partition_index": n, "timestamp": at} for n, at in pairs]}
        for name, pairs in timestamps_by_topic.items()
    ]
    fields = {"replica_id": -1, "isolation_level": 0, "topics": topics, "timeout": 1000}
    async with asyncio.timeout(TIMEOUT_S):
        response = await call(broker, "list_offsets", 11, **fields)
    return [(row.error_code, row.offset) for topic in response.topics for row in topic.partitions]


@pytest.mark.parametrize("timestamp", [0, list_offsets.MAX_TIMESTAMP])
@on_virtual_time
async def test_list_offsets_searches_all_partitions(timestamp):
    async with cold_broker(LATENCY_S) as (broker, _):
        results = await look_up(broker, {"t": [(number, timestamp) for number in COLD]})
        assert results == [(ErrorCode.none, 0)] * len(COLD)


@on_virtual_time
async def test_list_offsets_limits_its_concurrent_searches_across_topics():
    async with cold_broker(0) as (broker, blobs), asyncio.TaskGroup() as tasks:
        topics = [f"topic-{number}" for number in range(3 * CONCURRENT_SEARCHES_MAX)]
        for topic in topics:
            await broker.log.append(TopicPartition(topic, 0), OLD, create_topic=True)
        blobs.latency_s = LATENCY_S
        results = tasks.create_task(look_up(broker, {topic: [(0, 0)] for topic in topics}))
        await asyncio.sleep(LATENCY_S / 2)
        assert blobs.get_count == CONCURRENT_SEARCHES_MAX
        assert await results == [(ErrorCode.none, 0)] * len(topics)


@on_virtual_time
async def test_list_offsets_keeps_the_order_and_the_errors_of_its_partitions():
    async with cold_broker(LATENCY_S) as (broker, _):
        pairs = [(3, 0), (2, list_offsets.LATEST), (1, 0), (1, 0), (FRESH.partition, 0)]
        assert await look_up(broker, {"t": pairs, "unknown": [(3, 0)]}) == [
            (ErrorCode.none, 0),
            (ErrorCode.none, 1),
            (ErrorCode.invalid_request, -1),
            (ErrorCode.invalid_request, -1),
            (ErrorCode.none, -1),
            (ErrorCode.unknown_topic_or_partition, -1),
        ]


@on_virtual_time
async def test_share_fetches_deliver_each_record_once():
    async with cold_broker(LATENCY_S) as (broker, _), asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        await configure(broker, auto_offset_reset="earliest", record_lock_duration_ms="60000")
        partitions = [{"partition_index": number, "acknowledgement_batches": []} for number in COLD]
        topic_id = uuid.UUID(bytes=broker.log.state.topics["t"].topic_id)
        delivered = []
        for epoch in range(len(COLD)):
            async with asyncio.timeout(TIMEOUT_S):
                response = await call(
                    broker,
                    "share_fetch",
                    2,
                    group_id="q",
                    member_id="m",
                    share_session_epoch=epoch,
                    topics=[{"topic_id": topic_id, "partitions": partitions}],
                    forgotten_topics_data=[],
                    max_wait=0,
                    min_bytes=1,
                    max_records=500,
                    batch_size=500,
                )
            for topic in response.responses:
                delivered += [row.partition_index for row in topic.partitions if row.records]
        assert sorted(delivered) == list(COLD)
        running.cancel()
