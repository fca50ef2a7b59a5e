"""Member selection and per-member timeouts of the etcd client."""

import asyncio

import pytest

from tidings.stores.etcd.members import AVOID_S, TIMEOUT_DOUBLINGS_MAX, TIMEOUT_SHARE, EtcdMembers
from tidings.testing.loop import run

TIMEOUT_S = 5.0
INITIAL_TIMEOUT_S = TIMEOUT_S * TIMEOUT_SHARE


class ManualClock:
    """A clock that the test advances."""

    def __init__(self) -> None:
        self.now_s = 1000.0

    def __call__(self) -> float:
        return self.now_s


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def members(clock: ManualClock) -> EtcdMembers:
    return EtcdMembers(3, timeout_s=TIMEOUT_S, now=clock)


def time_out(members: EtcdMembers, clock: ManualClock, index: int) -> None:
    """Let a call to the member time out."""
    sent_at = clock()
    clock.now_s += members.timeout_s(index)
    members.note_timeout(index, sent_at)


def test_timed_out_member_is_temporarily_tried_last(
    members: EtcdMembers, clock: ManualClock
) -> None:
    assert members.in_order() == [0, 1, 2]
    time_out(members, clock, 0)
    assert members.in_order() == [1, 2, 0]
    members.move_to(1)
    time_out(members, clock, 1)
    assert members.in_order() == [2, 0, 1]
    members.move_to(2)
    clock.now_s += AVOID_S
    assert members.in_order() == [2, 0, 1]
    members.move_on(2)
    assert members.in_order() == [0, 1, 2]


def test_members_are_retried_in_turn_after_all_time_out(
    members: EtcdMembers, clock: ManualClock
) -> None:
    for index in (0, 1, 2):
        time_out(members, clock, index)
    assert members.in_order() == [0, 1, 2]


def test_response_restores_priority_of_member(members: EtcdMembers, clock: ManualClock) -> None:
    time_out(members, clock, 0)
    members.note_response(0, clock())
    assert members.in_order() == [0, 1, 2]


def test_concurrent_timeouts_count_once(members: EtcdMembers, clock: ManualClock) -> None:
    sent_at = clock()
    clock.now_s += INITIAL_TIMEOUT_S
    for _ in range(10):
        members.note_timeout(0, sent_at)
    assert members.timeout_s(0) == 2 * INITIAL_TIMEOUT_S


def test_timeout_grows_up_to_the_deadline(members: EtcdMembers, clock: ManualClock) -> None:
    timeouts = []
    for _ in range(TIMEOUT_DOUBLINGS_MAX + 2):
        timeouts.append(members.timeout_s(0))
        time_out(members, clock, 0)
    assert timeouts[:4] == [
        INITIAL_TIMEOUT_S,
        2 * INITIAL_TIMEOUT_S,
        4 * INITIAL_TIMEOUT_S,
        8 * INITIAL_TIMEOUT_S,
    ]
    assert timeouts[-1] == TIMEOUT_S


def test_timeout_resets_only_after_a_period_of_fast_responses(
    members: EtcdMembers, clock: ManualClock
) -> None:
    time_out(members, clock, 0)
    sent_at = clock()
    clock.now_s += 1.5 * INITIAL_TIMEOUT_S
    members.note_response(0, sent_at)
    assert members.timeout_s(0) == 2 * INITIAL_TIMEOUT_S
    clock.now_s += AVOID_S - 0.1
    members.note_response(0, clock())
    assert members.timeout_s(0) == 2 * INITIAL_TIMEOUT_S
    clock.now_s += 0.2
    members.note_response(0, clock())
    assert members.timeout_s(0) == INITIAL_TIMEOUT_S


def test_single_member_gets_the_whole_deadline(clock: ManualClock) -> None:
    assert EtcdMembers(1, timeout_s=TIMEOUT_S, now=clock).timeout_s(0) == TIMEOUT_S


def test_watcher_is_notified_when_calls_switch_members(members: EtcdMembers) -> None:
    async def main() -> None:
        async with asyncio.TaskGroup() as tasks:
            waiter = tasks.create_task(members.wait_for_switch(0))
            await asyncio.sleep(1)
            assert not waiter.done()
            members.move_on(1)
            await asyncio.sleep(1)
            assert not waiter.done()
            members.move_on(0)

    run(main())
    assert members.current == 1
