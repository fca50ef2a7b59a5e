"""The entries that a party has found never outlive their records, and hide no error."""

import asyncio
import tracemalloc
from unittest import mock

import pytest

from tests.support.engine.small_backlogs import STORES, written
from tests.support.kafka import backlogs
from tests.support.kafka.backlogs import FIRST_MS, TOPIC, Shape, connection_to
from tests.support.virtual_time import on_virtual_time
from tidings.core.pages import covers
from tidings.engine.calls.base import cursors_of
from tidings.engine.read.cursor import ReadPlan
from tidings.engine.read.shared_walks import MEMBERS_PER_TURN, PARTY_S, SCAN_S, Position
from tidings.engine.settings import MIB
from tidings.errors import Corrupt, OffsetOutOfRange, Unavailable
from tidings.types import TopicPartition

SHAPE = Shape(40, 4000, 20)
NAMES = [TopicPartition(TOPIC, number) for number in range(SHAPE.partition_count)]
END = SHAPE.batch_count // SHAPE.partition_count

pytestmark = pytest.mark.parametrize("store", STORES)


def form_party(log, offset=0):
    log._reader.form_party(Position(name, offset, MIB) for name in NAMES)
    assert not log._reader.needs_party(NAMES[-1], offset)


async def walk(log):
    """Leave a run for every partition."""
    form_party(log)
    await log.fetch(NAMES[0], 0, MIB)
    assert log._reader.walks.runs.size_bytes


async def offsets_of(log, name, offset=0, end=END):
    offsets = []
    while offset < end:
        offsets += [batch.base_offset for batch in await log.fetch(name, offset, MIB)]
        offset = offsets[-1] + 1
    return offsets


@on_virtual_time
async def test_run_has_the_entries_of_a_lone_walk(store):
    async with written(store, SHAPE) as (broker, _, blobs):
        reader = broker.log._reader
        form_party(broker.log, 7)
        await reader._locate(NAMES[0], 7, MIB)
        page_count = blobs.counts["pages"]
        found = {name: await reader._locate(name, 7, MIB) for name in NAMES}
        assert blobs.counts["pages"] == page_count
        for name, entries in found.items():
            assert len({entry.where.name for entry in entries}) > 1
            assert entries == [
                (await reader.find(name, covers(7 + n)))[0] for n in range(len(entries))
            ]


@on_virtual_time
async def test_lost_page_costs_only_its_own_records(store):
    async with written(store, SHAPE) as (broker, _, blobs):
        log = broker.log
        # This page is a leaf in every tree.
        lost = (await log._reader.sections.in_page(1, NAMES[1])).section.entries
        del blobs._blobs[document := log.state.collection.document_of(1)]
        log._reader.sections._pages.drop(document)
        await walk(log)
        batches = await log.fetch(NAMES[1], 0, MIB)
        assert [batch.base_offset for batch in batches] == [*range(lost[0].base_offset)]
        form_party(log, lost[0].base_offset)
        with pytest.raises(Corrupt, match="missing"):
            await log.fetch(NAMES[1], lost[0].base_offset, MIB)
        after = lost[-1].last_offset + 1
        assert await offsets_of(log, NAMES[1], after) == [*range(after, END)]


@on_virtual_time
async def test_outage_during_a_walk_fails_the_fetch_and_not_the_next_one(store):
    async with written(store, SHAPE) as (broker, _, blobs):
        form_party(broker.log)
        blobs.is_down = True
        with pytest.raises(Unavailable):
            await broker.log.fetch(NAMES[0], 0, MIB)
        blobs.is_down = False
        assert await offsets_of(broker.log, NAMES[0]) == [*range(END)]


@on_virtual_time
async def test_another_member_takes_over_a_cancelled_walk(store):
    async with written(store, SHAPE) as (broker, _, blobs), asyncio.TaskGroup() as tasks:
        form_party(broker.log)
        first, second = [tasks.create_task(broker.log.fetch(name, 0, MIB)) for name in NAMES[:2]]
        await asyncio.sleep(1.5 * blobs.delay_s)
        first.cancel()
        assert (await second)[0].base_offset == 0
        assert broker.log._reader.walks.runs.size_bytes


@on_virtual_time
async def test_waiting_members_get_their_runs_although_those_are_evicted_at_once(store):
    async with written(store, SHAPE, page_cache_bytes=1) as (broker, _, blobs):
        reader = broker.log._reader
        with mock.patch.object(reader.walks, "_members_max", return_value=len(NAMES)):
            form_party(broker.log)
        with mock.patch.object(reader.walks.runs, "add"):
            async with asyncio.TaskGroup() as tasks:
                located = [tasks.create_task(reader._locate(name, 0, MIB)) for name in NAMES]
        assert [task.result()[0].base_offset for task in located] == [0] * len(NAMES)
        assert blobs.counts["pages"] <= 2 * broker.log.state.durable_pages


@on_virtual_time
async def test_several_waiting_members_continue_in_each_turn_of_the_event_loop(store):
    async with written(store, Shape(200, 8000, 20)) as (broker, _, _):
        walks = broker.log._reader.walks
        fetches = [Position(TopicPartition(TOPIC, number), 0, MIB) for number in range(60)]
        broker.log._reader.form_party(fetches)
        async with asyncio.TaskGroup() as tasks:
            members = [tasks.create_task(walks.run_at(one, is_ahead=False)) for one in fetches]
            await members[0]
            counts = []
            while not counts or counts[-1] < len(members):
                counts.append(sum(member.done() for member in members))
                await asyncio.sleep(0)
        assert len(members) / MEMBERS_PER_TURN < len(counts) < len(members) / 2


@on_virtual_time
async def test_search_by_time_does_not_wait_for_a_walk_that_hangs(store):
    async with written(store, SHAPE) as (broker, _, blobs), asyncio.TaskGroup() as tasks:
        form_party(broker.log)
        blobs.delay_s = 5
        fetch = tasks.create_task(broker.log.fetch(NAMES[0], 0, MIB))
        await asyncio.sleep(1)
        await broker.log._reader.searches.search_by_time((name, 2 * FIRST_MS) for name in NAMES)
        assert not broker.log._reader.walks.runs.size_bytes
        fetch.cancel()


@on_virtual_time
async def test_fetch_does_not_wait_for_a_depth_first_walk_from_its_offset(store):
    async with written(store, SHAPE) as (broker, _, _), asyncio.TaskGroup() as tasks:
        positions = [Position(name, 0, MIB) for name in NAMES]
        plan = ReadPlan(len(NAMES), positions.__getitem__, is_depth_first=True)
        walks, is_free = broker.log._reader.walks, asyncio.Event()

        async def scan(*args, expendable, scan=walks._scan):
            if expendable:
                await is_free.wait()
            await scan(*args, expendable=expendable)

        with mock.patch.object(walks, "_scan", scan):
            read = tasks.create_task(cursors_of(broker.log).open(plan).read(0, positions[0]))
            await asyncio.sleep(1)
            async with asyncio.timeout(60):
                assert await offsets_of(broker.log, NAMES[1]) == [*range(END)]
            assert not read.done()
            is_free.set()


@on_virtual_time
async def test_parties_of_one_reader_have_equal_sizes(store):
    async with written(store, SHAPE) as (broker, _, _):
        reader = broker.log._reader
        with mock.patch.object(reader.walks, "_members_max", return_value=len(NAMES) - 5):
            reader.form_party(Position(name, 0, MIB) for name in NAMES)
        assert sum(reader.needs_party(name, 0) for name in NAMES) == len(NAMES) // 2


@on_virtual_time
async def test_local_run_is_kept_for_the_batches_that_a_response_has_left(store):
    async with written(store, SHAPE) as (broker, _, _):
        reader, name = broker.log._reader, NAMES[0]
        await walk(broker.log)
        assert not reader.walks.runs.awaited_at(name, 1)
        reader.note_sent(name, 0, 1)
        assert bool(reader.walks.runs.awaited_at(name, 1)) == (store == "local")
        reader.note_sent(name, 1, END)
        assert not reader.walks.runs.awaited_at(name, 1)


@on_virtual_time
async def test_no_partition_is_read_ahead_alone_while_a_slow_party_uses_its_runs(store):
    async with written(store, SHAPE) as (broker, _, _):
        await walk(broker.log)
        for name in NAMES[1:4]:
            await asyncio.sleep(PARTY_S / 2)
            await broker.log.fetch(name, 0, MIB)
        assert not broker.log._reader.walks.may_go_ahead(NAMES[0], 0, MIB)
        await asyncio.sleep(PARTY_S)
        assert broker.log._reader.walks.may_go_ahead(NAMES[0], 0, MIB)


@on_virtual_time
async def test_scan_of_a_slow_store_ends_early(store):
    async with written(store, Shape(40, 12_000, 20), page_cache_bytes=100 * MIB) as (
        broker,
        _,
        blobs,
    ):
        form_party(broker.log)
        blobs.delay_s = SCAN_S
        slow = await broker.log.fetch(NAMES[0], 0, MIB)
        blobs.delay_s = 0
        for name in NAMES:
            broker.log._reader.walks.runs.forget(name)
        form_party(broker.log)
        assert 0 < len(slow) < len(await broker.log.fetch(NAMES[0], 0, MIB))


@on_virtual_time
async def test_recreated_topic_gets_none_of_the_old_entries(store):
    async with written(store, SHAPE) as (broker, _, _):
        await walk(broker.log)
        await broker.log._reader.searches.search_by_time((name, FIRST_MS) for name in NAMES)
        (old, *_) = await broker.log.fetch(NAMES[1], 0, MIB)
        await broker.log.delete_topic(TOPIC)
        await backlogs.write(await connection_to(broker), Shape(40, 4000, 30))
        (new, *_) = await broker.log.fetch(NAMES[1], 0, MIB)
        assert len(new.data) == len(old.data) + 10
        assert await broker.log.batch_for_time(NAMES[1], FIRST_MS) == new


@on_virtual_time
async def test_deleted_records_are_not_served_from_a_run(store):
    async with written(store, SHAPE) as (broker, _, _):
        await walk(broker.log)
        await broker.log._reader.searches.search_by_time((name, FIRST_MS) for name in NAMES)
        await broker.log.delete_records(NAMES[1], 5)
        with pytest.raises(OffsetOutOfRange):
            await broker.log.fetch(NAMES[1], 4, MIB)
        assert await offsets_of(broker.log, NAMES[1], 5) == [*range(5, END)]
        assert (await broker.log.batch_for_time(NAMES[1], FIRST_MS)).base_offset == 5


@on_virtual_time
async def test_records_that_move_after_a_walk_are_found_again(store):
    settings = {"rewrite_dead_bytes_min": 1, "blob_cache_bytes": 1}
    async with written(store, SHAPE, **settings) as (broker, _, blobs):
        log, kept = broker.log, NAMES[:16]
        await walk(log)
        await log._reader.searches.search_by_time((name, FIRST_MS) for name in NAMES)
        (entry,) = await log._reader.find(kept[1], covers(0))
        for name in NAMES[16:]:
            await log.delete_records(name, END)
        await asyncio.sleep(4000)
        assert entry.where.name not in blobs._blobs
        assert (await log.batch_for_time(kept[2], FIRST_MS)).base_offset == 0
        assert (await log.fetch(kept[1], 0, MIB))[0].base_offset == 0
        assert len(await log.fetch(kept[1], 1, MIB)) > 1, "only a retry reads a single batch"
        for name in kept:
            log._reader.walks.runs.forget(name)
        # The entries of a rewritten page refer to the page's own blob.
        log._reader.form_party(Position(name, 0, MIB) for name in kept)
        entries = await log._reader._locate(kept[3], 0, MIB)
        assert log._reader.walks.runs.size_bytes
        assert len(await log._reader.load(entries)) > 20
        assert log.read_failure_counts == {"unavailable": 0, "lost": 0}


@on_virtual_time
async def test_runs_stay_within_their_memory(store):
    async with written(store, Shape(200, 8000, 20)) as (broker, _, _):
        reader, runs = broker.log._reader, broker.log._reader.walks.runs
        names = [TopicPartition(TOPIC, number) for number in range(200)]
        tracemalloc.start()
        for offset in range(38, 0, -6):
            for place, name in enumerate(names):
                if reader.needs_party(name, offset):
                    reader.form_party(Position(each, offset, MIB) for each in names[place:] + names)
                await reader._locate(name, offset, MIB)
                assert runs.size_bytes <= runs.size_bytes_max
        before_bytes, counted_bytes = tracemalloc.get_traced_memory()[0], runs.size_bytes
        for name in names:
            runs.forget(name)
        freed_bytes = before_bytes - tracemalloc.get_traced_memory()[0]
        tracemalloc.stop()
        assert runs.size_bytes_max / 2 < counted_bytes
        assert 0.6 * counted_bytes < freed_bytes < 1.25 * counted_bytes
