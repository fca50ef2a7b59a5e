"""Erasure passes remove every deleted byte in time, at a bounded cost, and keep the rest."""

import asyncio
from collections import Counter
from dataclasses import replace
from unittest import mock

import msgspec
import pytest

from tests.support.engine.compacted_topic import (
    EAGER_COMPACTION,
    FORMAT,
    ROUND_S,
    SETTINGS,
    LoopClock,
    Stores,
    append,
    batch_of,
    read,
)
from tests.support.engine.erasure import erase, mark, marks_in
from tests.support.engine.single_node import A, RecordingPeers, WatchedBlobs, make_log, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import ProducerStamp
from tidings.engine.calls.base import eraser_of, executor_of
from tidings.engine.log import NewBatch
from tidings.engine.upkeep import erasure_pass
from tidings.engine.upkeep.erasure import LastPass
from tidings.errors import Corrupt
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import TopicPartition

KEPT = TopicPartition("kept", 0)
COUNT = 50

inline_or_in_blobs = pytest.mark.parametrize("inline_bytes_max", [10_000, -1])


def new_stores(inline_bytes_max=-1, **settings):
    """Return stores whose pages only a pass rewrites."""
    stores = Stores(replace(SETTINGS, checkpoint_pages=4, rewrite_dead_bytes_min=10**9, **settings))
    stores.order.inline_bytes_max = inline_bytes_max
    stores.puts = []
    stores.blobs.before("put", stores.puts.append)
    return stores


def stored(stores, label="a"):
    everything = [*stores.blobs._blobs.values(), *stores.order.inner._slots.values()]
    return marks_in(b"".join(everything), label)


def marked(name, number):
    value = mark(name.topic, number) + bytes(500 if name == KEPT else 0)
    return NewBatch(name, batch_of([(b"%d" % number, value)]))


async def fill(log, configs=None, names=(KEPT, A)):
    """Write two topics to the same blobs, in two complete pages and the open one."""
    await log.create_topic("a", configs=configs or {})
    await log.create_topic("kept")
    for number in range(COUNT):
        await log.append_all([marked(name, number) for name in names])


async def readable(log, name=A):
    records = await read(log, name, log.state.log_start_offset(name))
    return marks_in(b"".join(record.value or b"" for record in records), name.topic)


def copies_since(stores, put_count):
    puts = stores.puts[put_count:]
    return Counter(number for put in puts for number in marks_in(put.data, "kept"))


@inline_or_in_blobs
@pytest.mark.parametrize("names", [(KEPT, A), (A, KEPT)])
@on_virtual_time
async def test_deleted_topic_is_erased_from_all_pages(inline_bytes_max, names):
    stores = new_stores(inline_bytes_max)
    async with running(log := stores.log()):
        await fill(log, names=names)
        await log.delete_topic("a")
        await asyncio.sleep(100)
        assert len(stored(stores)) == COUNT
        await erase(log)
        assert not stored(stores)
        assert len(await readable(log, KEPT)) == COUNT


@inline_or_in_blobs
@on_virtual_time
async def test_each_pass_erases_exactly_the_batches_below_the_log_start(inline_bytes_max):
    stores = new_stores(inline_bytes_max)
    async with running(log := stores.log()):
        await fill(log)
    for start in (1, 2, 25, 45, COUNT - 1, COUNT):
        async with running(log := stores.log()):
            await log.delete_records(A, start)
            await erase(log)
            assert stored(stores) == await readable(log) == set(range(start, COUNT))
            assert len(await readable(log, KEPT)) == COUNT


@inline_or_in_blobs
@on_virtual_time
async def test_replaced_value_is_erased_from_a_partly_compacted_section(inline_bytes_max):
    stores = new_stores(inline_bytes_max)
    async with running(log := stores.log()):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        log.hold_records(lambda _: 3)
        await log.append_all([NewBatch(A, batch_of([(b"k", mark("a", n))])) for n in range(6)])
        await erase(log)
        assert not log.state.partitions[A].extents
        await asyncio.sleep(2 * ROUND_S)
        assert len(stored(stores)) == 6
        await erase(log)
        assert stored(stores) == await readable(log) == {2, 3, 4, 5}


@pytest.mark.parametrize("is_compacted", [True, False])
@on_virtual_time
async def test_partly_deleted_extent_is_erased_and_keeps_its_kind(is_compacted):
    stores = new_stores(extent_batches_max=20)
    async with running(log := stores.log()):
        await fill(log, EAGER_COMPACTION if is_compacted else {})
        if not is_compacted:
            await log.remove_empty_batches(A, COUNT - 1, KeyedBatches())
        await asyncio.sleep(2 * ROUND_S)
        for start in (25, 45):
            await log.delete_records(A, start)
            size_bytes = log.state.partitions[A].size_bytes
            await erase(log)
            assert stored(stores) == await readable(log) == set(range(start, COUNT))
            assert log.state.partitions[A].extents[0].is_compacted == is_compacted
            assert log.state.partitions[A].size_bytes == size_bytes


@on_virtual_time
async def test_extent_is_erased_if_the_log_starts_in_the_gap_at_its_end():
    stores = new_stores(extent_batches_max=1)
    async with running(log := stores.log()):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        for number, key in enumerate([b"x", b"y", b"y"]):
            await append(log, (key, mark("a", number)))
        await asyncio.sleep(2 * ROUND_S)
        await log.delete_records(A, 1)
        await erase(log)
        extents = log.state.partitions[A].extents
        assert [extent.last_offset for extent in extents] == [1, 2]
        assert stored(stores) == await readable(log) == {2}
        await erase(log)
        assert log.state.partitions[A].extents == extents


@inline_or_in_blobs
@pytest.mark.parametrize("neighbors", [[], [marked(KEPT, 0)]], ids=["alone", "shared"])
@on_virtual_time
async def test_resent_batch_is_erased_although_no_index_has_it(inline_bytes_max, neighbors):
    stores = new_stores(inline_bytes_max)
    async with running(log := stores.log()):
        stamp = ProducerStamp(await log.allocate_producer_id(), 0, 0)
        batch = NewBatch(A, marked(A, 0).data, 1, stamp)
        await log.append_all([batch, marked(KEPT, 1)], create_topics=True)
        await log.delete_records(A, 1)
        await erase(log)
        # The fold refuses this sequence number.
        refused = NewBatch(A, batch.data, 1, ProducerStamp(stamp.producer_id, 0, 7))
        await log.append_all([*neighbors, refused])
        assert (stored(stores), log.state.end_offset(A)) == ({0}, 1)
        await erase(log)
        assert not stored(stores)


@on_virtual_time
async def test_bytes_that_an_ordinary_rewrite_has_overlooked_are_erased():
    stores = new_stores()
    async with running(log := stores.log(rewrite_dead_bytes_min=1, rewrite_live_share=1)):
        await fill(log)
        await log.delete_topic("a")
        for _ in range(FORMAT.slots_max):
            await log.create_topic("kept")
        await asyncio.sleep(100)
        assert 2 in log.state.collection.rewritten
        assert stored(stores)
        put_count = stores.blobs.count("put")
        overlooked = stored(stores)
        await erase(log)
        assert not stored(stores)
        assert set(copies_since(stores, put_count)) == overlooked


@on_virtual_time
async def test_segment_that_was_stored_again_is_erased():
    stores = new_stores(10_000)
    async with running(log := stores.log()):
        await fill(log)
        await log.delete_topic("a")
        await erase(log)
        put = next(put for put in stores.puts if put.subject.startswith("segment/"))
        await stores.blobs.put(put.subject, put.data)
        assert stored(stores)
        await erase(log)
        assert not stored(stores)


@on_virtual_time
async def test_pass_copies_only_blobs_with_deleted_bytes_at_a_bounded_rate(monkeypatch):
    monkeypatch.setattr(erasure_pass, "COPIED_BYTES_PER_S", 100)
    stores = new_stores(rewrite_copied_bytes_max=2000)
    async with running(log := stores.log()):
        await fill(log)
        await log.delete_records(A, 25)
        put_count, begun_ms = stores.blobs.count("put"), LoopClock().now_ms()
        await erase(log)
        assert copies_since(stores, put_count) == Counter(range(25))
        assert LoopClock().now_ms() - begun_ms >= 1000 * 25 * 500 / 100


@on_virtual_time
async def test_v8_deletions_during_a_pass_do_not_cause_a_second_copy():
    stores = new_stores(10_000)
    async with running(log := stores.log()):
        await fill(log)
        await erase(log)
        await log.delete_records(A, 1)
        stores.blobs.after(
            "put", lambda *_: log.delete_records(A, log.state.log_start_offset(A) + 1)
        )
        put_count = stores.blobs.count("put")
        await erase(log)
        assert log.state.log_start_offset(A) > 1
        assert set(copies_since(stores, put_count).values()) == {1}


@on_virtual_time
async def test_pass_without_new_records_writes_only_its_result():
    stores = new_stores()
    async with running(log := stores.log()):
        await fill(log)
        await erase(log)
        await asyncio.sleep(10)
        put_count, slot = stores.blobs.count("put"), log.state.next_slot
        await erase(log)
        assert (stores.blobs.count("put"), log.state.next_slot) == (put_count, slot + 1)


@pytest.mark.parametrize("is_trimmed", [False, True])
@on_virtual_time
async def test_passes_start_every_half_period_across_restarts(is_trimmed):
    stores, starts_s = new_stores(), []
    for life in range(30):
        log = stores.log(checkpoint_pages=1 if is_trimmed else 4)
        eraser_of(log).set_max_lag(1_000_000)
        async with running(log):
            if not life:
                await fill(log)
            await asyncio.sleep(37)
            starts_s.append(round(eraser_of(log).last_pass.started_ms / 1000, -1))
    assert [start_s - starts_s[0] for start_s in dict.fromkeys(starts_s)] == [0, 500, 1000]


@on_virtual_time
async def test_data_of_unknown_age_is_erased_at_once():
    stores = new_stores()
    async with running(log := stores.log(checkpoint_pages=1)):
        await fill(log)
        await log.delete_topic("a")
        await asyncio.sleep(10)
    async with running(log := stores.log()):
        eraser_of(log).set_max_lag(10**9)
        await asyncio.sleep(30)
        assert not stored(stores)


@on_virtual_time
async def test_second_node_erases_only_if_the_preferred_one_does_not():
    stores, node_ids = new_stores(), ("n0", "n1")
    async with running(log := stores.log()):
        await fill(log)
        await log.delete_topic("a")
    options = {"settings": stores.settings, "page_format": FORMAT, "clock": LoopClock(), "life": 9}
    logs = {
        name: make_log(stores.order, stores.blobs, peers=RecordingPeers(name, node_ids), **options)
        for name in node_ids
    }
    preferred = logs.pop(logs["n0"].preferred_publisher)
    (second,) = logs.values()
    async with running(preferred):
        await asyncio.sleep(1000)
        eraser_of(second).set_max_lag(1_000_000)
        async with running(second):
            await asyncio.sleep(200)
            assert len(stored(stores)) == COUNT
            await asyncio.sleep(200)
            assert not stored(stores)


@on_virtual_time
async def test_v6_pass_waits_for_the_delete_delay():
    stores = new_stores()
    async with running(log := stores.log()), asyncio.TaskGroup() as tasks:
        log.set_delete_delay(200)
        await fill(log)
        await log.delete_topic("a")
        erasing = tasks.create_task(erase(log))
        await asyncio.sleep(390)
        assert len(log.state.collection.unswept) == 3
        assert len(stored(stores)) == COUNT
        await erasing
        assert not stored(stores)


@on_virtual_time
async def test_damaged_blob_leaves_the_pass_incomplete_but_other_pages_are_erased(caplog):
    stores = new_stores()
    async with running(log := stores.log(fresh_blob_bytes=0)):
        await fill(log)
        await log.delete_topic("a")
        damaged = stores.puts[0].subject
        stores.blobs.refuse(
            "get get_range", Corrupt("bad"), when=lambda get: get.subject == damaged
        )
        before = eraser_of(log).last_pass
        eraser_of(log).set_max_lag(0)
        await asyncio.sleep(30)
        assert 0 < max(stored(stores)) < FORMAT.slots_max
        assert eraser_of(log).last_pass == before
        assert "could not erase all deleted records yet: bad" in caplog.text


@on_virtual_time
async def test_retention_keeps_records_that_leave_a_page_during_its_search():
    stores = new_stores(retention_interval_s=10**6, index_entries_max=0)
    async with running(log := stores.log()):
        await fill(log, {"retention.ms": str(10**9)})
        await erase(log)
        blobs = WatchedBlobs(stores.order, stores.blobs.inner)
        slow = stores.log(blobs=blobs, collect_interval_s=10**6)
        async with running(slow), asyncio.TaskGroup() as tasks:
            await asyncio.sleep(1)
            is_open = asyncio.Event()
            blobs.after("get", lambda get, _: "index/" in get.subject and is_open.wait())
            search = tasks.create_task(slow.first_retained_offset(A))
            await log.remove_empty_batches(A, 5, KeyedBatches())
            await erase(log)
            await slow.barrier()
            assert not search.done()
            is_open.set()
            assert await search == 0


@on_virtual_time
async def test_purged_section_is_released_although_a_newer_page_is_lost():
    stores = new_stores()
    async with running(log := stores.log()):
        await fill(log)
        await log.delete_records(A, 5)
        await erase(log)
        (root,) = log.state.partitions[A].spine
        await stores.blobs.delete(log.state.collection.document_of(root.page))
    async with running(log := stores.log()):
        await log.delete_topic("a")
        await log.delete_topic("kept")
        await asyncio.sleep(30)
        assert not log.state.collection.live_sections


@on_virtual_time
async def test_pass_yields_to_other_work_unless_it_is_awaited_or_overdue():
    async def duration_s(*, is_hurried=False, last_pass=None):
        stores, loop = new_stores(), asyncio.get_running_loop()
        async with running(log := stores.log(checkpoint_pages=1)):
            await fill(log)
            await log.delete_topic("a")
            if last_pass:
                await log.save_documents({"erasure": msgspec.msgpack.encode(last_pass)})
            await asyncio.sleep(10)
        stores.blobs.delay("put", 2)
        async with running(log := stores.log()):
            await asyncio.sleep(1)
            begun_s = loop.time()
            eraser_of(log).set_max_lag(10**9)
            if is_hurried:
                await executor_of(log).erased()
            while stored(stores):  # noqa: ASYNC110 -- nothing signals a deletion
                await asyncio.sleep(1)
            return loop.time() - begun_s

    usual_s = await duration_s()
    assert usual_s > 3 * await duration_s(is_hurried=True)
    assert usual_s > 3 * await duration_s(last_pass=LastPass(-(10**9)))


@pytest.mark.parametrize("delay_s", [0, 30])
@on_virtual_time
async def test_short_runs_continue_one_pass_although_each_adds_records(delay_s):
    stores = new_stores()
    async with running(log := stores.log()):
        await fill(log)
        await log.delete_topic("a")
    await asyncio.sleep(1000)
    stores.blobs.delay("get", 1.2)
    life_s, starts_ms = 1.5 * delay_s + 5, []
    for _ in range(12):
        log = stores.log()
        log.set_delete_delay(delay_s)
        eraser_of(log).set_max_lag(2_000_000)
        eraser_of(log).is_hurried = True
        async with running(log):
            starts_ms.append(LoopClock().now_ms())
            await log.append_all([marked(KEPT, 0)])
            await asyncio.sleep(life_s)
        if eraser_of(log).last_pass.started_ms >= starts_ms[0]:
            break
    assert len(starts_ms) > 1
    assert starts_ms[0] <= eraser_of(log).last_pass.started_ms < starts_ms[1]
    assert not stored(stores)


@on_virtual_time
async def test_empty_log_does_not_read_the_clock_right_after_its_start():
    """Another thread must not do so while an old freezegun ends its patch, as between two tests."""
    async with running(log := new_stores().log()):
        await log.wait_until_recovered()
        await asyncio.sleep(0.001)
        with mock.patch.object(LoopClock, "now_ms", return_value=0) as now_ms:
            eraser_of(log).set_max_lag(123_456_789)
            await asyncio.sleep(0.001)
        assert not now_ms.called
