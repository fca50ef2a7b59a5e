"""Large responses are built one at a time, within the broker's memory limit."""

import asyncio

import pytest

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.errors import InvalidRequest
from tidings.kafka.server.connections import Connections
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.state.large_responses import SMALL_BYTES_MAX, LargeResponses, ResponseSize
from tidings.types import TopicPartition

BATCH = batch_of([SampleRecord()] * 3)


@on_virtual_time
async def test_only_large_responses_are_built_sequentially():
    responses = LargeResponses(10 * SMALL_BYTES_MAX)
    finished: list[str] = []

    async def build(name: str, size_bytes: int, duration_s: float) -> None:
        async with ResponseSize(responses) as size:
            await size.grow(size_bytes)
            await asyncio.sleep(duration_s)
            finished.append(name)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(build("large", SMALL_BYTES_MAX + 1, 3))
        tasks.create_task(build("another", SMALL_BYTES_MAX + 1, 1))
        tasks.create_task(build("small", SMALL_BYTES_MAX, 2))
    assert finished == ["small", "large", "another"]


@on_virtual_time
async def test_responses_count_against_memory_while_they_are_built():
    responses = LargeResponses(SMALL_BYTES_MAX)
    responses.memory = connections = Connections(BrokerSettings(memory_bytes_max=1000))
    held: list[tuple[str, int]] = []

    async def build(name: str, size_bytes: int, duration_s: float) -> None:
        async with ResponseSize(responses) as size:
            await size.grow(size_bytes)
            await asyncio.sleep(duration_s)
            held.append((name, connections.held_bytes))

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(build("fits", 1000, 3))
        tasks.create_task(build("exceeds", 10, 2))
        tasks.create_task(build("queued", 20, 0.5))
    assert held == [("exceeds", 1030), ("queued", 1020), ("fits", 1000)]
    assert connections.held_bytes == 0


@on_virtual_time
async def test_records_count_against_memory_once_they_are_read():
    async with single_broker() as broker:
        broker.large_answers.memory = connections = Connections(broker.settings)
        await broker.log.create_topic("t")
        await broker.log.append(TopicPartition("t", 0), BATCH)
        partition = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 10**6}
        topics = [{"topic": "t", "partitions": [partition]}]
        fields = {"max_wait": 1000, "min_bytes": 10**6, "max_bytes": 10**6, "topics": topics}
        async with asyncio.TaskGroup() as tasks:
            fetching = tasks.create_task(call(broker, "fetch", 12, **fields))
            await asyncio.sleep(0.5)
            assert connections.held_bytes > len(BATCH)
        assert fetching.result().responses[0].partitions[0].records
        assert connections.held_bytes == 0


@on_virtual_time
async def test_response_larger_than_the_memory_limit_is_rejected():
    async with single_broker(memory_bytes_max=100_000) as broker:
        for number in range(50):
            await broker.log.create_topic(f"t{number}")
        resources = [{"resource_type": 2, "resource_name": f"t{number}"} for number in range(50)]
        flags = {"include_synonyms": True, "include_documentation": True}
        with pytest.raises(InvalidRequest, match="exceed 100000 bytes"):
            await call(broker, "describe_configs", 4, resources=resources, **flags)
        assert not broker.large_answers.turn.locked()
        response = await call(broker, "describe_configs", 4, resources=resources[:3], **flags)
        assert len(response.results) == 3
