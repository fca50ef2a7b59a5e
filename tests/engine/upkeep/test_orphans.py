"""Orphaned blobs are deleted without losing any record."""

import asyncio
from dataclasses import replace

import pytest

from tests.support.engine.single_node import (
    A,
    WatchedBlobs,
    WatchedOrder,
    entry_of,
    make_log,
    read_all,
    running,
)
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import BlobRange, DoomBlobs, ReserveBlobs
from tidings.core.pages import IN_PLACE, PageFormat
from tidings.engine.journal import CHECKPOINT_CELL, checkpoint_slot
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.errors import InvalidRequest, Unavailable
from tidings.testing.clock import SimClock

FORMAT = PageFormat(1000, 1000, 10**6, has_segments=True)
SETTINGS = Settings(
    linger_s=0,
    checkpoint_pages=1,
    blob_timeout_s=1.0,
    blobs_reserved=3,
    collect_interval_s=10.0,
    collect_orphans_after_s=100.0,
)
PAST_ORPHAN_AGE_S = 120.0


def new_log(
    order: WatchedOrder,
    blobs: WatchedBlobs,
    *,
    settings: Settings = SETTINGS,
    page_format: PageFormat = FORMAT,
    life: int = 1,
) -> Log:
    return make_log(
        order,
        blobs,
        settings=settings,
        life=life,
        page_format=page_format,
        clock=SimClock(asyncio.get_running_loop().time),
    )


def new_stores() -> tuple[WatchedOrder, WatchedBlobs]:
    order = WatchedOrder(inline_bytes_max=3)
    return order, WatchedBlobs(order)


def origin_of(log: Log) -> str:
    """Return the origin of the only node with a reservation."""
    (origin,) = log.state.blob_numbers.reserved
    return origin


@on_virtual_time
async def test_one_reservation_covers_several_blobs() -> None:
    order, blobs = new_stores()
    log = new_log(order, blobs)
    async with running(log):
        await log.create_topic("a")
        order.calls.clear()
        for _ in range(4):
            await log.append(A, b"large")
        assert order.calls == [
            *["append 1", "put data", "append 2", "put data", "append 3", "put data"],
            *["append 4", "append 5", "put data", "append 6"],
        ]
        assert await read_all(log) == [b"large"] * 4


@on_virtual_time
async def test_inline_records_and_in_place_format_reserve_no_blob_numbers() -> None:
    order, blobs = new_stores()
    async with running(log := new_log(order, blobs)):
        await log.append(A, b"xyz", create_topic=True)
        assert log.state.next_slot == 1
    order, blobs = new_stores()
    async with running(log := new_log(order, blobs, page_format=IN_PLACE)):
        await log.append(A, b"large", create_topic=True)
        assert log.state.next_slot == 1
        (entry,) = order.entries()
        assert entry.submissions[0].blob_number == 0


@on_virtual_time
async def test_blob_of_unacknowledged_put_is_deleted() -> None:
    order, blobs = new_stores()
    log = new_log(order, blobs)
    async with running(log):
        await log.append(A, b"first", create_topic=True)
        blobs.lost_puts, blobs.stores_lost_puts = 10**6, True
        with pytest.raises(Unavailable):
            await log.append(A, b"lost")
        blobs.lost_puts = 0
        await log.append(A, b"third")
        first, _third = blobs.names()
        # An attempt reaches the store after the writer has deleted the blob.
        await blobs.put(first.removesuffix("1") + "2", b"lost")
        assert len(blobs.names()) == 3
        await asyncio.sleep(PAST_ORPHAN_AGE_S)
        assert len(blobs.names()) == 2
        await asyncio.sleep(2 * PAST_ORPHAN_AGE_S)
        assert not log.state.blob_numbers.reserved
        assert not log.state.blob_numbers.doomed
        assert await read_all(log) == [b"first", b"third"]


@on_virtual_time
async def test_blob_of_refused_entry_is_deleted_immediately() -> None:
    order, blobs = new_stores()
    log = new_log(order, blobs)
    async with running(log):
        await log.append(A, b"first", create_topic=True)
        order.script = ["refused"]
        with pytest.raises(Unavailable, match="the disk is full"):
            await log.append(A, b"refused")
        await asyncio.sleep(0.001)
        assert len(blobs.names()) == 1
        await log.append(A, b"third")
        assert await read_all(log) == [b"first", b"third"]


@pytest.mark.guarantee(name="bounded-stores")
@on_virtual_time
async def test_blob_of_dead_writer_is_deleted_by_another_node() -> None:
    order, blobs = new_stores()
    async with running(log := new_log(order, blobs)):
        await log.append(A, b"first", create_topic=True)
        order.is_open.clear()
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(log.append(A, b"orphan"))
            await asyncio.sleep(1)
            task.cancel()
    assert len(blobs.names()) == 2
    order.is_open.set()
    async with running(log := new_log(order, blobs, life=2)):
        assert await read_all(log) == [b"first"]
        await asyncio.sleep(PAST_ORPHAN_AGE_S)
        assert len(blobs.names()) == 2, "V3: the blob was deleted before its grace period"
        await asyncio.sleep(PAST_ORPHAN_AGE_S)
        assert len(blobs.names()) == 1
        assert not log.state.blob_numbers.doomed
        assert await read_all(log) == [b"first"]


@pytest.mark.guarantee(name="wrong-clocks")
@on_virtual_time
async def test_paused_writer_stores_blob_again_if_its_number_was_doomed() -> None:
    """All batches, large and small, still end up in the log once and in order."""
    order, blobs = new_stores()
    log = new_log(order, blobs)
    async with running(log), asyncio.TaskGroup() as tasks:
        await log.append(A, b"first", create_topic=True)
        order.is_open.clear()
        batches = [NewBatch(A, data) for data in (b"1", b"large 2", b"3", b"large 4")]
        append = tasks.create_task(log.append_all(batches))
        await asyncio.sleep(1)
        assert len(blobs.names()) == 2
        (doomed,) = (name for name in blobs.names() if name.endswith("/2"))
        doom = DoomBlobs([BlobRange(origin_of(log), 1, 3)])
        order.fill(entry_of(doom))
        order.is_open.set()
        assert await append == [1, 2, 3, 4]
        assert await read_all(log) == [b"first", b"1", b"large 2", b"3", b"large 4"]
        assert doomed not in blobs.names()
        assert len(blobs.names()) == 2


@on_virtual_time
async def test_append_is_refused_while_deletion_backlog_is_full(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("tidings.core.blob_numbers.BLOB_RANGES_MAX", 1)
    order, blobs = new_stores()
    order.fill(entry_of(ReserveBlobs(BlobRange("n9/1.0", 1, 2))))
    async with running(log := new_log(order, blobs)):
        with pytest.raises(Unavailable, match="awaiting deletion"):
            await log.append(A, b"large", create_topic=True)
        assert blobs.names() == []
        await asyncio.sleep(3 * PAST_ORPHAN_AGE_S)
        assert await log.append(A, b"large", create_topic=True) == 0


@on_virtual_time
async def test_clock_jump_does_not_keep_orphans_forever() -> None:
    order, blobs = new_stores()
    year_ms = 365 * 24 * 3600 * 1000
    clock = SimClock(asyncio.get_running_loop().time)
    reserve = ReserveBlobs(BlobRange("n9/1.0", 1, 2))
    order.fill(entry_of(reserve, ms=clock.now_ms() + year_ms))
    await blobs.put("data/n9/1.0/1", b"orphan")
    async with running(log := new_log(order, blobs)):
        await asyncio.sleep(3 * PAST_ORPHAN_AGE_S)
        assert blobs.names() == []
        assert not log.state.blob_numbers.doomed


@on_virtual_time
async def test_blobs_are_collected_incrementally() -> None:
    order, blobs = new_stores()
    for number in range(1, 6):
        reserve = ReserveBlobs(BlobRange(f"n{number}/1.0", 1, 3))
        order.fill(entry_of(reserve, number=number))
        await blobs.put(f"data/n{number}/1.0/1", b"orphan")
    settings = replace(SETTINGS, collect_blobs_max=1, collect_interval_s=300.0)
    async with running(new_log(order, blobs, settings=settings)):
        blob_counts = []
        for _ in range(8):
            await asyncio.sleep(300)
            blob_counts.append(len(blobs.names()))
        assert blob_counts == [5, 4, 3, 2, 1, 0, 0, 0]


@on_virtual_time
async def test_v4_old_checkpoint_of_dead_writer_is_deleted() -> None:
    order, blobs = new_stores()
    pages = PageFormat(10, 1000, 10**6, has_segments=True)
    log = new_log(order, blobs, page_format=pages)
    async with running(log):
        while log.state.next_slot < 25:
            await log.append(A, b"x", create_topic=True)
            await asyncio.sleep(0.1)
    # Simulate a writer that died before deleting an old checkpoint, and after storing a new one
    # that the cell does not name yet.
    oldest, *_ = log.state.collection.checkpoint_names()
    assert oldest.slot == 10
    for name in (oldest.blob, "checkpoint/30"):
        await blobs.put(name, b"left")
    async with running(new_log(order, blobs, page_format=pages, life=2)):
        await asyncio.sleep(PAST_ORPHAN_AGE_S)
        assert checkpoint_slot(await order.inner.read_cell(CHECKPOINT_CELL)) == 20
        remaining = [name for name in blobs.names() if name.startswith("checkpoint")]
        assert remaining == ["checkpoint/20", "checkpoint/30"]


@on_virtual_time
async def test_state_tracks_at_most_two_checkpoints() -> None:
    order, blobs = new_stores()
    pages = PageFormat(10, 1000, 10**6, has_segments=True)
    async with running(log := new_log(order, blobs, page_format=pages)):
        for _ in range(60):
            await log.append(A, b"x", create_topic=True)
            await asyncio.sleep(1)
        assert len(log.state.collection.checkpoints) <= 2


@on_virtual_time
async def test_checkpoint_cell_is_not_reread_while_up_to_date() -> None:
    order = WatchedOrder(inline_bytes_max=3)
    blobs = WatchedBlobs(order)
    pages = PageFormat(10, 1000, 10**6, has_segments=True)
    async with running(log := new_log(order, blobs, page_format=pages)):
        for _ in range(25):
            await log.append(A, b"x", create_topic=True)
        await asyncio.sleep(PAST_ORPHAN_AGE_S)
        before = order.count("read_cell")
        await asyncio.sleep(PAST_ORPHAN_AGE_S)
        assert order.count("read_cell") == before
        for _ in range(10):
            await log.append(A, b"x")
        await asyncio.sleep(PAST_ORPHAN_AGE_S)
        assert [name for name in blobs.names() if "checkpoint" in name] == ["checkpoint/30"]


@on_virtual_time
async def test_v4_superseded_checkpoint_is_deleted_by_its_writer() -> None:
    order, blobs = new_stores()
    pages = PageFormat(10, 1000, 10**6, has_segments=True)
    settings = replace(SETTINGS, collect_interval_s=1e6)
    async with running(log := new_log(order, blobs, page_format=pages, settings=settings)):
        for _ in range(9):
            await log.append(A, b"x", create_topic=True)
        await order.swap_cell(CHECKPOINT_CELL, None, b"20")
        await log.append(A, b"x")
        await asyncio.sleep(PAST_ORPHAN_AGE_S)
        assert "put checkpoint" in order.calls
        assert "checkpoint/10" not in blobs.names()


@pytest.mark.parametrize("count", [0, 1025])
def test_out_of_range_blobs_reserved_is_rejected(count: int) -> None:
    with pytest.raises(InvalidRequest, match="blobs_reserved"):
        Settings(blobs_reserved=count)
