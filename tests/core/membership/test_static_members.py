"""Static members (KIP-345) rejoin with a new member id, which fences the old one."""

import pytest

from tests.support.core.group_driver import (
    REBALANCE_MS,
    SESSION_MS,
    Driver,
    join_request,
    protocols,
    subscription,
)
from tidings.core.membership.classic_group import GroupLimits, GroupState
from tidings.core.membership.document import MemberProtocol
from tidings.core.membership.messages import Claim, GroupError


def static_group(*names: str) -> tuple[Driver, int]:
    """Return a stable group with instance ids `i1`, `i2` and so on, and its generation."""
    driver = Driver()
    instances = tuple(f"i{number + 1}" for number in range(len(names)))
    return driver, driver.form(*names, instances=instances)


def test_static_member_joins_without_member_id_required() -> None:
    driver = Driver()
    ticket = driver.join(join_request(new="a", instance="i1", must_know_id=True))
    assert driver.joined(ticket).member_id == "a"
    assert driver.joined(ticket).members[0].instance_id == "i1"


def test_restarted_static_follower_keeps_its_assignment() -> None:
    driver, generation = static_group("a", "b")
    owned = protocols("range", metadata=subscription("t", owned=b"elsewhere"))
    response = driver.joined(
        driver.join(join_request(new="b2", instance="i2", member_protocols=owned))
    )
    assert (response.generation, response.member_id, response.leader) == (generation, "b2", "a")
    assert not response.skip_assignment
    ticket = driver.fetch_assignment("b2", generation, "i2")
    assert driver.synced(ticket).assignment == b"b"
    assert driver.group.state is GroupState.STABLE


def test_restarted_static_leader_skips_assignment() -> None:
    driver, generation = static_group("a", "b")
    response = driver.joined(driver.join(join_request(new="a2", instance="i1")))
    assert (response.generation, response.leader, response.skip_assignment) == (
        generation,
        "a2",
        True,
    )
    assert sorted(member.member_id for member in response.members) == ["a2", "b"]


def test_restarted_static_leader_with_an_old_client_sees_its_old_id_as_leader() -> None:
    driver, generation = static_group("a", "b")
    request = join_request(new="a2", instance="i1", can_skip_assignment=False)
    response = driver.joined(driver.join(request))
    assert (response.generation, response.leader, response.members) == (generation, "a", ())
    assert not response.skip_assignment


def test_new_static_member_id_survives_a_coordinator_restart() -> None:
    driver, generation = static_group("a", "b")
    driver.join(join_request(new="b2", instance="i2"))
    driver.restart()
    assert driver.heartbeat("b2", generation, "i2") is GroupError.NONE
    assert driver.heartbeat("b", generation, "i2") is GroupError.FENCED_INSTANCE_ID


def test_old_static_member_id_is_fenced_in_every_api() -> None:
    driver, generation = static_group("a", "b")
    driver.join(join_request(new="b2", instance="i2"))
    fenced = GroupError.FENCED_INSTANCE_ID
    assert driver.heartbeat("b", generation, "i2") is fenced
    assert driver.commit("b", generation, "i2") is fenced
    assert driver.error(driver.fetch_assignment("b", generation, "i2")) is fenced
    assert driver.error(driver.join(join_request("b", instance="i2"))) is fenced
    assert driver.leave(Claim("b", "i2")) == [fenced]


def test_pending_join_of_the_old_static_member_id_is_fenced() -> None:
    driver, _ = static_group("a", "b")
    old = driver.join(join_request("a", instance="i1"))
    new = driver.join(join_request(new="a2", instance="i1"))
    assert driver.error(old) is GroupError.FENCED_INSTANCE_ID
    assert new in driver.pending


def test_unknown_instance_id_returns_unknown_member_id() -> None:
    driver, generation = static_group("a")
    assert driver.heartbeat("a", generation, "i9") is GroupError.UNKNOWN_MEMBER_ID


@pytest.mark.parametrize(
    "knows",
    [
        protocols("range", metadata=subscription("other")),
        protocols("range", metadata=b"not a subscription"),
        protocols("range", "sticky"),
    ],
)
def test_static_rejoin_with_a_new_subscription_starts_a_rebalance(
    knows: tuple[MemberProtocol, ...],
) -> None:
    driver, _ = static_group("a", "b")
    ticket = driver.join(join_request(new="b2", instance="i2", member_protocols=knows))
    assert ticket in driver.pending
    assert driver.group.state is GroupState.PREPARING_REBALANCE


def test_static_rejoin_starts_a_rebalance_if_the_selected_protocol_changes() -> None:
    driver = Driver()
    protocol_list, reversed_order = protocols("x", "y"), protocols("y", "x")
    driver.join(join_request(new="a", instance="i1", member_protocols=protocol_list))
    driver.assign("a", 1)
    ticket = driver.join(join_request(new="a2", instance="i1", member_protocols=reversed_order))
    assert driver.joined(ticket).generation == 2
    assert driver.joined(ticket).protocol == "y"


def test_static_rejoin_does_not_change_a_tied_protocol_vote() -> None:
    driver = Driver()
    driver.join(join_request(new="a", instance="i1", member_protocols=protocols("x", "y")))
    driver.join(join_request(new="b", instance="i2", member_protocols=protocols("y", "x")))
    driver.join(join_request("a", instance="i1", member_protocols=protocols("x", "y")))
    driver.fetch_assignment("b", 2, "i2")
    driver.assign("a", 2)
    ticket = driver.join(
        join_request(new="a2", instance="i1", member_protocols=protocols("x", "y"))
    )
    assert (driver.joined(ticket).generation, driver.joined(ticket).protocol) == (2, "x")


def test_static_rejoin_during_the_sync_phase_starts_a_rebalance() -> None:
    driver, generation = static_group("a", "b")
    driver.join(join_request("a", instance="i1"))
    driver.join(join_request("b", instance="i2"))
    waiting = driver.fetch_assignment("b", generation + 1, "i2")
    rejoin = driver.join(join_request(new="a2", instance="i1"))
    assert driver.error(waiting) is GroupError.REBALANCE_IN_PROGRESS
    driver.join(join_request("b", instance="i2"))
    assert driver.joined(rejoin).generation == generation + 2


def test_absent_static_member_stays_in_the_next_generation() -> None:
    driver, generation = static_group("a", "b")
    driver.join(join_request("a", instance="i1", rebalance_ms=6_000, session_ms=6_000))
    driver.heartbeat("b", generation, "i2")
    driver.group.members.by_id["b"].deadline_ms = REBALANCE_MS * 10
    driver.wait(REBALANCE_MS)
    assert driver.group.document.generation == generation + 1
    assert sorted(driver.group.members.by_id) == ["a", "b"]
    driver.assign("a", generation + 1, b=b"new")
    rejoin = driver.join(join_request(new="b2", instance="i2"))
    assert driver.joined(rejoin).generation == generation + 1
    ticket = driver.fetch_assignment("b2", generation + 1, "i2")
    assert driver.synced(ticket).assignment == b"new"


def test_absent_leader_is_replaced_by_a_waiting_member() -> None:
    driver, generation = static_group("a", "b")
    driver.group.members.by_id["a"].deadline_ms = REBALANCE_MS * 10
    changed = protocols("range", metadata=subscription("other"))
    ticket = driver.join(join_request("b", instance="i2", member_protocols=changed))
    driver.wait(REBALANCE_MS)
    assert driver.joined(ticket).leader == "b"
    assert driver.joined(ticket).generation == generation + 1


def test_absent_static_member_stays_until_its_session_timeout() -> None:
    driver = Driver()
    long_ms = 4 * REBALANCE_MS
    driver.join(join_request(new="a", instance="i1", session_ms=long_ms))
    driver.assign("a", 1)
    waiting = driver.join(join_request(new="b"))
    driver.leave(Claim("b"))
    assert driver.error(waiting) is GroupError.UNKNOWN_MEMBER_ID
    driver.wait(long_ms - 1)
    assert list(driver.group.members.by_id) == ["a"]
    driver.wait(REBALANCE_MS)
    assert driver.group.state is GroupState.EMPTY


def test_join_does_not_wait_for_the_session_timeout_of_an_absent_member() -> None:
    driver = Driver()
    driver.join(join_request(new="a", instance="i1", session_ms=20 * REBALANCE_MS))
    driver.assign("a", 1)
    driver.join(join_request(new="b"))
    driver.leave(Claim("b"))
    driver.wait(2 * REBALANCE_MS)
    ticket = driver.join(join_request(new="c"))
    driver.wait(REBALANCE_MS)
    assert driver.joined(ticket).leader == "c"


def test_static_member_leaves_by_its_instance_id() -> None:
    driver, _ = static_group("a", "b")
    assert driver.leave(Claim("", "i2"), Claim("", "i9")) == [
        GroupError.NONE,
        GroupError.UNKNOWN_MEMBER_ID,
    ]
    assert list(driver.group.members.by_id) == ["a"]


def test_static_member_can_rejoin_a_full_group() -> None:
    driver = Driver(GroupLimits(size_max=2))
    generation = driver.form("a", "b", instances=("i1", "i2"))
    rejoin = driver.join(join_request(new="b2", instance="i2"))
    assert driver.joined(rejoin).generation == generation


def test_static_member_is_removed_after_the_session_timeout() -> None:
    driver, generation = static_group("a", "b")
    driver.wait(SESSION_MS - 1)
    driver.heartbeat("a", generation, "i1")
    driver.wait(1)
    assert list(driver.group.members.by_id) == ["a"]
