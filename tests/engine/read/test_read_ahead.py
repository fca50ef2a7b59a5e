"""Read-ahead hides blob store latency from consumers that catch up. Times are virtual."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.engine.distant_blobs import DistantBlobs
from tests.support.engine.replay import consume
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.engine.log import NewBatch
from tidings.engine.settings import KIB, MIB, Settings
from tidings.errors import Corrupt, Unavailable
from tidings.kafka.broker import Broker
from tidings.protocol.batches.record_batch import HEADER_BYTES
from tidings.stores.memory import MemoryOrderStore
from tidings.types import Offset, TopicPartition

GET_LATENCY_S = 0.1
BATCH_COUNT = 400
FIRST_PARTITION = TopicPartition("t", 0)


def batch(number):
    return batch_of([SampleRecord(value=b"%d" % number + bytes(10 * KIB))])


def now_s():
    return asyncio.get_running_loop().time()


@asynccontextmanager
async def backlog(blobs, partition_count=1, cache_bytes=4 * MIB) -> AsyncIterator[Broker]:
    """Run a broker whose records are only in the blob store."""
    settings = Settings(
        read_ahead_share=0.75,
        has_remote_blobs=True,
        blob_cache_bytes=cache_bytes,
        fresh_blob_bytes=0,
        submission_blob_bytes_max=100 * KIB,
    )
    order = MemoryOrderStore(inline_bytes_max=100)
    async with single_broker(order=order, blobs=blobs, log_settings=settings) as broker:
        await broker.log.create_topic("t", partition_count)
        names = [TopicPartition("t", number % partition_count) for number in range(BATCH_COUNT)]
        for results in [
            broker.log.append_soon([NewBatch(name, batch(number))])
            for number, name in enumerate(names)
        ]:
            await results
        yield broker


async def read(broker, start=0, end=BATCH_COUNT, *, pause_s=0.0):
    """Read the first partition, two batches per fetch."""
    data = []
    while start + len(data) < end:
        batches = await broker.log.fetch(FIRST_PARTITION, Offset(start + len(data)), 25 * KIB)
        data += [fetched.data for fetched in batches]
        await asyncio.sleep(pause_s)
    return data


@pytest.mark.parametrize("cache_bytes", [MIB, 4 * MIB])
@on_virtual_time
async def test_read_ahead_hides_latency_from_sequential_reader(cache_bytes):
    blobs = DistantBlobs(GET_LATENCY_S)
    async with backlog(blobs, cache_bytes=cache_bytes) as broker:
        start_s = now_s()
        assert await read(broker, pause_s=0.01) == list(map(batch, range(BATCH_COUNT)))
        fetch_count = BATCH_COUNT // 2
        assert now_s() - start_s < fetch_count * 0.01 / 0.8
        assert blobs.get_count < fetch_count / 2
        assert broker.log._reader.blob_cache.size_bytes <= cache_bytes


@on_virtual_time
async def test_single_fetch_reads_nothing_ahead():
    blobs = DistantBlobs(GET_LATENCY_S)
    async with backlog(blobs) as broker:
        await read(broker, 0, 2, pause_s=1)
        assert blobs.get_count == 1


@on_virtual_time
async def test_two_readers_of_one_partition_both_get_read_ahead():
    blobs = DistantBlobs(GET_LATENCY_S)
    async with backlog(blobs) as broker, asyncio.TaskGroup() as tasks:
        start_s = now_s()
        later = tasks.create_task(read(broker, BATCH_COUNT // 2, pause_s=0.02))
        earlier = await read(broker, end=BATCH_COUNT // 2, pause_s=0.02)
        assert earlier + await later == list(map(batch, range(BATCH_COUNT)))
        assert now_s() - start_s < 3
        assert blobs.get_count < BATCH_COUNT / 4


@on_virtual_time
async def test_partitions_of_a_fetch_are_read_concurrently():
    blobs = DistantBlobs(GET_LATENCY_S)
    async with backlog(blobs, 20) as broker:
        partitions = [
            {"partition": number, "fetch_offset": 0, "partition_max_bytes": 15 * KIB}
            for number in range(20)
        ]
        start_s = now_s()
        topics = [{"topic": "t", "partitions": partitions}]
        response = await call(broker, "fetch", 11, max_wait=0, min_bytes=1, topics=topics)
        fetched = [part.records[HEADER_BYTES:] for part in response.responses[0].partitions]
        assert fetched == [batch(number)[HEADER_BYTES:] for number in range(20)]
        assert now_s() - start_s < 2 * GET_LATENCY_S


@on_virtual_time
async def test_interleaved_batches_of_a_partition_take_one_read_for_each_blob():
    blobs = DistantBlobs(GET_LATENCY_S)
    async with backlog(blobs, 2) as broker:
        assert len(await broker.log.fetch(FIRST_PARTITION, Offset(0), 4 * MIB)) == BATCH_COUNT // 2
        assert blobs.get_count <= len(blobs.names()) < BATCH_COUNT // 4


@on_virtual_time
async def test_few_partitions_share_the_blocks_of_unsorted_blobs(monkeypatch):
    monkeypatch.setattr("tidings.engine.write.upload._partition_of", lambda _: ("", 0))
    blobs = DistantBlobs(GET_LATENCY_S)
    async with backlog(blobs, 2, cache_bytes=2 * MIB) as broker:
        await consume(broker, [0, 1], "t")
        assert blobs.get_count < BATCH_COUNT // 4


@on_virtual_time
async def test_slow_link_wastes_little_bandwidth_on_timed_out_reads():
    blobs = DistantBlobs(GET_LATENCY_S)
    data = bytes(500_000)
    async with backlog(blobs, cache_bytes=48 * MIB) as broker:
        for _ in range(100):
            await broker.log.append(FIRST_PARTITION, data)
        blobs.bytes_per_s, blobs.sent_bytes = 200_000, 0
        for offset in range(BATCH_COUNT, BATCH_COUNT + 100):
            await broker.log.fetch(FIRST_PARTITION, Offset(offset), len(data))
        assert 100 * len(data) / blobs.sent_bytes > 0.85


@on_virtual_time
async def test_read_ahead_failure_fails_the_fetch_and_retry_succeeds():
    blobs = DistantBlobs(GET_LATENCY_S)
    async with backlog(blobs) as broker:
        await read(broker, 0, 4)
        blobs.is_refusing = True
        with pytest.raises(Unavailable, match="Slow Down"):
            await read(broker, 4)
        blobs.is_refusing = False
        assert await read(broker, 4) == list(map(batch, range(4, BATCH_COUNT)))


@on_virtual_time
async def test_damaged_batch_is_not_served_from_read_ahead():
    blobs = DistantBlobs(GET_LATENCY_S)
    async with backlog(blobs) as broker:
        name = blobs.names()[-1]
        blobs._blobs[name] = blobs._blobs[name][:-1] + b"!"
        with pytest.raises(Corrupt, match="fail their checksum"):
            await read(broker)


@pytest.mark.parametrize("has_caught_up", [True, False])
@on_virtual_time
async def test_partition_that_has_caught_up_leaves_its_share_to_others(has_caught_up):
    blobs = DistantBlobs(GET_LATENCY_S)
    async with backlog(blobs, 2, cache_bytes=int(8 * len(batch(0)) / 0.75)) as broker:
        other_offset = BATCH_COUNT // 2 - 1 if has_caught_up else 0
        await broker.log.fetch(TopicPartition("t", 1), Offset(other_offset), 1)
        for offset in range(10):
            await broker.log.fetch(FIRST_PARTITION, Offset(offset), 1)
        await asyncio.sleep(2 * GET_LATENCY_S)
        has_over_half = bool(broker.log._reader.held(FIRST_PARTITION, Offset(14), 1))
        assert has_over_half == has_caught_up


@on_virtual_time
async def test_fetch_that_overtakes_its_background_read_keeps_its_stream():
    async with backlog(DistantBlobs(GET_LATENCY_S)) as broker:
        log, streams = broker.log, broker.log._reader.streams
        await log.fetch(FIRST_PARTITION, Offset(0), 1, joins=True)
        (stream,) = streams.by_partition[FIRST_PARTITION]
        assert log._parts.background_reads.begin(
            FIRST_PARTITION, Offset(1), 200 * KIB, is_urgent=True
        )
        await asyncio.sleep(GET_LATENCY_S / 2)
        # This shares the first GET of the background read, and ends before it.
        await log.fetch(FIRST_PARTITION, Offset(1), 1)
        assert log._parts.cursors.held(FIRST_PARTITION, Offset(1), 1)
        await asyncio.sleep(GET_LATENCY_S)
        assert streams.resume(FIRST_PARTITION, Offset(2), joins=True) is stream
        assert streams.awaited_bytes == 0
