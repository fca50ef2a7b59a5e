"""Reading from memory, pages, entries and blobs, with size limits and errors."""

import asyncio

import pytest

from tests.engine.upkeep.test_pages_and_checkpoints import fill_pages
from tests.support.engine.single_node import A, WatchedBlobs, WatchedOrder, make_log, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.pages import IndexEntry, covers
from tidings.core.steps import ENTRIES_PER_STEP
from tidings.engine.journal import Missing
from tidings.engine.read.reader import Reader
from tidings.engine.read.record_bytes import RecordBytes
from tidings.engine.read.sections import ENTRIES_PER_TURN
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, OffsetOutOfRange, Unavailable, UnknownTopicOrPartition
from tidings.types import Offset, TopicPartition


@on_virtual_time
async def test_fetch_from_memory_makes_no_store_call() -> None:
    order = WatchedOrder(inline_bytes_max=3)
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        await log.append(A, b"in", create_topic=True)
        order.calls.clear()
        (batch,) = await log.fetch(A, Offset(0), 100)
        assert (batch.base_offset, batch.last_offset, batch.data) == (0, 0, b"in")
        assert order.calls == []


@on_virtual_time
async def test_fetch_starts_at_batch_containing_the_offset() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        await log.append(A, b"0-4", 5, create_topic=True)
        await log.append(A, b"5-9", 5)
        for offset, expected in {0: b"0-4", 4: b"0-4", 5: b"5-9", 9: b"5-9"}.items():
            assert (await log.fetch(A, Offset(offset), 1))[0].data == expected
        assert await log.fetch(A, Offset(10), 100) == []


@on_virtual_time
async def test_fetch_from_a_negative_offset_is_out_of_range() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        await log.append(A, b"x", create_topic=True)
        with pytest.raises(OffsetOutOfRange):
            await log.fetch(A, Offset(-1), 100)


@on_virtual_time
async def test_fetch_from_unknown_partition_raises() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        with pytest.raises(UnknownTopicOrPartition):
            await log.fetch(TopicPartition("nowhere", 3), Offset(0), 100)


@on_virtual_time
async def test_fetch_beyond_the_end_is_rejected_only_after_a_barrier() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    log, other = make_log(order, blobs), make_log(order, blobs, life=2)
    async with running(log, other):
        await other.append(A, b"x", create_topic=True)
        await other.append(A, b"y")
        assert log.state.end_offset(A) == 0
        assert await log.fetch(A, Offset(2), 100) == []
        with pytest.raises(OffsetOutOfRange):
            await log.fetch(A, Offset(3), 100)


@on_virtual_time
async def test_fetch_below_the_log_start_offset_is_out_of_range() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        for _ in range(4):
            await log.append(A, b"xyz", 2, create_topic=True)
        assert await log.delete_records(A, Offset(3)) == 3
        assert log.state.partitions[A].size_bytes == 9
        with pytest.raises(OffsetOutOfRange):
            await log.fetch(A, Offset(2), 100)
        assert (await log.fetch(A, Offset(3), 100))[0].base_offset == 2
        assert await log.delete_records(A, Offset(8)) == 8
        assert log.state.partitions[A].size_bytes == 0
        assert await log.fetch(A, Offset(8), 100) == []
        with pytest.raises(OffsetOutOfRange):
            await log.delete_records(A, Offset(9))


@on_virtual_time
async def test_fetch_respects_max_bytes_but_returns_at_least_one_batch() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        for _ in range(5):
            await log.append(A, bytes(10), create_topic=True)
        counts = [len(await log.fetch(A, Offset(0), size)) for size in (1, 10, 19, 20, 35, 99)]
        assert counts == [1, 1, 1, 2, 3, 5]


@on_virtual_time
async def test_fetch_respects_batch_limit_across_pages() -> None:
    order = WatchedOrder()
    settings = Settings(linger_s=0, checkpoint_pages=1, index_entries_max=0, fetch_batches_max=300)
    log = make_log(order, WatchedBlobs(order), settings=settings)
    async with running(log):
        await fill_pages(log, 3)
        assert log.journal.state.index_size == 0
        batches = await log.fetch(A, Offset(100), 10**9)
        assert [batch.base_offset for batch in batches] == list(range(100, 400))


@on_virtual_time
async def test_search_of_cached_pages_yields_to_other_tasks() -> None:
    order = WatchedOrder()
    settings = Settings(linger_s=0, checkpoint_pages=1, index_entries_max=0)
    log = make_log(order, WatchedBlobs(order), settings=settings)
    async with running(log):
        await fill_pages(log, 1)
        reader = log._parts.reader
        section = await reader.sections.in_page(0, A)
        has_run = asyncio.Event()
        asyncio.get_running_loop().call_soon(has_run.set)
        assert await reader.sections.in_page(0, A) == section
        assert not has_run.is_set(), "a cached page needs no I/O"
        for _ in range(ENTRIES_PER_TURN // len(section.section.entries)):
            await reader.sections.in_page(0, A)
        assert has_run.is_set()


@pytest.mark.parametrize("index_entries_max", [0, 10**6], ids=["index in pages", "index in memory"])
@on_virtual_time
async def test_fetch_of_many_batches_yields_before_and_after_it_loads_them(
    monkeypatch, index_entries_max
) -> None:
    order = WatchedOrder()
    settings = Settings(linger_s=0, checkpoint_pages=1, index_entries_max=index_entries_max)
    log = make_log(order, WatchedBlobs(order), settings=settings)
    events = []

    def noted(stage):
        async def run(*arguments, **options):
            events.append(stage.__name__)
            result = await stage(*arguments, **options)
            asyncio.get_running_loop().call_soon(events.append, "another task")
            return result

        return run

    async with running(log):
        await fill_pages(log, 3)
        monkeypatch.setattr(Reader, "_locate", noted(Reader._locate))
        monkeypatch.setattr(RecordBytes, "load", noted(RecordBytes.load))
        batches = await log.fetch(A, Offset(0), 10**9)
        assert events == ["_locate", "another task", "load", "another task"]
        assert len(batches) == log.state.end_offset(A) > ENTRIES_PER_STEP
        assert [batch.data for batch in batches] == [b"%d" % n for n in range(len(batches))]


@pytest.mark.parametrize(
    ("start", "end", "matching", "expected", "found_counts"),
    [
        (0, 700, range(700), 100, [1]),
        (150, 700, range(700), 150, [1]),
        (0, 700, [50, 125], 125, [1, 10, 10, 10]),
        (0, 105, [125], None, [1, 10]),
        (760, 10**6, [], None, [1, 7, 0]),
    ],
)
@on_virtual_time
async def test_search_decodes_further_entries_only_if_the_first_candidate_does_not_match(
    monkeypatch, *, start, end, matching, expected, found_counts
) -> None:
    order = WatchedOrder()
    settings = Settings(linger_s=0, checkpoint_pages=1, index_entries_max=0, fetch_batches_max=10)
    log = make_log(order, WatchedBlobs(order), settings=settings)
    find, counts = Reader.find, []

    async def counted_find(*arguments):
        entries = await find(*arguments)
        counts.append(len(entries))
        return entries

    async with running(log):
        await fill_pages(log, 3)
        monkeypatch.setattr(Reader, "find", counted_find)
        first = await log._parts.reader.first(
            A, Offset(start), end, covers(Offset(100)), lambda entry: entry.base_offset in matching
        )
        assert (first and first.base_offset, counts) == (expected, found_counts)


@on_virtual_time
async def test_search_by_time_ignores_the_timestamp_of_a_deleted_batch() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        for timestamp_ms in (9000, 1000, 2000, 3000):
            await log.append(A, b"x", create_topic=True, max_timestamp_ms=timestamp_ms)
        await log.delete_records(A, Offset(1))
        reader = log._parts.reader
        assert (await reader.batch_for_time(A, 2500)).base_offset == 3
        assert await reader.batch_for_time(A, 3001) is None


@on_virtual_time
async def test_fetch_of_pruned_records_is_unavailable_during_an_outage() -> None:
    order = WatchedOrder()
    settings = Settings(linger_s=0, checkpoint_pages=1, index_entries_max=0, entry_cache_bytes=1)
    log = make_log(order, WatchedBlobs(order), settings=settings)
    async with running(log):
        await fill_pages(log, 1)
        order.script = ["unavailable"] * 1000
        with pytest.raises(Unavailable):
            await log.fetch(A, Offset(0), 100)
        order.script = []
        assert (await log.fetch(A, Offset(0), 1))[0].data == b"0"


@on_virtual_time
async def test_fetch_of_missing_blob_raises_corrupt() -> None:
    order = WatchedOrder(inline_bytes_max=3)
    blobs = WatchedBlobs(order)
    log = make_log(order, blobs, settings=Settings(fresh_blob_bytes=0))
    async with running(log):
        await log.append(A, b"large", create_topic=True)
        blobs._blobs.clear()
        with pytest.raises(Corrupt):
            await log.fetch(A, Offset(0), 100)


@on_virtual_time
async def test_fetch_of_unindexed_batch_raises_corrupt(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    find_calls = 0

    async def find_nothing(*_: object, **__: object) -> list[IndexEntry]:
        nonlocal find_calls
        find_calls += 1
        assert find_calls < 100, "fetch retries forever and blocks the event loop"
        return []

    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        await log.append(A, b"x", create_topic=True)
        monkeypatch.setattr(Reader, "find", find_nothing)
        monkeypatch.setattr(Reader, "held", lambda *_, **__: None)
        with pytest.raises(Corrupt, match="offset 0"):
            await log.fetch(A, Offset(0), 100)


@on_virtual_time
async def test_fetch_makes_progress_while_batches_keep_moving(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    load = RecordBytes._load_from

    async def load_single_batch_only(
        record_bytes, index: list[IndexEntry], *more, **options
    ) -> list[bytes]:
        if len(index) > 1:
            raise Missing("a batch has moved")
        return await load(record_bytes, index, *more, **options)

    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        await log.append(A, b"old", create_topic=True)
        await log.append(A, b"new")
        monkeypatch.setattr(RecordBytes, "_load_from", load_single_batch_only)
        monkeypatch.setattr(Reader, "held", lambda *_, **__: None)
        assert [batch.data for batch in await log.fetch(A, Offset(0), 100)] == [b"old"]


@on_virtual_time
async def test_fetch_waits_until_the_node_has_recovered() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    async with running(log := make_log(order, blobs)):
        await log.append(A, b"x", create_topic=True)
    order.is_open.clear()
    restarted = make_log(order, blobs, life=2)
    async with asyncio.TaskGroup() as tasks:
        node = tasks.create_task(restarted.run())
        fetch = tasks.create_task(restarted.fetch(A, Offset(0), 100))
        await asyncio.sleep(10)
        assert not fetch.done()
        order.is_open.set()
        assert [batch.data for batch in await fetch] == [b"x"]
        node.cancel()
