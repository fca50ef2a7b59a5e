"""Consumers of many partitions, on a local store that is read without a cache."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import PEER, read_response, request_frame, response_bytes
from tests.support.kafka.fetch_orders import like_java, like_librdkafka, unchanged
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.standalone import FOLDER_ENGINE
from tidings.engine.log import NewBatch
from tidings.engine.read.local.streams import PAUSED_S
from tidings.engine.read.streams import KEPT_S, PARTITION_STREAMS_MAX
from tidings.engine.settings import KIB, MIB
from tidings.kafka.handlers import fetch_planning
from tidings.kafka.server.request_handler import Peer
from tidings.protocol.batches.fetched import end_of
from tidings.protocol.batches.record_batch import stamped
from tidings.stores.memory import MemoryBlobStore
from tidings.types import TopicPartition

PARTITIONS, OFFSETS = 16, 40
READ_S = 0.001
BATCHES = [batch_of([SampleRecord(value=bytes([n]) * 30_000)]) for n in range(PARTITIONS + OFFSETS)]


class Disk(MemoryBlobStore):
    """Reads scattered ranges like the blob files, and counts the bytes."""

    read_bytes = 0

    async def get_ranges(self, spans):
        await asyncio.sleep(READ_S)
        parts = [await self.get_range(*span) for span in spans]
        self.read_bytes += sum(size_bytes for _, _, size_bytes in spans)
        return None if None in parts else bytearray().join(parts)


@asynccontextmanager
async def broker_with_backlog(memory_bytes=4 * MIB):
    settings = replace(FOLDER_ENGINE, fresh_blob_bytes=0, blob_cache_bytes=memory_bytes)
    async with single_broker(blobs=(disk := Disk()), log_settings=settings) as broker:
        await broker.log.create_topic("a", PARTITIONS)
        for offset in range(OFFSETS):
            await broker.log.append_all(
                [NewBatch(TopicPartition("a", n), BATCHES[n + offset]) for n in range(PARTITIONS)]
            )
        yield broker, disk


class Consumer:
    """Has its own connection, and checks every byte that it receives."""

    def __init__(self, broker, offset=0, max_bytes=1800 * KIB, next_order=like_java):
        self.broker, self.max_bytes = broker, max_bytes
        self.order, self.next_order = [*range(PARTITIONS)], next_order
        self.peer = Peer(PEER.client, PEER.listener)
        self.offsets = [offset] * PARTITIONS
        self.size_bytes = 0
        self.failed = set()

    async def fetch(self):
        """Return the partitions that had records."""
        partitions = [
            {"partition": n, "fetch_offset": self.offsets[n], "partition_max_bytes": 512 * KIB}
            for n in self.order
        ]
        topics = [
            {"topic_id": self.broker.log.state.topics["a"].topic_id, "partitions": partitions}
        ]
        values = {"topics": topics, "max_bytes": self.max_bytes, "session_epoch": -1}
        data = await response_bytes(self.broker, request_frame("fetch", 16, values), self.peer)
        served = []
        for result in read_response("fetch", 16, data).responses[0].partitions:
            number = result.partition_index
            if result.error_code:
                self.failed.add(number)
            if result.records:
                offsets = range(self.offsets[number], end_of(result.records))
                parts = [part for n in offsets for part in stamped(BATCHES[number + n], n)]
                assert result.records == b"".join(parts)
                self.offsets[number] = offsets.stop
                self.size_bytes += len(result.records)
                served.append(number)
        self.order = self.next_order(self.order, served)
        return served

    async def replay(self, pause_s=0.1):
        streams = self.broker.log._reader.streams
        while await self.fetch():
            await asyncio.sleep(pause_s)
            assert streams.size_bytes <= streams.size_bytes_max


@pytest.mark.parametrize(
    ("offsets", "pause_s", "memory_bytes"),
    [([0], 0.1, 4 * MIB), ([0], 0, 4 * MIB), ([0], 0.1, MIB), ([0, 0, 5, 25], 0.002, 4 * MIB)],
    ids=["slow consumer", "fast consumer", "little memory", "four groups"],
)
@on_virtual_time
async def test_replay_reads_each_byte_about_once(offsets, pause_s, memory_bytes):
    async with broker_with_backlog(memory_bytes) as (broker, disk):
        consumers = [Consumer(broker, offset) for offset in offsets]
        async with asyncio.TaskGroup() as tasks:
            for consumer in consumers:
                tasks.create_task(consumer.replay(pause_s))
        assert all(consumer.offsets == [OFFSETS] * PARTITIONS for consumer in consumers)
        assert 0 < disk.read_bytes <= 1.1 * sum(consumer.size_bytes for consumer in consumers)
        assert broker.log._reader.blob_cache.size_bytes == 0


@pytest.mark.parametrize("next_order", [like_librdkafka, unchanged])
@on_virtual_time
async def test_replay_in_an_unexpected_order_reads_each_byte_about_once(next_order):
    async with broker_with_backlog() as (broker, disk):
        await (consumer := Consumer(broker, next_order=next_order)).replay()
        assert consumer.offsets == [OFFSETS] * PARTITIONS
        assert disk.read_bytes <= 1.1 * consumer.size_bytes


@on_virtual_time
async def test_large_response_ends_early_and_the_next_is_read_in_advance(monkeypatch):
    monkeypatch.setattr(fetch_planning, "RESPONSE_BYTES", MIB)
    async with broker_with_backlog() as (broker, disk):
        consumer = Consumer(broker, max_bytes=50 * MIB, next_order=unchanged)
        assert await consumer.fetch() == [0, 1, 2]
        await asyncio.sleep(0.1)
        read_bytes = disk.read_bytes
        assert await consumer.fetch() == [3, 4, 5]
        assert disk.read_bytes == read_bytes == consumer.size_bytes


@on_virtual_time
async def test_second_replay_frees_its_batches_where_the_first_one_has_stopped(monkeypatch):
    # The fast path lets the last batches of a backlog expire instead.
    monkeypatch.setattr("tidings.kafka.handlers.fetch_fast_path.begin", lambda *_: None)
    async with broker_with_backlog() as (broker, _):
        for _ in range(2):
            await Consumer(broker).replay()
            assert broker.log._reader.streams.size_bytes == 0


@on_virtual_time
async def test_prefetched_batches_of_a_stopped_consumer_expire():
    async with broker_with_backlog() as (broker, _):
        await Consumer(broker).fetch()
        await asyncio.sleep(1)
        assert broker.log._reader.streams.size_bytes > MIB
        await asyncio.sleep(KEPT_S + 1)
        assert broker.log._reader.streams.size_bytes == 0


@pytest.mark.parametrize("memory_bytes", [2 * MIB, 64 * MIB], ids=["memory", "streams"])
@on_virtual_time
async def test_stopped_consumers_give_way_to_an_active_one(memory_bytes):
    async with broker_with_backlog(memory_bytes) as (broker, _):
        name = TopicPartition("a", 0)

        async def is_prefetched(offset):
            broker.log._reader.prefetch(name, offset, 512 * KIB)
            await asyncio.sleep(0.01)
            return broker.log._parts.cursors.held(name, offset, 512 * KIB) is not None

        for offset in range(PARTITION_STREAMS_MAX, 0, -1):
            await is_prefetched(offset)
        assert not await is_prefetched(0)
        await asyncio.sleep(PAUSED_S)
        assert await is_prefetched(0)


@pytest.mark.parametrize("is_missing", [False, True])
@on_virtual_time
async def test_replay_reports_a_lost_batch_after_all_batches_before_it(is_missing):
    async with broker_with_backlog() as (broker, disk):
        where = broker.log.state.partitions[TopicPartition("a", 5)].entries[20].where
        blob = bytearray(disk._blobs.pop(where.name))
        if not is_missing:
            blob[where.position + 100] ^= 1
            disk._blobs[where.name] = bytes(blob)
        await (consumer := Consumer(broker)).replay()
        lost = set(range(PARTITIONS)) if is_missing else {5}
        assert consumer.failed == lost
        assert consumer.offsets == [20 if n in lost else OFFSETS for n in range(PARTITIONS)]


@on_virtual_time
async def test_reader_that_does_not_join_gets_each_batch_as_bytes():
    async with broker_with_backlog() as (broker, _):
        for size_bytes, count in (0, 1), (2 * MIB, OFFSETS):
            batches = await broker.log.fetch(TopicPartition("a", 0), 0, size_bytes)
            assert [batch.data for batch in batches] == BATCHES[:count]
            assert {type(batch.data) for batch in batches} == {bytes}


@on_virtual_time
async def test_response_from_a_slow_disk_leaves_partitions_for_the_next_one(monkeypatch):
    async with broker_with_backlog() as (broker, _):
        monkeypatch.setitem(globals(), "READ_S", fetch_planning.READING_S_MAX)
        consumer = Consumer(broker, max_bytes=50 * MIB, next_order=unchanged)
        first, second = await consumer.fetch(), await consumer.fetch()
        assert 0 < len(first) < PARTITIONS
        assert set(second) - set(first)
        await consumer.replay()
        assert consumer.offsets == [OFFSETS] * PARTITIONS
