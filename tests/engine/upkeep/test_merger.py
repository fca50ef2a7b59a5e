"""Small blobs of topics with `blob.merge.age.ms` are merged by partition. Times are virtual."""

import asyncio
from contextlib import asynccontextmanager
from random import Random

import pytest

from tests.support.engine.compacted_topic import LoopClock
from tests.support.engine.replay import CountedBlobs
from tests.support.engine.single_node import make_log, read_all, running
from tests.support.stores.scripted import ScriptedBlobs
from tests.support.virtual_time import on_virtual_time
from tidings.core.pages import PageFormat
from tidings.core.rewriting import is_merged
from tidings.engine.log import NewBatch
from tidings.engine.settings import Settings
from tidings.maintenance.copy.copier import Copier
from tidings.simulator.faults.copy_faults import CopyEndpoint, CopyFaults, MemoryStores
from tidings.simulator.judges.backup_judge import verify_stores
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.types import TopicPartition

NAMES = [TopicPartition("events", number) for number in range(3)]
BLOBS = 30
FORMAT = PageFormat(1000, 10 * len(NAMES), 10**6, has_segments=True)
AT_ONCE = {"blob.merge.age.ms": "0"}


def records(name):
    return [(b"%d/%d" % (name.partition, number)).ljust(2000) for number in range(BLOBS)]


def node(stores, life, **changes):
    settings = Settings(collect_interval_s=1, fresh_blob_bytes=0, **changes)
    clock = SimClock(asyncio.get_running_loop().time)
    return make_log(
        stores.order, stores.blobs, settings=settings, life=life, page_format=FORMAT, clock=clock
    )


@asynccontextmanager
async def three_pages(**changes):
    stores = MemoryStores(MemoryOrderStore(), CountedBlobs())
    async with running(log := node(stores, 1, **changes)):
        await log.create_topic("events", len(NAMES), configs={"blob.linger.ms": "1"})
        for number in range(BLOBS):
            await log.append_all([NewBatch(name, records(name)[number]) for name in NAMES[::-1]])
        await asyncio.sleep(1)
        yield log, stores


def blob_counts(stores):
    """Return the number of unmerged and of merged data blobs."""
    kinds = [is_merged(name) for name in stores.blobs._blobs if name.startswith("data/")]
    return kinds.count(False), kinds.count(True)


async def assert_complete(stores):
    async with running(log := node(stores, 9)):
        for name in NAMES:
            assert await read_all(log, name) == records(name)


@on_virtual_time
async def test_blobs_are_merged_by_partition_only_with_the_config_and_at_their_age():
    async with three_pages() as (log, stores):
        await log.create_topic("other", configs=AT_ONCE)
        await asyncio.sleep(30)
        await log.alter_topic("events", {"blob.merge.age.ms": "60000"})
        await asyncio.sleep(25)
        assert blob_counts(stores) == (BLOBS, 0)
        await asyncio.sleep(40)
        assert blob_counts(stores) == (0, 3)
        merged = stores.blobs._blobs[log.state.collection.rewritten[0].name]
        assert merged.startswith(b"".join(data for name in NAMES for data in records(name)[:10]))
        assert await read_all(log, NAMES[0]) == records(NAMES[0])
    await assert_complete(stores)


@on_virtual_time
async def test_page_beyond_the_memory_limit_is_merged_in_parts_with_one_read_and_write_each():
    async with three_pages(rewrite_copied_bytes_max=25_000) as (log, stores):
        counts = stores.blobs.counts
        written_bytes = counts["put_bytes"]
        log.set_topic_defaults(AT_ONCE)
        await asyncio.sleep(120)
        assert blob_counts(stores) == (0, 9)
        assert counts["put_bytes"] < 2.2 * written_bytes
        counts.clear()
        await asyncio.sleep(60)
        assert not counts
    await assert_complete(stores)


@on_virtual_time
async def test_merged_blob_is_not_merged_again():
    async with three_pages(rewrite_copied_bytes_max=25_000) as (log, stores):
        await log.alter_topic("events", AT_ONCE)
        await asyncio.sleep(120)
    async with running(node(stores, 2)):
        await asyncio.sleep(60)
    assert blob_counts(stores) == (0, 9)


@on_virtual_time
async def test_damaged_blob_keeps_only_its_own_page_from_being_merged():
    async with three_pages() as (log, stores):
        name = next(name for name in stores.blobs._blobs if name.startswith("data/"))
        stores.blobs._blobs[name] = b"!" + stores.blobs._blobs[name][1:]
        await log.alter_topic("events", AT_ONCE)
        await asyncio.sleep(60)
        assert blob_counts(stores) == (10, 2)
        assert await read_all(log, NAMES[1]) == records(NAMES[1])
        stores.blobs.counts.clear()
        await asyncio.sleep(60)
        assert not stores.blobs.counts


@on_virtual_time
async def test_retention_deletes_merged_blobs():
    async with three_pages() as (log, stores):
        await log.alter_topic("events", AT_ONCE)
        await asyncio.sleep(60)
        for name in NAMES:
            await log.delete_records(name, 20)
        await asyncio.sleep(60)
        assert blob_counts(stores) == (0, 1)


@pytest.mark.parametrize("copied_count", [0, 15])
@on_virtual_time
async def test_live_copy_survives_the_deletion_of_blobs_that_it_was_about_to_read(copied_count):
    async with three_pages() as (log, stores):
        target, read_names = MemoryStores(MemoryOrderStore(), MemoryBlobStore()), []

        async def overtake(request):
            read_names.append(request.subject)
            if len(read_names) > copied_count and blob_counts(stores)[0]:
                log.set_topic_defaults(AT_ONCE)
                await asyncio.sleep(30)

        source = MemoryStores(stores.order, ScriptedBlobs(stores.blobs))
        source.blobs.before("get", overtake, when=lambda get: get.subject.startswith("data/"))
        faults = CopyFaults(Random(1), 0.0, None)
        ends = CopyEndpoint("source", source, faults), CopyEndpoint("backup", target, faults)
        await Copier(*ends, LoopClock(), Random(1), lambda _: None, page_format=FORMAT).back_up()
        assert blob_counts(stores) == (0, 3)
    assert verify_stores(target, FORMAT).is_sound
    await assert_complete(target)


@on_virtual_time
async def test_bucket_that_was_copied_before_a_merge_is_sound_only_after_the_second_copy():
    async with three_pages() as (log, stores):
        moved = MemoryStores(stores.order, MemoryBlobStore())
        moved.blobs._blobs |= stores.blobs._blobs
        await log.alter_topic("events", AT_ONCE)
        await asyncio.sleep(60)
    assert not verify_stores(moved, FORMAT).is_sound
    moved.blobs._blobs |= stores.blobs._blobs
    assert verify_stores(moved, FORMAT).is_sound
    await assert_complete(moved)
