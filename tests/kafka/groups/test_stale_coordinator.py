"""Two coordinators on one journal, one of which has a stale view."""

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.kafka.group_requests import commit, fetch, serving, topic_of
from tests.support.kafka.groups_log import GroupsLog
from tests.support.kafka.simulated_coordinators import Fold
from tests.support.kafka.simulated_group import UnsettledLog
from tests.support.virtual_time import on_virtual_time
from tidings.core.membership.classic_group import GroupState
from tidings.core.membership.document import MemberProtocol, decode_group
from tidings.core.membership.messages import (
    Claim,
    GroupError,
    JoinAnswer,
    JoinRequest,
    SyncRequest,
)
from tidings.errors import Fenced, Unavailable
from tidings.kafka.groups.group_coordinator import GroupCoordinator
from tidings.testing.clock import SimClock
from tidings.types import Offset, TopicPartition

A = TopicPartition("t", 0)
G = "g"
SESSION_S = 10


class Contender:
    """A coordinator with its own view of the journal and of who owns the group."""

    def __init__(self, shared: UnsettledLog, *, is_own: bool) -> None:
        self.is_own = is_own
        self.fold = Fold(shared, random.Random(1))
        self.coordinator = GroupCoordinator(
            self.fold,
            SimClock(lambda: 0.0),
            random.Random(id(self) % 2),
            is_own=lambda _: self.is_own,
        )

    def set_ownership(self, *, is_own: bool) -> None:
        """Update this coordinator's view of who owns the group."""
        self.is_own = is_own
        self.coordinator.refresh_ownership()

    async def commit(self, member: str, generation: int, offset: int = 7) -> GroupError:
        return await self.coordinator.commit(G, Claim(member), generation, {A: Offset(offset)}, {})


@asynccontextmanager
async def two_coordinators() -> AsyncIterator[tuple[UnsettledLog, Contender, Contender]]:
    """Run two coordinators. The first owns the group."""
    shared = UnsettledLog(random.Random(1))
    first, second = Contender(shared, is_own=True), Contender(shared, is_own=False)
    async with asyncio.TaskGroup() as tasks:
        running = [tasks.create_task(contender.coordinator.run()) for contender in (first, second)]
        yield shared, first, second
        for task in running:
            task.cancel()


def join_request(member: str = "", *, new: str = "") -> JoinRequest:
    return JoinRequest(
        member_id=member,
        new_member_id=new,
        session_timeout_ms=SESSION_S * 1000,
        rebalance_timeout_ms=60_000,
        protocol_type="consumer",
        protocols=(MemberProtocol("range", b""),),
        must_know_id=False,
    )


async def become_stable(contender: Contender, name: str = "a") -> JoinAnswer:
    """Join and sync the group as its only member; return the join response."""
    joined = await contender.coordinator.join(G, join_request(new=name))
    assert joined.error is GroupError.NONE
    sync = SyncRequest(claim=Claim(name), generation=joined.generation, assignments=((name, b""),))
    assert (await contender.coordinator.sync(G, sync)).error is GroupError.NONE
    return joined


def committed(log: GroupsLog) -> int:
    return log.state.groups[G].committed[A].offset


@on_virtual_time
async def test_takeover_keeps_members_and_generation() -> None:
    async with two_coordinators() as (_, first, second):
        await become_stable(first)
        first.set_ownership(is_own=False)
        second.set_ownership(is_own=True)
        await asyncio.sleep(1)
        assert await second.coordinator.heartbeat(G, Claim("a"), 1) is GroupError.NONE
        assert await second.commit("a", 1) is GroupError.NONE
        description = await second.coordinator.describe(G)
        assert description is not None
        assert description.state is GroupState.STABLE


@on_virtual_time
async def test_non_owner_responds_with_not_coordinator() -> None:
    not_coordinator = GroupError.NOT_COORDINATOR
    async with two_coordinators() as (_, first, second):
        await become_stable(first)
        non_owner = second.coordinator
        assert (await non_owner.join(G, join_request("a"))).error is not_coordinator
        sync = SyncRequest(claim=Claim("a"), generation=1, assignments=())
        assert (await non_owner.sync(G, sync)).error is not_coordinator
        assert (await non_owner.leave(G, [Claim("a")])).error is not_coordinator
        assert await non_owner.heartbeat(G, Claim("a"), 1) is not_coordinator
        assert await second.commit("a", 1) is not_coordinator
        assert await non_owner.delete_offsets(G, [A]) is not_coordinator
        assert await non_owner.delete(G) is not_coordinator
        assert await non_owner.list_groups() == {}
        assert list(await first.coordinator.list_groups()) == [G]


@on_virtual_time
async def test_waiting_join_fails_with_not_coordinator_when_the_group_moves() -> None:
    async with two_coordinators() as (_, first, second), asyncio.TaskGroup() as tasks:
        await become_stable(first)
        joining = tasks.create_task(first.coordinator.join(G, join_request(new="b")))
        await asyncio.sleep(1)
        assert not joining.done()
        first.set_ownership(is_own=False)
        second.set_ownership(is_own=True)
        assert (await joining).error is GroupError.NOT_COORDINATOR


@pytest.mark.guarantee(name="former-coordinator")
@on_virtual_time
async def test_h3_commit_through_a_stale_coordinator_is_rejected() -> None:
    async with two_coordinators() as (shared, first, second):
        await become_stable(first)
        assert await first.commit("a", 1, 5) is GroupError.NONE
        # The member keeps sending heartbeats to the first coordinator, so the second expires it.
        second.set_ownership(is_own=True)
        for _ in range(SESSION_S + 1):
            await asyncio.sleep(1)
            assert await first.coordinator.heartbeat(G, Claim("a"), 1) is GroupError.NONE
        await become_stable(second, "b")
        assert await second.commit("b", 3, 20) is GroupError.NONE
        assert await first.commit("a", 1, 6) is GroupError.COORDINATOR_NOT_AVAILABLE
        assert committed(shared) == 20


@on_virtual_time
async def test_h3_standalone_commit_with_a_stale_group_version_is_fenced() -> None:
    async with two_coordinators() as (shared, first, second):
        assert await first.commit("", -1, 10) is GroupError.NONE
        # The first coordinator does not know yet that the group has moved.
        second.set_ownership(is_own=True)
        assert await second.commit("", -1, 1000) is GroupError.NONE
        assert await second.commit("", -1, 1001) is GroupError.NONE
        assert shared.state.groups[G].version == 2, "each coordinator saves the group once"
        late = {A: Offset(11)}
        with pytest.raises(Fenced):
            await shared.commit_offsets(G, late, may_move_back=True, version=1)
        assert committed(shared) == 1001


@pytest.mark.guarantee(name="former-coordinator")
@on_virtual_time
async def test_h3_coordinator_is_fenced_immediately_on_takeover() -> None:
    async with two_coordinators() as (shared, first, second):
        await become_stable(first)
        version = shared.state.groups[G].version
        second.set_ownership(is_own=True)
        await asyncio.sleep(1)
        saved = shared.state.groups[G]
        assert saved.version == version + 1
        assert decode_group(saved.document).generation == 1
        response = await first.coordinator.join(G, join_request("a"))
        assert response.error is GroupError.COORDINATOR_NOT_AVAILABLE
        assert shared.state.groups[G].version == version + 1


@on_virtual_time
async def test_offset_fetch_sees_commits_made_through_other_brokers() -> None:
    async with serving() as broker:
        await commit(broker, 9)
        # Simulate a commit through another broker, visible here only after the next barrier.
        group, barrier = broker.log.state.groups.pop("g"), broker.log.barrier

        async def catch_up() -> None:
            broker.log.state.groups["g"] = group
            await barrier()

        broker.log.barrier = catch_up
        response = await fetch(broker, 9, [topic_of(9, "t", [1], "partition_indexes")])
        assert response.topics[0].partitions[0].committed_offset == 7


@pytest.mark.guarantee(name="former-coordinator")
@on_virtual_time
async def test_h3_stale_coordinator_cannot_delete_an_active_group() -> None:
    async with two_coordinators() as (shared, first, second):
        await become_stable(first)
        await first.commit("a", 1, 5)
        await first.coordinator.leave(G, [Claim("a")])
        second.set_ownership(is_own=True)
        await become_stable(second, "b")
        stale = first.fold.state.groups[G].version
        assert stale < shared.state.groups[G].version
        # The first coordinator has evicted the group, and its barrier returns a stale state.
        first.fold.catch_up = lambda: None  # type: ignore[method-assign] # cut off
        assert await first.coordinator.delete(G) is GroupError.NON_EMPTY_GROUP
        assert await first.coordinator.delete_offsets(G, [A]) is not GroupError.NONE
        assert committed(shared) == 5


@on_virtual_time
async def test_takeover_completes_after_a_store_outage() -> None:
    async with two_coordinators() as (shared, first, second):
        await become_stable(first)
        barrier = second.fold.barrier

        async def failing_barrier() -> None:
            raise Unavailable("no answer")

        second.fold.barrier = failing_barrier  # type: ignore[method-assign] # start of the outage
        second.set_ownership(is_own=True)
        await asyncio.sleep(2)
        with pytest.raises(Unavailable):
            await second.coordinator.heartbeat(G, Claim("a"), 1)
        second.fold.barrier = barrier  # type: ignore[method-assign] # end of the outage
        await asyncio.sleep(1)
        assert await second.coordinator.heartbeat(G, Claim("a"), 1) is GroupError.NONE
        assert decode_group(shared.state.groups[G].document).members
