"""Partitions that are replayed together share their reads. Times are virtual.

The history is several times the size of the cache. `benchmarks/replays.py` has the real sizes.
"""

import asyncio
import math
from dataclasses import replace

import pytest

from tests.support.engine.replay import (
    GET_S,
    SETTINGS,
    TOPIC,
    History,
    consume,
    live_delay_s,
    replay,
)
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import InBlob
from tidings.core.pages import IndexEntry, PageFormat, covers
from tidings.engine.read.blob_cache import EAGER_BLOCKS, BlobCache
from tidings.engine.read.remote.horizon import DEFERRED_FETCHES_MAX, DEFERRED_S_MAX, set_horizon
from tidings.engine.read.remote.streams import STREAMS_PER_TURN, RemoteStream
from tidings.engine.settings import MIB
from tidings.errors import Corrupt
from tidings.types import TopicPartition

PARTITIONS, BLOBS = 40, 100
SMALL = replace(SETTINGS, blob_cache_bytes=4 * MIB)


@pytest.fixture(autouse=True)
def _small_pages(monkeypatch):
    page_format = PageFormat(4096, 10 * PARTITIONS, MIB, has_segments=True)
    monkeypatch.setattr("tidings.engine.log.IN_SEGMENTS", page_format)


async def written(blob_count=BLOBS, *, density=1.0, merges=False, settings=SMALL):
    history = History(PARTITIONS, blob_count, 3000, density, settings)
    await history.write(merges=merges)
    return history


@pytest.mark.extended
@pytest.mark.parametrize(
    ("member_count", "density", "merges", "gets_max"),
    [(1, 1.0, False, 2 * BLOBS), (4, 0.5, False, 2 * BLOBS), (1, 1.0, True, BLOBS)],
)
@on_virtual_time
async def test_requests_do_not_grow_with_the_partitions(member_count, density, merges, gets_max):
    history = await written(density=density, merges=merges)
    async with history.broker() as broker:
        assert await replay(broker, PARTITIONS, member_count) == history.size_bytes
        assert history.blobs.counts["gets"] <= gets_max
        assert (
            broker.log._reader.blob_cache.size_bytes <= SMALL.blob_cache_bytes < history.size_bytes
        )


@pytest.mark.parametrize("member_count", [1, pytest.param(2, marks=pytest.mark.extended)])
@on_virtual_time
async def test_partitions_that_skip_most_blobs_read_each_block_about_once(member_count):
    history = History(100, 200, 8000, 0.1, replace(SETTINGS, blob_cache_bytes=3 * MIB))
    await history.write()
    async with history.broker() as broker:
        assert await replay(broker, 100, member_count) == history.size_bytes
        assert history.blobs.counts["range_bytes"] <= 1.3 * history.size_bytes


@on_virtual_time
async def test_fetch_of_many_partitions_lets_other_requests_run(monkeypatch):
    history = History(200, 12, 8000, settings=SMALL)
    await history.write()
    async with history.broker() as broker:
        streams, loop = broker.log._reader.streams, asyncio.get_running_loop()
        resume, in_turn, counts = streams.resume, set(), []

        def end_turn():
            counts.append(len(in_turn))
            in_turn.clear()

        def counting_resume(name, *arguments, **options):
            if asyncio.current_task() is consumer:
                if not in_turn:
                    loop.call_soon(end_turn)
                in_turn.add(name)
            return resume(name, *arguments, **options)

        consumer = asyncio.current_task()
        monkeypatch.setattr(streams, "resume", counting_resume)
        assert await consume(broker, range(200)) == history.size_bytes
        # A turn may end one pass over the partitions, and begin the next.
        assert STREAMS_PER_TURN <= max(counts) <= 2 * STREAMS_PER_TURN


@on_virtual_time
async def test_partition_does_not_wait_for_ever_behind_older_ones():
    cache, streams = BlobCache(History(0, 0, 0).blobs, SMALL), []
    for number in range(3):
        streams.append(stream := RemoteStream(TopicPartition(TOPIC, number), 0, bool, joins=True))
        stream.entries = [IndexEntry(0, 0, number, InBlob(f"{number}", 0, 1), 0, 0, 1)]
    await asyncio.sleep(DEFERRED_S_MAX + 1)
    for _ in range(DEFERRED_FETCHES_MAX):
        set_horizon(streams, cache, 2)
        assert [stream.horizon_ms for stream in streams] == [1, 1, 1]
    set_horizon(streams, cache, 2)
    assert [stream.horizon_ms for stream in streams] == [1, 1, math.inf]


@on_virtual_time
async def test_leading_partition_reads_blocks_only_while_another_follows():
    store = History(0, 0, 0).blobs
    cache = BlobCache(store, SMALL)

    async def is_read_as_block(blob_number, partition):
        await store.put(f"{blob_number}", b"01")
        wanted = cache.add(InBlob(f"{blob_number}", partition, 1), TopicPartition(TOPIC, partition))
        await cache.read([wanted])
        return wanted.is_block

    for number in range(21):
        await is_read_as_block(number, 0)
        await is_read_as_block(number, 1)
    assert store.counts["gets"] <= 1.25 * 21
    assert sum([await is_read_as_block(number, 0) for number in range(21, 40)]) == EAGER_BLOCKS


def test_blocks_that_wait_for_the_store_do_not_evict_each_other():
    cache = BlobCache(History(0, 0, 0).blobs, SMALL)
    pieces = [InBlob(f"{number}", 0, 1) for number in range(100)]
    for piece in pieces:
        for partition in range(2):
            cache.add(InBlob(piece.name, partition, 1), TopicPartition(TOPIC, partition))
    assert all(map(cache.find, pieces))


@on_virtual_time
async def test_lone_partition_reads_exact_ranges():
    history = await written(20)
    async with history.broker() as broker:
        assert await consume(broker, [7]) == history.blobs.counts["range_bytes"]


@on_virtual_time
async def test_new_record_does_not_wait_behind_a_replay():
    history = await written(40, settings=replace(SMALL, concurrent_reads_max=1))
    async with history.broker() as broker, asyncio.TaskGroup() as tasks:
        replaying = tasks.create_task(replay(broker, PARTITIONS))
        assert max([await live_delay_s(broker) for _ in range(6)]) < 1.2 * GET_S
        assert not replaying.done()


@on_virtual_time
async def test_damage_in_a_shared_block_costs_only_its_batch():
    history, name = await written(20), TopicPartition(TOPIC, 0)
    async with history.broker() as broker:
        ((entry,), blobs) = await broker.log._reader.find(name, covers(10)), history.blobs._blobs
        blobs[entry.where.name] = b"!" + blobs[entry.where.name][1:]
        await consume(broker, range(1, PARTITIONS))
        with pytest.raises(Corrupt, match="fail their checksum"):
            await broker.log.fetch(name, 10, MIB, joins=True)
        assert len(await broker.log.fetch(name, 9, MIB, joins=True)) == 1
        await consume(broker, [0], start=11)


@on_virtual_time
async def test_reader_takes_over_a_shared_read_that_is_cancelled():
    store = History(0, 0, 0).blobs
    await store.put("blob", b"0123456789")
    cache = BlobCache(store, SMALL)
    ranges = [cache.add(InBlob("blob", n, 1), TopicPartition(TOPIC, n)) for n in (2, 5)]
    async with asyncio.TaskGroup() as tasks:
        first, _ = [tasks.create_task(cache.read([wanted])) for wanted in ranges]
        await asyncio.sleep(GET_S / 2)
        first.cancel()
    assert ranges[1].data == b"0123456789"
