"""A node stops if the order store is rolled back past entries that it has folded."""

import asyncio
from contextlib import asynccontextmanager
from random import Random
from typing import NamedTuple

import pytest

from tests.support.engine import single_node
from tests.support.engine.single_node import (
    A,
    FrozenClock,
    RecordingPeers,
    make_log,
    read_all,
    running,
)
from tests.support.stores.scripted import ScriptedOrder
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import CompactRecords, DeleteRecords, Inline, decode_entry
from tidings.core.extents import encode_extent, place_in_extent
from tidings.core.pages import IN_SEGMENTS, IndexEntry, PageFormat
from tidings.core.steps import run_steps
from tidings.engine.journal import Jumped
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.engine.upkeep.copier import COPIED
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
    blob = Inline(data + run_steps(encode_extent(A, entries)))
    return CompactRecords(A, topic_id, Offset(0), Offset(len(values)), [], blob, len(data), 0, 0)


async def submit_copy(log: Log, extent: CompactRecords) -> str:
    lane = log._parts.executor.copier.lane(COPIED)
    return await lane.submit_copy(lambda: asyncio.sleep(0, extent))


@on_virtual_time
async def test_stale_compaction_cannot_overwrite_records_written_after_rollback() -> None:
    store, blobs, peers = MemoryOrderStore(), MemoryBlobStore(), RecordingPeers("n1", ("n1",))
    stale = make_log(store, blobs, peers=peers, page_format=IN_SEGMENTS)
    async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
        stale_task = tasks.create_task(run_until_corrupt(stale))
        await stale.append(A, b"kept", create_topic=True)
        # Reserve blob numbers before the rollback; the wrong topic id makes this a no-op.
        await submit_copy(stale, extent_of([b"kept"], b"another topic"))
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
            compacting = tasks.create_task(submit_copy(stale, extent))
            await stale_task
            compacting.cancel()
            assert await read_all(restarted) == [b"kept", b"next"]


@pytest.mark.guarantee(name="lost-data-stops-node")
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


class SlowLink(ScriptedOrder):
    """One node's connection to the order store, whose reads and swaps a test can hold up."""

    def __init__(self, store: MemoryOrderStore) -> None:
        super().__init__(store)
        self.may_read, self.may_swap = self.hold("read"), self.hold("swap_cell")

    def methods(self) -> list[str]:
        """Return the variants of the appends, and the reads between them."""
        return [request.method or request.kind for request in self.seen("append read")]


SMALL_PAGES = PageFormat(16, 2**31, 2**31, has_segments=True)
QUICK_TRIMS = Settings(checkpoint_pages=1)


class Failover(NamedTuple):
    store: MemoryOrderStore
    stale: Log
    stale_link: SlowLink
    stale_peers: RecordingPeers
    stale_task: asyncio.Task[str]
    current: Log


@asynccontextmanager
async def failover():
    """The store loses the record `lost`, and `stale` cannot read it until the test allows that."""
    store, blobs, peers = MemoryOrderStore(), MemoryBlobStore(), RecordingPeers("n1", ("n1",))
    link, options = SlowLink(store), {"page_format": SMALL_PAGES, "settings": QUICK_TRIMS}
    stale = make_log(link, blobs, peers=peers, **options)
    async with asyncio.timeout(600), asyncio.TaskGroup() as tasks:
        stale_task = tasks.create_task(run_until_corrupt(stale))
        await stale.append(A, b"kept", create_topic=True)
        # Reserve blob numbers before the rollback; the wrong topic id makes this a no-op.
        no_op = extent_of([b"kept"], b"another topic")
        await submit_copy(stale, no_op)
        await stale.append(A, b"lost")
        link.may_read.clear()
        roll_back(store, 1)
        async with running(current := make_log(store, blobs, life=2, **options)):
            yield Failover(store, stale, link, peers, stale_task, current)
        stale_task.cancel()


async def append_new(log: Log, count: int) -> list[bytes]:
    values = [b"%04d" % number for number in range(count)]
    for value in values:
        await log.append(A, value)
    await asyncio.sleep(1)
    return values


async def compact_lost_record(stale: Log) -> None:
    extent = extent_of([b"kept", b"lost"], stale.state.topics[A.topic].topic_id)
    with stale.journal.same_history():
        await submit_copy(stale, extent)


async def delete_lost_record(stale: Log) -> None:
    deletion = DeleteRecords(A, Offset(2), 8, stale.state.topics[A.topic].topic_id)
    with stale.journal.same_history():
        await stale._parts.submitter.submit([deletion])


def forward_to_current(world: Failover) -> None:
    while world.stale.preferred_publisher == "n1":
        world.stale_peers.node_ids.append(f"peer {len(world.stale_peers.node_ids)}")
    world.stale_peers.send = lambda _, message: world.current.handle_message("n1", message)


@pytest.mark.parametrize("work", [compact_lost_record, delete_lost_record])
@on_virtual_time
async def test_u6_append_after_unread_slots_is_refused_in_another_history(work) -> None:
    async with failover() as world, asyncio.TaskGroup() as tasks:
        new = await append_new(world.current, 3)
        world.stale.journal.note_filled(Slot(world.store._end - 1))
        working = tasks.create_task(work(world.stale))
        assert "different entry" in await world.stale_task
        working.cancel()
        assert "append_anchored" in world.stale_link.methods()
        await world.current.barrier()
        assert await read_all(world.current) == [b"kept", *new]


@pytest.mark.parametrize("new_count", [0, 1, 3])
@on_virtual_time
async def test_u6_peer_publishes_nothing_for_a_node_of_another_history(new_count: int) -> None:
    async with failover() as world, asyncio.TaskGroup() as tasks:
        new = await append_new(world.current, new_count)
        forward_to_current(world)
        working = tasks.create_task(delete_lost_record(world.stale))
        await world.stale_task
        working.cancel()
        new += await append_new(world.current, 2)
        assert await read_all(world.current) == [b"kept", *new]


@on_virtual_time
async def test_u6_peer_reads_the_senders_anchor_and_then_publishes_for_it() -> None:
    store, blobs, peers = MemoryOrderStore(), MemoryBlobStore(), RecordingPeers("n1", ("n1",))
    sender, publisher = make_log(store, blobs, peers=peers), make_log(store, blobs, life=2)
    async with running(sender, publisher):
        await sender.append(A, b"first", create_topic=True)
        assert publisher.state.next_slot < sender.state.next_slot
        while sender.preferred_publisher == "n1":
            peers.node_ids.append(f"peer {len(peers.node_ids)}")
        peers.send = lambda _, message: publisher.handle_message("n1", message)
        await sender.append(A, b"second")
        assert decode_entry(store._slots[Slot(1)]).publisher.startswith("n0/")


@pytest.mark.parametrize("is_forwarded", [False, True])
@pytest.mark.parametrize("work", [compact_lost_record, delete_lost_record])
@on_virtual_time
async def test_j4_work_from_before_a_jump_is_not_published(work, is_forwarded: bool) -> None:
    async with failover() as world:
        new = await append_new(world.current, 40)
        assert world.store._trimmed > world.stale.state.next_slot
        if is_forwarded:
            forward_to_current(world)
        asyncio.get_running_loop().call_later(0.01, world.stale_link.may_read.set)
        world.stale.journal.look_ahead()
        with pytest.raises(Jumped):
            await work(world.stale)
        await world.stale.append(A, b"last")
        await world.current.barrier()
        for log in (world.stale, world.current):
            assert await read_all(log) == [b"kept", *new, b"last"]


@on_virtual_time
async def test_j4_jump_interrupts_retention_that_chose_lost_records() -> None:
    async with failover() as world:
        new = await append_new(world.current, 40)
        # Only this node would delete the records, and only until it has jumped.
        world.stale.set_topic_defaults({"retention.bytes": "0"})
        world.stale_link.requests.clear()
        await asyncio.sleep(30)
        assert "append_after" in world.stale_link.methods()
        world.stale.set_topic_defaults({"retention.bytes": "-1"})
        world.stale_link.may_read.set()
        await world.stale.append(A, b"last")
        assert await read_all(world.stale) == [b"kept", *new, b"last"]


@on_virtual_time
async def test_node_at_the_trim_boundary_compares_its_history_with_the_checkpoint() -> None:
    store, blobs = MemoryOrderStore(), MemoryBlobStore()
    options = {"page_format": SMALL_PAGES, "settings": QUICK_TRIMS}
    stale = make_log(link := SlowLink(store), blobs, **options)
    async with asyncio.timeout(600), asyncio.TaskGroup() as tasks:
        stale_task = tasks.create_task(run_until_corrupt(stale))
        await stale.append(A, b"kept", create_topic=True)
        link.may_read.clear()
        while not stale.state.open_page:
            await stale.append(A, b"lost")
        roll_back(store, 2)
        async with running(current := make_log(store, blobs, life=2, **options)):
            await append_new(current, 3)
            assert store._trimmed == stale.state.next_slot
            link.may_read.set()
            assert "rolled back" in await stale_task


@on_virtual_time
async def test_j3_gossip_of_a_lost_history_during_a_read_is_detected() -> None:
    store, blobs = MemoryOrderStore(), MemoryBlobStore()
    reader = make_log(link := SlowLink(store), blobs)
    async with asyncio.timeout(600), asyncio.TaskGroup() as tasks:
        reader_task = tasks.create_task(run_until_corrupt(reader))
        await reader.append(A, b"kept", create_topic=True)
        link.may_read.clear()
        async with running(old := make_log(store, blobs, life=2)):
            await old.append(A, b"lost")
        lost = store._slots[Slot(1)]
        roll_back(store, 1)
        async with running(new := make_log(store, blobs, life=3)):
            await append_new(new, 3)
        reader.journal.look_ahead()
        await asyncio.sleep(0.1)
        link.may_read.set()
        reader.journal.learn(Slot(1), [lost])
        assert "rolled back" in await reader_task


@pytest.mark.parametrize("loses_response", [False, True])
@on_virtual_time
async def test_u6_append_after_unread_slots_is_made_once_and_then_read(loses_response) -> None:
    store, blobs = MemoryOrderStore(), MemoryBlobStore()
    behind, other = make_log(link := SlowLink(store), blobs), make_log(store, blobs, life=2)
    async with running(behind, other):
        await behind.append(A, b"first", create_topic=True)
        await other.append(A, b"unread")
        behind.journal.note_filled(Slot(store._end - 1))
        link.requests.clear()
        link.lose_response("append", is_active=loses_response)
        assert await behind.append(A, b"last") == 2
        assert link.methods()[:2] == ["append_anchored", "read"]
        assert "append_after" not in link.methods()
        assert await read_all(behind) == [b"first", b"unread", b"last"]


@on_virtual_time
async def test_submission_is_published_again_if_its_unread_entry_is_lost() -> None:
    store, blobs = MemoryOrderStore(), MemoryBlobStore()
    behind, other = make_log(link := ScriptedOrder(store), blobs), make_log(store, blobs, life=2)

    async def replace_entry(_request, _outcome) -> None:
        roll_back(store, 1)
        await other.append(A, b"rival")

    async with running(behind, other):
        await behind.append(A, b"first", create_topic=True)
        await other.append(A, b"unread")
        behind.journal.note_filled(Slot(store._end - 1))
        link.after("append", replace_entry, times=1)
        assert await behind.append(A, b"last") == 3
        assert await read_all(behind) == [b"first", b"unread", b"rival", b"last"]


@on_virtual_time
async def test_j2_node_stops_if_a_slot_that_it_has_heard_of_is_empty() -> None:
    log = new_node(store := MemoryOrderStore(), MemoryBlobStore(), "n1")
    async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
        run_task = tasks.create_task(run_until_corrupt(log))
        await log.append(A, b"kept", create_topic=True)
        log.journal.note_filled(store._end)
        assert f"has lost slot {store._end}" in await run_task


@pytest.mark.parametrize("is_at_the_end", [False, True])
@on_virtual_time
async def test_node_that_starts_from_a_checkpoint_has_an_anchor(is_at_the_end: bool) -> None:
    store, blobs = MemoryOrderStore(), MemoryBlobStore()
    options = {"page_format": SMALL_PAGES, "settings": QUICK_TRIMS}
    async with running(first := make_log(store, blobs, **options)):
        if is_at_the_end:
            store.trim = lambda _below: asyncio.sleep(0)
        while not first.state.open_page:
            await first.append(A, b"x", create_topic=True)
        await asyncio.sleep(1)
    if is_at_the_end:
        roll_back(store, store._end - SMALL_PAGES.slots_max)
    journal = make_log(store, blobs, life=2, **options).journal
    assert (await journal._jump()).slot == SMALL_PAGES.slots_max
    assert store._slots[journal.anchor.slot].startswith(journal.anchor.mark)


@on_virtual_time
async def test_late_checkpoint_changes_nothing_after_a_rollback() -> None:
    store, blobs = MemoryOrderStore(), MemoryBlobStore()
    stale = make_log(link := SlowLink(store), blobs, page_format=SMALL_PAGES, settings=QUICK_TRIMS)
    async with asyncio.timeout(600), asyncio.TaskGroup() as tasks:
        stale_task = tasks.create_task(run_until_corrupt(stale))
        link.may_swap.clear()
        while not link.count("swap_cell"):
            await stale.append(A, b"x", create_topic=True)
        roll_back(store, store._end - 3)
        link.may_swap.set()
        await stale_task
    assert await store.read_cell("checkpoint") is None
    assert len(await store.read(Slot(0), 9)) == 3
