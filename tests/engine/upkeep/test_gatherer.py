"""Records of low-traffic topics are moved out of mostly dead pages."""

import asyncio

import pytest

from tests.support.engine.compacted_topic import (
    EAGER_COMPACTION,
    ROUND_S,
    Stores,
    append,
    read,
    write_in_transaction,
)
from tests.support.engine.single_node import A, running
from tests.support.sweeps import combinations
from tests.support.virtual_time import on_virtual_time
from tidings.core.extents import Extent
from tidings.engine.log import Log
from tidings.engine.upkeep.free_space import AMPLE_RESERVES
from tidings.engine.write.reserve import RESERVE_BYTES
from tidings.ports import Room
from tidings.types import Offset, TopicPartition

BUSY = TopicPartition("busy", 0)
PAGE_COUNT = 100
SETTINGS = {"gather_pages_min": 5, "gather_live_bytes_max": 1000, "retention_interval_s": 1}


async def fill_pages(log: Log, pages: int, *, every: int = 1) -> None:
    """Fill pages with short-lived records, and add a long-lived one at intervals of `every`."""
    for number in range(pages):
        if number % every == 0:
            await append(log, (b"%d" % (number % 7), b"%d" % number))
        page = log.state.open_page
        while log.state.open_page == page:
            await append(log, (b"k", bytes(200)), name=BUSY)
        await asyncio.sleep(2)


async def create_topics(log: Log) -> None:
    await log.create_topic("a")
    await log.create_topic("busy", configs={"retention.bytes": "5000"})


def extents_of(log: Log) -> tuple[Extent, ...]:
    return log.state.partitions[A].extents


@pytest.mark.extended
@pytest.mark.parametrize(("every", "keys_max"), combinations([1, 3], [1000, 3]))
@on_virtual_time
async def test_gathered_extents_are_compacted_after_policy_change(
    every: int, keys_max: int
) -> None:
    log = Stores().log(**SETTINGS, compaction_keys_max=keys_max)
    async with running(log):
        await create_topics(log)
        await append(log, (b"gone", b"old"))
        await fill_pages(log, PAGE_COUNT, every=every)
        await append(log, (b"gone", None))
        await fill_pages(log, PAGE_COUNT, every=every)
        assert not all(extent.is_compacted for extent in extents_of(log))
        await log.alter_topic("a", {**EAGER_COMPACTION, "delete.retention.ms": "100000"})
        newest = {b"%d" % (n % 7): b"%d" % n for n in range(0, PAGE_COUNT, every)}
        for key in (b"x", b"y"):
            # The tombstone is removed by the first compaction after its retention time.
            await asyncio.sleep(20 * ROUND_S)
            newest[key] = key
            await append(log, (key, key))
        await asyncio.sleep(20 * ROUND_S)
        records = [(record.key, record.value) for record in await read(log)]
        assert sorted(records) == sorted(newest.items())
        assert all(extent.is_compacted for extent in extents_of(log))


@pytest.mark.guarantee(name="dense-offsets")
@on_virtual_time
async def test_gathering_keeps_committed_records_and_drops_aborted_ones() -> None:
    log = Stores().log(**SETTINGS)
    async with running(log):
        await create_topics(log)
        for number in range(20):
            await write_in_transaction(log, "t", is_commit=number % 2 == 0)
            await fill_pages(log, 3, every=100)
        await asyncio.sleep(4 * ROUND_S)
        end = extents_of(log)[-1].last_offset + 1
        assert end > 60
        records = [
            fetched for fetched in await read(log) if fetched.key == b"t" and fetched.offset < end
        ]
        assert len(records) > 10
        assert {record.value for record in records} == {b"1"}, "an aborted record survived"
        assert not log.state.aborted_between(A, Offset(0), Offset(end))


@on_virtual_time
async def test_gathering_keeps_all_records_and_frees_most_pages() -> None:
    stores = Stores()
    log = stores.log(**SETTINGS)
    async with running(log):
        await create_topics(log)
        await fill_pages(log, PAGE_COUNT)
        await asyncio.sleep(4 * ROUND_S)
        values = [(record.offset, record.value) for record in await read(log)]
        assert values == [(number, b"%d" % number) for number in range(PAGE_COUNT)]
        assert len(log.state.collection.live_sections) < 20
        assert len(extents_of(log)) < 8
        assert len(stores.blobs.names()) < 60
    restarted = stores.log(**SETTINGS)
    async with running(restarted):
        assert [(record.offset, record.value) for record in await read(restarted)] == values


@pytest.mark.parametrize("free_bytes", [RESERVE_BYTES - 1, AMPLE_RESERVES * RESERVE_BYTES + 100])
@on_virtual_time
async def test_gathering_waits_until_the_disk_has_room_for_its_copy(free_bytes: int) -> None:
    stores = Stores()
    writer = stores.log(**SETTINGS | {"gather_pages_min": 1000})
    async with running(writer):
        await create_topics(writer)
        await fill_pages(writer, 20)

    async def room() -> Room:
        return Room(free_bytes, 100 * RESERVE_BYTES)

    stores.order.room = room
    log = stores.log(**SETTINGS)
    async with running(log):
        await asyncio.sleep(4 * ROUND_S)
        assert not extents_of(log)
        free_bytes = 10 * RESERVE_BYTES
        await asyncio.sleep(4 * ROUND_S)
        assert extents_of(log)
