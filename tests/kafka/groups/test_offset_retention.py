"""Expiration of the committed offsets of empty groups."""

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from tests.kafka.handlers.test_transactions import TransactionalProducer
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.groups_log import Committed, GroupsLog, StoredGroup
from tests.support.kafka.single_broker import single_broker
from tests.support.stores.scripted import GatedOrder
from tests.support.virtual_time import on_virtual_time
from tidings.core.membership.document import (
    GroupDocument,
    MemberDocument,
    MemberProtocol,
    encode_group,
)
from tidings.core.membership.messages import Claim
from tidings.errors import Unavailable
from tidings.kafka.broker import Broker
from tidings.kafka.groups.group_coordinator import GroupCoordinator
from tidings.kafka.groups.offset_retention import CHECK_INTERVAL_S, OffsetRetention
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import EPOCH_MS, SimClock
from tidings.testing.loop import run
from tidings.types import Offset, TopicPartition

A, B = TopicPartition("t", 0), TopicPartition("t", 1)
RETENTION_MS = 3_600_000
OLD_MS = EPOCH_MS - RETENTION_MS
NEW_MS = OLD_MS + 1


def committed(**when_ms: int) -> dict[TopicPartition, Committed]:
    names = {"a": A, "b": B}
    return {names[key]: Committed(Offset(1), -1, "", at_ms) for key, at_ms in when_ms.items()}


def empty_since(saved_ms: int) -> bytes:
    return encode_group(
        GroupDocument(3, "consumer", None, None, is_assigned=False, members=[], saved_ms=saved_ms)
    )


def offsets_after_retention(log: GroupsLog) -> dict[str, list[TopicPartition]]:
    """Return each group's committed offsets after a retention pass."""

    async def main() -> None:
        clock = SimClock(lambda: 0.0)
        coordinator = GroupCoordinator(log, clock, random.Random(1))
        retention = OffsetRetention(coordinator, log, clock, lambda: RETENTION_MS)
        async with asyncio.TaskGroup() as tasks:
            running = [tasks.create_task(coordinator.run()), tasks.create_task(retention.run())]
            await asyncio.sleep(CHECK_INTERVAL_S + 1)
            for task in running:
                task.cancel()

    run(main())
    return {group: list(stored.committed) for group, stored in log.state.groups.items()}


def test_offsets_expire_individually_and_the_group_with_the_last_one() -> None:
    log = GroupsLog()
    log.state.groups["some"] = StoredGroup(committed(a=OLD_MS, b=NEW_MS))
    log.state.groups["all"] = StoredGroup(committed(a=OLD_MS))
    log.state.groups["none"] = StoredGroup(committed(a=NEW_MS))
    assert offsets_after_retention(log) == {"some": [B], "none": [A]}


def test_offsets_expire_within_twice_a_short_retention_period() -> None:
    async def main() -> None:
        async with (
            single_broker(offsets_retention_minutes=1) as broker,
            asyncio.TaskGroup() as tasks,
        ):
            running = tasks.create_task(broker.run())
            await broker.log.create_topic("t", 1)
            await broker.coordinator.commit("g", Claim(""), -1, {A: Offset(1)}, {})
            await asyncio.sleep(59)
            assert broker.log.state.committed_offset("g", A) == 1
            await asyncio.sleep(62)
            assert broker.log.state.committed_offset("g", A) is None
            running.cancel()

    run(main())


@asynccontextmanager
async def running_broker(**options: Any) -> AsyncIterator[Broker]:
    async with single_broker(**options) as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        yield broker
        running.cancel()


def commit_request(offset: int, retention_ms: int, partition: int = 0) -> dict[str, object]:
    partitions = [{"partition_index": partition, "committed_offset": offset}]
    topics = [{"name": "t", "partitions": partitions}]
    return {"group_id": "g", "retention_time": retention_ms, "topics": topics}


@pytest.mark.parametrize("version", [2, 3, 4])
@pytest.mark.parametrize(
    ("requested_ms", "kept_minutes"),
    [([-1], 2), ([0], 2), ([1], 2), ([600_000], 10), ([600_000, -1], 2), ([2**63 - 1], 20)],
)
@on_virtual_time
async def test_offset_is_kept_for_the_longer_of_both_retention_times(
    version: int, requested_ms: list[int], kept_minutes: int
) -> None:
    stores = {"order": MemoryOrderStore(), "blobs": MemoryBlobStore()}
    async with running_broker(**stores) as broker:
        await broker.log.create_topic("t", 2)
        await call(broker, "offset_commit", version, **commit_request(1, -1, partition=1))
        for retention_ms in requested_ms:
            await call(broker, "offset_commit", version, **commit_request(7, retention_ms))
    async with running_broker(**stores, seed="restarted", offsets_retention_minutes=2) as broker:
        await asyncio.sleep(60 * kept_minutes - 10)
        assert broker.log.state.committed_offset("g", A) == 7
        await asyncio.sleep(140)
        assert broker.log.state.committed_offset("g", A) == (7 if kept_minutes == 20 else None)
        assert broker.log.state.committed_offset("g", B) is None


def test_many_groups_expire_in_the_time_of_a_few_writes() -> None:
    log = GroupsLog()
    log.save_s = 0.1
    for number in range(250):
        log.state.groups[f"group {number}"] = StoredGroup(committed(a=OLD_MS))
    assert offsets_after_retention(log) == {}


def test_retention_counts_from_when_the_group_became_empty() -> None:
    log = GroupsLog()
    log.state.groups["new"] = StoredGroup(committed(a=OLD_MS), 1, empty_since(NEW_MS))
    log.state.groups["old"] = StoredGroup(committed(a=OLD_MS), 1, empty_since(OLD_MS))
    log.state.groups["bare"] = StoredGroup({}, 1, empty_since(OLD_MS))
    log.state.groups["fresh"] = StoredGroup({}, 1, empty_since(NEW_MS))
    assert offsets_after_retention(log) == {"new": [A], "fresh": []}


def test_offsets_of_an_active_group_do_not_expire() -> None:
    log = GroupsLog()
    protocols = [MemberProtocol("range", b"")]
    member = MemberDocument("a", None, "", "", 2 * RETENTION_MS, 60_000, protocols, b"")
    document = GroupDocument(3, "consumer", "range", "a", is_assigned=True, members=[member])
    log.state.groups["g"] = StoredGroup(committed(a=OLD_MS), 1, encode_group(document))
    assert offsets_after_retention(log) == {"g": [A]}


def test_offsets_do_not_expire_during_a_pending_transactional_commit() -> None:
    log = GroupsLog()
    log.state.groups["g"] = StoredGroup(committed(a=OLD_MS), pending={7: {B: None}})
    assert offsets_after_retention(log) == {"g": [A]}


def test_failed_expiration_does_not_block_other_groups() -> None:
    class FailingLog(GroupsLog):
        async def delete_group(self, group: str, *, version: int = -1) -> bool:
            if group == "bad":
                raise Unavailable("a full disk")
            return await super().delete_group(group, version=version)

    log = FailingLog()
    log.state.groups["bad"] = StoredGroup(committed(a=OLD_MS))
    log.state.groups["good"] = StoredGroup(committed(a=OLD_MS))
    assert offsets_after_retention(log) == {"bad": [A]}


@pytest.mark.parametrize("in_transaction", [False, True])
@pytest.mark.parametrize("other_partition", [False, True])
def test_in_flight_commit_survives_group_expiration(
    in_transaction: bool,
    other_partition: bool,
) -> None:
    """A standalone consumer commits just as its old offsets are about to expire."""

    async def main() -> None:
        order = GatedOrder(inline_bytes_max=1000)
        async with (
            single_broker(order=order, offsets_retention_minutes=60) as broker,
            asyncio.TaskGroup() as tasks,
        ):
            running = tasks.create_task(broker.run())
            await broker.log.create_topic("a", 2)
            producer = TransactionalProducer(broker)
            await producer.init()
            first, other = TopicPartition("a", 0), TopicPartition("a", 1)
            old = {first: Offset(100)} | ({other: Offset(100)} if other_partition else {})
            await broker.coordinator.commit("g", Claim(""), -1, old, {})
            start_s = asyncio.get_running_loop().time()
            await asyncio.sleep(7 * CHECK_INTERVAL_S - start_s - 0.01)
            order.gate.clear()
            if in_transaction:
                committing = tasks.create_task(producer.commit_offset(200))
            else:
                new = {first: Offset(200)}
                committing = tasks.create_task(
                    broker.coordinator.commit("g", Claim(""), -1, new, {})
                )
            # Let a retention pass run.
            await asyncio.sleep(1)
            order.gate.set()
            assert (await committing).name.lower() == "none"
            await asyncio.sleep(1)
            if in_transaction:
                await producer.end()
            assert broker.log.state.committed_offset("g", first) == 200
            running.cancel()

    run(main())
