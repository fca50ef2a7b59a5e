"""Garbage in shared stores outlives the lag of a replica (V6)."""

import asyncio
from copy import deepcopy
from random import Random

import pytest

from tests.support.engine.single_node import A, RecordingPeers, running
from tests.support.stores.scripted import ScriptedBlobs, ScriptedOrder
from tests.support.virtual_time import on_virtual_time
from tidings.core.pages import PageFormat
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.engine.upkeep.delete_delay import GarbageAges
from tidings.errors import Unavailable
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.simulator.faults.copy_faults import MemoryStores
from tidings.simulator.judges.backup_judge import verify_stores
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import TopicPartition

DELAY_S = 60
PAGES = PageFormat(8, 1000, 10**6, has_segments=True)
SETTINGS = Settings(
    checkpoint_pages=1, collect_interval_s=1, compaction_interval_s=1, rewrite_dead_bytes_min=1
)
KEPT, COMPACTED = TopicPartition("kept", 0), TopicPartition("compacted", 0)
COMPACTS = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}


def batch(size_bytes: int) -> bytes:
    return encode_batch([RecordFields(0, b"key", bytes(size_bytes), ())], Compression.NONE)


def new_log(order: MemoryOrderStore, blobs: MemoryBlobStore, life=0, clock_error_s=0) -> Log:
    loop = asyncio.get_running_loop()
    log = Log(
        order,
        blobs,
        peers=RecordingPeers(),
        clock=SimClock(lambda: loop.time() + clock_error_s),
        rng=Random(life),
        settings=SETTINGS,
        page_format=PAGES,
        batch_format=KeyedBatches(),
    )
    log.set_delete_delay(DELAY_S)
    return log


async def fill(log: Log, *others: TopicPartition) -> None:
    for topic in (A.topic, KEPT.topic):
        await log.create_topic(topic)
    await log.create_topic(COMPACTED.topic, configs=COMPACTS)
    for _ in range(30):
        await log.append_all([NewBatch(A, batch(1000)), *(NewBatch(n, batch(0)) for n in others)])
    await asyncio.sleep(3 * DELAY_S)


async def purge(log: Log) -> None:
    await log.delete_records(A, await log.end_offset(A))


async def pass_checkpoints(log: Log) -> None:
    for _ in range(20):
        await log.append(A, batch(0))


async def compact(log: Log) -> None:
    await log.append(COMPACTED, batch(0))


@pytest.mark.guarantee(name="failover")
@pytest.mark.parametrize(
    ("others", "make_garbage", "kind"),
    [
        ((), pass_checkpoints, "checkpoint/"),
        ((), purge, "segment/"),
        ((KEPT,), purge, "segment/"),
        ((COMPACTED,), compact, "data/"),
    ],
    ids=["checkpoints", "dead pages", "rewritten pages", "extents"],
)
@on_virtual_time
async def test_v6_replica_is_whole_until_the_delay_ends(others, make_garbage, kind) -> None:
    order, blobs = MemoryOrderStore(), MemoryBlobStore()
    async with running(log := new_log(order, blobs)):
        await fill(log, *others)
        replica, before = MemoryStores(deepcopy(order), blobs), list(blobs._blobs)
        await make_garbage(log)
        await asyncio.sleep(DELAY_S - 1)
        assert verify_stores(replica, PAGES).is_sound
        await asyncio.sleep(10)
        assert any(name.startswith(kind) and name not in blobs._blobs for name in before)
        assert not verify_stores(replica, PAGES).is_sound
        await asyncio.sleep(3 * DELAY_S)
        assert sum(name.startswith("checkpoint/") for name in blobs._blobs) == 1


@pytest.mark.parametrize("reason", ["exclusive store", "full disk", "delay removed"])
@on_virtual_time
async def test_space_is_freed_at_once(reason: str) -> None:
    order = ScriptedOrder(disk_bytes=10**9, is_exclusive=reason == "exclusive store")
    blobs = MemoryBlobStore()
    async with running(log := new_log(order, blobs)):
        await fill(log)
        size_bytes = sum(map(len, blobs._blobs.values()))
        await purge(log)
        await asyncio.sleep(3)
        if reason == "full disk":
            order.free_bytes = 0
        elif reason == "delay removed":
            log.set_delete_delay(0)
        await asyncio.sleep(5)
        assert sum(map(len, blobs._blobs.values())) < size_bytes / 2


@on_virtual_time
async def test_v6_delay_starts_again_after_a_jump_to_a_checkpoint() -> None:
    """The node cannot know when the item became garbage in the checkpoint's history."""
    order, blobs = MemoryOrderStore(), MemoryBlobStore()
    lagging = new_log(order, blobs)
    ages = GarbageAges[str](lagging._parts.executor.delay)
    assert ages.due(["page"]) == []
    async with running(log := new_log(order, blobs)):
        await fill(log)
    assert ages.due(["page"]) == ["page"]
    await lagging.journal.catch_up()
    assert ages.due(["page"]) == []
    await asyncio.sleep(DELAY_S)
    assert ages.due(["page"]) == ["page"]


@pytest.mark.parametrize("failing", ["delete", "get"])
@on_virtual_time
async def test_v6_deletion_after_a_failure_waits_for_the_order_store(failing) -> None:
    order, blobs = ScriptedOrder(), ScriptedBlobs()
    async with running(log := new_log(order, blobs)):
        await log.blobs.put("garbage", b"x")
        order.is_down = True
        blobs.refuse(failing, times=1)
        assert await log.blobs.get("garbage") == b"x"
        with pytest.raises(Unavailable):
            await log.blobs.delete("garbage")
        assert await blobs.get("garbage") == b"x"
        order.is_down = False
        await log.blobs.delete("garbage")
        assert await blobs.get("garbage") is None


@pytest.mark.parametrize("clock_step_s", [0, 10**6, -(10**6)])
@on_virtual_time
async def test_v6_frequent_restarts_neither_stop_nor_shorten_the_delay(clock_step_s) -> None:
    order, blobs, loop = MemoryOrderStore(), MemoryBlobStore(), asyncio.get_running_loop()
    async with running(log := new_log(order, blobs)):
        await fill(log)
        replica, purged_s = MemoryStores(deepcopy(order), blobs), loop.time()
        await purge(log)
    for life in range(1, 21):
        log = new_log(order, blobs, life, life * clock_step_s)
        async with running(log):
            await asyncio.sleep(10)
        if loop.time() - purged_s <= DELAY_S:
            assert verify_stores(replica, PAGES).is_sound
    assert not any(name.startswith("segment/0-") for name in blobs._blobs)


@on_virtual_time
async def test_v6_new_garbage_does_not_inherit_the_saved_age_of_older_garbage() -> None:
    order, blobs = MemoryOrderStore(), MemoryBlobStore()
    async with running(log := new_log(order, blobs)):
        await fill(log)
    async with running(log := new_log(order, blobs, 1)):
        await log.delete_records(A, 15)
        await asyncio.sleep(DELAY_S - 10)
        assert "garbage-ages" in log.state.shared.by_name
        older, *_ = log.state.collection.dead_pages
        await purge(log)
        await asyncio.sleep(2)
        *_, newer = log.state.collection.dead_pages
    async with running(log := new_log(order, blobs, 2)):
        await asyncio.sleep(DELAY_S - 5)
        assert older not in log.state.collection.dead_pages
        assert newer in log.state.collection.dead_pages
