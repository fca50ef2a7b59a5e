"""The `Log` API other than append and fetch: topics, groups, timestamp lookups and watches."""

import asyncio
from collections.abc import Awaitable

import pytest

from tests.engine.upkeep.test_pages_and_checkpoints import BUSY, fill_pages
from tests.support.engine.single_node import (
    A,
    WatchedBlobs,
    WatchedOrder,
    make_log,
    read_all,
    running,
)
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import ProducerStamp, RegisterProducer
from tidings.core.groups import Committed
from tidings.core.levels import BASE_LEVEL, FIRST_LEVEL, NEWEST_LEVEL
from tidings.engine.calls.outcomes import outcome
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.errors import (
    Conflict,
    Fenced,
    InvalidRequest,
    TidingsError,
    Unavailable,
    UnknownTopicOrPartition,
)
from tidings.types import Offset, TopicPartition

UNKNOWN = TopicPartition("nowhere", 0)


def new_log(settings: Settings | None = None) -> Log:
    order = WatchedOrder()
    return make_log(order, WatchedBlobs(order), settings=settings)


@on_virtual_time
async def test_create_alter_expand_and_delete_topic() -> None:
    log = new_log()
    async with running(log):
        assert await log.create_topic("a", 2, configs={"x": "1"})
        assert not await log.create_topic("a")
        await log.alter_topic("a", {"x": None, "y": "2"})
        await log.create_partitions("a", 3)
        topic = log.state.topics["a"]
        assert (topic.partition_count, topic.configs) == (3, {"y": "2"})
        with pytest.raises(InvalidRequest):
            await log.create_partitions("a", 3)
        await log.delete_topic("a")
        assert await log.create_topic("a")
        assert log.state.topics["a"].topic_id != topic.topic_id
        for change in (
            log.delete_topic("b"),
            log.alter_topic("b", {}),
            log.create_partitions("b", 9),
            log.delete_records(UNKNOWN, Offset(0)),
        ):
            with pytest.raises(UnknownTopicOrPartition):
                await change


@on_virtual_time
async def test_recreated_topic_does_not_return_records_from_old_pages() -> None:
    log = new_log(BUSY)
    async with running(log):
        await fill_pages(log, 2)
        await log.delete_topic("a")
        await log.create_topic("a")
        assert await read_all(log) == []
        await log.append(A, b"new")
        assert await read_all(log) == [b"new"]
        await log.append(A, b"newer")
        assert await read_all(log) == [b"new", b"newer"]


@on_virtual_time
async def test_append_all_returns_one_result_per_batch() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        await log.create_topic("a")
        old, new = ProducerStamp(7, 0, 0), ProducerStamp(7, 1, 0)
        before = len(order.entries())
        results = await log.append_all(
            [
                NewBatch(A, b"0", 3, new),
                NewBatch(UNKNOWN, b""),
                NewBatch(A, b"", 1, old),
                NewBatch(A, b"0", 3, new),
                NewBatch(A, b"1"),
            ]
        )
        assert len(order.entries()) == before + 1
        kinds = [type(result) if isinstance(result, TidingsError) else result for result in results]
        assert kinds == [0, UnknownTopicOrPartition, Fenced, 0, 3]
        assert [batch.data for batch in await log.fetch(A, Offset(0), 100)] == [b"0", b"1"]


@on_virtual_time
async def test_append_soon_keeps_call_order_and_skips_cancelled_appends() -> None:
    log = new_log()
    async with running(log):
        await log.create_topic("a")
        cancelled, first, refused, second = (
            log.append_soon([NewBatch(name, data)])
            for name, data in [(A, b"left"), (A, b"1"), (UNKNOWN, b""), (A, b"2")]
        )
        cancelled.cancel()
        results = [*await second, *await refused, *await first]
        assert [outcome(results[0]), outcome(results[2])] == [1, 0]
        assert isinstance(outcome(results[1]), UnknownTopicOrPartition)
        assert await read_all(log) == [b"1", b"2"]


@on_virtual_time
async def test_append_soon_raises_immediately_if_queue_limit_is_exceeded() -> None:
    log = new_log(Settings(queued_operations_max=1))
    async with running(log):
        await log.create_topic("a")
        first = log.append_soon([NewBatch(A, b"1")])
        with pytest.raises(Unavailable):
            _ = log.append_soon([NewBatch(A, b"2")])
        with pytest.raises(InvalidRequest):
            _ = log.append_soon([NewBatch(A, b""), NewBatch(A, b"")])
        assert [outcome(result) for result in await first] == [0]


@on_virtual_time
async def test_producer_ids_are_unique() -> None:
    log = new_log()
    async with running(log):
        assert [await log.allocate_producer_id() for _ in range(3)] == [0, 1, 2]


@on_virtual_time
async def test_group_stores_offsets_metadata_and_versioned_document() -> None:
    log = new_log()
    async with running(log):
        await log.create_topic("a", 2)
        other = TopicPartition("a", 1)
        offsets = {A: Offset(3), other: Offset(4)}
        await log.commit_offsets("g", offsets, details={other: (7, "text")})
        assert await log.committed_offsets("g", [A, other, UNKNOWN]) == offsets
        assert log.state.groups["g"].committed[A] == Committed(Offset(3), -1, "", 0)
        assert log.state.groups["g"].committed[other] == Committed(Offset(4), 7, "text", 0)
        await log.save_group("g", 1, b"document")
        with pytest.raises(Fenced):
            await log.save_group("g", 1, b"other")
        await log.delete_offsets("g", [A])
        assert await log.committed_offsets("g", [A, other]) == {other: 4}
        assert await log.delete_group("g")
        assert not await log.delete_group("g")


# Timestamp lookups ------------------------------------------------------------------------------


async def offset_for_time(log: Log, timestamp_ms: int) -> int | None:
    batch = await log.batch_for_time(A, timestamp_ms)
    return None if batch is None else batch.base_offset


@pytest.mark.parametrize("is_pruned", [False, True])
@on_virtual_time
async def test_time_lookup_finds_first_batch_at_or_after_timestamp(is_pruned: bool) -> None:
    log = new_log(BUSY)
    async with running(log):
        await log.create_topic("a")
        for timestamp_ms in (10, 30, 20, 40, 40):
            await log.append(A, b"%d" % timestamp_ms, max_timestamp_ms=timestamp_ms)
        if is_pruned:
            await log.create_topic("other")
            while log.state.partitions[A].start_offset < 5:
                await log.create_topic("other")
        offsets = [await offset_for_time(log, time_ms) for time_ms in (0, 10, 11, 30, 31, 40, 41)]
        assert offsets == [0, 0, 1, 1, 3, 3, None]
        newest = await log.newest_batch_by_time(A)
        assert newest is not None
        assert (newest.base_offset, newest.data) == (3, b"40")


@pytest.mark.parametrize("is_pruned", [False, True])
@on_virtual_time
async def test_time_lookup_ignores_deleted_records(is_pruned: bool) -> None:
    log = new_log(BUSY)
    async with running(log):
        await log.create_topic("a")
        for timestamp_ms in (99, 10, 30, 20):
            await log.append(A, b"", max_timestamp_ms=timestamp_ms)
        if is_pruned:
            while log.state.durable_pages == 0:
                await log.create_topic("other")
        await log.delete_records(A, Offset(1))
        assert [await offset_for_time(log, time_ms) for time_ms in (0, 11, 30, 31, 99)] == [
            1,
            2,
            2,
            None,
            None,
        ]
        newest = await log.newest_batch_by_time(A)
        assert newest is not None
        assert newest.base_offset == 2


@on_virtual_time
async def test_time_lookup_on_empty_partition_returns_none() -> None:
    log = new_log()
    async with running(log):
        await log.create_topic("a")
        assert await log.batch_for_time(A, 0) is None
        assert await log.newest_batch_by_time(A) is None
        with pytest.raises(UnknownTopicOrPartition):
            await log.batch_for_time(UNKNOWN, 0)


# Watching ---------------------------------------------------------------------------------------


@on_virtual_time
async def test_watch_wakes_only_for_watched_partitions() -> None:
    log = new_log()
    async with running(log), asyncio.TaskGroup() as tasks:
        await log.create_topic("a", 3)
        watched = [TopicPartition("a", number) for number in (0, 1, 0)]
        with log.watch(watched) as watch:
            waiting = tasks.create_task(watch.wait())
            await log.append(TopicPartition("a", 2), b"elsewhere")
            await asyncio.sleep(1)
            assert not waiting.done()
            await log.append(TopicPartition("a", 1), b"here")
            assert list(await waiting) == [TopicPartition("a", 1)]
            waiting = tasks.create_task(watch.wait())
            await asyncio.sleep(1)
            assert not waiting.done()
            await log.append(A, b"here as well")
            assert list(await waiting) == [A]
        await log.append(A, b"nobody is there")
        assert log._parts.watchers._open == {}


@on_virtual_time
async def test_watch_reports_records_appended_before_wait() -> None:
    log = new_log()
    async with running(log):
        await log.create_topic("a")
        with log.watch([A]) as watch, log.watch([A]) as other:
            await log.append(A, b"x")
            async with asyncio.timeout(1):
                assert list(await watch.wait()) == [A]
                assert list(await other.wait()) == [A]


@on_virtual_time
async def test_watch_returns_when_a_topic_is_deleted() -> None:
    log = new_log()
    async with running(log):
        await log.create_topic("a")
        with log.watch([A]) as watch:
            await log.delete_topic("a")
            async with asyncio.timeout(1):
                assert list(await watch.wait()) == [A]


async def with_topic_at_level(order: WatchedOrder, level: int) -> WatchedBlobs:
    """Leave a journal as an earlier release did."""
    blobs = WatchedBlobs(order)
    async with running(log := make_log(order, blobs, known_level=level)):
        await log.create_topic("a")
    return blobs


FIRST_WRITES = {
    "transaction": lambda log: log.register_producer(RegisterProducer("t", 1000)),
    "document": lambda log: log.save_documents({"a": b"1"}),
    "conditional append": lambda log: log.append_all([NewBatch(A, b"x", expected_offset=5)]),
}


@pytest.mark.parametrize("write", FIRST_WRITES)
@pytest.mark.parametrize("level", range(FIRST_LEVEL, BASE_LEVEL))
@on_virtual_time
async def test_z4_first_write_to_old_data_has_the_result_that_it_has_on_new_data(level, write):
    results = []
    for stored_level in (level, BASE_LEVEL):
        blobs = await with_topic_at_level(order := WatchedOrder(), stored_level)
        async with running(log := make_log(order, blobs, life=2)):
            await asyncio.sleep(60)
            assert len(order.entries()) == 1, "opening the data has changed it"
            results.append(repr(await FIRST_WRITES[write](log)))
        assert [entry.level for entry in order.entries()] == [stored_level, NEWEST_LEVEL]
    assert results[0] == results[1]


@on_virtual_time
async def test_only_one_of_two_concurrent_document_changes_succeeds() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    first, second = (make_log(order, blobs, life=life) for life in (1, 2))
    async with running(first, second):
        version = await first.save_documents({"a": b"0"}, versions={"a": 0})
        await second.barrier()
        versions = {"a": version}
        changes = [log.save_documents({"a": b"1"}, versions=versions) for log in (first, second)]
        assert sorted([await _outcome_of(change) for change in changes]) == ["changed", "conflict"]


async def _outcome_of(change: Awaitable[int]) -> str:
    try:
        await change
    except Conflict:
        return "conflict"
    return "changed"
