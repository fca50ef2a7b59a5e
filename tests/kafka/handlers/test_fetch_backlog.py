"""Fetches of stored small batches, which are joined and read ahead."""

import asyncio
from contextlib import asynccontextmanager
from unittest.mock import Mock

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.handlers.test_transactions import TransactionalProducer
from tests.support.engine.compacted_topic import EAGER_COMPACTION, ROUND_S, Stores, append
from tests.support.engine.single_node import A, running
from tests.support.kafka.broker_in_memory import CLUSTER_ID, call
from tests.support.virtual_time import on_virtual_time
from tidings.compiled import IS_COMPILED
from tidings.core.pages import PageFormat
from tidings.engine.read import record_bytes
from tidings.engine.read.batches import size_of_batches
from tidings.engine.read.joining import JOINED_BYTES_MAX
from tidings.engine.read.streams import IDLE_S
from tidings.kafka.broker import Broker
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.batches.fetched import batches_of, end_of
from tidings.protocol.batches.record_batch import stamped
from tidings.testing.clock import SimClock

COUNT = 250


@pytest.fixture(autouse=True)
def _pages_of_many_batches(monkeypatch):
    page_format = PageFormat(100, 100, 10**6, has_segments=True)
    monkeypatch.setattr("tests.support.engine.compacted_topic.FORMAT", page_format)


@asynccontextmanager
async def broker_with_backlog(configs=None, **settings):
    """Yield a broker with batches of one to three records, most of them in segments."""
    stores = Stores()
    defaults = {"read_ahead_share": 0.75, "index_entries_max": 0, "fresh_blob_bytes": 0}
    log = stores.log(**{**defaults, **settings})
    async with running(log):
        await log.create_topic("a", configs=configs)
        await fill(log, b"old")
        clock = SimClock(asyncio.get_running_loop().time)
        yield Broker(log, clock, BrokerSettings(), CLUSTER_ID), stores


async def fill(log, value, count=COUNT):
    for number in range(count):
        await append(log, *[(b"%d" % (number % 200), value)] * (1 + number % 3))
    await asyncio.sleep(0.5)


async def fetch(broker, offset, limit, version=16, **fields):
    partitions = [{"partition": 0, "fetch_offset": offset, "partition_max_bytes": limit}]
    topic_id = broker.log.state.topics["a"].topic_id
    topics = [{"topic": "a", "topic_id": topic_id, "partitions": partitions}]
    response = await call(broker, "fetch", version, topics=topics, session_epoch=-1, **fields)
    return response.responses[0].partitions[0]


async def consume(broker, offset, limit, **fields):
    """Read up to the end or to an error; return the records and the error code."""
    records = b""
    while (result := await fetch(broker, offset, limit, **fields)).records:
        assert len(result.records) <= limit or len(list(batches_of(result.records))) == 1
        records, offset = records + result.records, end_of(result.records)
        await asyncio.sleep(0.001)
    return records, result.error_code


async def one_by_one(log, offset, end=None):
    """Return what `consume` should, from reads that neither join nor use a stream."""
    records = b""
    while offset < (end or log.state.end_offset(A)):
        (batch,) = await log.fetch(A, offset, 0)
        records += b"".join(stamped(batch.data, batch.base_offset))
        offset = batch.last_offset + 1
    return records, ErrorCode.none


@pytest.mark.extended
@pytest.mark.parametrize("index_entries_max", [0, 120, 10_000])
@pytest.mark.parametrize("configs", [None, EAGER_COMPACTION])
@on_virtual_time
async def test_consumer_gets_each_batch_once_from_any_offset(configs, index_entries_max):
    async with broker_with_backlog(configs, index_entries_max=index_entries_max) as (broker, _):
        await asyncio.sleep(2 * ROUND_S)
        assert bool(broker.log.state.partitions[A].extents) is bool(configs)
        await fill(broker.log, b"new", 130)
        for offset, limit, version in (
            (0, 10**6, 16),
            (2, 1000, 16),
            (301, 9000, 11),
            (600, 1, 16),
        ):
            expected = await one_by_one(broker.log, offset)
            assert await consume(broker, offset, limit, version=version) == expected


@pytest.mark.extended
@pytest.mark.skipif(not IS_COMPILED, reason="the C extension is not built")
@pytest.mark.parametrize("index_entries_max", [0, 10_000])
@on_virtual_time
async def test_small_batches_are_read_as_few(index_entries_max):
    async with broker_with_backlog(index_entries_max=index_entries_max) as (broker, _):
        await fill(broker.log, b"new")
        assert len(await broker.log.fetch(A, 0, 10**6, joins=True)) < 20


@on_virtual_time
async def test_search_that_a_compaction_overtakes_finds_its_match_in_the_extent(monkeypatch):
    async with broker_with_backlog() as (broker, _):
        reader = broker.log._reader
        search = reader.sections.search

        async def miss_purged_entries(*_, **__):
            monkeypatch.setattr(reader.sections, "search", search)
            await broker.log.alter_topic("a", EAGER_COMPACTION)
            await asyncio.sleep(2 * ROUND_S)

        monkeypatch.setattr(reader.sections, "search", miss_purged_entries)
        overtaken = await reader.find(A, lambda part: part.last_offset >= 200)
        assert overtaken == await reader.find(A, lambda part: part.last_offset >= 200)


@on_virtual_time
async def test_read_joins_only_the_entries_that_fit():
    async with broker_with_backlog(index_entries_max=10_000) as (broker, _):
        index = await broker.log._reader._locate(A, 0, 1000, joins=True)
        assert 900 < sum(entry.where.size_bytes for entry in index) <= 1000


@on_virtual_time
async def test_joined_batches_count_towards_the_limit_by_their_size():
    async with broker_with_backlog(fetch_batches_max=10) as (broker, _):
        offset = broker.log.state.end_offset(A)
        await fill(broker.log, bytes(280), 1000)
        assert 0 < len((await fetch(broker, offset, 10**7)).records) <= 15 * JOINED_BYTES_MAX


@on_virtual_time
async def test_read_that_joins_many_batches_lets_other_tasks_run():
    async with broker_with_backlog(index_entries_max=10_000) as (broker, _):
        await fill(broker.log, b"new")
        events = []
        asyncio.get_running_loop().call_soon(events.append, "another task")
        await broker.log._reader._locate(A, 0, 10**6, joins=True)
        assert events == ["another task"]


@on_virtual_time
async def test_read_committed_ends_inside_joined_batches():
    async with broker_with_backlog() as (broker, _):
        stable = broker.log.state.end_offset(A)
        producer = TransactionalProducer(broker)
        await producer.init()
        await producer.produce()
        await fill(broker.log, b"new")
        expected = await one_by_one(broker.log, 0, stable)
        assert await consume(broker, 0, 5000, isolation_level=1) == expected
        await producer.end(commit=False)
        assert not (await fetch(broker, 0, 500, isolation_level=1)).aborted_transactions
        (aborted,) = (await fetch(broker, stable - 1, 500, isolation_level=1)).aborted_transactions
        assert aborted.first_offset == stable


@on_virtual_time
async def test_batches_around_a_damaged_one_are_still_read():
    async with broker_with_backlog(blob_cache_bytes=400_000) as (broker, stores):
        (entry,) = await broker.log._reader.find(A, lambda part: part.last_offset >= 100)
        blobs, where = stores.blobs._blobs, entry.where
        intact = blobs[where.name]
        damaged = bytearray(intact)
        damaged[where.position + where.size_bytes - 1] ^= 1
        blobs[where.name] = bytes(damaged)
        before, code = await consume(broker, 0, 1000)
        after = await consume(broker, entry.last_offset + 1, 1000)
        blobs[where.name] = intact
        assert code is ErrorCode.corrupt_message
        assert before == (await one_by_one(broker.log, 0, entry.base_offset))[0]
        assert after == await one_by_one(broker.log, entry.last_offset + 1)


@on_virtual_time
async def test_small_fetches_share_a_search_and_a_read(monkeypatch):
    async with broker_with_backlog() as (broker, stores):
        await fill(broker.log, bytes(200))
        reads, searches = (Mock(wraps=stores.blobs.get_range), Mock(wraps=broker.log._reader.find))
        monkeypatch.setattr(stores.blobs, "get_range", reads)
        monkeypatch.setattr(broker.log._reader, "find", searches)
        records, _ = await consume(broker, 0, 500)
        assert len(records) > 200 * 500
        assert 0 < reads.call_count <= 15
        assert 0 < searches.call_count <= 40


@pytest.mark.parametrize("change", ["recreate", "delete records", "compact"])
@on_virtual_time
async def test_stream_is_not_served_after_its_records_are_gone(change):
    async with broker_with_backlog() as (broker, _):
        log = broker.log
        offset = end_of((await fetch(broker, 0, 500)).records)
        offset = end_of((await fetch(broker, offset, 500)).records)
        await asyncio.sleep(0.01)
        assert log._parts.cursors.held(A, offset, 500)
        if change == "recreate":
            await log.delete_topic("a")
            await log.create_topic("a")
            await fill(log, b"new")
        elif change == "compact":
            await log.alter_topic("a", EAGER_COMPACTION)
            await asyncio.sleep(2 * ROUND_S)
        else:
            await log.delete_records(A, offset + 9)
            assert await consume(broker, offset, 500) == (b"", ErrorCode.offset_out_of_range)
            offset += 9
        assert await consume(broker, offset, 500) == await one_by_one(log, offset)


@on_virtual_time
async def test_streams_stay_within_their_memory_and_expire():
    settings = {"blob_cache_bytes": 40 * 1024, "has_remote_blobs": True}
    async with broker_with_backlog(**settings) as (broker, _):
        streams = broker.log._reader.streams
        for offset in range(300, 0, -20):
            await fetch(broker, offset, 500)
            assert 0 < streams.entry_count <= 40
        assert streams.resume(A, 20, joins=True)
        await asyncio.sleep(IDLE_S + 1)
        assert not streams.resume(A, 20, joins=True)


@on_virtual_time
async def test_next_fetch_is_verified_before_it_arrives(monkeypatch):
    async with broker_with_backlog() as (broker, _):
        await fill(broker.log, bytes(5000), 400)
        offset = end_of((await fetch(broker, 0, 300_000)).records)
        monkeypatch.setattr(record_bytes, "crc32c", checksum := Mock(wraps=record_bytes.crc32c))
        for _ in range(3):
            await asyncio.sleep(0.01)
            assert checksum.called
            checksum.reset_mock()
            batches = broker.log._parts.cursors.held(A, offset, 300_000)
            assert size_of_batches(batches) >= 300_000
            assert not checksum.called
            offset = batches[-1].last_offset + 1
            broker.log._reader.prefetch(A, offset, 300_000)


@pytest.mark.extended
@pytest.mark.skipif(not IS_COMPILED, reason="the C extension is not built")
@on_virtual_time
async def test_small_batches_in_the_journal_are_read_as_one():
    async with broker_with_backlog() as (broker, _):
        offset = broker.log.state.partitions[A].sealed_offset
        assert len(await broker.log.fetch(A, offset, 10**6, joins=True)) == 1
        assert await consume(broker, offset, 10**6) == await one_by_one(broker.log, offset)


@on_virtual_time
async def test_consumer_that_has_caught_up_is_no_longer_read_ahead():
    async with broker_with_backlog() as (broker, _):
        offset = end_of((await consume(broker, 0, 5000))[0])
        await fill(broker.log, b"new", 20)
        await consume(broker, offset, 200)
        assert broker.log._reader.streams.size_bytes == 0


@on_virtual_time
async def test_consumer_that_outruns_local_read_ahead_gets_full_responses():
    async with broker_with_backlog() as (broker, _):
        offset = broker.log.state.end_offset(A)
        await fill(broker.log, bytes(5000), 400)
        for _ in range(5):
            records = (await fetch(broker, offset, 600_000)).records
            assert len(records) > 600_000 - JOINED_BYTES_MAX
            offset = end_of(records)
