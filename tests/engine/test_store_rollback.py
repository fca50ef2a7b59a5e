"""A node stops if the order store is rolled back past entries that it has folded."""

import asyncio
from random import Random

import pytest

from tests.support.engine import single_node
from tests.support.engine.single_node import A, FrozenClock, RecordingPeers, make_log, read_all
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import CompactRecords, Inline
from tidings.core.extents import encode_extent, place_in_extent
from tidings.core.pages import IN_SEGMENTS, IndexEntry
from tidings.engine.log import Log
from tidings.engine.write.sizes import ALL_IN_BLOB
from tidings.errors import Corrupt
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.types import Offset, Slot


def roll_back(store: MemoryOrderStore, slots: int) -> None:
    """Drop the newest slots, as after a failover to a lagging replica."""
    for _ in range(slots):
        store._end = Slot(store._end - 1)
        del store._slots[store._end]


def new_node(store: MemoryOrderStore, blobs: MemoryBlobStore, name: str) -> Log:
    return Log(
        store, blobs, peers=RecordingPeers(name, (name,)), clock=FrozenClock(), rng=Random(name)
    )


async def run_until_corrupt(log: Log) -> str:
    """Run a node until it fails with `Corrupt`, and return the error message."""
    try:
        await log.run()
    except BaseExceptionGroup as group:
        error: BaseException = group
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        assert isinstance(error, Corrupt)
        return str(error)
    raise AssertionError("the node stopped without an error")


@pytest.mark.parametrize("is_exclusive", [False, True])
@on_virtual_time
async def test_idle_node_detects_rollback_and_advises_restart(is_exclusive: bool) -> None:
    store, blobs = MemoryOrderStore(is_exclusive=is_exclusive), MemoryBlobStore()
    log = new_node(store, blobs, "n1")
    async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
        run_task = tasks.create_task(run_until_corrupt(log))
        for value in (b"kept", b"lost"):
            await log.append(A, value, create_topic=True)
        roll_back(store, 1)
        assert "Restart this node" in await run_task
        restarted = new_node(store, blobs, "n2")
        run_task = tasks.create_task(restarted.run())
        await restarted.journal.recovered.wait()
        assert await read_all(restarted) == [b"kept"]
        run_task.cancel()


def extent_of(values: list[bytes], topic_id: bytes) -> CompactRecords:
    """Return a compaction that replaces the first records with the given 4-byte values."""
    entries = [
        IndexEntry(
            Offset(offset),
            Offset(offset),
            0,
            place_in_extent(4 * offset, value),
            0,
            0,
            4 * offset + 4,
        )
        for offset, value in enumerate(values)
    ]
    data = b"".join(values)
    blob = Inline(data + encode_extent(A, entries))
    return CompactRecords(A, topic_id, Offset(0), Offset(len(values)), [], blob, len(data), 0, 0)


@on_virtual_time
async def test_stale_compaction_cannot_overwrite_records_written_after_rollback() -> None:
    store, blobs, peers = MemoryOrderStore(), MemoryBlobStore(), RecordingPeers("n1", ("n1",))
    stale = make_log(store, blobs, peers=peers, page_format=IN_SEGMENTS)
    lane = stale._parts.compactor._lane
    async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
        stale_task = tasks.create_task(run_until_corrupt(stale))
        await stale.append(A, b"kept", create_topic=True)
        # Reserve blob numbers before the rollback; the wrong topic id makes this a no-op.
        await lane.submit([extent_of([b"kept"], b"another topic")], ALL_IN_BLOB)
        await stale.append(A, b"lost")
        roll_back(store, 1)
        async with single_node.running(
            restarted := make_log(store, blobs, life=2, page_format=IN_SEGMENTS)
        ):
            await restarted.append(A, b"next")
            while stale.preferred_publisher == "n1":
                peers.node_ids.append(f"peer {len(peers.node_ids)}")
            peers.send = lambda _, message: restarted.handle_message("n1", message)
            assert not stale_task.done(), "the stale node has already noticed the rollback"
            extent = extent_of([b"kept", b"lost"], stale.state.topics[A.topic].topic_id)
            compacting = tasks.create_task(lane.submit([extent], ALL_IN_BLOB))
            await stale_task
            compacting.cancel()
            assert await read_all(restarted) == [b"kept", b"next"]


@pytest.mark.parametrize("append_count", [1, 2, 3, 50])
@on_virtual_time
async def test_node_detects_rollback_after_slots_are_refilled(append_count: int) -> None:
    store, blobs = MemoryOrderStore(), MemoryBlobStore()
    old = new_node(store, blobs, "n1")
    async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
        old_task = tasks.create_task(run_until_corrupt(old))
        for value in (b"kept", b"lost", b"lost"):
            await old.append(A, value, create_topic=True)
        roll_back(store, 2)
        new = new_node(store, blobs, "n2")
        new_task = tasks.create_task(new.run())
        await new.journal.recovered.wait()
        for number in range(append_count):
            await new.append(A, b"%d" % number)
        stale_append = tasks.create_task(old.append(A, b"late"))
        await old_task
        assert not stale_append.done()
        stale_append.cancel()
        await new.barrier()
        assert await read_all(new) == [b"kept", *(b"%d" % number for number in range(append_count))]
        new_task.cancel()


@on_virtual_time
async def test_barrier_detects_the_rollback() -> None:
    store = MemoryOrderStore()
    log = new_node(store, MemoryBlobStore(), "n1")
    async with asyncio.timeout(0.5), asyncio.TaskGroup() as tasks:
        run_task = tasks.create_task(run_until_corrupt(log))
        await log.append(A, b"lost", create_topic=True)
        roll_back(store, 1)
        query = tasks.create_task(log.end_offset(A))
        assert "rolled back" in await run_task
        query.cancel()
