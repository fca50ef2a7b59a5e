"""Compaction: which records are kept, concurrent readers, and bounds."""

import asyncio
from collections import Counter

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.engine.compacted_topic import (
    EAGER_COMPACTION,
    FORMAT,
    ROUND_S,
    LoopClock,
    Model,
    SlowReads,
    Stores,
    append,
    batch_of,
    read,
    write_in_transaction,
)
from tests.support.engine.erasure import erase
from tests.support.engine.single_node import A, running
from tests.support.sweeps import sample
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import CompactRecords, InTransaction, Operation, ProducerStamp
from tidings.core.results import Done, Result
from tidings.engine.log import Log, NewBatch
from tidings.engine.upkeep.compaction import Compaction
from tidings.engine.upkeep.extent_copy import NewExtent
from tidings.engine.upkeep.jobs import CompactPartition, Outcome
from tidings.engine.write.lane import Lane
from tidings.errors import OffsetOutOfRange
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import decode_batch
from tidings.topics.offsets_by_time import first_at, newest
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.topics.workers import NO_THREADS
from tidings.types import Offset, TopicPartition

keys = st.sampled_from([b"a", b"b", b"c", b"a long key, which memory holds by its hash", None])
values = st.sampled_from([b"1", b"22", None])
batches = st.lists(st.tuples(keys, values), min_size=1, max_size=4)

AFTER_CHECK_S = 2
"""Delay after a compaction check that keeps the next action from racing with it."""


@pytest.mark.guarantee(name="compaction")
@pytest.mark.extended
@given(
    rounds=st.lists(st.lists(batches, max_size=6), min_size=1, max_size=6),
    compression=st.sampled_from(Compression),
    retention_s=st.sampled_from([0, 20, 1000]),
    limits=st.fixed_dictionaries(
        {
            "extent_batches_max": st.integers(1, 5),
            "index_entries_max": st.sampled_from([0, 1000]),
            "gather_pages_min": st.sampled_from([1, 1000]),
        }
    ),
)
@settings(max_examples=sample(15, sweep=60))
@on_virtual_time
async def test_compaction_matches_kafka_model(rounds, compression, retention_s, limits) -> None:
    stores = Stores()
    log = stores.log(**limits)
    model = Model(retention_ms=1000 * retention_s)
    async with running(log):
        await log.create_topic(
            "a", configs=EAGER_COMPACTION | {"delete.retention.ms": f"{retention_s * 1000}"}
        )
        await asyncio.sleep(AFTER_CHECK_S)
        for appended in rounds:
            for records in appended:
                time_ms = LoopClock().now_ms()
                base = await append(log, *records, compression=compression)
                model.append(base, records, time_ms)
            await asyncio.sleep(ROUND_S)
            if appended:
                model.compact(LoopClock().now_ms() - 1000 * AFTER_CHECK_S)
            model.expire_tombstones(LoopClock().now_ms() - 1000 * AFTER_CHECK_S)
            assert await read(log) == model.records
            for start in range(log.state.end_offset(A)):
                expected = [record for record in model.records if record.offset >= start]
                assert await read(log, start=start) == expected
    restarted = stores.log(compaction_interval_s=10**9)
    async with running(restarted):
        assert await read(restarted) == model.records


async def write_rounds(log: Log, rounds: int, *, keys: int = 5) -> dict[bytes, bytes]:
    """Write each key in each round; return the final values."""
    latest: dict[bytes, bytes] = {}
    for number in range(rounds):
        for key in range(keys):
            latest[b"%d" % key] = b"%d of %d" % (number, key)
            await append(log, (b"%d" % key, latest[b"%d" % key]))
    return latest


async def latest_values(log: Log, name: TopicPartition = A) -> dict[bytes | None, bytes | None]:
    return {record.key: record.value for record in await read(log, name)}


@on_virtual_time
async def test_small_batches_are_compacted_in_short_steps(monkeypatch) -> None:
    batches_by_turn, turn = Counter(), 0
    left_of = Compaction._left_of

    def count_turn() -> None:
        nonlocal turn
        turn += 1

    def counted(compaction, batch):
        if not batches_by_turn[turn]:
            asyncio.get_running_loop().call_soon(count_turn)
        batches_by_turn[turn] += 1
        return left_of(compaction, batch)

    monkeypatch.setattr(Compaction, "_left_of", counted)
    log = Stores().log()
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        await write_rounds(log, 100)
        await asyncio.sleep(2 * ROUND_S)
    assert batches_by_turn.total() >= 500
    assert max(batches_by_turn.values()) <= 128


@pytest.mark.parametrize(
    ("extent_batches_max", "is_reused"),
    [(1, [True, True, True, True, False]), (2, [False, False, False])],
)
@on_virtual_time
async def test_unchanged_extents_are_rewritten_only_to_merge_them(
    extent_batches_max: int, is_reused: list[bool]
) -> None:
    stores = Stores()
    log = stores.log(extent_batches_max=1)
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        await write_rounds(log, 1, keys=4)
        await asyncio.sleep(2 * ROUND_S)
        former = [extent.document for extent in log.state.partitions[A].extents]
    log = stores.log(extent_batches_max=extent_batches_max)
    async with running(log):
        await append(log, (b"another key", b"1"))
        await asyncio.sleep(2 * ROUND_S)
        extents = log.state.partitions[A].extents
        assert [extent.document in former for extent in extents] == is_reused
        assert len(await read(log)) == 5


@on_virtual_time
async def test_stored_size_grows_with_keys_not_updates() -> None:
    stores = Stores()
    log = stores.log()
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        for _ in range(6):
            latest = await write_rounds(log, 40)
            await asyncio.sleep(4 * ROUND_S)
            assert await latest_values(log) == latest
            assert len(await read(log)) == len(latest)
            assert stores.stored_bytes < 3000
            assert len(encoded_index(log)) < 200


def encoded_index(log: Log) -> bytes:
    """Encode the parts of the state that track records and garbage."""
    partitions = [[part.spine, part.extents] for part in log.state.partitions.values()]
    return msgspec.msgpack.encode([partitions, log.state.collection, log.state.blob_numbers])


@on_virtual_time
async def test_concurrent_compaction_on_several_nodes_loses_and_leaks_nothing() -> None:
    stores = Stores()
    # The nodes are unaware of each other, so each one runs compaction.
    # They also jump to checkpoints, and a compaction that a jump interrupts leaves an orphan (J4).
    logs = [stores.log(extent_batches_max=2, collect_orphans_after_s=ROUND_S) for _ in range(3)]
    async with running(*logs):
        await logs[0].create_topic("a", configs=EAGER_COMPACTION)
        for _ in range(4):
            latest = await write_rounds(logs[0], 5)
            await asyncio.sleep(ROUND_S)
            for log in logs:
                await log.barrier()
                assert await latest_values(log) == latest
        for _ in range(4):
            # Fill more pages: a rejected compaction's blob is deleted only with its page.
            for _ in range(20):
                await logs[0].create_topic("a")
            await asyncio.sleep(ROUND_S)
        assert {len(await read(log)) for log in logs} == {5}
        extents = logs[0].state.partitions[A].extents
        referenced = {extent.document.name for extent in extents}
        stored = {name for name in stores.blobs.names() if name.startswith("data/")}
        assert stored == referenced


@on_virtual_time
async def test_compaction_stops_after_losing_race_to_another_node(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    settle, operation = Lane.settle, NewExtent.operation
    start_offsets: list[Offset] = []

    def noted(extent: NewExtent, *rest: object) -> object:
        start_offsets.append(extent.from_offset)
        return operation(extent, *rest)

    async def lose_race(lane: Lane, operations: list[Operation], *rest: object) -> list[Result]:
        if isinstance(operations[0], CompactRecords):
            return [Done(changed=False)]
        return await settle(lane, operations, *rest)

    monkeypatch.setattr(Lane, "settle", lose_race)
    monkeypatch.setattr(NewExtent, "operation", noted)
    log = Stores().log(extent_batches_max=1)
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        await write_rounds(log, 2)
        await asyncio.sleep(4 * ROUND_S)
    # No attempt continued past its first, rejected extent.
    assert set(start_offsets) == {0}


@pytest.mark.parametrize("extent_count", range(1, 5))
@on_virtual_time
async def test_interrupted_compaction_leaves_a_valid_partition(
    extent_count: int,
) -> None:
    stores = Stores()
    log = stores.log(extent_batches_max=1, blob_timeout_s=1.0, compaction_interval_s=10**9)
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        latest = await write_rounds(log, 3)
        await append(log, (b"0", None))
        latest[b"0"] = None
    interrupted = stores.log(extent_batches_max=1)
    interrupt_point = asyncio.Event()

    def observe(*_folded: object) -> None:
        partition = interrupted.state.partitions.get(A)
        if partition and len(partition.extents) == extent_count:
            interrupt_point.set()

    interrupted.journal.observers.append(observe)
    async with running(interrupted):
        await interrupt_point.wait()
        assert await latest_values(interrupted) == latest
    successor = stores.log()
    async with running(successor):
        assert await latest_values(successor) == latest
        await append(successor, (b"1", b"new"))
        latest[b"1"] = b"new"
        await asyncio.sleep(2 * ROUND_S)
        assert await latest_values(successor) == latest
        assert len(await read(successor)) == 5


@on_virtual_time
async def test_retention_and_topic_deletion_remove_extents() -> None:
    stores = Stores()
    log = stores.log(extent_batches_max=2, retention_interval_s=1)
    async with running(log):
        configs = EAGER_COMPACTION | {"cleanup.policy": "compact,delete"}
        await log.create_topic("a", configs=configs)
        await write_rounds(log, 2, keys=10)
        await asyncio.sleep(ROUND_S)
        partition = log.state.partitions[A]
        assert len(partition.extents) == 5
        sizes = [batch.where.size_bytes for batch in await log._reader.find(A, match_any, 100)]
        assert partition.size_bytes == 5 * sum(sizes)
        kept_bytes = 2 * sum(sizes)
        await log.alter_topic("a", {"retention.bytes": str(kept_bytes)})
        await asyncio.sleep(5)
        assert [record.offset for record in await read(log, start=partition.log_start_offset)] == [
            16,
            17,
            18,
            19,
        ]
        assert partition.size_bytes == kept_bytes
        assert len(partition.extents) == 2
        await log.delete_topic("a")
        await asyncio.sleep(4 * ROUND_S)
        assert [name for name in stores.blobs.names() if name.startswith("data/")] == []


def match_any(_part: object) -> bool:
    """Match every index entry."""
    return True


CASES = {
    "dirty ratio not reached": ({"min.cleanable.dirty.ratio": "1"}, False),
    "max lag exceeded": (
        {"min.cleanable.dirty.ratio": "1", "max.compaction.lag.ms": "10000"},
        True,
    ),
    "min lag not reached": ({"min.compaction.lag.ms": "100000"}, False),
    "min lag reached": ({"min.compaction.lag.ms": "10000"}, True),
    "segment still active": ({"segment.ms": "100000"}, False),
    "segment.bytes exceeded": ({"segment.ms": "100000", "segment.bytes": "100"}, True),
    "cleanup.policy=delete": ({"cleanup.policy": "delete"}, False),
}


@pytest.mark.parametrize(("configs", "is_due"), CASES.values(), ids=CASES.keys())
@on_virtual_time
async def test_topic_configs_control_when_compaction_runs(
    configs: dict[str, str], *, is_due: bool
) -> None:
    log = Stores().log()
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION | configs)
        await write_rounds(log, 3)
        await asyncio.sleep(2 * ROUND_S)
        assert (len(await read(log)) < 15) is is_due


@pytest.mark.parametrize("configs", [{"segment.ms": "100000"}, {"max.compaction.lag.ms": "100000"}])
@on_virtual_time
async def test_active_segment_is_not_compacted_even_if_its_pages_are_durable(configs) -> None:
    log = Stores().log()
    async with running(log):
        await log.create_topic("a", configs={"cleanup.policy": "compact"} | configs)
        await write_rounds(log, 40)
        await asyncio.sleep(90)
        assert log.state.durable_pages > 5
        assert len(await read(log)) == 200
        await asyncio.sleep(20)
        await write_rounds(log, 4)
        await asyncio.sleep(2 * ROUND_S)
        assert len(await read(log)) == 5 + 20


@on_virtual_time
async def test_newest_segment_bytes_are_not_compacted() -> None:
    log = Stores().log()
    async with running(log):
        configs = EAGER_COMPACTION | {"segment.ms": "10000000", "segment.bytes": "2000"}
        await log.create_topic("a", configs=configs)
        for _ in range(2):
            for _ in range(100):
                await append(log, (b"k", b"v"))
            await asyncio.sleep(2 * ROUND_S)
            active_count = -(-2000 // len(batch_of([(b"k", b"v")])))
            assert len(await read(log)) == 1 + active_count


@on_virtual_time
async def test_raising_segment_ms_defers_pending_compaction() -> None:
    log = Stores().log()
    async with running(log):
        configs = EAGER_COMPACTION | {"segment.ms": "20000", "min.compaction.lag.ms": "60000"}
        await log.create_topic("a", configs=configs)
        await write_rounds(log, 3)
        await asyncio.sleep(40)
        await write_rounds(log, 1)
        await asyncio.sleep(10)
        await log.alter_topic("a", {"segment.ms": "10000000"})
        await asyncio.sleep(100)
        assert len(await read(log)) == 20


@on_virtual_time
async def test_segment_rolls_when_timestamps_span_segment_ms() -> None:
    log = Stores().log()
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION | {"segment.ms": "1000000"})
        for time_ms in (1, 2, 3, 2_000_000, 2_000_001):
            await log.append(A, batch_of([(b"k", b"v")], time_ms), 1, max_timestamp_ms=time_ms)
        await asyncio.sleep(2 * ROUND_S)
        assert [record.offset for record in await read(log)] == [2, 3, 4]


@on_virtual_time
async def test_max_compaction_lag_triggers_one_compaction_per_interval() -> None:
    log = Stores().log()
    async with running(log):
        configs = {"cleanup.policy": "compact", "max.compaction.lag.ms": "100000"}
        await log.create_topic("a", configs=configs)
        compacted_offsets = set()
        for _ in range(70):
            await append(log, (b"k", b"v"))
            await asyncio.sleep(5)
            compacted_offsets.add(log.state.partitions[A].compacted_offset)
        assert len(compacted_offsets - {0}) == 3


@on_virtual_time
async def test_future_timestamp_blocks_compaction_only_of_later_records() -> None:
    log = Stores().log()
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION | {"min.compaction.lag.ms": "1000"})
        await append(log, (b"a", b"1"), (b"a", b"2"))
        data = batch_of([(b"a", b"3")], 10**9)
        await log.append(A, data, 1, max_timestamp_ms=10**9)
        await append(log, (b"a", b"4"), (b"a", b"5"))
        await asyncio.sleep(2 * ROUND_S)
        assert [record.offset for record in await read(log)] == [1, 2, 3, 4]


@on_virtual_time
async def test_time_lookup_works_after_compaction() -> None:
    log = Stores().log()
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        for time_ms, key in ((100, b"a"), (900, b"b"), (300, b"c"), (400, b"b"), (500, b"d")):
            await log.append(A, batch_of([(key, b"")], time_ms), 1, max_timestamp_ms=time_ms)
        assert (await newest(log, NO_THREADS, A)).offset == 1
        await asyncio.sleep(2 * ROUND_S)
        assert [record.offset for record in await read(log)] == [0, 2, 3, 4]
        matches = [await first_at(log, A, time_ms) for time_ms in (0, 101, 301, 401, 501)]
        assert [(match.offset, match.timestamp_ms) for match in matches] == [
            (0, 100),
            (2, 300),
            (3, 400),
            (4, 500),
            (-1, -1),
        ]
        assert (await newest(log, NO_THREADS, A)).offset == 4


@on_virtual_time
async def test_aborted_records_are_removed_and_do_not_supersede_committed_ones() -> None:
    log = Stores().log()
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        await write_in_transaction(log, "one", is_commit=True)
        await write_in_transaction(log, "one", is_commit=False)
        assert log.state.aborted_between(A, Offset(0), Offset(6))
        await asyncio.sleep(2 * ROUND_S)
        assert [(record.offset, record.value) for record in await read(log)] == [(1, b"1")]
        assert not log.state.aborted_between(A, Offset(0), Offset(6))


@on_virtual_time
async def test_compaction_stops_at_first_offset_of_open_transaction() -> None:
    log = Stores().log()
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        await append(log, (b"a", b"1"), (b"a", b"2"))
        coordinator = TransactionCoordinator(log, LoopClock())
        producer = await coordinator.register("open", 10**6)
        transaction = InTransaction("open", producer.producer_id, producer.epoch, joins=True)
        stamp = ProducerStamp(producer.producer_id, producer.epoch, 0)
        data = batch_of([(b"b", b"3")])
        await log.append_all([NewBatch(A, data, 1, stamp, transaction=transaction)])
        await append(log, (b"a", b"4"), (b"a", b"5"))
        await asyncio.sleep(2 * ROUND_S)
        assert [record.offset for record in await read(log)] == [1, 2, 3, 4]
        await coordinator.end("open", (producer.producer_id, producer.epoch), is_commit=True)
        await asyncio.sleep(2 * ROUND_S)
        assert [record.offset for record in await read(log)] == [2, 4]


@on_virtual_time
async def test_fetch_racing_with_compaction_returns_no_aborted_records() -> None:
    stores = Stores()
    # Store all record bytes in blobs, so that the fetch blocks on a blob read.
    stores.order.inline_bytes_max = -1
    log, slow = stores.log(), SlowReads(stores)
    reader = stores.log(blobs=slow, compaction_interval_s=10**9, fresh_blob_bytes=0)
    async with running(log, reader):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        await write_in_transaction(log, "one", is_commit=False)
        await append(log, (b"t", b"last"))
        await reader.barrier()
        slow.is_open.clear()
        async with asyncio.TaskGroup() as tasks:
            fetch_task = tasks.create_task(reader.fetch(A, Offset(0), 10**6))
            await slow.read_started.wait()
            await asyncio.sleep(2 * ROUND_S)
            await reader.barrier()
            assert not reader.state.aborted_between(A, Offset(0), Offset(4))
            slow.is_open.set()
        # The aborted transaction is no longer listed, so the fetch must skip its batches.
        assert [batch.base_offset for batch in fetch_task.result()] == [3]


@pytest.mark.parametrize("recreate_topic", [True, False])
@on_virtual_time
async def test_fetch_racing_with_deletion_returns_no_aborted_records(
    recreate_topic: bool,
) -> None:
    stores = Stores()
    stores.order.inline_bytes_max = -1
    log, slow = stores.log(compaction_interval_s=10**9), SlowReads(stores)
    reader = stores.log(blobs=slow, compaction_interval_s=10**9, fresh_blob_bytes=0)
    async with running(log, reader):
        await log.create_topic("a")
        await write_in_transaction(log, "one", is_commit=False)
        await reader.barrier()
        slow.is_open.clear()
        async with asyncio.TaskGroup() as tasks:
            fetch_task = tasks.create_task(read_first_batch(reader))
            await slow.read_started.wait()
            if recreate_topic:
                await log.delete_topic("a")
                await log.create_topic("a")
            else:
                await log.delete_records(A, Offset(3))
            # Seal the page, which drops the entry for the aborted transaction.
            for _ in range(FORMAT.slots_max):
                await append(log, (b"t", b"last"))
            await reader.barrier()
            assert not reader.state.aborted_between(A, Offset(0), Offset(4))
            slow.is_open.set()
        assert fetch_task.result() == ([b"last"] if recreate_topic else [])


@on_virtual_time
async def test_fetch_racing_with_two_topic_recreations_reads_newest_topic() -> None:
    stores = Stores()
    stores.order.inline_bytes_max = -1
    log, slow = stores.log(), SlowReads(stores)
    reader = stores.log(blobs=slow, fresh_blob_bytes=0)
    async with running(log, reader):
        await log.create_topic("a")
        await append(log, (b"t", b"0"))
        await reader.barrier()
        slow.is_open.clear()
        async with asyncio.TaskGroup() as tasks:
            fetch_task = tasks.create_task(read_first_batch(reader))
            for value in (b"1", b"2"):
                await slow.read_started.wait()
                slow.read_started.clear()
                await log.delete_topic("a")
                await log.create_topic("a")
                await append(log, (b"t", value))
                await reader.barrier()
                # Release only the waiting read.
                slow.is_open.set()
                slow.is_open.clear()
            slow.is_open.set()
        assert fetch_task.result() == [b"2"]


async def read_first_batch(log: Log) -> list[bytes | None]:
    """Return the values of the batch at offset 0, or [] if that offset is out of range."""
    try:
        (first, *_) = await log.fetch(A, Offset(0), 1)
    except OffsetOutOfRange:
        return []
    return [record.value for _, record in decode_batch(first.data)]


@on_virtual_time
async def test_compaction_stops_when_its_topic_is_recreated() -> None:
    log = Stores().log(compaction_interval_s=10**9)
    async with running(log):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        await write_rounds(log, 3)
        await asyncio.sleep(AFTER_CHECK_S)
        workers = log._parts.executor.workers
        original_plan = workers.compactor._due_plan

        async def plan_then_recreate(target: object) -> object:
            result = await original_plan(target)
            assert result is not None, "nothing to compact"
            await log.delete_topic("a")
            await log.create_topic("a", configs=EAGER_COMPACTION)
            return result

        workers.compactor._due_plan = plan_then_recreate
        assert (await workers.run(CompactPartition(A))).outcome is Outcome.WAITING
        assert await read(log) == []


@on_virtual_time
async def test_compaction_does_not_sleep_while_more_keys_are_due_than_fit_into_memory() -> None:
    async with running(log := Stores().log(compaction_keys_max=2)):
        await log.create_topic("a", configs=EAGER_COMPACTION)
        for key in [*range(20), 19]:
            await append(log, (b"%d" % key, b"value"))
        await asyncio.sleep(ROUND_S)
        assert [record.offset for record in await read(log)] == [*range(19), 20]


@pytest.mark.parametrize("situation", ["running", "restarted with a deadline", "pass"])
@on_virtual_time
async def test_expired_tombstone_leaves_a_quiet_topic(situation) -> None:
    stores, configs = Stores(), {**EAGER_COMPACTION, "delete.retention.ms": "100000"}
    if situation == "restarted with a deadline":
        configs["max.compaction.lag.ms"] = "1000"

    async def keys_after(log: Log, wait_s: float) -> list[bytes | None]:
        await asyncio.sleep(wait_s)
        return [record.key for record in await read(log)]

    async with running(log := stores.log()):
        await log.create_topic("a", configs=configs)
        for record in (b"ben", b"Oslo"), (b"ada", b"Lyon"), (b"ada", None):
            await append(log, record)
        assert await keys_after(log, 90) == [b"ben", b"ada"]
        if situation == "running":
            assert await keys_after(log, 150) == [b"ben"]
    async with running(log := stores.log()):
        if situation == "pass":
            assert await keys_after(log, 150) == [b"ben", b"ada"]
            await erase(log)
        assert await keys_after(log, 45) == [b"ben"]
        request_count = stores.blobs.count("put get get_range")
        await asyncio.sleep(10 * ROUND_S)
        assert stores.blobs.count("put get get_range") == request_count


@on_virtual_time
async def test_expired_tombstone_stays_while_a_table_has_not_read_it() -> None:
    async with running(log := Stores().log()):
        await log.create_topic("a", configs={**EAGER_COMPACTION, "delete.retention.ms": "30000"})
        await append(log, (b"ada", None))
        await asyncio.sleep(ROUND_S)
        log.hold_records(lambda _: 0)
        await asyncio.sleep(10 * ROUND_S)
        assert [record.key for record in await read(log)] == [b"ada"]
