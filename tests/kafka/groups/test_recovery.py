"""Group recovery after a broker crash, on the real log."""

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import broker_on, call
from tests.support.kafka.group_requests import (
    become_stable,
    commit,
    fetch,
    join,
    run_once,
    sync,
    topic_of,
)
from tidings.deployment.standalone import NoPeers
from tidings.engine.log import Log
from tidings.kafka.broker import Broker
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock


class Stores:
    """In-memory stores that outlive broker restarts."""

    def __init__(self) -> None:
        self._order = MemoryOrderStore(is_exclusive=True)
        self._blobs = MemoryBlobStore()
        self._starts = 0

    @asynccontextmanager
    async def broker(self) -> AsyncIterator[Broker]:
        """Run a broker. Leaving the block kills it."""
        self._starts += 1
        rng = random.Random(f"life/{self._starts}")
        clock = SimClock(asyncio.get_running_loop().time)
        log = Log(self._order, self._blobs, peers=NoPeers("n0"), clock=clock, rng=rng)
        async with asyncio.TaskGroup() as tasks:
            broker = broker_on(log)
            running = [tasks.create_task(log.run()), tasks.create_task(broker.run())]
            await log.create_topic("t", 2)
            yield broker
            for task in running:
                task.cancel()


async def commit_code(broker: Broker, member_id: str, generation: int) -> ErrorCode:
    response = await commit(
        broker, 9, member_id=member_id, generation_id_or_member_epoch=generation
    )
    code = response.topics[0].partitions[0].error_code
    assert isinstance(code, ErrorCode)
    return code


async def heartbeat_code(broker: Broker, member_id: str, generation: int) -> ErrorCode:
    claim = {"member_id": member_id, "generation_id": generation}
    response = await call(broker, "heartbeat", 4, group_id="g", **claim)
    code = response.error_code
    assert isinstance(code, ErrorCode)
    return code


@run_once
async def test_membership_and_generation_fencing_survive_a_restart() -> None:
    stores = Stores()
    async with stores.broker() as broker:
        member_id = await become_stable(broker, None)
        # A rejoin by the leader starts generation 2.
        rejoined = await join(broker, member_id=member_id)
        assert rejoined.generation_id == 2
        await sync(broker, member_id=member_id, generation_id=2)
        assert await commit_code(broker, member_id, 2) is ErrorCode.none
    async with stores.broker() as broker:
        assert await heartbeat_code(broker, member_id, 2) is ErrorCode.none
        assert await commit_code(broker, member_id, 1) is ErrorCode.illegal_generation
        assert await commit_code(broker, "stranger", 2) is ErrorCode.unknown_member_id
        assert await commit_code(broker, member_id, 2) is ErrorCode.none
        response = await sync(broker, member_id=member_id, generation_id=2)
        assert response.assignment == b"all"


@run_once
async def test_committed_offsets_survive_a_restart_with_their_metadata() -> None:
    stores = Stores()
    async with stores.broker() as broker:
        await commit(broker, 9)
    async with stores.broker() as broker:
        offsets = await fetch(broker, 9, [topic_of(9, "t", [1], "partition_indexes")])
        (partition,) = offsets.topics[0].partitions
        assert (partition.committed_offset, partition.metadata) == (7, "mine")
        assert partition.committed_leader_epoch == 3


@run_once
async def test_generation_continues_after_members_expire_during_a_restart() -> None:
    stores = Stores()
    async with stores.broker() as broker:
        member_id = await become_stable(broker, None)
    async with stores.broker() as broker:
        await asyncio.sleep(11)
        assert await heartbeat_code(broker, member_id, 1) is ErrorCode.unknown_member_id
        joined = await join(broker, 0)
        assert joined.generation_id == 3


@run_once
async def test_deleted_group_stays_deleted_after_a_restart() -> None:
    stores = Stores()
    async with stores.broker() as broker:
        await commit(broker, 9)
        response = await call(broker, "delete_groups", 2, groups_names=["g"])
        assert response.results[0].error_code is ErrorCode.none
    async with stores.broker() as broker:
        assert (await call(broker, "list_groups", 5)).groups == ()
        assert (await fetch(broker, 9, None)).topics == ()


@run_once
async def test_commit_before_a_rebalance_is_visible_in_the_next_generation() -> None:
    async with Stores().broker() as broker, asyncio.TaskGroup() as tasks:
        member_id = await become_stable(broker, None)
        committing = tasks.create_task(commit_code(broker, member_id, 1))
        await asyncio.sleep(0)
        joined = await join(broker, member_id=member_id)
        assert joined.generation_id == 2
        offsets = await fetch(broker, 9, None)
        assert offsets.topics[0].partitions[0].committed_offset == 7
        assert await committing is ErrorCode.none
