"""Share group requests that overlap while one of them waits for a store."""

import asyncio
from collections.abc import Awaitable, Mapping
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.groups.test_sharing import (
    ACCEPT,
    LOCK_S,
    RELEASE,
    A,
    Member,
    append,
    with_share_group,
)
from tests.kafka.handlers.test_transactions import TransactionalProducer as Producer
from tests.support.stores.scripted import GatedOrder, ScriptedBlobs
from tidings.core.sharing import RecordState, decode_share_partition
from tidings.core.state import State
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.errors import Conflict, TidingsError
from tidings.kafka.broker import Broker
from tidings.kafka.groups.share_partitions import SharePartitions
from tidings.topics.share_documents import ShareKey

READ_S = 0.02


def cold_records() -> dict[str, Any]:
    """Return broker options that make every record read slow, as for an uncached backlog."""
    blobs = ScriptedBlobs()
    blobs.delay("get get_range", READ_S)
    return {
        "order": GatedOrder(inline_bytes_max=100),
        "blobs": blobs,
        "log_settings": Settings(blob_cache_bytes=1, fresh_blob_bytes=1),
    }


def gated_order() -> dict[str, Any]:
    """Return broker options with a gated order store. `gate_of` returns the gate."""
    return {"order": GatedOrder(inline_bytes_max=1000)}


def gate_of(broker: Broker) -> asyncio.Event:
    store = broker.log.journal.store
    assert isinstance(store, GatedOrder)
    return store.gate


@pytest.mark.parametrize("cause", ["release", "session close", "lock expiry"])
def test_records_released_during_a_slow_read_are_redelivered(cause: str) -> None:
    @with_share_group(cold_records)
    async def test(broker: Broker) -> None:
        for number in range(4):
            await append(broker, b"%d" % number + bytes(200))
        first, second, third = (Member(broker, name) for name in ("m1", "m2", "m3"))
        assert await first.acquire(max_records=2) == [(0, 1, 1)]
        if cause == "lock expiry":
            await asyncio.sleep(LOCK_S - READ_S / 2)
        redelivered: list[tuple[int, int, int]] = []
        async with asyncio.TaskGroup() as tasks:
            reading = tasks.create_task(second.acquire(max_records=2))
            await asyncio.sleep(READ_S / 2)
            if cause == "release":
                assert await first.acknowledge((0, 1, RELEASE)) is ErrorCode.none
            elif cause == "session close":
                await first.fetch(share_session_epoch=-1)
            else:
                # Any fetch releases expired locks.
                redelivered += await third.acquire(max_records=1)
        assert reading.result() == [(2, 3, 1)]
        redelivered += await third.acquire()
        assert redelivered == ([(0, 0, 2), (1, 1, 2)] if cause == "lock expiry" else [(0, 1, 2)])

    test()


def stored_state(broker: Broker, offset: int) -> RecordState:
    """Return the durable state of a record."""
    (share_partition,) = broker.sharing.partitions
    stored = broker.sharing.partitions.stored(share_partition.key)
    assert stored is not None
    document = decode_share_partition(stored.content)
    first = document.start_offset
    if offset < first:
        return RecordState.ACKNOWLEDGED
    for size, state, _count in document.runs:
        first += size
        if offset < first:
            return RecordState(state)
    return RecordState.AVAILABLE


@with_share_group(gated_order)
async def test_h4_repeated_acknowledgement_waits_for_the_pending_save(broker: Broker) -> None:
    """Until the first acknowledgement is durable, a crash would redeliver the record."""
    await append(broker, b"0", b"1")
    member = Member(broker)
    await member.acquire()
    gate_of(broker).clear()
    async with asyncio.TaskGroup() as tasks:
        saving = [
            tasks.create_task(member.acknowledge((0, 0, ACCEPT), share_session_epoch=epoch))
            for epoch in (1, 2)
        ]
        await asyncio.sleep(1)
        assert not any(task.done() for task in saving)
        assert stored_state(broker, 0) is RecordState.AVAILABLE
        gate_of(broker).set()
    assert [task.result() for task in saving] == [ErrorCode.none] * 2
    assert stored_state(broker, 0) is RecordState.ACKNOWLEDGED


@with_share_group(gated_order)
async def test_h4_acknowledgement_during_a_save_waits_for_the_next_save(
    broker: Broker,
) -> None:
    await append(broker, b"0")
    await append(broker, b"1")
    first, second = Member(broker, "m1"), Member(broker, "m2")
    assert await first.acquire(max_records=1) == [(0, 0, 1)]
    assert await second.acquire(max_records=1) == [(1, 1, 1)]
    gate_of(broker).clear()

    async def acknowledge(member: Member, offset: int) -> RecordState:
        """Return the record's durable state at the time of the response."""
        assert await member.acknowledge((offset, offset, ACCEPT)) is ErrorCode.none
        return stored_state(broker, offset)

    async with asyncio.TaskGroup() as tasks:
        earlier = tasks.create_task(acknowledge(first, 0))
        await asyncio.sleep(1)
        later = tasks.create_task(acknowledge(second, 1))
        await asyncio.sleep(1)
        gate_of(broker).set()
    assert (earlier.result(), later.result()) == (RecordState.ACKNOWLEDGED,) * 2


class SlowShareLog:
    """A log wrapper that holds writes at a gate, invisible to other brokers until it opens."""

    def __init__(self, log: Log) -> None:
        self.log = log
        self.gate = asyncio.Event()

    @property
    def state(self) -> State:
        return self.log.state

    async def barrier(self) -> None:
        await self.log.barrier()

    async def save_documents(self, documents: Mapping[str, bytes | None], **options: Any) -> int:
        await self.gate.wait()
        return await self.log.save_documents(documents, **options)


@with_share_group()
async def test_h5_partition_is_dropped_if_leadership_moves_during_a_save(
    broker: Broker,
) -> None:
    """Otherwise the former leader would redeliver records accepted through the new leader."""
    rules = broker.group_configs.of("q").sharing
    key = ShareKey("q", broker.log.state.topics["a"].topic_id, 0)

    async def first_offset() -> int:
        return 0

    slow = SlowShareLog(broker.log)
    slow.gate.set()
    former = SharePartitions(slow, has_rivals=True)
    leader = SharePartitions(broker.log, has_rivals=True)
    stale = await former.find(key, A, rules, first_offset)
    stale.partition.acquire("m", [(0, 0)], 1, 0, rules, looked_from=0)
    slow.gate.clear()
    async with asyncio.TaskGroup() as tasks:
        saving = tasks.create_task(error_of(stale.save()))
        await asyncio.sleep(1)
        assert not stale.is_outdated
        await leader.find(key, A, rules, first_offset)
        assert stale.is_outdated
        slow.gate.set()
    assert isinstance(saving.result(), Conflict)
    assert await former.find(key, A, rules, first_offset) is not stale


async def error_of(saving: Awaitable[None]) -> TidingsError | None:
    try:
        await saving
    except TidingsError as error:
        return error
    return None


@with_share_group(gated_order, delivery_count_limit="2")
async def test_restart_keeps_the_delivery_count_of_a_released_record(
    broker: Broker,
) -> None:
    await append(broker, b"0")
    member = Member(broker)
    assert await member.acquire() == [(0, 0, 1)]
    assert await member.acknowledge((0, 0, RELEASE)) is ErrorCode.none
    for share_partition in broker.sharing.partitions:
        share_partition.give_up()
    assert await member.acquire() == [(0, 0, 2)]
    assert await member.acknowledge((0, 0, RELEASE)) is ErrorCode.none
    assert await member.acquire() == []


@with_share_group()
async def test_acknowledgement_after_lock_expiry_is_rejected(broker: Broker) -> None:
    """The lock has expired, although no fetch has made the broker release the record yet."""
    await append(broker, b"0")
    member = Member(broker)
    # The lock must not end together with a sweep.
    await asyncio.sleep(1)
    await member.acquire()
    await asyncio.sleep(LOCK_S)
    assert await member.acknowledge((0, 0, ACCEPT)) is ErrorCode.invalid_record_state
    assert await Member(broker, "other").acquire() == [(0, 0, 2)]


@with_share_group()
async def test_transaction_marker_does_not_count_as_share_group_lag(broker: Broker) -> None:
    producer = Producer(broker)
    await producer.init()
    await producer.produce(b"0")
    member = Member(broker)
    assert await member.acquire() == [(0, 0, 1)]
    assert await member.acquire((0, 0, ACCEPT)) == []
    await producer.end()
    # Only the transaction marker remains, and markers are never delivered.
    assert await member.acquire(max_wait=500) == []
    assert stored_state(broker, 1) is not RecordState.AVAILABLE


@with_share_group(cold_records)
async def test_waiting_member_gets_no_records_of_a_recreated_topic(broker: Broker) -> None:
    """The member fetches by the old topic id, so it could not acknowledge the new records."""
    async with asyncio.TaskGroup() as tasks:
        waiting = tasks.create_task(Member(broker).fetch(max_wait=60_000))
        await asyncio.sleep(1)
        await broker.log.delete_topic("a")
        await broker.log.create_topic("a")
        await append(broker, b"new" + bytes(200))
    partition = waiting.result()
    assert (partition.error_code, partition.acquired_records) == (
        ErrorCode.not_leader_or_follower,
        (),
    )
    assert await Member(broker, "other").acquire() == [(0, 0, 1)]
