"""The cost of reading a backlog follows its size, whatever its shape is."""

import asyncio
from unittest import mock

import pytest
from msgspec.structs import replace

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.engine.compacted_topic import EAGER_COMPACTION
from tests.support.engine.small_backlogs import PAGES, STORES, written
from tests.support.kafka import backlogs
from tests.support.kafka.backlogs import TOPIC, Shape, connection_to, longest_wait
from tests.support.virtual_time import on_virtual_time
from tidings.embedded.lifetime import Lifetime
from tidings.embedded.reader import FETCH_BYTES_MAX, Reading
from tidings.embedded.topic_source import LogSource
from tidings.engine.calls.base import cursors_of
from tidings.engine.read.cursor import Position
from tidings.engine.settings import KIB, MIB
from tidings.kafka.groups.share_partitions import SharePartitions
from tidings.kafka.handlers import fetch as fetch_module
from tidings.types import TopicPartition

on_both_stores = pytest.mark.parametrize("store", STORES)


async def consumer(broker, backlog, **limits):
    return await backlogs.consume(await connection_to(broker), backlog, **limits)


async def small_responses(broker, backlog):
    return await consumer(broker, backlog, max_bytes=8 * KIB)


async def without_session(broker, backlog):
    return await consumer(broker, backlog, has_session=False)


async def share_consumer(broker, backlog):
    return await backlogs.share(await connection_to(broker), backlog, "workers", max_records=100)


async def lookup_by_time(broker, backlog):
    await backlogs.look_up(await connection_to(broker), backlog)
    return []


async def query(broker, backlog):
    source, positions = LogSource(broker.log, Lifetime()), dict.fromkeys(backlog.ends, 0)
    assert (await source.spans(TOPIC)).keys() == positions.keys()
    assert await source.offsets_at(TOPIC, backlog.middle_ms) == backlog.middles
    while positions:
        for part in await source.read(TOPIC, positions, MIB):
            assert int.from_bytes(part.data[:8]) == positions[part.partition]
            positions[part.partition] = part.stop
        positions = {n: offset for n, offset in positions.items() if offset < backlog.ends[n]}
    return []


async def library(broker, backlog):
    offsets = dict.fromkeys(backlog.ends, 0)
    reading = Reading(
        broker.log, Lifetime(), TOPIC, starts=offsets, ends=backlog.ends, committed=False
    )
    async for record in reading:
        assert record.offset == offsets[record.partition]
        offsets[record.partition] += 1
    assert offsets == backlog.ends
    return []


@on_both_stores
@pytest.mark.parametrize(
    "read", [consumer, small_responses, without_session, share_consumer, query, library]
)
@on_virtual_time
async def test_partitions_share_the_pages_that_they_load(store, read):
    async with written(store, Shape(200, 8000, 20, "random")) as (broker, backlog, blobs):
        responses = await read(broker, backlog)
        # A partition that walks alone loads a page for each of its sections.
        section_count = sum(
            tree.weight for one in broker.log.state.partitions.values() for tree in one.spine
        )
        # The index of a remote store has half the memory.
        assert blobs.counts["pages"] < section_count / (10 if store == "local" else 5)
        assert blobs.counts["range_bytes"] < 1.1 * backlog.size_bytes
        assert store == "local" or blobs.counts["ranges"] < section_count / 10
        # A read in the background does not hold up the partitions whose records are in memory.
        if store == "local" or read is share_consumer:
            assert longest_wait(responses) <= 1


@on_both_stores
@on_virtual_time
async def test_groups_at_different_positions_do_not_walk_for_evicted_runs(store, monkeypatch):
    monkeypatch.setattr("tidings.engine.read.remote.background_reads.READS_MAX", 32)
    async with written(store, Shape(200, 8000, 20, "random")) as (broker, backlog, _):
        walks, starts = broker.log._reader.walks, range(0, 40, 5)
        with mock.patch.object(walks.runs, "add", side_effect=walks.runs.add) as added:
            async with asyncio.TaskGroup() as tasks:
                for start in starts:
                    positions = {n: min(start, end) for n, end in backlog.ends.items()}
                    tasks.create_task(consumer(broker, backlog, start=positions, max_bytes=8 * KIB))
        assert walks.runs.wasted_count < added.call_count / 2


@pytest.mark.parametrize(("count", "waits"), [(100, True), (10, False)])
@on_virtual_time
async def test_long_pass_over_a_remote_backlog_lets_the_queued_reads_go_first(count, waits):
    async with written("remote", Shape(100, 4000, 20)) as (broker, _, _):
        log = broker.log
        await asyncio.sleep(10)
        names = [TopicPartition(TOPIC, number) for number in range(count)]
        for name in names:
            await log.append(name, batch_of([SampleRecord(backlogs.FIRST_MS, None, b"new")]))
            await log.fetch(name, 0, 1, joins=True)
        async with asyncio.TaskGroup() as tasks:
            reads = [tasks.create_task(log._reader._bytes.take_turn()) for _ in range(200)]
            await cursors_of(log).align(Position(name, 0, MIB) for name in names)
            assert all(read.done() for read in reads) == waits


@pytest.mark.extended
@on_virtual_time
async def test_eight_groups_load_at_most_eight_times_the_pages_of_one():
    # This is an eighth of 5,000 partitions with the usual pages, caches and limits.
    shape, pages = Shape(625, 37_500, 20, "random"), replace(PAGES, batches_max=1024)
    async with written("local", shape, pages, page_cache_bytes=2 * MIB) as (broker, backlog, blobs):
        await consumer(broker, backlog, max_bytes=MIB)
        alone = blobs.counts.copy()
        blobs.counts.clear()
        async with asyncio.TaskGroup() as tasks:
            for group in range(8):
                positions = {n: end * group // 8 for n, end in backlog.ends.items()}
                tasks.create_task(consumer(broker, backlog, start=positions, max_bytes=MIB))
        assert blobs.counts["pages"] <= 8 * alone["pages"]


@on_both_stores
@on_virtual_time
async def test_compacted_partitions_share_the_pages_that_they_load(store):
    shape = Shape(300, 12_000, 20, "random")
    async with written(store, shape, collect_interval_s=10**6) as (broker, _, blobs):
        log = broker.log
        section_count = sum(
            tree.weight for one in log.state.partitions.values() for tree in one.spine
        )
        await log.alter_topic(TOPIC, configs=EAGER_COMPACTION)
        await asyncio.sleep(60)
        assert all(one.extents for one in log.state.partitions.values())
        assert blobs.counts["pages"] < section_count / 10


@on_both_stores
@on_virtual_time
async def test_lookup_by_time_loads_each_page_at_most_once(store):
    shape = Shape(300, 8000, 20, "random")
    async with written(store, shape, page_cache_bytes=1) as (broker, backlog, blobs):
        await lookup_by_time(broker, backlog)
        assert 0 < blobs.counts["pages"] <= broker.log.state.durable_pages


@on_both_stores
@pytest.mark.parametrize(
    "limits",
    [
        {"partition_bytes": 100_000},
        {"partition_bytes": 100_000, "has_session": False},
        {"max_bytes": 200_000},
        {"max_bytes": 8 * KIB},
    ],
)
@on_virtual_time
async def test_batch_that_does_not_fit_into_a_response_is_read_once(store, limits):
    # The memory holds only a part of the first batches.
    shape = Shape(40, 80, 150_000)
    async with written(store, shape, blob_cache_bytes=4 * MIB) as (broker, backlog, blobs):
        responses = await consumer(broker, backlog, **limits)
        assert blobs.counts["range_bytes"] < 1.1 * backlog.size_bytes
        assert longest_wait(responses) == 1


@on_both_stores
@on_virtual_time
async def test_share_consumer_makes_the_broker_read_only_what_it_can_acquire(store):
    async with written(store, Shape(2, 400, 5000), blob_cache_bytes=1) as (broker, backlog, blobs):
        await backlogs.share(await connection_to(broker), backlog, "workers", max_records=10)
        assert blobs.counts["range_bytes"] == backlog.size_bytes


@pytest.mark.parametrize(
    ("read", "owner", "check"),
    [(small_responses, fetch_module, "look_at"), (share_consumer, SharePartitions, "find")],
)
@on_virtual_time
async def test_full_responses_do_not_check_every_partition(read, owner, check):
    async with written("local", Shape(1000, 4000, 1000)) as (broker, backlog, _):
        with mock.patch.object(
            owner, check, autospec=True, side_effect=getattr(owner, check)
        ) as checked:
            responses = await read(broker, backlog)
        assert checked.call_count < len(responses) * len(backlog.ends) / 10


def test_longest_wait_counts_the_turns_of_another_partition():
    assert longest_wait([[0, 1], [0, 1]]) == 0
    assert longest_wait([[0], [1], [0], [1]]) == 1
    assert longest_wait([[0], [0], [0], [1]]) == 3
    assert longest_wait([[0, 1], [0], [2], [0], [1]]) == 2


@on_virtual_time
async def test_library_notices_new_records_of_an_idle_partition_during_a_backlog():
    async with written("local", Shape(300, 1, 20)) as (broker, _, _):
        log, batch = broker.log, batch_of([SampleRecord(value=bytes(FETCH_BYTES_MAX))])
        for _ in range(20):
            await log.append(TopicPartition(TOPIC, 0), batch)
        starts = dict.fromkeys(range(300), 0)
        reading = Reading(log, Lifetime(), TOPIC, starts=starts, ends=None, committed=False)
        assert (await anext(reading)).partition == 0
        await log.append(TopicPartition(TOPIC, 299), batch)
        assert 299 in [(await anext(reading)).partition for _ in range(5)]
