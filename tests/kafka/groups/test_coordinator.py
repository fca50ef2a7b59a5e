"""The group coordinator on virtual time: rebalances, failed saves, restarts and deletion."""

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.kafka.groups_log import GroupsLog, StoredGroup
from tests.support.virtual_time import on_virtual_time
from tidings.core.membership.classic_group import GroupLimits, GroupState
from tidings.core.membership.document import MemberProtocol, decode_group
from tidings.core.membership.messages import (
    Claim,
    GroupError,
    JoinAnswer,
    JoinRequest,
    SyncAnswer,
    SyncRequest,
)
from tidings.errors import Corrupt, Fenced, Indeterminate, TidingsError, Unavailable
from tidings.kafka.groups import live_groups as module
from tidings.kafka.groups.group_coordinator import GroupCoordinator
from tidings.testing.clock import SimClock
from tidings.testing.loop import run
from tidings.types import Offset, TopicPartition

A = TopicPartition("t", 0)
SESSION_S = 10
CLOCK = SimClock(lambda: 0.0)
NOT_AVAILABLE = GroupError.COORDINATOR_NOT_AVAILABLE


@asynccontextmanager
async def running_coordinator(
    log: GroupsLog, limits: GroupLimits | None = None
) -> AsyncIterator[GroupCoordinator]:
    """Run a coordinator. Leaving the block simulates a crash."""
    coordinator = GroupCoordinator(log, CLOCK, random.Random(1), limits)
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(coordinator.run())
        yield coordinator
        running.cancel()


def join(name: str = "", *, new: str = "", metadata: bytes = b"") -> JoinRequest:
    return JoinRequest(
        member_id=name,
        new_member_id=new,
        session_timeout_ms=SESSION_S * 1000,
        rebalance_timeout_ms=60_000,
        protocol_type="consumer",
        protocols=(MemberProtocol("range", metadata),),
        must_know_id=False,
    )


async def become_stable(coordinator: GroupCoordinator, name: str = "a") -> JoinAnswer:
    """Join and sync group `g` as its only member; return the join response."""
    joined = await coordinator.join("g", join(new=name))
    assert joined.error is GroupError.NONE
    response = await assign(coordinator, name, joined.generation)
    assert response.error is GroupError.NONE
    return joined


async def assign(coordinator: GroupCoordinator, name: str, generation: int) -> SyncAnswer:
    assignments = ((name, name.encode()),)
    request = SyncRequest(claim=Claim(name), generation=generation, assignments=assignments)
    return await coordinator.sync("g", request)


async def state_of(coordinator: GroupCoordinator) -> GroupState | None:
    description = await coordinator.describe("g")
    return description.state if description else None


async def commit(coordinator: GroupCoordinator, name: str, generation: int) -> GroupError:
    details = {A: (3, "mine")}
    return await coordinator.commit("g", Claim(name), generation, {A: Offset(7)}, details)


@on_virtual_time
async def test_single_member_group_stabilizes_with_two_saves() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator:
        joined = await become_stable(coordinator)
        assert (joined.generation, joined.leader) == (1, "a")
        assert log.save_count == 2
        assert asyncio.get_running_loop().time() == 0


@on_virtual_time
async def test_rebalance_waits_for_all_members_to_rejoin() -> None:
    async with running_coordinator(GroupsLog()) as coordinator, asyncio.TaskGroup() as tasks:
        first = await become_stable(coordinator)
        second = tasks.create_task(coordinator.join("g", join(new="b")))
        await asyncio.sleep(1)
        assert not second.done()
        error = await coordinator.heartbeat("g", Claim("a"), first.generation)
        assert error is GroupError.REBALANCE_IN_PROGRESS
        rejoined = await coordinator.join("g", join("a"))
        assert (await second).generation == rejoined.generation == 2


@on_virtual_time
async def test_h1_join_and_sync_responses_wait_for_a_durable_save() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator, asyncio.TaskGroup() as tasks:
        log.may_save.clear()
        joining = tasks.create_task(coordinator.join("g", join(new="a")))
        await asyncio.sleep(5)
        assert not joining.done()
        log.may_save.set()
        await joining
        log.may_save.clear()
        syncing = tasks.create_task(assign(coordinator, "a", 1))
        await asyncio.sleep(5)
        assert not syncing.done()
        repeated = tasks.create_task(assign(coordinator, "a", 1))
        await asyncio.sleep(1)
        assert not repeated.done(), "a retry must wait for the same save"
        log.may_save.set()
        assert (await syncing).assignment == (await repeated).assignment == b"a"


@pytest.mark.parametrize("error", [Unavailable("full"), Indeterminate("slow"), Fenced("another")])
def test_h2_failed_save_rejects_waiting_members_and_allows_rejoin(
    error: TidingsError,
) -> None:
    async def main() -> None:
        log = GroupsLog()
        async with running_coordinator(log) as coordinator:
            log.failure = error
            assert (await coordinator.join("g", join(new="a"))).error is NOT_AVAILABLE
            assert log.state.groups == {}
            log.failure = None
            await become_stable(coordinator)

    run(main())


@on_virtual_time
async def test_h2_group_is_reloaded_after_a_failed_save() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator:
        await become_stable(coordinator)
        log.failure = Unavailable("full")
        # The leader rejoins, but the new generation cannot be saved.
        assert (await coordinator.join("g", join("a"))).error is NOT_AVAILABLE
        log.failure = None
        assert await coordinator.heartbeat("g", Claim("a"), 1) is GroupError.NONE
        assert (await coordinator.join("g", join("a"))).generation == 2


@on_virtual_time
async def test_group_is_reloaded_after_a_save_by_another_coordinator() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator:
        await become_stable(coordinator)
        log.state.groups["g"].version += 1
        assert (await coordinator.join("g", join("a"))).generation == 2


@on_virtual_time
async def test_group_is_reloaded_after_a_concurrent_save_conflict() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator, asyncio.TaskGroup() as tasks:
        await become_stable(coordinator)
        log.may_save.clear()
        joining = tasks.create_task(coordinator.join("g", join("a")))
        await asyncio.sleep(1)
        log.state.groups["g"].version += 1
        log.may_save.set()
        assert (await joining).error is NOT_AVAILABLE
        assert (await coordinator.join("g", join("a"))).generation == 2


@on_virtual_time
async def test_silent_member_is_removed_after_the_session_timeout() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator:
        await become_stable(coordinator)
        await asyncio.sleep(SESSION_S - 1)
        assert await coordinator.heartbeat("g", Claim("a"), 1) is GroupError.NONE
        await asyncio.sleep(SESSION_S - 0.001)
        assert await state_of(coordinator) is GroupState.STABLE
        await asyncio.sleep(0.002)
        assert await state_of(coordinator) is GroupState.EMPTY
        assert await coordinator.heartbeat("g", Claim("a"), 1) is GroupError.UNKNOWN_MEMBER_ID
        saved = decode_group(log.state.groups["g"].document)
        assert (saved.generation, saved.members) == (2, [])


@on_virtual_time
async def test_rebalance_timeout_preempts_a_later_session_timer() -> None:
    async with running_coordinator(GroupsLog()) as coordinator:
        static_join = JoinRequest(
            new_member_id="a",
            instance_id="i1",
            session_timeout_ms=1_000_000,
            rebalance_timeout_ms=60_000,
            protocol_type="consumer",
            protocols=(MemberProtocol("range", b""),),
        )
        await coordinator.join("g", static_join)
        sync = SyncRequest(claim=Claim("a", "i1"), generation=1)
        await coordinator.sync("g", sync)
        await asyncio.sleep(100)
        # The static member does not rejoin. The rebalance must end at the rebalance timeout, long
        # before that member's session expires.
        assert (await coordinator.join("g", join(new="b"))).generation == 2
        assert asyncio.get_running_loop().time() == 160


@on_virtual_time
async def test_membership_and_session_timeout_survive_a_restart() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator:
        await become_stable(coordinator)
    async with running_coordinator(log) as coordinator:
        assert await coordinator.heartbeat("g", Claim("a"), 1) is GroupError.NONE
        assert await commit(coordinator, "a", 1) is GroupError.NONE
        assert await commit(coordinator, "a", 0) is GroupError.ILLEGAL_GENERATION
    async with running_coordinator(log):
        await asyncio.sleep(2 * SESSION_S)
        assert decode_group(log.state.groups["g"].document).members == []


@on_virtual_time
async def test_generation_continues_after_a_restart() -> None:
    log = GroupsLog()
    for generation in (1, 3, 5):
        async with running_coordinator(log) as coordinator:
            joined = await become_stable(coordinator)
            assert joined.generation == generation
            await coordinator.leave("g", [Claim("a")])


@on_virtual_time
async def test_stopping_coordinator_fails_waiting_requests() -> None:
    log = GroupsLog()
    async with asyncio.TaskGroup() as tasks:
        async with running_coordinator(log) as coordinator:
            await become_stable(coordinator)
            waiting = tasks.create_task(coordinator.join("g", join(new="b")))
            await asyncio.sleep(1)
        assert (await waiting).error is NOT_AVAILABLE


@on_virtual_time
async def test_cancelled_join_is_removed_from_the_waiting_list() -> None:
    async with running_coordinator(GroupsLog()) as coordinator, asyncio.TaskGroup() as tasks:
        await become_stable(coordinator)
        waiting = tasks.create_task(coordinator.join("g", join(new="b")))
        await asyncio.sleep(1)
        waiting.cancel()
        await asyncio.sleep(0)
        assert coordinator._groups._waiting == {}
        assert (await coordinator.join("g", join("a"))).generation == 2


@on_virtual_time
async def test_session_does_not_expire_while_the_coordinator_stops(monkeypatch) -> None:
    async def save_that_is_slow_to_cancel(*_, **__):
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(2 * SESSION_S)

    log = GroupsLog()
    async with asyncio.TaskGroup() as tasks, running_coordinator(log) as coordinator:
        await become_stable(coordinator)
        monkeypatch.setattr(log, "save_group", save_that_is_slow_to_cancel)
        waiting = tasks.create_task(coordinator.join("other", join(new="b")))
        await asyncio.sleep(1)
    assert waiting.result().error is NOT_AVAILABLE
    assert not asyncio.get_running_loop().unhandled


@on_virtual_time
async def test_requests_wait_for_journal_recovery() -> None:
    log = GroupsLog()
    coordinator = GroupCoordinator(log, CLOCK, random.Random(1))
    async with asyncio.TaskGroup() as tasks:
        early = tasks.create_task(coordinator.join("g", join(new="a")))
        await asyncio.sleep(1)
        assert not early.done()
        running = tasks.create_task(coordinator.run())
        assert (await early).generation == 1
        running.cancel()


# Offsets and group administration ----------------------------------------------------------------


@on_virtual_time
async def test_commit_stores_offset_leader_epoch_and_metadata() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator:
        await become_stable(coordinator)
        assert await commit(coordinator, "a", 1) is GroupError.NONE
        committed = log.state.groups["g"].committed[A]
        assert (committed.offset, committed.leader_epoch, committed.metadata) == (7, 3, "mine")


@on_virtual_time
async def test_commit_to_an_empty_group_needs_no_generation() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator:
        assert await commit(coordinator, "a", 1) is GroupError.GROUP_ID_NOT_FOUND
        assert "g" not in log.state.groups
        assert await commit(coordinator, "", -1) is GroupError.NONE
        assert await commit(coordinator, "a", 1) is GroupError.UNKNOWN_MEMBER_ID
        assert await commit(coordinator, "", -1) is GroupError.NONE


@on_virtual_time
async def test_commit_from_a_non_member_to_an_active_group_is_rejected() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator:
        await become_stable(coordinator)
        assert await commit(coordinator, "", -1) is GroupError.UNKNOWN_MEMBER_ID
        assert log.state.groups["g"].committed == {}


@on_virtual_time
async def test_empty_group_is_evicted_from_memory() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator:
        await become_stable(coordinator)
        await coordinator.leave("g", [Claim("a")])
        await coordinator.heartbeat("g", Claim("a"), 1)
        await coordinator.heartbeat("other", Claim("a"), 1)
        assert (await coordinator.join("other", join("a"))).error is GroupError.UNKNOWN_MEMBER_ID
        assert list(coordinator._groups) == []


@on_virtual_time
async def test_group_is_described_and_listed() -> None:
    log = GroupsLog()
    log.state.groups["simple"] = StoredGroup()
    async with running_coordinator(log) as coordinator:
        assert await coordinator.describe("g") is None
        await become_stable(coordinator)
        groups = await coordinator.list_groups()
        assert [(name, description.state) for name, description in groups.items()] == [
            ("simple", GroupState.EMPTY),
            ("g", GroupState.STABLE),
        ]
        assert groups["g"].document.members[0].assignment == b"a"
        assert groups["simple"].document.members == []


@on_virtual_time
async def test_leave_of_an_unknown_group_fails_per_member() -> None:
    async with running_coordinator(GroupsLog()) as coordinator:
        response = await coordinator.leave("g", [Claim("a")])
        # Tools that remove members check each member's error, and fail on any top-level error.
        assert response.error is GroupError.NONE
        assert response.members == ((Claim("a"), GroupError.UNKNOWN_MEMBER_ID),)


@on_virtual_time
async def test_only_an_empty_group_can_be_deleted() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator:
        assert await coordinator.delete("g") is GroupError.GROUP_ID_NOT_FOUND
        await become_stable(coordinator)
        assert await coordinator.delete("g") is GroupError.NON_EMPTY_GROUP
        await coordinator.leave("g", [Claim("a")])
        assert await coordinator.delete("g") is GroupError.NONE
        assert log.state.groups == {}
        assert (await become_stable(coordinator)).generation == 1


@on_virtual_time
async def test_join_is_rejected_during_group_deletion() -> None:
    log = GroupsLog()
    log.state.groups["g"] = StoredGroup()
    async with running_coordinator(log) as coordinator, asyncio.TaskGroup() as tasks:
        deleting = tasks.create_task(coordinator.delete("g"))
        await asyncio.sleep(0)
        assert (await coordinator.join("g", join(new="a"))).error is NOT_AVAILABLE
        assert await deleting is GroupError.NONE
        await become_stable(coordinator)


@on_virtual_time
async def test_group_can_be_deleted_while_the_last_leave_is_being_saved() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator, asyncio.TaskGroup() as tasks:
        await become_stable(coordinator)
        leaving = tasks.create_task(coordinator.leave("g", [Claim("a")]))
        await asyncio.sleep(0)
        assert await coordinator.delete("g") is GroupError.NONE
        await leaving
        await asyncio.sleep(1)
        assert log.state.groups == {}


@on_virtual_time
async def test_offsets_of_subscribed_topics_cannot_be_deleted() -> None:
    log = GroupsLog()
    unsubscribed = TopicPartition("other", 0)
    async with running_coordinator(log) as coordinator:
        assert await coordinator.delete_offsets("g", [A]) is GroupError.GROUP_ID_NOT_FOUND
        subscription = b"\0\1\0\0\0\1\0\1t"
        joined = await coordinator.join("g", join(new="a", metadata=subscription))
        await assign(coordinator, "a", joined.generation)
        await coordinator.commit("g", Claim("a"), 1, {A: Offset(1), unsubscribed: Offset(2)}, {})
        assert await coordinator.delete_offsets("g", [A, unsubscribed]) == {
            A: GroupError.GROUP_SUBSCRIBED_TO_TOPIC,
            unsubscribed: GroupError.NONE,
        }
        assert list(log.state.groups["g"].committed) == [A]
        await coordinator.leave("g", [Claim("a")])
        assert await coordinator.delete_offsets("g", [A]) == {A: GroupError.NONE}


@on_virtual_time
async def test_offsets_of_an_active_non_consumer_group_cannot_be_deleted() -> None:
    log = GroupsLog()
    async with running_coordinator(log) as coordinator:
        request = JoinRequest(
            new_member_id="a",
            session_timeout_ms=6_000,
            rebalance_timeout_ms=6_000,
            protocol_type="connect",
            protocols=(MemberProtocol("x", b""),),
            must_know_id=False,
        )
        await coordinator.join("g", request)
        assert await coordinator.delete_offsets("g", [A]) is GroupError.NON_EMPTY_GROUP


# Limits and corrupt data -------------------------------------------------------------------------


@pytest.mark.parametrize("limit", ["WAITING_MAX", "LIVE_GROUPS_MAX"])
def test_coordinator_at_capacity_rejects_requests(
    limit: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        async with running_coordinator(GroupsLog()) as coordinator:
            monkeypatch.setattr(module, limit, 0)
            for _ in range(2):
                assert (await coordinator.join("g", join(new="a"))).error is NOT_AVAILABLE
            assert caplog.text.count("rejecting clients") == 1
            response = await coordinator.begin_share_group("g")
            assert (response.error, bool(response.reason)) == (NOT_AVAILABLE, True)

    run(main())


@on_virtual_time
async def test_corrupt_group_does_not_affect_other_groups() -> None:
    log = GroupsLog()
    log.state.groups["bad"] = StoredGroup(version=1, document=b"G\x63????")
    async with running_coordinator(log) as coordinator:
        await become_stable(coordinator)
        with pytest.raises(Corrupt, match="layout 63"):
            await coordinator.join("bad", join(new="a"))


def test_member_ids_are_unique() -> None:
    coordinator = GroupCoordinator(GroupsLog(), CLOCK, random.Random(1))
    first, second = coordinator.new_member_id("c"), coordinator.new_member_id("c")
    assert first.startswith("c-")
    assert first != second
