"""A Fetch returns what it has by its deadline, and slow reads continue for the next one."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.engine.distant_blobs import DistantBlobs
from tests.support.kafka.broker_in_memory import call, read_response, request_frame, response_bytes
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.client.connection import TIMEOUT_S
from tidings.client.consumer import FETCH_BYTES_MAX, PARTITION_BYTES_MAX
from tidings.client.security import OPEN
from tidings.engine.read.streams import KEPT_S, PARTITION_STREAMS_MAX
from tidings.engine.settings import KIB, Settings
from tidings.kafka.handlers import fetch
from tidings.kafka.handlers.fetch_planning import READING_S_MAX
from tidings.stores.memory import MemoryOrderStore
from tidings.types import Offset, TopicPartition

OLD = batch_of([SampleRecord(value=bytes(10 * KIB))])
NEW = batch_of([SampleRecord(value=b"new")])
PARTITION_COUNT = 30
FRESH = TopicPartition("t", PARTITION_COUNT - 1)


def now_s():
    return asyncio.get_running_loop().time()


@asynccontextmanager
async def cold_broker(latency_s, cache_bytes=4096 * KIB):
    """Run a broker with one batch in the blob store for each partition but the last."""
    blobs = DistantBlobs(0)
    settings = Settings(
        read_ahead_share=0.75,
        has_remote_blobs=True,
        blob_cache_bytes=cache_bytes,
        fresh_blob_bytes=0,
    )
    order = MemoryOrderStore(inline_bytes_max=200)
    async with single_broker(order=order, blobs=blobs, log_settings=settings) as broker:
        await broker.log.create_topic("t", PARTITION_COUNT)
        for number in range(FRESH.partition):
            await broker.log.append(TopicPartition("t", number), OLD)
        blobs.latency_s = latency_s
        yield broker, blobs


class Consumer:
    def __init__(self, broker, *, has_session=False, partitions=range(PARTITION_COUNT)):
        self.broker = broker
        self.offsets = dict.fromkeys(partitions, 0)
        self.session_id, self.epoch = 0, 0 if has_session else -1

    async def fetch(self, max_wait=500, min_bytes=1, max_bytes=2**20):
        """Return the partitions that had records, and those that had an error."""
        partitions = [
            {"partition": number, "fetch_offset": offset, "partition_max_bytes": 15 * KIB}
            for number, offset in self.offsets.items()
        ]
        response = await call(
            self.broker,
            "fetch",
            11,
            max_wait=max_wait,
            min_bytes=min_bytes,
            max_bytes=max_bytes,
            session_id=self.session_id,
            session_epoch=self.epoch,
            topics=[{"topic": "t", "partitions": partitions}],
        )
        self.session_id = response.session_id
        self.epoch += bool(self.session_id)
        results = [result for topic in response.responses for result in topic.partitions]
        served = [result.partition_index for result in results if result.records]
        for number in served:
            self.offsets[number] += 1
        return served, {r.partition_index: r.error_code for r in results if r.error_code}


@pytest.mark.parametrize("has_session", [False, True])
@on_virtual_time
async def test_new_record_is_returned_while_old_ones_hang(has_session):
    async with cold_broker(600) as (broker, blobs), asyncio.TaskGroup() as tasks:
        consumer, start_s = Consumer(broker, has_session=has_session), now_s()
        assert await consumer.fetch(max_wait=0) == ([], {})
        assert now_s() - start_s == pytest.approx(fetch.READ_WAIT_S)
        waiting = tasks.create_task(consumer.fetch(max_wait=30_000))
        await asyncio.sleep(1)
        await broker.log.append(FRESH, NEW)
        assert await waiting == ([FRESH.partition], {})
        assert now_s() - start_s < 2
        assert blobs.get_count == FRESH.partition


@pytest.mark.parametrize("cache_bytes", [4096 * KIB, 40 * KIB, 4])
@pytest.mark.parametrize("has_session", [False, True])
@on_virtual_time
async def test_reads_that_outlast_a_fetch_serve_a_later_one(has_session, cache_bytes):
    async with cold_broker(3, cache_bytes) as (broker, blobs):
        consumer, served = Consumer(broker, has_session=has_session), []
        async with asyncio.timeout(100):
            while len(served) < FRESH.partition:
                served += (await consumer.fetch())[0]
        assert sorted(served) == list(range(FRESH.partition))
        # Results that exceed the memory limit are dropped, and read again.
        assert (blobs.get_count == FRESH.partition) is (cache_bytes > len(OLD))


@pytest.mark.parametrize("has_session", [False, True])
@on_virtual_time
async def test_end_of_a_read_wakes_the_fetch(has_session):
    async with cold_broker(2) as (broker, _):
        consumer, start_s = Consumer(broker, has_session=has_session), now_s()
        await consumer.fetch()
        served, _ = await consumer.fetch(max_wait=30_000, min_bytes=FRESH.partition * len(OLD))
        assert len(served) == FRESH.partition
        assert now_s() - start_s == pytest.approx(2, abs=0.1)


@on_virtual_time
async def test_end_of_a_read_does_not_wake_a_watch_at_another_offset():
    async with cold_broker(1) as (broker, _):
        name = TopicPartition("t", 0)
        with broker.log.watch([name]) as same, broker.log.watch([name]) as other:
            same.offset_of, other.offset_of = {name: 0}.get, {name: 1}.get
            assert await Consumer(broker).fetch(max_wait=30_000) != ([], {})
            assert (same.take(), other.take()) == ({name: None}, {})


@on_virtual_time
async def test_results_respect_the_size_limit_and_expire():
    async with cold_broker(0.1) as (broker, _):
        served, _ = await Consumer(broker).fetch(max_bytes=25 * KIB)
        assert 1 <= len(served) <= 2
        streams = broker.log._reader.streams
        assert streams.size_bytes == FRESH.partition * len(OLD)
        await asyncio.sleep(KEPT_S + 2)
        assert (streams.size_bytes, streams.awaited_bytes) == (0, 0)
        assert not broker.log._parts.background_reads._promised_bytes


@on_virtual_time
async def test_failed_read_is_reported_once_and_counted():
    async with cold_broker(0.1) as (broker, blobs):
        consumer, blobs.is_refusing = Consumer(broker, partitions=[0]), True
        assert await consumer.fetch(max_wait=30_000) == ([], {0: ErrorCode.kafka_storage_error})
        blobs.is_refusing = False
        assert await consumer.fetch() == ([0], {})
        blobs._blobs.clear()
        lost = await Consumer(broker, partitions=[1]).fetch()
        assert lost == ([], {1: ErrorCode.corrupt_message})
        assert broker.log.read_failure_counts == {"unavailable": 1, "lost": 1}


@on_virtual_time
async def test_result_is_not_served_from_a_recreated_topic():
    async with cold_broker(1) as (broker, blobs):
        name, log = TopicPartition("t", 0), broker.log
        await Consumer(broker, partitions=[0]).fetch()
        await asyncio.sleep(1)
        assert log._parts.background_reads.has_read(name, Offset(0))
        blobs.latency_s = 0
        await log.delete_topic("t")
        await log.create_topic("t")
        await log.append(name, OLD)
        assert log._parts.background_reads.poll(name, Offset(0), len(OLD)) is None


async def fetch_as_own_client(broker, numbers, partition_bytes=PARTITION_BYTES_MAX):
    """Return the partitions that had records."""
    partitions = [
        {"partition": number, "fetch_offset": 0, "partition_max_bytes": partition_bytes}
        for number in numbers
    ]
    fields = {"max_bytes": FETCH_BYTES_MAX, "topics": [{"topic": "t", "partitions": partitions}]}
    frame = request_frame("fetch", 11, fields, fetch.OWN_CLIENT_ID)
    async with asyncio.timeout(TIMEOUT_S):
        [topic] = read_response("fetch", 11, await response_bytes(broker, frame)).responses
    return {result.partition_index for result in topic.partitions if result.records}


@on_virtual_time
async def test_own_client_gets_no_empty_response_while_records_exist():
    assert OPEN.client_id == fetch.OWN_CLIENT_ID
    async with cold_broker(3) as (broker, _):
        assert await fetch_as_own_client(broker, [0], KIB) == {0}


@on_virtual_time
async def test_own_client_gets_some_of_many_slow_partitions_before_each_timeout():
    async with cold_broker(TIMEOUT_S / 3) as (broker, _):
        unread = set(range(FRESH.partition))
        while unread:
            served = await fetch_as_own_client(broker, sorted(unread))
            assert served
            unread -= served


@on_virtual_time
async def test_small_partitions_of_own_client_are_read_concurrently():
    # One after another, fewer than half of them would be read before the response ends.
    async with cold_broker(READING_S_MAX / 6) as (broker, blobs):
        numbers = range(FRESH.partition)
        assert await fetch_as_own_client(broker, numbers) == set(numbers)
        assert blobs.get_count == len(numbers)


@on_virtual_time
async def test_read_without_memory_goes_on_once_a_request_depends_on_it():
    async with cold_broker(0.1, cache_bytes=4) as (broker, _):
        reads, names = (
            broker.log._parts.background_reads,
            [TopicPartition("t", n) for n in range(2)],
        )
        for name in names:
            reads.begin(name, Offset(0), KIB, is_urgent=False)
        assert reads.begin(names[1], Offset(0), KIB, is_urgent=True)
        await asyncio.sleep(1)
        assert [reads.has_read(name, Offset(0)) for name in names] == [False, True]


@on_virtual_time
async def test_results_for_many_offsets_of_a_partition_all_wait_for_their_fetches():
    async with cold_broker(0.1) as (broker, _):
        reads = broker.log._parts.background_reads
        offsets = [await broker.log.append(FRESH, OLD) for _ in range(3 * PARTITION_STREAMS_MAX)]
        for offset in offsets:
            reads.begin(FRESH, offset, 3 * len(OLD), is_urgent=False)
        await asyncio.sleep(1)
        for offset in reversed(offsets):
            assert reads.poll(FRESH, offset, KIB)[0].base_offset == offset
