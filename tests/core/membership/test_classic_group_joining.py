"""Joining a classic group: admission, protocol selection and rebalance delays."""

import pytest
from msgspec.structs import replace

from tests.support.core.group_driver import (
    REBALANCE_MS,
    SESSION_MS,
    Driver,
    join_request,
    protocols,
    subscription,
)
from tidings.core.membership.classic_group import PENDING_PATIENCE_MS, GroupLimits, GroupState
from tidings.core.membership.messages import Claim, GroupError, JoinRequest

# Joining ----------------------------------------------------------------------------------------


def test_first_member_becomes_leader_immediately_without_a_delay() -> None:
    driver = Driver()
    response = driver.joined(driver.join(join_request(new="a")))
    assert (response.error, response.generation, response.leader) == (GroupError.NONE, 1, "a")
    assert [member.member_id for member in response.members] == ["a"]
    assert response.members[0].metadata == subscription("t")
    assert (response.protocol_type, response.protocol) == ("consumer", "range")


def test_new_member_gets_member_id_required_and_rejoins() -> None:
    driver = Driver()
    response = driver.joined(driver.join(join_request(new="a", must_know_id=True)))
    assert (response.error, response.member_id) == (GroupError.MEMBER_ID_REQUIRED, "a")
    assert driver.group.state is GroupState.EMPTY
    assert driver.joined(driver.join(join_request("a", must_know_id=True))).generation == 1


def test_unknown_member_id_is_refused() -> None:
    driver = Driver()
    assert driver.error(driver.join(join_request("x"))) is GroupError.UNKNOWN_MEMBER_ID
    driver.form("a")
    assert driver.error(driver.join(join_request("x"))) is GroupError.UNKNOWN_MEMBER_ID


@pytest.mark.parametrize("session_ms", [5_999, 1_800_001])
def test_session_timeout_out_of_bounds_is_refused(session_ms: int) -> None:
    driver = Driver()
    ticket = driver.join(join_request(new="a", session_ms=session_ms))
    assert driver.error(ticket) is GroupError.INVALID_SESSION_TIMEOUT


@pytest.mark.parametrize(
    "request_",
    [
        join_request(new="b", protocol_type="connect"),
        join_request(new="b", member_protocols=protocols("sticky")),
        join_request(new="b", member_protocols=()),
    ],
)
def test_join_without_a_common_protocol_is_refused(request_: JoinRequest) -> None:
    driver = Driver()
    driver.form("a")
    assert driver.error(driver.join(request_)) is GroupError.INCONSISTENT_GROUP_PROTOCOL
    assert driver.group.state is GroupState.STABLE


@pytest.mark.parametrize(
    "request_", [join_request(new="a", member_protocols=()), join_request(protocol_type="")]
)
def test_first_join_without_a_protocol_is_refused(request_: JoinRequest) -> None:
    driver = Driver()
    assert driver.error(driver.join(request_)) is GroupError.INCONSISTENT_GROUP_PROTOCOL


def test_protocol_is_chosen_by_vote_among_common_protocols() -> None:
    driver = Driver()
    driver.join(join_request(new="a", member_protocols=protocols("x", "range", "sticky")))
    driver.join(join_request(new="b", member_protocols=protocols("sticky", "range")))
    driver.join(join_request(new="c", member_protocols=protocols("sticky", "range", "x")))
    ticket = driver.join(join_request("a", member_protocols=protocols("x", "range", "sticky")))
    assert driver.joined(ticket).protocol == "sticky"


def test_duplicate_protocol_counts_once() -> None:
    driver = Driver()
    driver.join(join_request(new="a", member_protocols=protocols("x", "x", "range")))
    driver.join(join_request(new="b", member_protocols=protocols("range")))
    ticket = driver.join(join_request("a", member_protocols=protocols("x", "x", "range")))
    assert driver.joined(ticket).protocol == "range"


def test_new_member_starts_a_rebalance() -> None:
    driver = Driver()
    generation = driver.form("a")
    waiting = driver.join(join_request(new="b"))
    assert waiting in driver.pending
    assert driver.heartbeat("a", generation) is GroupError.REBALANCE_IN_PROGRESS
    rejoin = driver.join(join_request("a"))
    assert driver.joined(waiting).generation == driver.joined(rejoin).generation == generation + 1
    assert driver.joined(waiting).members == ()
    assert [member.member_id for member in driver.joined(rejoin).members] == ["a", "b"]


def test_member_is_removed_after_the_rebalance_timeout() -> None:
    driver = Driver()
    generation = driver.form("a")
    waiting = driver.join(join_request(new="b"))
    for _ in range(REBALANCE_MS // SESSION_MS * 2 - 1):
        driver.wait(SESSION_MS // 2)
        assert driver.heartbeat("a", generation) is GroupError.REBALANCE_IN_PROGRESS
    assert waiting in driver.pending
    driver.wait(SESSION_MS // 2)
    assert driver.joined(waiting).leader == "b"
    assert driver.heartbeat("a", generation) is GroupError.UNKNOWN_MEMBER_ID


def test_leader_rejoin_starts_a_rebalance() -> None:
    driver = Driver()
    driver.form("a", "b")
    assert driver.join(join_request("a")) in driver.pending
    assert driver.group.state is GroupState.PREPARING_REBALANCE


def test_unchanged_follower_rejoins_without_a_rebalance() -> None:
    driver = Driver()
    generation = driver.form("a", "b")
    assert driver.joined(driver.join(join_request("b"))).generation == generation
    assert driver.group.state is GroupState.STABLE


def test_follower_rejoin_with_a_new_subscription_starts_a_rebalance() -> None:
    driver = Driver()
    driver.form("a", "b")
    changed = protocols("range", metadata=subscription("other"))
    assert driver.join(join_request("b", member_protocols=changed)) in driver.pending
    assert driver.group.state is GroupState.PREPARING_REBALANCE


def test_repeated_join_before_sync_gets_the_same_response() -> None:
    driver = Driver()
    first = driver.joined(driver.join(join_request(new="a")))
    assert driver.joined(driver.join(join_request("a"))) == first


def test_m1_repeated_join_fails_the_pending_one() -> None:
    driver = Driver()
    driver.form("a", "b")
    first = driver.join(join_request("a"))
    second = driver.join(join_request("a"))
    assert driver.error(first) is GroupError.REBALANCE_IN_PROGRESS
    assert second in driver.pending


# Initial rebalance delay ------------------------------------------------------------------------


def test_initial_delay_waits_for_more_members() -> None:
    driver = Driver(GroupLimits(initial_rebalance_delay_ms=3_000))
    first = driver.join(join_request(new="a"))
    driver.wait(2_000)
    second = driver.join(join_request(new="b"))
    driver.wait(2_999)
    assert {first, second} == set(driver.pending)
    driver.wait(1)
    assert driver.joined(first).generation == driver.joined(second).generation == 1


def test_initial_delay_honors_the_longest_member_minimum() -> None:
    driver = Driver()
    first = driver.join(replace(join_request(new="a"), initial_delay_ms_min=300))
    driver.wait(100)
    second = driver.join(join_request(new="b"))
    driver.wait(199)
    assert {first, second} == set(driver.pending)
    driver.wait(1)
    assert driver.joined(first).generation == driver.joined(second).generation == 1


def test_initial_delay_is_capped_by_the_rebalance_timeout() -> None:
    driver = Driver(GroupLimits(initial_rebalance_delay_ms=3_000))
    first = driver.join(join_request(new="a", rebalance_ms=4_000))
    driver.wait(2_000)
    driver.join(join_request(new="b"))
    driver.wait(2_000)
    assert driver.joined(first).generation == 1


def test_first_generation_waits_briefly_for_pending_members() -> None:
    driver = Driver()
    driver.join(join_request(new="b", must_know_id=True))
    first = driver.join(join_request(new="a"))
    assert first in driver.pending
    second = driver.join(join_request("b"))
    assert driver.joined(first).generation == driver.joined(second).generation == 1


def test_first_generation_limits_the_wait_for_pending_members() -> None:
    driver = Driver()
    driver.join(join_request(new="b", must_know_id=True))
    first = driver.join(join_request(new="a"))
    driver.wait(PENDING_PATIENCE_MS)
    assert driver.joined(first).generation == 1


def test_rebalance_waits_for_pending_members_until_their_session_timeout() -> None:
    driver = Driver()
    driver.form("a")
    driver.join(join_request(new="b", must_know_id=True))
    rejoin = driver.join(join_request("a"))
    driver.wait(SESSION_MS - 1)
    assert rejoin in driver.pending
    driver.wait(1)
    assert driver.joined(rejoin).generation == 2


# Bounds ------------------------------------------------------------------------------------------


def test_full_group_refuses_new_members() -> None:
    driver = Driver(GroupLimits(size_max=2))
    driver.form("a", "b")
    ticket = driver.join(join_request(new="c"))
    assert driver.error(ticket) is GroupError.GROUP_MAX_SIZE_REACHED
    assert driver.group.state is GroupState.STABLE


def test_late_rejoin_is_refused_if_the_group_filled_up() -> None:
    driver = Driver(GroupLimits(size_max=2))
    driver.form("a", "b")
    driver.leave(Claim("b"))
    first = driver.join(join_request(new="c"))
    second = driver.join(join_request(new="d"))
    late = driver.join(join_request("a"))
    assert driver.error(late) is GroupError.GROUP_MAX_SIZE_REACHED
    assert driver.joined(first).leader == driver.joined(second).leader == "c"


def test_pending_member_ids_are_bounded_and_the_oldest_is_evicted() -> None:
    driver = Driver(GroupLimits(size_max=2))
    for name in ("a", "b", "c"):
        driver.join(join_request(new=name, must_know_id=True))
    assert driver.error(driver.join(join_request("a"))) is GroupError.UNKNOWN_MEMBER_ID
    driver.join(join_request("b"))
    assert driver.joined(driver.join(join_request("c"))).generation == 1
