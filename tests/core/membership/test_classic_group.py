"""A classic group with dynamic members: syncing, leaving, timeouts and restarts."""

import pytest

from tests.support.core.group_driver import (
    REBALANCE_MS,
    SESSION_MS,
    Driver,
    join_request,
    protocols,
)
from tidings.core.membership.classic_group import NEW_MEMBER_JOIN_MS, GroupState
from tidings.core.membership.messages import Claim, GroupError, Save, SyncRequest, Ticket

# Assignments -------------------------------------------------------------------------------------


def test_sync_returns_the_assignment_before_and_after_the_leader_syncs() -> None:
    driver = Driver()
    driver.form("a", "b")
    driver.join(join_request("a"))
    driver.join(join_request("b"))
    early = driver.fetch_assignment("b", 3)
    assert early in driver.pending
    leader = driver.assign("a", 3, a=b"1", b=b"2", gone=b"3")
    assert driver.synced(leader).assignment == b"1"
    assert driver.synced(early).assignment == b"2"
    retry = driver.fetch_assignment("b", 3)
    assert driver.synced(retry).assignment == b"2"
    assert (driver.synced(retry).protocol_type, driver.synced(retry).protocol) == (
        "consumer",
        "range",
    )


def test_member_omitted_by_the_leader_gets_an_empty_assignment() -> None:
    driver = Driver()
    driver.join(join_request(new="a"))
    assert driver.synced(driver.assign("a", 1)).assignment == b""


def test_m3_second_assignment_of_a_generation_is_ignored() -> None:
    driver = Driver()
    generation = driver.form("a")
    retry = driver.assign("a", generation, a=b"other")
    assert driver.synced(retry).assignment == b"a"


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (SyncRequest(claim=Claim("x"), generation=1), GroupError.UNKNOWN_MEMBER_ID),
        (SyncRequest(claim=Claim("a"), generation=0), GroupError.ILLEGAL_GENERATION),
        (SyncRequest(claim=Claim("a"), generation=2), GroupError.ILLEGAL_GENERATION),
        (
            SyncRequest(claim=Claim("a"), generation=1, protocol="sticky"),
            GroupError.INCONSISTENT_GROUP_PROTOCOL,
        ),
        (
            SyncRequest(claim=Claim("a"), generation=1, protocol_type="connect"),
            GroupError.INCONSISTENT_GROUP_PROTOCOL,
        ),
    ],
)
def test_sync_with_wrong_generation_or_protocol_is_refused(
    request_: SyncRequest, error: GroupError
) -> None:
    driver = Driver()
    driver.form("a")
    assert driver.error(driver.sync(request_)) is error


def test_sync_during_a_rebalance_is_refused() -> None:
    driver = Driver()
    generation = driver.form("a")
    driver.join(join_request(new="b"))
    ticket = driver.fetch_assignment("a", generation)
    assert driver.error(ticket) is GroupError.REBALANCE_IN_PROGRESS


def test_waiting_members_rejoin_when_the_leader_leaves() -> None:
    driver = Driver()
    driver.form("a", "b")
    driver.join(join_request("a"))
    driver.join(join_request("b"))
    waiting = driver.fetch_assignment("b", 3)
    assert driver.leave(Claim("a")) == [GroupError.NONE]
    assert driver.error(waiting) is GroupError.REBALANCE_IN_PROGRESS
    assert driver.joined(driver.join(join_request("b"))).leader == "b"


def test_leader_is_removed_if_it_never_syncs() -> None:
    driver = Driver()
    driver.form("a", "b")
    driver.join(join_request("a"))
    driver.join(join_request("b"))
    waiting = driver.fetch_assignment("b", 3)
    for _ in range(REBALANCE_MS // SESSION_MS * 2):
        driver.heartbeat("a", 3)
        driver.wait(SESSION_MS // 2)
    assert driver.error(waiting) is GroupError.REBALANCE_IN_PROGRESS
    assert driver.heartbeat("a", 3) is GroupError.UNKNOWN_MEMBER_ID


def test_m1_repeated_sync_fails_the_pending_one() -> None:
    driver = Driver()
    driver.form("a", "b")
    driver.join(join_request("a"))
    driver.join(join_request("b"))
    first = driver.fetch_assignment("b", 3)
    second = driver.fetch_assignment("b", 3)
    assert driver.error(first) is GroupError.REBALANCE_IN_PROGRESS
    assert second in driver.pending


# Heartbeats and commits --------------------------------------------------------------------------


def test_only_members_without_heartbeats_expire() -> None:
    driver = Driver()
    generation = driver.form("a", "b")
    for _ in range(3):
        driver.wait(SESSION_MS // 2)
        driver.heartbeat("a", generation)
    assert driver.heartbeat("a", generation) is GroupError.REBALANCE_IN_PROGRESS
    assert driver.heartbeat("b", generation) is GroupError.UNKNOWN_MEMBER_ID


def test_commit_counts_as_a_heartbeat() -> None:
    driver = Driver()
    generation = driver.form("a")
    for _ in range(3):
        driver.wait(SESSION_MS // 2)
        assert driver.commit("a", generation) is GroupError.NONE
    assert driver.group.state is GroupState.STABLE


def test_heartbeat_before_the_assignment_is_accepted() -> None:
    driver = Driver()
    driver.join(join_request(new="a"))
    assert driver.heartbeat("a", 1) is GroupError.NONE


def test_member_with_a_pending_join_does_not_expire() -> None:
    driver = Driver()
    generation = driver.form("a", "b")
    waiting = driver.join(join_request("a"))
    driver.heartbeat("a", generation)
    for _ in range(4):
        driver.wait(SESSION_MS // 2)
        driver.heartbeat("b", generation)
    assert waiting in driver.pending
    assert "a" in driver.group.members


@pytest.mark.parametrize(
    ("member_id", "generation", "error"),
    [
        ("a", 1, GroupError.NONE),
        ("a", 0, GroupError.ILLEGAL_GENERATION),
        ("a", -1, GroupError.ILLEGAL_GENERATION),
        ("x", 1, GroupError.UNKNOWN_MEMBER_ID),
        ("", -1, GroupError.UNKNOWN_MEMBER_ID),
    ],
)
def test_commit_is_checked_against_the_generation(
    member_id: str, generation: int, error: GroupError
) -> None:
    driver = Driver()
    driver.form("a")
    assert driver.commit(member_id, generation) is error


def test_commit_without_a_generation_is_accepted_in_an_empty_group() -> None:
    driver = Driver()
    assert driver.commit("", -1) is GroupError.NONE
    assert driver.commit("a", 0) is GroupError.UNKNOWN_MEMBER_ID


def test_commit_during_a_rebalance_is_accepted_until_the_generation_changes() -> None:
    driver = Driver()
    driver.form("a", "b")
    driver.join(join_request("b", member_protocols=protocols("range", metadata=b"")))
    driver.join(join_request(new="c"))
    assert driver.commit("a", 2) is GroupError.NONE
    driver.join(join_request("b"))
    driver.join(join_request("a"))
    assert driver.commit("a", 2) is GroupError.ILLEGAL_GENERATION
    assert driver.commit("a", 3) is GroupError.REBALANCE_IN_PROGRESS


# Leaving -----------------------------------------------------------------------------------------


def test_group_becomes_empty_when_the_last_member_leaves() -> None:
    driver = Driver()
    generation = driver.form("a")
    assert driver.leave(Claim("a"), Claim("x")) == [
        GroupError.NONE,
        GroupError.UNKNOWN_MEMBER_ID,
    ]
    assert driver.group.state is GroupState.EMPTY
    assert driver.group.is_idle
    assert driver.saved[-1].generation == generation + 1
    assert driver.saved[-1].members == []
    assert driver.group.next_deadline_ms is None


def test_leaving_member_triggers_a_rebalance() -> None:
    driver = Driver()
    generation = driver.form("a", "b")
    driver.leave(Claim("a"))
    assert driver.heartbeat("b", generation) is GroupError.REBALANCE_IN_PROGRESS
    assert driver.joined(driver.join(join_request("b"))).leader == "b"


def test_pending_member_can_leave_before_joining() -> None:
    driver = Driver()
    driver.form("a")
    driver.join(join_request(new="b", must_know_id=True))
    rejoin = driver.join(join_request("a"))
    assert driver.leave(Claim("b")) == [GroupError.NONE]
    assert driver.joined(rejoin).generation == 2


def test_leave_fails_the_pending_join_of_the_member() -> None:
    driver = Driver()
    driver.form("a", "b")
    waiting = driver.join(join_request("a"))
    driver.leave(Claim("a"))
    assert driver.error(waiting) is GroupError.UNKNOWN_MEMBER_ID


def test_new_member_is_removed_after_the_join_timeout() -> None:
    driver = Driver()
    generation = driver.form("a")
    waiting = driver.join(join_request(new="b", rebalance_ms=2 * NEW_MEMBER_JOIN_MS))
    slow = driver.join(join_request("a", rebalance_ms=3 * NEW_MEMBER_JOIN_MS))
    assert driver.joined(slow).generation == generation + 1
    late = driver.join(join_request(new="c", rebalance_ms=2 * NEW_MEMBER_JOIN_MS))
    for _ in range(2 * NEW_MEMBER_JOIN_MS // SESSION_MS):
        driver.heartbeat("a", generation + 1)
        driver.heartbeat("b", generation + 1)
        driver.wait(SESSION_MS // 2)
    assert driver.error(late) is GroupError.UNKNOWN_MEMBER_ID
    assert driver.joined(waiting).generation == generation + 1


# Durability --------------------------------------------------------------------------------------


def test_m2_generation_is_saved_before_the_join_response() -> None:
    driver = Driver()
    effects = driver.group.join(Ticket(1), join_request(new="a"), 0)
    assert isinstance(effects[0], Save)
    assert (effects[0].document.generation, effects[0].document.is_assigned) == (1, False)
    assert len(effects) == 2


def test_m3_assignment_is_saved_before_the_sync_response() -> None:
    driver = Driver()
    driver.join(join_request(new="a"))
    sync = SyncRequest(claim=Claim("a"), generation=1, assignments=(("a", b"1"),))
    effects = driver.group.sync(Ticket(99), sync, 0)
    assert isinstance(effects[0], Save)
    assert effects[0].document.is_assigned
    assert effects[0].document.members[0].assignment == b"1"
    assert len(effects) == 2


def test_stable_group_continues_after_a_restart() -> None:
    driver = Driver()
    generation = driver.form("a", "b")
    driver.restart()
    assert driver.heartbeat("a", generation) is GroupError.NONE
    assert driver.synced(driver.fetch_assignment("b", generation)).assignment == b"b"
    assert driver.commit("b", generation) is GroupError.NONE
    assert driver.commit("b", generation - 1) is GroupError.ILLEGAL_GENERATION


def test_silent_members_expire_after_a_restart() -> None:
    driver = Driver()
    generation = driver.form("a", "b")
    driver.restart()
    driver.wait(SESSION_MS + REBALANCE_MS)
    assert driver.group.state is GroupState.EMPTY
    assert driver.saved[-1].generation == generation + 1


def test_unfinished_sync_phase_continues_after_a_restart() -> None:
    driver = Driver()
    driver.form("a", "b")
    driver.join(join_request("a"))
    driver.join(join_request("b"))
    driver.restart()
    waiting = driver.fetch_assignment("b", 3)
    driver.assign("a", 3, b=b"2")
    assert driver.synced(waiting).assignment == b"2"


def test_leader_is_removed_if_it_never_syncs_after_a_restart() -> None:
    driver = Driver()
    driver.form("a", "b")
    driver.join(join_request("a"))
    driver.join(join_request("b"))
    driver.restart()
    waiting = driver.fetch_assignment("b", 3)
    for _ in range(REBALANCE_MS // SESSION_MS * 2):
        driver.heartbeat("a", 3)
        driver.wait(SESSION_MS // 2)
    assert driver.error(waiting) is GroupError.REBALANCE_IN_PROGRESS


def test_new_generation_discards_old_assignments() -> None:
    driver = Driver()
    driver.form("a", "b")
    driver.join(join_request("a"))
    assert [member.assignment for member in driver.group.document.members] == [b"a", b"b"]
    driver.join(join_request("b"))
    assert [member.assignment for member in driver.saved[-1].members] == [b"", b""]


def test_empty_group_keeps_its_generation_after_a_restart() -> None:
    driver = Driver()
    generation = driver.form("a")
    driver.leave(Claim("a"))
    driver.restart()
    assert driver.group.state is GroupState.EMPTY
    assert driver.joined(driver.join(join_request(new="b"))).generation == generation + 2


# Closing -----------------------------------------------------------------------------------------


def test_closed_group_refuses_all_requests() -> None:
    driver = Driver()
    generation = driver.form("a", "b")
    waiting = driver.join(join_request("a"))
    driver.apply_effects(driver.group.close())
    unavailable = GroupError.COORDINATOR_NOT_AVAILABLE
    assert driver.error(waiting) is unavailable
    assert driver.error(driver.join(join_request(new="c"))) is unavailable
    assert driver.error(driver.fetch_assignment("b", generation)) is unavailable
    assert driver.heartbeat("b", generation) is unavailable
    assert driver.commit("b", generation) is unavailable
    ticket = driver.ticket("b")
    driver.apply_effects(driver.group.leave(ticket, [Claim("b")], driver.now_ms))
    assert driver.error(ticket) is unavailable


def test_closing_a_group_fails_pending_syncs() -> None:
    driver = Driver()
    driver.form("a", "b")
    driver.join(join_request("a"))
    driver.join(join_request("b"))
    waiting = driver.fetch_assignment("b", 3)
    driver.apply_effects(driver.group.close())
    assert driver.error(waiting) is GroupError.COORDINATOR_NOT_AVAILABLE
    assert driver.group.next_deadline_ms is None


# Subscriptions -----------------------------------------------------------------------------------


def test_is_subscribed_reflects_member_subscriptions() -> None:
    driver = Driver()
    driver.form("a")
    assert driver.group.is_subscribed("t")
    assert not driver.group.is_subscribed("u")


def test_unparsable_subscription_counts_as_all_topics() -> None:
    driver = Driver()
    driver.join(join_request(new="a", member_protocols=protocols("range", metadata=b"?")))
    assert driver.group.is_subscribed("t")


def test_non_consumer_group_subscribes_to_no_topics() -> None:
    driver = Driver()
    driver.join(join_request(new="a", protocol_type="connect"))
    assert not driver.group.is_subscribed("t")


def test_rejoin_saves_the_new_subscription() -> None:
    driver = Driver()
    driver.form("a")
    response = driver.joined(
        driver.join(join_request("a", member_protocols=protocols("range", metadata=b"?")))
    )
    assert response.members[0].metadata == b"?"


def test_anonymous_transactional_commit_is_accepted_in_an_active_group() -> None:
    driver = Driver()
    driver.form("a")
    errors = [
        driver.group.check_commit(Claim(member_id), -1, 0, is_in_transaction=True)
        for member_id in ("", "a")
    ]
    assert errors == [GroupError.NONE, GroupError.ILLEGAL_GENERATION]
