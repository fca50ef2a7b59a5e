"""Segments, journal trimming, and readers that race with it."""

import asyncio
from dataclasses import replace

import pytest

from tests.support.engine.single_node import (
    A,
    WatchedBlobs,
    WatchedOrder,
    make_log,
    read_all,
    running,
)
from tests.support.virtual_time import on_virtual_time
from tidings.core.levels import AMENDED_LEVEL, NEWEST_LEVEL
from tidings.core.pages import IN_PLACE, PageFormat
from tidings.engine.journal import CHECKPOINT_CELL, JUMP_ATTEMPTS_MAX, RolledBack
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.engine.upkeep.trimming import EVICTIONS_PER_ENTRY
from tidings.errors import Corrupt, Unavailable
from tidings.ports import Trimmed
from tidings.types import Offset, Slot

FORMAT = PageFormat(10, 1000, 10**6, has_segments=True)
SETTINGS = Settings(
    linger_s=0, checkpoint_pages=1, index_entries_max=0, entry_cache_bytes=1, page_cache_bytes=1
)


def new_log_with_trimming(order: WatchedOrder, blobs: WatchedBlobs, life: int = 1) -> Log:
    return make_log(order, blobs, settings=SETTINGS, life=life, page_format=FORMAT)


async def fill(log: Log, count: int) -> list[bytes]:
    """Append records, one per slot, and wait for upkeep; return all records."""
    start = log.state.end_offset(A)
    for number in range(start, start + count):
        await log.append(A, b"%d" % number, create_topic=True)
    await asyncio.sleep(10)
    return [b"%d" % number for number in range(start + count)]


async def trimmed_slots(order: WatchedOrder) -> int:
    slot = Slot(0)
    while isinstance(await order.inner.read(slot, 1), Trimmed):
        slot = Slot(slot + 1)
    return slot


@on_virtual_time
async def test_records_stay_readable_after_trim_to_checkpoint() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    log = new_log_with_trimming(order, blobs)
    async with running(log):
        expected = await fill(log, 35)
        assert await read_all(log) == expected
        assert await trimmed_slots(order) == 30
    async with running(restarted := new_log_with_trimming(order, blobs, life=2)):
        assert await read_all(restarted) == expected


@on_virtual_time
async def test_k3_segment_is_stored_before_page_and_page_before_mark() -> None:
    order = WatchedOrder()
    log = new_log_with_trimming(order, WatchedBlobs(order))
    async with running(log):
        await fill(log, 10)
        steps = [call for call in order.calls if not call.startswith(("read", "append"))]
        assert steps == [
            "put segment",
            "put index",
            "put checkpoint",
            f"swap {CHECKPOINT_CELL} 10",
            "trim 10",
        ]
        assert order.calls.index("put index") < order.calls.index("append 10")


@pytest.mark.parametrize("level", [AMENDED_LEVEL, NEWEST_LEVEL])
@on_virtual_time
async def test_k5_blobs_written_before_restore_are_not_served(level: int) -> None:
    blobs = WatchedBlobs(WatchedOrder())
    for life, value in enumerate((b"old", b"new")):
        order = WatchedOrder()
        log = make_log(
            order, blobs, settings=SETTINGS, life=life, page_format=FORMAT, known_level=level
        )
        async with running(log):
            for _ in range(25):
                await log.append(A, value, create_topic=True)
            await asyncio.sleep(10)
    async with running(restarted := new_log_with_trimming(order, blobs, life=2)):
        assert await read_all(restarted) == [b"new"] * 25
        assert restarted.state.topics == log.state.topics


@on_virtual_time
async def test_replaced_checkpoint_is_deleted() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    log = new_log_with_trimming(order, blobs)
    async with running(log):
        await fill(log, 35)
        assert [name for name in blobs.names() if "checkpoint" in name] == ["checkpoint/30"]


@pytest.mark.parametrize("replacements", [1, JUMP_ATTEMPTS_MAX - 1, JUMP_ATTEMPTS_MAX])
@on_virtual_time
async def test_lagging_node_follows_checkpoints_that_are_replaced_while_it_reads_them(
    replacements: int,
) -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    writer = new_log_with_trimming(order, blobs)
    slow_blobs = WatchedBlobs(order, blobs.inner)
    slow_blobs.before("get", lambda _: fill(writer, FORMAT.slots_max), times=replacements)
    lagging = new_log_with_trimming(order, slow_blobs, life=2).journal
    async with running(writer):
        await fill(writer, 15)
        if replacements == JUMP_ATTEMPTS_MAX:
            with pytest.raises(Unavailable, match="replaced faster than this node reads them"):
                await lagging.catch_up()
        await lagging.catch_up()
        assert lagging.state.end_offset(A) == 15 + replacements * FORMAT.slots_max


@on_virtual_time
async def test_superseded_checkpoint_is_deleted_by_its_writer() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    # Disable the collector's later search for old checkpoints.
    no_collector = replace(SETTINGS, collect_interval_s=1e6)
    log = make_log(order, blobs, settings=no_collector, page_format=FORMAT)
    async with running(log):
        await fill(log, 5)
        # Another node publishes a newer checkpoint, and has already cleaned up older ones.
        await order.inner.swap_cell(CHECKPOINT_CELL, None, b"1000")
        await fill(log, 10)
        assert order.calls.count("put checkpoint") == 1
        assert [name for name in blobs.names() if "checkpoint" in name] == []
        # A put of a checkpoint that is known to be superseded could overtake its deletion.
        await fill(log, 10)
        assert order.calls.count("put checkpoint") == 1


@on_virtual_time
async def test_j3_checkpoint_is_not_published_if_store_rolls_back_during_read_back() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)

    def roll_back(_request) -> None:
        order.inner._end = Slot(3)

    blobs.before("get_range", roll_back, when=lambda get: get.subject.startswith("checkpoint/"))

    async def run_node() -> None:
        async with running(log := new_log_with_trimming(order, blobs)):
            await fill(log, 10)

    with pytest.raises(ExceptionGroup) as raised:
        await run_node()
    assert raised.group_contains(RolledBack)
    assert await order.inner.read_cell(CHECKPOINT_CELL) is None
    assert await trimmed_slots(order) == 0


@pytest.mark.parametrize("call", ["read", "read_cell"])
@on_virtual_time
async def test_busy_journal_is_trimmed_if_one_request_fails_after_each_checkpoint(call) -> None:
    order = WatchedOrder()
    log = new_log_with_trimming(order, WatchedBlobs(order))
    failures = 0

    def refuse(_request) -> None:
        nonlocal failures
        failures += 1
        raise Unavailable("connection refused")

    order.before(call, refuse, when=lambda _: order.calls.count("put checkpoint") > failures)
    async with running(log):
        for _ in range(300):
            await log.append(A, b"record", create_topic=True)
            await asyncio.sleep(0.001)
        assert failures > 1
        assert await trimmed_slots(order) >= 100


@on_virtual_time
async def test_checkpoint_is_stored_once_if_blob_store_cannot_delete() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    blobs.refuse("delete")
    log = new_log_with_trimming(order, blobs)
    async with running(log):
        await fill(log, 35)
        await asyncio.sleep(60)
        stored = [name for name in blobs.names() if "checkpoint" in name]
        assert len(stored) == order.calls.count("put checkpoint") > 1


@on_virtual_time
async def test_nothing_is_trimmed_while_pages_cannot_be_stored() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    log = new_log_with_trimming(order, blobs)
    async with running(log):
        blobs.lost_puts = 10**9
        expected = await fill(log, 35)
        assert await trimmed_slots(order) == 0
        blobs.lost_puts = 0
        await asyncio.sleep(10)
        assert await read_all(log) == expected


@on_virtual_time
async def test_peer_trims_journal_if_publisher_cannot_store_blobs() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    failing_blobs = WatchedBlobs(order, blobs.inner)
    failing_blobs.refuse("put")
    publisher, other = (
        new_log_with_trimming(order, failing_blobs),
        new_log_with_trimming(order, blobs, life=2),
    )
    async with running(publisher, other):
        await fill(publisher, 15)
        # Give the peer time to notice that the page has not been written.
        await asyncio.sleep(3 * SETTINGS.collect_interval_s)
        expected = await fill(publisher, 20)
        assert await trimmed_slots(order) >= 20
        assert await read_all(publisher) == expected


@on_virtual_time
async def test_reader_retries_after_its_entry_is_trimmed() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    log = new_log_with_trimming(order, blobs)
    no_polling = replace(SETTINGS, anti_entropy_s=1e6, anti_entropy_idle_s=1e6)
    lagging = make_log(order, blobs, settings=no_polling, life=2, page_format=FORMAT)
    async with running(log, lagging):
        await fill(log, 5)
        await lagging.barrier()
        await fill(log, 30)
        assert lagging.state.next_slot < 10
        batches = await lagging.fetch(A, Offset(0), 1)
        assert [batch.data for batch in batches] == [b"0"]


@on_virtual_time
async def test_slot_trimmed_before_its_page_is_durable_raises_corrupt() -> None:
    order = WatchedOrder()
    log = new_log_with_trimming(order, WatchedBlobs(order))
    async with running(log):
        await fill(log, 5)
        await order.inner.trim(Slot(3))
        with pytest.raises(Corrupt):
            await log.fetch(A, Offset(0), 100)


@on_virtual_time
async def test_indeterminate_append_is_resolved_after_its_slot_is_trimmed() -> None:
    order = WatchedOrder()
    order.returns_occupying_entry = False
    blobs = WatchedBlobs(order)
    log, other = new_log_with_trimming(order, blobs), new_log_with_trimming(order, blobs, life=2)
    async with running(log, other), asyncio.TaskGroup() as tasks:
        await log.create_topic("a")
        order.script = ["lost reply"]
        append = tasks.create_task(log.append(A, b"0"))
        await asyncio.sleep(0)
        await fill(other, 0)
        for _ in range(30):
            await other.append(A, b"1")
        await append
        await asyncio.sleep(10)
        assert (await read_all(other)).count(b"0") == 1


@on_virtual_time
async def test_mismatched_page_format_is_refused() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    async with running(log := new_log_with_trimming(order, blobs)):
        await fill(log, 15)
    other = make_log(order, blobs, life=2, page_format=IN_PLACE)
    with pytest.raises(ExceptionGroup) as raised:
        await other.run()
    assert raised.group_contains(Corrupt, match="use the settings with which")


@on_virtual_time
async def test_relocated_entries_are_evicted_from_memory() -> None:
    order = WatchedOrder()
    settings = replace(SETTINGS, entry_cache_bytes=10**6)
    log = make_log(order, WatchedBlobs(order), settings=settings, page_format=FORMAT)
    async with running(log):
        expected = await fill(log, 34)
        cached_slots = [slot for slot in range(40) if log.journal.entries.get(Slot(slot))]
        assert cached_slots == list(range(log.state.durable_slot, log.state.next_slot))
        assert await read_all(log) == expected


@on_virtual_time
async def test_large_entries_are_evicted_one_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tidings.engine.upkeep.trimming.EVICTED_BYTES_MAX", 1)
    order = WatchedOrder()
    settings = replace(SETTINGS, entry_cache_bytes=10**6)
    log = make_log(order, WatchedBlobs(order), settings=settings, page_format=FORMAT)
    evictions: list[tuple[Slot, Slot]] = []
    drop = log.journal.entries.drop

    def observed_drop(slot: Slot) -> None:
        evictions.append((slot, log.state.next_slot))
        drop(slot)

    monkeypatch.setattr(log.journal.entries, "drop", observed_drop)
    async with running(log):
        await fill(log, 34)
    evicted, folded = zip(*evictions, strict=True)
    assert evicted == tuple(range(len(evicted)))
    assert len(set(folded)) == len(folded) > FORMAT.slots_max


@on_virtual_time
async def test_eviction_work_after_restart_is_bounded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    order, large_cache = WatchedOrder(), replace(SETTINGS, entry_cache_bytes=10**6)
    blobs = WatchedBlobs(order)

    def new_log(life: int) -> Log:
        return make_log(order, blobs, settings=large_cache, life=life, page_format=FORMAT)

    async with running(log := new_log(1)):
        await fill(log, 500)
        cached_slots = [slot for slot in map(Slot, range(500)) if log.journal.entries.get(slot)]
        assert len(cached_slots) <= 2 * FORMAT.slots_max + EVICTIONS_PER_ENTRY
    restarted = new_log(2)
    dropped: list[Slot] = []
    monkeypatch.setattr(restarted.journal.entries, "drop", dropped.append)
    async with running(restarted):
        await fill(restarted, 30)
        assert 0 < len(dropped) <= 60
