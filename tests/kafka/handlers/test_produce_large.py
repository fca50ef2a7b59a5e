"""Produce requests that would block the event loop are validated on threads and split."""

import asyncio
from collections.abc import Callable, Sequence
from random import Random
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import call, request_frame
from tests.support.kafka.memory_transport import MemoryTransport
from tests.support.kafka.single_broker import single_broker
from tests.support.stores.scripted import GatedOrder
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.broker import Broker
from tidings.kafka.handlers import produce as produce_handler
from tidings.kafka.handlers.produce import BYTES_ON_LOOP_MAX, PARTITIONS_ON_LOOP_MAX
from tidings.kafka.server.connection import Connection
from tidings.kafka.server.connections import Connections
from tidings.protocol.batches.record_batch import Compression
from tidings.topics import append_rules
from tidings.topics.append_rules import COMPRESSED_ON_LOOP_BYTES_MAX
from tidings.types import Offset, TopicPartition

NEWS = TopicPartition("news", 0)
LARGE = batch_of([SampleRecord(value=bytes(BYTES_ON_LOOP_MAX))], attributes=Compression.ZSTD)
PART = Random(1).randbytes(COMPRESSED_ON_LOOP_BYTES_MAX // 2)
LARGE_IN_TOTAL = [batch_of([SampleRecord(value=PART)], attributes=Compression.ZSTD)] * 3


class SlowWorkers:
    """Workers that delay each job, so that later requests have a chance to overtake it."""

    def __init__(self) -> None:
        self.calls = 0

    async def run[T](self, work: Callable[[], T]) -> T:
        self.calls += 1
        await asyncio.sleep(1)
        return work()

    def close(self) -> None:
        pass


def request_body(*batches: bytes, acks: int = -1) -> dict[str, Any]:
    partitions = [{"index": index, "records": data} for index, data in enumerate(batches)]
    topic = {"name": "news", "partition_data": partitions}
    return {"acks": acks, "timeout": 5000, "topic_data": [topic]}


def produce_frame(*batches: bytes, acks: int = -1) -> bytes:
    data = request_frame("produce", 9, request_body(*batches, acks=acks))
    return len(data).to_bytes(4, "big") + data


async def stored_batches(broker: Broker, name: TopicPartition = NEWS) -> Sequence[bytes]:
    return [batch.data for batch in await broker.log.fetch(name, Offset(0), 2**30)]


@on_virtual_time
async def test_request_validated_on_a_thread_is_not_overtaken():
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        await broker.log.create_topic("news")
        workers = broker.workers = SlowWorkers()
        connections = Connections(broker.settings)
        connection = Connection(broker, tasks, connections)
        connection.connection_made(MemoryTransport(connection))
        small = [batch_of([SampleRecord(value=b"%d" % number)]) for number in range(3)]
        sent = [small[0], LARGE, small[1], small[2]]
        connection.data_received(b"".join(produce_frame(data, acks=0) for data in sent))
        connection.connection_lost(None)
        await connections.drain(60)
        assert await stored_batches(broker) == sent
        assert workers.calls == 1, "only the large batch needs a thread"


@on_virtual_time
async def test_produce_to_many_partitions_is_split_but_gets_one_response():
    count = PARTITIONS_ON_LOOP_MAX + 1
    async with single_broker() as broker:
        await broker.log.create_topic("news", count - 1)
        response = await call(broker, "produce", 9, **request_body(*[batch_of()] * count))
        (topic,) = response.responses
        assert [partition.index for partition in topic.partition_responses] == list(range(count))
        codes = [partition.error_code for partition in topic.partition_responses]
        assert codes == [ErrorCode.none] * (count - 1) + [ErrorCode.unknown_topic_or_partition]
        assert await stored_batches(broker, TopicPartition("news", count - 2)) == [batch_of()]


@on_virtual_time
async def test_large_compressed_batch_is_decompressed_once_on_a_thread(
    monkeypatch: pytest.MonkeyPatch,
):
    decompressed: list[int] = []

    def decompress(code: int, data: memoryview, size_bytes_max: int) -> memoryview:
        decompressed.append(workers.calls)
        return decompress_strictly(code, data, size_bytes_max)

    decompress_strictly = append_rules.decompress_strictly
    monkeypatch.setattr(append_rules, "decompress_strictly", decompress)
    async with single_broker() as broker:
        await broker.log.create_topic("news", len(LARGE_IN_TOTAL))
        workers = broker.workers = SlowWorkers()
        await call(broker, "produce", 9, **request_body(*LARGE_IN_TOTAL))
        assert decompressed == [workers.calls] * len(LARGE_IN_TOTAL)


@on_virtual_time
async def test_next_request_is_validated_while_a_large_one_is_appended():
    order = GatedOrder(inline_bytes_max=1000)
    async with single_broker(order=order) as broker, asyncio.TaskGroup() as tasks:
        await broker.log.create_topic("news")
        workers = broker.workers = SlowWorkers()
        connections = Connections(broker.settings)
        connection = Connection(broker, tasks, connections)
        connection.connection_made(MemoryTransport(connection))
        order.gate.clear()
        connection.data_received(produce_frame(LARGE) * 2)
        await asyncio.sleep(3)
        assert workers.calls == 2
        order.gate.set()
        # B7: on a shared store, closing now would drop the batch that has had to wait.
        await asyncio.sleep(3)
        connection.connection_lost(None)
        await connections.drain(60)
        assert await stored_batches(broker) == [LARGE, LARGE]


@on_virtual_time
async def test_decompression_limit_applies_to_the_whole_request(
    monkeypatch: pytest.MonkeyPatch,
):
    monkeypatch.setattr(produce_handler, "DECOMPRESSED_BYTES_MAX", 2 * BYTES_ON_LOOP_MAX)
    async with single_broker() as broker:
        await broker.log.create_topic("news", 3)
        response = await call(broker, "produce", 9, **request_body(LARGE, LARGE, batch_of()))
        codes = [partition.error_code for partition in response.responses[0].partition_responses]
        assert codes == [ErrorCode.none, ErrorCode.message_too_large, ErrorCode.none]


@on_virtual_time
async def test_recompression_runs_on_a_thread():
    async with single_broker() as broker:
        await broker.log.create_topic("news", configs={"compression.type": "gzip"})
        workers = broker.workers = SlowWorkers()
        response = await call(broker, "produce", 9, **request_body(batch_of()))
        assert response.responses[0].partition_responses[0].error_code is ErrorCode.none
        assert workers.calls == 1
        (data,) = await stored_batches(broker)
        assert data[22] == Compression.GZIP
