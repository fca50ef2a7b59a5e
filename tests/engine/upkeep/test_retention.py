"""Retention and garbage collection: what is deleted, what is kept, and bounds."""

import asyncio
from bisect import bisect_left
from dataclasses import replace
from random import Random
from unittest import mock

import pytest

from tests.support.engine.single_node import (
    A,
    RecordingPeers,
    WatchedBlobs,
    WatchedOrder,
    read_all,
    running,
)
from tests.support.virtual_time import on_virtual_time
from tidings.core.pages import PageFormat
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.engine.upkeep import jobs
from tidings.engine.upkeep.jobs import Purpose
from tidings.errors import OffsetOutOfRange
from tidings.types import Offset, TopicPartition

FORMAT = PageFormat(10, 1000, 10**6, has_segments=True)
SETTINGS = Settings(
    linger_s=0,
    checkpoint_pages=1,
    index_entries_max=0,
    retention_interval_s=1,
    collect_interval_s=1,
)


class LoopClock:
    """A wall clock driven by the event loop's virtual time."""

    def now_ms(self) -> int:
        return int(asyncio.get_running_loop().time() * 1000)


def new_log(
    order: WatchedOrder, blobs: WatchedBlobs, settings: Settings = SETTINGS, life: int = 1
) -> Log:
    return Log(
        order,
        blobs,
        peers=RecordingPeers(),
        clock=LoopClock(),
        rng=Random(f"life {life}"),
        settings=settings,
        page_format=FORMAT,
    )


async def append(log: Log, *timestamps_ms: int) -> None:
    for timestamp_ms in timestamps_ms:
        await log.append(A, b"12345", max_timestamp_ms=timestamp_ms)


@pytest.mark.parametrize("is_pruned", [False, True])
@on_virtual_time
async def test_retention_ms_deletes_only_a_prefix_of_expired_batches(is_pruned: bool) -> None:
    order = WatchedOrder()
    log = new_log(order, WatchedBlobs(order))
    async with running(log):
        await log.create_topic("a", configs={"retention.ms": "100000"})
        await append(log, 10_000, 30_000, 20_000, 60_000)
        if is_pruned:
            for _ in range(20):
                await log.create_topic("other")
        await asyncio.sleep(105)
        assert log.state.log_start_offset(A) == 0
        await asyncio.sleep(10)
        assert log.state.log_start_offset(A) == 1
        # The third batch is older, but cannot be deleted before the second.
        await asyncio.sleep(10)
        assert log.state.log_start_offset(A) == 1
        await asyncio.sleep(10)
        assert log.state.log_start_offset(A) == 3
        assert log.state.partitions[A].size_bytes == 5
        await asyncio.sleep(30)
        assert log.state.log_start_offset(A) == 4
        assert log.state.partitions[A].size_bytes == 0


@on_virtual_time
async def test_retention_stops_at_held_offset_until_release() -> None:
    order = WatchedOrder()
    log = new_log(order, WatchedBlobs(order))
    async with running(log):
        held: list[Offset | None] = [Offset(2)]
        log.hold_records(lambda _: held[0])
        await log.create_topic("a", configs={"retention.bytes": "5"})
        await append(log, 1, 2, 3, 4)
        await asyncio.sleep(10)
        assert log.state.log_start_offset(A) == 2
        held[0] = None
        await asyncio.sleep(10)
        assert log.state.log_start_offset(A) == 3


@on_virtual_time
async def test_topic_defaults_apply_only_to_topics_without_overrides() -> None:
    order = WatchedOrder()
    log = new_log(order, WatchedBlobs(order))
    overriding = TopicPartition("own", A.partition)
    async with running(log):
        await log.create_topic("a")
        await log.create_topic("own", configs={"retention.ms": "-1"})
        for name in (A, overriding):
            await log.append(name, b"1", max_timestamp_ms=1)
        await asyncio.sleep(100)
        assert log.state.log_start_offset(A) == 0
        log.set_topic_defaults({"retention.ms": "1000", "cleanup.policy": "compact"})
        await asyncio.sleep(10)
        assert log.state.log_start_offset(A) == 0
        log.set_topic_defaults({"retention.ms": "1000"})
        await asyncio.sleep(10)
        assert log.state.log_start_offset(A) == 1
        assert log.state.log_start_offset(overriding) == 0


@on_virtual_time
async def test_retention_resumes_after_batch_with_future_timestamp_is_deleted() -> None:
    order = WatchedOrder()
    log = new_log(order, WatchedBlobs(order))
    async with running(log):
        await log.create_topic("a", configs={"retention.ms": "5000"})
        await append(log, 10**12, 1, 2)
        await asyncio.sleep(20)
        assert log.state.log_start_offset(A) == 0
        await log.delete_records(A, Offset(1))
        await asyncio.sleep(2)
        assert log.state.log_start_offset(A) == 3


@pytest.mark.parametrize(("limit", "start"), [(0, 4), (4, 3), (5, 3), (6, 2), (20, 0), (21, 0)])
@on_virtual_time
async def test_batches_beyond_retention_bytes_are_deleted(limit: int, start: int) -> None:
    order = WatchedOrder()
    log = new_log(order, WatchedBlobs(order))
    async with running(log):
        await log.create_topic("a", configs={"retention.bytes": str(limit)})
        await append(log, 0, 0, 0, 0)
        await asyncio.sleep(2)
        assert log.state.log_start_offset(A) == start


@on_virtual_time
async def test_every_partition_is_checked_in_each_interval() -> None:
    order = WatchedOrder()
    log = new_log(order, WatchedBlobs(order), replace(SETTINGS, retention_partitions_max=1))
    names = [TopicPartition("many", partition) for partition in range(5)]
    async with running(log):
        await log.create_topic("many", 5, configs={"retention.ms": "5000"})
        for name in names:
            await log.append(name, b"12345", max_timestamp_ms=1000)
        await asyncio.sleep(10)
        assert [log.state.log_start_offset(name) for name in names] == [1] * 5


@on_virtual_time
async def test_node_retention_applies_unless_topic_overrides_it() -> None:
    order = WatchedOrder()
    settings = replace(SETTINGS, retention_bytes=5)
    log = new_log(order, WatchedBlobs(order), settings)
    other = TopicPartition("other", 0)
    async with running(log):
        await log.create_topic("a")
        await log.create_topic("other", configs={"retention.bytes": "-1"})
        await append(log, 0, 0)
        await log.append(other, b"12345")
        await log.append(other, b"12345")
        await asyncio.sleep(2)
        assert log.state.log_start_offset(A) == 1
        assert log.state.log_start_offset(other) == 0


@on_virtual_time
async def test_records_appended_during_a_retention_check_are_kept() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    log = new_log(order, blobs, replace(SETTINGS, page_cache_bytes=1))
    async with running(log):
        await log.create_topic("a", configs={"retention.ms": "1000"})
        await append(log, *[0] * 9)
        await asyncio.sleep(0.5)
        assert log.state.partitions[A].start_offset == 9
        appending = blobs.before("get", lambda _get: append(log, 10**12))
        await asyncio.sleep(1)
        appending.is_active = False
        await asyncio.sleep(5)
        assert log.state.log_start_offset(A) == 9


# Garbage collection -----------------------------------------------------------------------------


def count_by_kind(blobs: WatchedBlobs) -> dict[str, int]:
    names = [name.split("/")[0] for name in blobs.names()]
    return {kind: names.count(kind) for kind in dict.fromkeys(names)}


@on_virtual_time
async def test_only_blobs_of_deleted_records_are_deleted() -> None:
    order = WatchedOrder(inline_bytes_max=3)
    blobs = WatchedBlobs(order)
    log = new_log(order, blobs)
    async with running(log):
        await log.create_topic("a")
        for number in range(60):
            await log.append(A, b"large" if number % 2 else b"x")
        await asyncio.sleep(10)
        assert count_by_kind(blobs)["data"] == 30
        await log.delete_records(A, Offset(40))
        await asyncio.sleep(10)
        counts = count_by_kind(blobs)
        assert 10 <= counts["data"] <= 15
        assert counts["segment"] <= 3
        with pytest.raises(OffsetOutOfRange):
            await log.fetch(A, Offset(39), 1)
        batches = await log.fetch(A, Offset(40), 10**6)
        assert [batch.base_offset for batch in batches] == list(range(40, 60))
    async with running(restarted := new_log(order, blobs, life=2)):
        batches = await restarted.fetch(A, Offset(40), 10**6)
        assert [batch.data for batch in batches] == [b"x", b"large"] * 10


@on_virtual_time
async def test_blobs_of_a_deleted_topic_are_deleted() -> None:
    order = WatchedOrder(inline_bytes_max=3)
    blobs = WatchedBlobs(order)
    log = new_log(order, blobs)
    async with running(log):
        await log.create_topic("a")
        for number in range(60):
            await log.append(A, b"large" if number % 2 else b"x")
        await log.delete_topic("a")
        await log.create_topic("a")
        # Blobs of the open page are deleted after it is sealed.
        for _ in range(10):
            await log.create_topic("other")
        await log.append(A, b"large")
        await asyncio.sleep(10)
        assert count_by_kind(blobs) == {"data": 1, "checkpoint": 1}
        assert await read_all(log) == [b"large"]


@pytest.mark.guarantee(name="bounded-stores")
@pytest.mark.extended
@on_virtual_time
async def test_state_stays_bounded_under_continuous_appends() -> None:
    order = WatchedOrder(inline_bytes_max=50)
    blobs = WatchedBlobs(order)
    settings = replace(SETTINGS, retention_interval_s=0.05, collect_interval_s=0.05)
    log = new_log(order, blobs, settings)
    partitions, rounds = 4, 3000
    names = [TopicPartition("t", number) for number in range(partitions)]
    async with running(log):
        await log.create_topic("t", partitions, configs={"retention.bytes": "1000"})
        for number in range(rounds):
            large = number % 10 == 0
            await log.append_all([NewBatch(name, bytes(100 if large else 10)) for name in names])
            await asyncio.sleep(0.002)
            if number % 100 == 99:
                check_bounds(log, order, blobs)
        assert log.state.end_offset(names[0]) == rounds
        assert log.state.open_page > 300
        for name in names:
            start = log.state.log_start_offset(name)
            assert start > rounds - 200
            batches = await log.fetch(name, start, 10**6)
            assert batches[0].base_offset == start
            assert batches[-1].last_offset == rounds - 1


@on_virtual_time
async def test_collector_clears_whole_backlog_without_pausing() -> None:
    order = WatchedOrder()
    settings = replace(SETTINGS, collect_interval_s=1000, collect_sections_max=3)
    log = new_log(order, WatchedBlobs(order), settings)
    names = [TopicPartition("t", number) for number in range(5)]
    async with running(log):
        await log.create_topic("t", len(names))
        for _ in range(200):
            await log.append_all([NewBatch(name, b"12345") for name in names])
        for name in names:
            await log.delete_records(name, Offset(200))
        before = list(log.state.collection.live_sections.values())
        assert sum(before) > 30 * settings.collect_sections_max
        await asyncio.sleep(1001)
        # The open page is not collected until it is sealed.
        assert all(
            part.collected_offset == part.dead_offset for part in log.state.partitions.values()
        )
        assert not log.state.collection.live_sections
        # An idle collector writes nothing to the journal.
        slot = log.state.next_slot
        await asyncio.sleep(900)
        assert log.state.next_slot == slot


def check_bounds(log: Log, order: WatchedOrder, blobs: WatchedBlobs) -> None:
    """Assert that nothing grows with the total number of appends."""
    state = log.state
    assert state.index_size < 1000
    assert len(order.inner._slots) < 100
    assert len(blobs.names()) < 200
    assert len(state.collection.live_sections) + len(state.collection.dead_pages) < 100
    assert all(partition.size_bytes < 4000 for partition in state.partitions.values())
    assert all(len(partition.spine) < 12 for partition in state.partitions.values())


@pytest.mark.parametrize(
    ("policy", "start"), [("compact", 0), ("", 0), ("compact, delete", 2), ("delete", 2)]
)
@on_virtual_time
async def test_retention_applies_only_if_cleanup_policy_includes_delete(
    policy: str, start: int
) -> None:
    order = WatchedOrder()
    log = new_log(order, WatchedBlobs(order))
    limits = {"retention.ms": "1000", "retention.bytes": "5"}
    async with running(log):
        await log.create_topic("a", configs={"cleanup.policy": policy, **limits})
        await append(log, 0, 0, 10_000_000)
        await asyncio.sleep(100)
        assert log.state.log_start_offset(A) == start


@on_virtual_time
async def test_first_retention_check_after_restart_uses_default_cleanup_policy() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    log = new_log(order, blobs, replace(SETTINGS, retention_interval_s=1000))
    async with running(log):
        await log.create_topic("a", configs={"retention.ms": "5000"})
        await append(log, 1)
    await asyncio.sleep(10)
    log = new_log(order, blobs, life=2)
    log.set_topic_defaults({"cleanup.policy": "compact"})
    async with running(log):
        await asyncio.sleep(10)
        assert log.state.log_start_offset(A) == 0
        log.set_topic_defaults({})
        await asyncio.sleep(10)
        assert log.state.log_start_offset(A) == 1


MANY = [TopicPartition("many", partition) for partition in range(300)]
UNCACHED = replace(SETTINGS, page_cache_bytes=1, retention_interval_s=1000)


async def fill_many(log):
    """Spread batches with rising timestamps over many pages; return each partition's timestamps."""
    await log.create_topic("many", len(MANY), configs={"retention.ms": "-1"})
    rng, timestamps_ms = Random(1), {name: [] for name in MANY}
    for time_ms in range(0, 200_000, 1000):
        async with asyncio.TaskGroup() as tasks:
            for name in rng.sample(MANY, 20):
                tasks.create_task(log.append(name, b"1", max_timestamp_ms=time_ms))
                timestamps_ms[name].append(time_ms)
    await asyncio.sleep(10)
    return timestamps_ms


@pytest.mark.parametrize("expired_before_ms", [0, 100_500, 500_000])
@on_virtual_time
async def test_partitions_share_the_pages_in_which_retention_searches(expired_before_ms):
    order = WatchedOrder()
    log = new_log(order, WatchedBlobs(order), UNCACHED)
    async with running(log):
        timestamps_ms = await fill_many(log)
        await log.alter_topic("many", configs={"retention.ms": str(10**6 - expired_before_ms)})
        page_count, pages = log.state.durable_pages, log._reader.sections._pages
        with mock.patch.object(pages, "fetch", side_effect=pages.fetch) as loads:
            with mock.patch.object(LoopClock, "now_ms", return_value=10**6):
                await log._parts.executor._agendas[Purpose.RETENTION].request().wait()
            # There are two groups of partitions, and two searches for each.
            assert 0 < loads.call_count <= 4 * page_count
        assert {name: log.state.log_start_offset(name) for name in MANY} == {
            name: bisect_left(times_ms, expired_before_ms)
            for name, times_ms in timestamps_ms.items()
        }


@pytest.mark.parametrize("change", ["longer retention", "new topic", "deletion"])
@on_virtual_time
async def test_retention_ignores_a_search_that_a_change_has_outdated(change):
    order = WatchedOrder()
    log = new_log(order, WatchedBlobs(order), UNCACHED)
    async with running(log):
        timestamps_ms, retention = await fill_many(log), log._parts.executor.workers.retention
        configs = {"retention.ms": str(LoopClock().now_ms() + 10**6 - 100_500)}
        await log.alter_topic("many", configs=configs)
        name = max(MANY, key=lambda name: bisect_left(timestamps_ms[name], 100_500))
        with mock.patch.object(LoopClock, "now_ms", return_value=LoopClock().now_ms() + 10**6):
            await retention.search(jobs.SearchExpired(tuple(MANY), applies_defaults=True))
            if change == "longer retention":
                await log.alter_topic("many", configs={"retention.ms": str(10**9)})
            elif change == "deletion":
                await log.delete_records(name, Offset(bisect_left(timestamps_ms[name], 100_500)))
            else:
                await log.delete_topic("many")
                await log.create_topic("many", len(MANY), configs=configs)
                for _ in timestamps_ms[name]:
                    await log.append(name, b"1", max_timestamp_ms=200_000)
            report = await retention.expire(jobs.ExpireRecords(name, applies_defaults=True))
        assert not report.operations
