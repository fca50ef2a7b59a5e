"""Memory use is bounded by the uncommitted records plus fixed caches, whatever the log's length."""

import asyncio
from random import Random

import pytest

from tests.support.engine.single_node import (
    FrozenClock,
    RecordingPeers,
    WatchedBlobs,
    WatchedOrder,
    append_of,
)
from tests.support.virtual_time import on_virtual_time
from tidings.core.pages import IN_PLACE, PAGE_SLOTS
from tidings.engine.log import Log
from tidings.engine.settings import KIB, Settings
from tidings.types import Offset, TopicPartition

MESSAGES = 80_000
PARTITIONS = 160
MESSAGES_PER_WRITE = 50
"""Each write fills one slot, and its offset commit fills another."""

MESSAGES_PER_BURST = 250
"""The number of consecutive messages to one partition."""

SETTINGS = Settings(
    linger_s=0,
    entry_cache_bytes=256 * KIB,
    page_cache_bytes=2048 * KIB,
    blob_cache_bytes=256 * KIB,
    index_entries_max=1000,
    fetch_batches_max=MESSAGES_PER_BURST,
)

TICK_S = 0.001
"""Keeps virtual time moving; otherwise the event loop reports a livelock."""

INDEX_ENTRIES_BOUND = 3 * PAGE_SLOTS * MESSAGES_PER_WRITE
"""Three pages: one open, one being written, and one waiting to be marked durable."""


def partition_of(number: int) -> TopicPartition:
    return TopicPartition("t", number // MESSAGES_PER_BURST % PARTITIONS)


async def send_and_commit(log: Log) -> None:
    for start in range(0, MESSAGES, MESSAGES_PER_WRITE):
        numbers = range(start, start + MESSAGES_PER_WRITE)
        await asyncio.sleep(0.001)
        await log._submitter.submit([append_of(b"%d" % n, partition_of(n)) for n in numbers])
        name = partition_of(start)
        await log.commit_offsets("g", {name: log.journal.state.end_offset(name)})
        check_bounds(log)
        await asyncio.sleep(TICK_S)


def check_bounds(log: Log) -> None:
    journal, reader = log.journal, log._reader
    assert journal.state.index_size <= INDEX_ENTRIES_BOUND
    assert journal.entries.size <= SETTINGS.entry_cache_bytes
    assert reader.sections.size_bytes <= SETTINGS.page_cache_bytes
    assert reader.blob_cache.size_bytes <= SETTINGS.blob_cache_bytes
    assert len(journal.state.unwritten) <= 2
    assert len(journal.state.origins) <= 1
    assert not journal._ahead.size_bytes


def check_index_size(log: Log) -> None:
    state = log.journal.state
    entry_count = sum(len(partition.entries) for partition in state.partitions.values())
    assert entry_count == state.index_size


async def read_everything(log: Log) -> None:
    """Assert that all messages are present and in order, reading in bursts."""
    for burst_start in range(0, MESSAGES, MESSAGES_PER_BURST):
        name = partition_of(burst_start)
        offset = Offset(burst_start // (PARTITIONS * MESSAGES_PER_BURST) * MESSAGES_PER_BURST)
        await asyncio.sleep(0.001)
        batches = await log.fetch(name, offset, 64 * KIB)
        assert [batch.base_offset for batch in batches] == list(
            range(offset, offset + MESSAGES_PER_BURST)
        )
        numbers = range(burst_start, burst_start + MESSAGES_PER_BURST)
        assert [batch.data for batch in batches] == [b"%d" % number for number in numbers]
        check_bounds(log)
        await asyncio.sleep(TICK_S)
    for partition in range(PARTITIONS):
        end = Offset(MESSAGES // PARTITIONS)
        assert await log.fetch(TopicPartition("t", partition), end, KIB) == []


@pytest.mark.guarantee(name="node-bounded-memory")
@pytest.mark.extended
@on_virtual_time
async def test_memory_stays_bounded_over_80_000_messages() -> None:
    order = WatchedOrder()
    log = Log(
        order.inner,
        WatchedBlobs(order),
        peers=RecordingPeers(),
        clock=FrozenClock(),
        rng=Random("memory"),
        settings=SETTINGS,
        page_format=IN_PLACE,
    )
    async with asyncio.TaskGroup() as tasks:
        node = tasks.create_task(log.run())
        await log.create_topic("t", PARTITIONS)
        await send_and_commit(log)
        check_index_size(log)
        slots = log.journal.state.next_slot
        assert slots > 10 * PAGE_SLOTS, "too few pages were sealed"
        await read_everything(log)
        node.cancel()
