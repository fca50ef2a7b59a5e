"""Following the journal: gaps, barriers, recovery and fatal errors."""

import asyncio

import pytest

from tests.support.engine.single_node import (
    CREATE_A,
    A,
    WatchedBlobs,
    WatchedOrder,
    append_of,
    entry_of,
    make_log,
    read_all,
    running,
)
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import Entry, encode_entry
from tidings.core.pages import PAGE_SLOTS
from tidings.engine.journal import CHECKPOINT_CELL, Journal
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, Indeterminate, Unavailable
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.loop import run
from tidings.types import Offset, Slot

NEVER_S = 1e9

NO_POLLING = Settings(anti_entropy_s=NEVER_S, anti_entropy_idle_s=NEVER_S)


def records(count: int) -> list[Entry]:
    """Return one-record entries from another node. The first entry creates topic "a"."""
    return [
        entry_of(CREATE_A, append_of(b"%d" % number), number=number)
        for number in range(1, count + 1)
    ]


def encoded(entries: list[Entry]) -> list[bytes]:
    return [encode_entry(entry) for entry in entries]


def read_count(order: WatchedOrder) -> int:
    return sum(call.startswith("read") for call in order.calls)


# Receiving entries ------------------------------------------------------------------------------


def test_reordered_and_duplicate_entries_are_folded_once_in_order() -> None:
    journal = Journal(WatchedOrder(), MemoryBlobStore(), NO_POLLING)
    folded: list[int] = []
    journal.observers.append(lambda slot, _entry, _applied: folded.append(slot))
    data = encoded(records(6))
    journal.learn(Slot(4), data[4:])
    journal.learn(Slot(2), data[2:5])
    assert folded == []
    journal.learn(Slot(0), data[:3])
    journal.learn(Slot(0), data)
    assert folded == [0, 1, 2, 3, 4, 5]
    assert journal.state.end_offset(A) == 6
    assert journal.filled == 6


def test_in_order_entries_bypass_the_reorder_buffer_limit() -> None:
    journal = Journal(WatchedOrder(), MemoryBlobStore(), Settings(ahead_slots_max=2))
    journal.learn(Slot(0), encoded(records(20)))
    assert journal.state.next_slot == 20


def test_entries_beyond_reorder_buffer_only_advance_filled_count() -> None:
    journal = Journal(WatchedOrder(), MemoryBlobStore(), Settings(ahead_slots_max=2))
    journal.learn(Slot(1), encoded(records(20))[1:])
    assert [slot for slot in range(20) if Slot(slot) in journal._ahead] == [1]
    assert journal.filled == 20


def test_reorder_buffer_respects_byte_limit() -> None:
    entries = encoded(records(20))
    bytes_max = len(entries[1]) + len(entries[2])
    journal = Journal(WatchedOrder(), MemoryBlobStore(), Settings(ahead_bytes_max=bytes_max))
    journal.learn(Slot(1), entries[1:])
    assert journal._ahead.size_bytes == bytes_max
    assert journal.filled == 20
    journal.learn(Slot(0), entries[:1])
    assert (journal.state.next_slot, journal._ahead.size_bytes) == (3, 0)


def test_entries_before_a_corrupt_entry_are_folded() -> None:
    journal = Journal(WatchedOrder(), MemoryBlobStore(), NO_POLLING)
    with pytest.raises(Corrupt):
        journal.learn(Slot(0), [*encoded(records(2)), b"?", *encoded(records(1))])
    assert journal.state.next_slot == 2
    assert journal.filled == 2


@on_virtual_time
async def test_gap_is_filled_from_the_store() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=NO_POLLING)
    async with running(log):
        order.fill(*records(5))
        log.journal.learn(Slot(4), encoded(records(5))[4:])
        assert log.journal.state.next_slot == 0
        await asyncio.sleep(1)
        assert log.journal.state.next_slot == 5


@on_virtual_time
async def test_gap_filled_by_gossip_needs_no_store_read() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=NO_POLLING)
    async with running(log):
        order.calls.clear()
        data = encoded(records(2))
        log.journal.learn(Slot(1), data[1:])
        await asyncio.sleep(NO_POLLING.gap_timeout_s / 2)
        log.journal.learn(Slot(0), data[:1])
        await asyncio.sleep(100)
        assert log.journal.state.next_slot == 2
        assert read_count(order) == 0


@on_virtual_time
async def test_look_ahead_reads_new_slots_with_or_without_a_gap() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=NO_POLLING)
    async with running(log):
        order.fill(*records(4))
        log.journal.look_ahead()
        await asyncio.sleep(0.01)
        assert log.journal.state.next_slot == 4
        order.fill(*records(8)[4:])
        log.journal.learn(Slot(5), encoded(records(6))[5:])
        log.journal.look_ahead()
        await asyncio.sleep(0.01)
        assert log.journal.state.next_slot == 8


@on_virtual_time
async def test_wide_gap_is_filled_after_a_single_timeout() -> None:
    order = WatchedOrder()
    settings = Settings(gap_timeout_s=1.0, read_slots_max=1, anti_entropy_s=NEVER_S)
    log = make_log(order, WatchedBlobs(order), settings=settings)
    async with running(log):
        order.fill(*records(9))
        log.journal.learn(Slot(8), encoded(records(9))[8:])
        await asyncio.sleep(0.9)
        assert log.journal.state.next_slot == 0
        await asyncio.sleep(0.2)
        assert log.journal.state.next_slot == 9


@on_virtual_time
async def test_node_without_gossip_polls_the_store() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=Settings(gossip=False))
    async with running(log):
        await asyncio.sleep(100)
        order.fill(*records(5))
        await asyncio.sleep(2 * log.journal._settings.anti_entropy_idle_s)
        assert await read_all(log) == [b"1", b"2", b"3", b"4", b"5"]


@on_virtual_time
async def test_stale_gossip_does_not_delay_polling() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        data = encoded(records(3))
        log.journal.learn(Slot(0), data[:1])
        order.fill(*records(3))
        for _ in range(200):
            await asyncio.sleep(0.1)
            log.journal.learn(Slot(0), data[:1])
        assert log.journal.state.next_slot == 3


@on_virtual_time
async def test_read_is_retried_after_a_store_timeout() -> None:
    order = WatchedOrder()
    order.fill(*records(3))
    order.script = ["unavailable"] * 5
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        assert log.journal.state.next_slot == 3
        order.fill(*records(4)[3:])
        order.script = ["unavailable"] * 5
        await asyncio.sleep(60)
        assert log.journal.state.next_slot == 4


def test_corrupt_entry_in_the_store_stops_the_node() -> None:
    async def main() -> None:
        order = WatchedOrder()
        order.fill(*records(3))
        order.corrupt(1)
        await make_log(order, WatchedBlobs(order)).run()

    with pytest.raises(ExceptionGroup) as raised:
        run(main())
    assert raised.value.subgroup(Corrupt) is not None


# Barriers ---------------------------------------------------------------------------------------


@on_virtual_time
async def test_barrier_sees_all_previously_filled_slots() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=NO_POLLING)
    async with running(log):
        order.fill(*records(100))
        assert await log.end_offset(A) == 100


@on_virtual_time
async def test_barrier_is_shared_only_by_callers_that_arrived_before_it() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=NO_POLLING)
    async with running(log), asyncio.TaskGroup() as tasks:
        order.calls.clear()
        order.is_open.clear()
        early = [tasks.create_task(log.end_offset(A)) for _ in range(10)]
        await asyncio.sleep(1)
        assert read_count(order) == 1
        order.fill(*records(1))
        late = [tasks.create_task(log.end_offset(A)) for _ in range(10)]
        await asyncio.sleep(1)
        order.is_open.set()
        assert [await task for task in late] == [1] * 10
        for task in early:
            await task
        assert read_count(order) == 3, "expected one read for early callers and two for late ones"


@on_virtual_time
async def test_barrier_is_unavailable_during_an_outage_and_then_recovers() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=NO_POLLING)
    async with running(log):
        order.script = ["unavailable"]
        with pytest.raises(Unavailable):
            await log.end_offset(A)
        assert await log.end_offset(A) == 0


@on_virtual_time
async def test_cancelled_barrier_does_not_disturb_other_waiters() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=NO_POLLING)
    async with running(log), asyncio.TaskGroup() as tasks:
        order.is_open.clear()
        cancelled, waiting = (tasks.create_task(log.end_offset(A)) for _ in range(2))
        await asyncio.sleep(1)
        cancelled.cancel()
        await asyncio.sleep(1)
        order.is_open.set()
        assert await waiting == 0
        assert await log.end_offset(A) == 0


# Recovery ---------------------------------------------------------------------------------------


async def write_checkpoint(order: WatchedOrder, blobs: WatchedBlobs, *, trims: bool) -> None:
    """Advance the journal past its first checkpoint, and optionally trim up to it."""
    settings = Settings(checkpoint_pages=1, linger_s=0)
    log = make_log(order, blobs, settings=settings, life=2)
    async with running(log):
        await log.append(A, b"x" * 2000, create_topic=True)
        for _ in range(PAGE_SLOTS):
            await log.commit_offsets("g", {A: Offset(1)})
        await asyncio.sleep(1)
    checkpoint_slot = await order.read_cell(CHECKPOINT_CELL)
    assert checkpoint_slot == b"%d" % PAGE_SLOTS
    if trims:
        await order.trim(Slot(PAGE_SLOTS))


@pytest.mark.parametrize("trims", [False, True])
@on_virtual_time
async def test_node_recovers_from_the_newest_checkpoint(trims: bool) -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    await write_checkpoint(order, blobs, trims=trims)
    order.calls.clear()
    log = make_log(order, blobs)
    async with running(log):
        assert order.calls[0] == f"read {PAGE_SLOTS}"
        assert await read_all(log) == [b"x" * 2000]
        assert await log.committed_offsets("g", [A]) == {A: 1}
        assert await log.append(A, b"y") == 1


@on_virtual_time
async def test_lagging_node_resumes_from_checkpoint_after_trim() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    lagging = make_log(order, blobs, settings=NO_POLLING)
    async with running(lagging):
        await write_checkpoint(order, blobs, trims=True)
        assert await lagging.end_offset(A) == 1
        assert await read_all(lagging) == [b"x" * 2000]


@on_virtual_time
async def test_append_is_indeterminate_if_its_slots_were_trimmed() -> None:
    """The slots that could hold the submission are gone, so its outcome is unknown."""
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    settings = Settings(
        anti_entropy_s=NEVER_S, anti_entropy_idle_s=NEVER_S, submission_window_slots=8
    )
    lagging = make_log(order, blobs, settings=settings)
    other_order = WatchedOrder(order.inner)
    async with running(lagging), asyncio.TaskGroup() as tasks:
        order.is_open.clear()
        append = tasks.create_task(_append_error_type(lagging))
        await asyncio.sleep(1)
        await write_checkpoint(other_order, blobs, trims=True)
        order.is_open.set()
        assert await append is Indeterminate
        assert await lagging.append(A, b"y") == 1


async def _append_error_type(log: Log) -> type[Exception] | None:
    try:
        await log.append(A, b"x", create_topic=True)
    except Indeterminate as error:
        return type(error)
    return None


def test_trimmed_journal_without_checkpoint_stops_the_node() -> None:
    async def main() -> None:
        order = WatchedOrder()
        order.fill(*records(3))
        await order.trim(Slot(2))
        await make_log(order, WatchedBlobs(order)).run()

    with pytest.raises(ExceptionGroup) as raised:
        run(main())
    assert raised.value.subgroup(Corrupt) is not None


@on_virtual_time
async def test_barrier_on_an_exclusive_store_reads_no_new_slots() -> None:
    order = WatchedOrder(MemoryOrderStore(is_exclusive=True))
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        await log.append(A, b"x", create_topic=True)
        order.calls.clear()
        assert await log.end_offset(A) == 1
        assert order.calls == []
        await asyncio.sleep(100)
        # The only read checks that the store still has the newest entry.
        assert dict.fromkeys(order.calls) == {"read 0": None}


@on_virtual_time
async def test_barrier_on_an_exclusive_store_waits_for_recovery() -> None:
    order = WatchedOrder(MemoryOrderStore(is_exclusive=True))
    blobs = WatchedBlobs(order)
    async with running(log := make_log(order, blobs)):
        await log.append(A, b"x", create_topic=True)
    restarted = make_log(order, blobs, life=2)
    async with asyncio.TaskGroup() as tasks:
        node = tasks.create_task(restarted.run())
        assert await restarted.end_offset(A) == 1
        node.cancel()
