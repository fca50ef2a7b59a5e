"""Page rewriting keeps the stored size close to that of the live records."""

import asyncio
from collections import Counter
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
from tidings.core.entry import InBlob
from tidings.core.pages import IndexEntry, PageFormat, covers
from tidings.core.steps import ENTRIES_PER_STEP
from tidings.engine.log import Log, NewBatch
from tidings.engine.read.sections import UnreadableSection
from tidings.engine.settings import Settings
from tidings.errors import Corrupt
from tidings.pacing import ITEMS_PER_SLICE
from tidings.types import Offset, TopicPartition

FORMAT = PageFormat(10, 1000, 10**6, has_segments=True)
SETTINGS = Settings(
    linger_s=0,
    checkpoint_pages=1,
    retention_interval_s=1000,
    collect_interval_s=1,
    rewrite_dead_bytes_min=1,
)
BUSY = TopicPartition("busy", 0)
ROUNDS = 40
RETAINED = [b"kept %d" % number for number in range(ROUNDS)]


class Stores:
    """An order store and a blob store on which several nodes can be started."""

    def __init__(self, settings: Settings = SETTINGS, inline_bytes_max: int = 2000) -> None:
        self.order = WatchedOrder(inline_bytes_max=inline_bytes_max)
        self.blobs = WatchedBlobs(self.order)
        self.settings = settings
        self._lives = 0

    def new_log(self, page_format: PageFormat = FORMAT) -> Log:
        self._lives += 1
        return make_log(
            self.order,
            self.blobs,
            settings=self.settings,
            life=self._lives,
            page_format=page_format,
        )

    @property
    def stored_bytes(self) -> int:
        """The total size of all blobs."""
        return sum(len(data) for data in self.blobs._blobs.values())


async def fill(log: Log) -> None:
    """Seal pages that hold mostly "busy" records, with a few small records of topic "a"."""
    await log.create_topic("a")
    await log.create_topic("busy")
    for value in RETAINED:
        await log.append_all([NewBatch(A, value), NewBatch(BUSY, bytes(1000))])
    await seal_page(log)


async def seal_page(log: Log) -> None:
    for _ in range(10):
        await log.create_topic("a")


async def delete_busy(log: Log) -> None:
    await log.delete_records(BUSY, log.state.end_offset(BUSY))


async def settle(log: Log) -> None:
    """Wait until upkeep is idle, sealing the pages that its own entries start."""
    for _ in range(5):
        await seal_page(log)
        await asyncio.sleep(5)


@pytest.mark.parametrize("inline_bytes_max", [2000, 500, -1])
@on_virtual_time
async def test_rewrite_frees_dead_bytes_and_keeps_live_records_readable(
    inline_bytes_max: int,
) -> None:
    stores = Stores(inline_bytes_max=inline_bytes_max)
    log = stores.new_log()
    async with running(log):
        await fill(log)
        await asyncio.sleep(5)
        assert stores.stored_bytes > 1000 * ROUNDS
        await delete_busy(log)
        await settle(log)
        assert stores.stored_bytes < 250 * ROUNDS
        assert log.state.collection.unswept == []
        assert len(log.state.collection.live_sections) >= ROUNDS // 10
        assert await read_all(log) == RETAINED
    restarted = stores.new_log()
    async with running(restarted):
        assert await read_all(restarted) == RETAINED


@on_virtual_time
async def test_rewritten_pages_are_deleted_with_their_last_records() -> None:
    stores = Stores()
    log = stores.new_log()
    async with running(log):
        await fill(log)
        await delete_busy(log)
        await settle(log)
        rewritten = dict(log.state.collection.rewritten)
        assert rewritten
        await log.delete_records(A, log.state.end_offset(A))
        await settle(log)
        assert not {location.name for location in rewritten.values()} & set(stores.blobs.names())
        assert log.state.collection.rewritten.keys().isdisjoint(rewritten)


@on_virtual_time
async def test_rewritten_document_is_deleted_with_its_page() -> None:
    stores = Stores(inline_bytes_max=500)
    log = stores.new_log()
    async with running(log):
        await log.create_topic("a")
        await log.create_topic("busy")
        await log.append(A, bytes(600))
        await log.append(BUSY, bytes(2000))
        await seal_page(log)
        await delete_busy(log)
        await settle(log)
        document = log.state.collection.rewritten[0].name
        assert document in stores.blobs.names()
        await log.delete_records(A, Offset(1))
        await settle(log)
        assert document not in stores.blobs.names()


@on_virtual_time
async def test_pending_deletions_of_rewritten_page_complete_after_page_dies() -> None:
    stores = Stores()
    log = stores.new_log()
    async with running(log):
        await fill(log)
        await delete_busy(log)
        refusal = stores.blobs.refuse("delete")
        await settle(log)
        unswept = list(log.state.collection.unswept)
        assert unswept
        await log.delete_records(A, log.state.end_offset(A))
        await settle(log)
        assert set(unswept) <= set(log.state.collection.dead_pages)
        refusal.is_active = False
        await settle(log)
        blob_kinds = {name.split("/")[0] for name in stores.blobs.names()}
        assert blob_kinds == {"checkpoint"}


@on_virtual_time
async def test_page_is_rewritten_again_after_most_remaining_records_are_deleted() -> None:
    stores = Stores()
    log = stores.new_log()
    names = [TopicPartition("many", number) for number in range(8)]
    async with running(log):
        await log.create_topic("busy")
        await log.create_topic("many", len(names))
        await log.append_all([NewBatch(BUSY, bytes(10_000))])
        await log.append_all([NewBatch(name, bytes(100)) for name in names])
        await seal_page(log)
        await delete_busy(log)
        await settle(log)
        first = log.state.collection.rewritten[0]
        for name in names[2:]:
            await log.delete_records(name, Offset(1))
        await settle(log)
        assert log.state.collection.rewritten[0] != first
        assert first.name not in stores.blobs.names()
        for name in names[:2]:
            assert await read_all(log, name) == [bytes(100)]


@pytest.mark.parametrize(
    "setting",
    [{"rewrite_dead_bytes_min": 10**6}, {"collect_interval_s": 10**6}],
    ids=["too few dead bytes", "interval not elapsed"],
)
@on_virtual_time
async def test_page_is_not_rewritten_before_threshold_and_interval_are_reached(
    setting: dict[str, int],
) -> None:
    stores = Stores(replace(SETTINGS, **setting))  # type: ignore[arg-type]
    log = stores.new_log()
    async with running(log):
        await fill(log)
        await delete_busy(log)
        await settle(log)
        assert log.state.collection.rewritten == {}


@on_virtual_time
async def test_mostly_live_page_is_not_rewritten() -> None:
    stores = Stores()
    log = stores.new_log()
    async with running(log):
        await log.create_topic("a")
        await log.create_topic("busy")
        await log.append_all([NewBatch(A, bytes(1000)), NewBatch(BUSY, bytes(900))])
        await seal_page(log)
        await delete_busy(log)
        await settle(log)
        assert log.state.collection.rewritten == {}


@on_virtual_time
async def test_stale_reader_retries_after_page_rewrite() -> None:
    stores = Stores()
    log = stores.new_log()
    async with running(log):
        await fill(log)
        await delete_busy(log)
        # Without committed offsets the index is not pruned, so it keeps the old locations.
        assert log.state.partitions[A].entries
        await settle(log)
        assert log.state.collection.rewritten
        assert await read_all(log) == RETAINED


@on_virtual_time
async def test_first_fetch_after_page_rewrite_returns_all_batches() -> None:
    settings = replace(SETTINGS, blob_cache_bytes=0, fresh_blob_bytes=0)
    log = Stores(settings, inline_bytes_max=-1).new_log()
    async with running(log):
        await fill(log)
        await delete_busy(log)
        await settle(log)
        assert log.state.collection.rewritten
        assert log.state.partitions[A].entries, "the old locations must still be in memory"
        assert [batch.data for batch in await log.fetch(A, Offset(0), 10**6)] == RETAINED


@on_virtual_time
async def test_retried_fetch_returns_the_batch_before_a_lost_one() -> None:
    stores = Stores(replace(SETTINGS, blob_cache_bytes=0, fresh_blob_bytes=0), inline_bytes_max=-1)
    log = stores.new_log()
    async with running(log):
        await log.create_topic("a")
        for value in (b"intact", b"lost"):
            await log.append_all([NewBatch(A, value)])
        del stores.blobs._blobs[log.state.partitions[A].entries[1].where.name]
        assert [batch.data for batch in await log.fetch(A, Offset(0), 10**6)] == [b"intact"]


@on_virtual_time
async def test_lookup_of_deleted_section_raises_unreadable_section() -> None:
    stores = Stores()
    log = stores.new_log()
    async with running(log):
        await fill(log)
        spine = log.state.partitions[BUSY].spine
        await delete_busy(log)
        await settle(log)
        with pytest.raises(UnreadableSection, match="has no section of"):
            await log._reader.sections.search(BUSY, spine, covers(Offset(0)))


@on_virtual_time
async def test_deletion_that_a_larger_one_overtakes_reports_no_lost_records() -> None:
    stores = Stores(replace(SETTINGS, index_entries_max=0, page_cache_bytes=1))
    log, may_read = stores.new_log(), asyncio.Event()
    async with running(log), asyncio.TaskGroup() as tasks:
        await fill(log)
        await settle(log)
        stores.blobs.before("get", lambda _get: may_read.wait(), times=1)
        overtaken = tasks.create_task(log.delete_records(BUSY, Offset(1)))
        await asyncio.sleep(0.01)
        other = stores.new_log()
        async with running(other):
            await other.delete_records(BUSY, Offset(20))
            await settle(other)
        size_bytes = other.state.partitions[BUSY].size_bytes
        assert not overtaken.done()
        may_read.set()
        assert await overtaken == 20
        assert log.state.partitions[BUSY].size_bytes == size_bytes


@on_virtual_time
async def test_missing_rewritten_page_raises_corrupt() -> None:
    stores = Stores()
    log = stores.new_log()
    async with running(log):
        await fill(log)
        await delete_busy(log)
        await settle(log)
        location = log.state.collection.rewritten[0]
    restarted = stores.new_log()
    async with running(restarted):
        del stores.blobs._blobs[location.name]
        with pytest.raises(Corrupt, match="an index page is durable, but"):
            await read_all(restarted)


@on_virtual_time
async def test_concurrent_rewrites_leave_one_document_per_page() -> None:
    stores = Stores()
    # The nodes are unaware of each other, so each one rewrites pages.
    logs = [stores.new_log() for _ in range(3)]
    async with running(*logs):
        await fill(logs[0])
        await delete_busy(logs[0])
        for log in logs:
            await settle(log)
        for log in logs:
            await log.journal.barrier()
            assert await read_all(log) == RETAINED
        assert logs[0].state.collection.rewritten
        assert logs[0].state.collection.unswept == []
        assert stores.stored_bytes < 250 * ROUNDS


@on_virtual_time
async def test_restarted_node_finishes_deletions_after_rewrite() -> None:
    stores = Stores()
    log = stores.new_log()
    async with running(log):
        await fill(log)
        await asyncio.sleep(2.5)
        await delete_busy(log)
        # Wait for the pass that rewrites the pages, but not for the next, which deletes old blobs.
        await asyncio.sleep(1)
        assert log.state.collection.unswept
    assert stores.stored_bytes > 1000 * ROUNDS
    restarted = stores.new_log()
    async with running(restarted):
        await settle(restarted)
        assert stores.stored_bytes < 250 * ROUNDS
        assert await read_all(restarted) == RETAINED


@on_virtual_time
async def test_large_page_is_rewritten_twice_in_steps_and_stays_readable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    turn_count, work_by_turn = 0, Counter[int]()
    copy_entry = IndexEntry.at

    def count_turn() -> None:
        nonlocal turn_count
        turn_count += 1

    def counted_copy(entry: IndexEntry, where: InBlob) -> IndexEntry:
        if not work_by_turn[turn_count]:
            asyncio.get_running_loop().call_soon(count_turn)
        work_by_turn[turn_count] += 1
        return copy_entry(entry, where)

    stores = Stores(replace(SETTINGS, index_entries_max=0, fetch_batches_max=100))
    log = stores.new_log(PageFormat(10, 10**5, 10**8, has_segments=True))
    other = TopicPartition("other", 0)
    values = [b"%d" % number for number in range(3 * ITEMS_PER_SLICE + 1)]
    async with running(log):
        for topic in ("a", "busy", "other"):
            await log.create_topic(topic)
        await log.append_all([NewBatch(A, value) for value in values])
        await log.append_all([NewBatch(other, bytes(1000))] * 400)
        await log.append_all([NewBatch(BUSY, bytes(1000))] * 900)
        await settle(log)
        monkeypatch.setattr(IndexEntry, "at", counted_copy)
        documents = []
        for name in (BUSY, other):
            await log.delete_records(name, log.state.end_offset(name))
            await settle(log)
            documents.append(log.state.collection.rewritten[0])
            assert await read_all(log) == values
    assert documents[0] != documents[1]
    assert work_by_turn.total() > 4 * len(values)
    assert max(work_by_turn.values()) <= 2 * ENTRIES_PER_STEP
