"""Violations that the consumer group and share group judges must detect."""

import pytest

from tidings.core.sharing import Acquired
from tidings.simulator.judges.group_judge import GroupJudge
from tidings.simulator.judges.queue_judge import QueueJudge
from tidings.simulator.trace import Trace


def judge() -> GroupJudge:
    return GroupJudge(Trace(is_kept=False))


def test_y1_two_owners_in_one_generation_are_detected() -> None:
    group = judge()
    group.owns("a", 1, [0, 1])
    group.owns("b", 1, [2])
    group.owns("b", 2, [0])
    with pytest.raises(AssertionError, match="Y1: b and c own partition 0 in generation 2"):
        group.owns("c", 2, [0])


def test_y2_commit_in_superseded_generation_is_detected() -> None:
    group = judge()
    group.owns("a", 1, [0])
    before = group.snapshot()
    group.committed("a", 1, {0: 5}, before)
    # The partition is reassigned while the commit is in flight.
    group.owns("b", 2, [1])
    group.committed("a", 1, {0: 6}, before)
    with pytest.raises(AssertionError, match="Y2: a committed in generation 1 when 2 had owners"):
        group.committed("a", 1, {0: 7}, group.snapshot())


def test_y2_commit_to_reassigned_partition_is_detected() -> None:
    group = GroupJudge(Trace(is_kept=False), is_assigned_by_broker=True)
    group.owns("a", 1, [0, 1])
    group.owns("b", 2, [1])
    group.committed("a", 1, {0: 7}, group.snapshot())
    with pytest.raises(AssertionError, match="Y2: a committed partition 1, which b had"):
        group.committed("a", 1, {1: 7}, group.snapshot())


def test_y3_committed_offset_decrease_is_detected() -> None:
    group = judge()
    group.tries({0: 7})
    group.committed("a", 1, {0: 5}, group.snapshot())
    floor = dict(group.known)
    group.check_fetched("a", {0: 7}, floor)
    # A lower offset is valid here, because b's request started before a's response.
    group.check_fetched("b", {0: 5}, floor)
    with pytest.raises(AssertionError, match="Y3: b received 5 for partition 0; 7 was committed"):
        group.check_fetched("b", {0: 5}, dict(group.known))


def test_y3_offset_never_committed_is_detected() -> None:
    group = judge()
    group.check_fetched("a", {0: 0}, {})
    group.tries({0: 3})
    with pytest.raises(AssertionError, match="3 is the highest that was tried"):
        group.check_fetched("a", {0: 4}, {})


DELIVERIES_MAX = 5


def acquired(*ranges: tuple[int, int], count: int = 1) -> list[Acquired]:
    return [Acquired(first, last, count) for first, last in ranges]


def new_queue() -> QueueJudge:
    return QueueJudge(Trace(is_kept=False), DELIVERIES_MAX)


def test_y6_redelivery_of_accepted_record_is_detected() -> None:
    queue = new_queue()
    before = queue.accepted_count
    assert queue.handed("a", 0, acquired((0, 1), (4, 4)), before) == [0, 1, 4]
    queue.accepted("a", 0, [0, 1])
    # Both are valid: one was requested before the acceptance, and one is for another partition.
    queue.handed("b", 0, acquired((0, 0)), before)
    queue.handed("b", 1, acquired((0, 0)), queue.accepted_count)
    with pytest.raises(AssertionError, match="Y6: b got 1 of partition 0"):
        queue.handed("b", 0, acquired((1, 4)), queue.accepted_count)


def test_y7_duplicate_record_in_one_response_is_detected() -> None:
    with pytest.raises(AssertionError, match="Y7"):
        new_queue().handed("a", 0, acquired((0, 1), (1, 2)), 0)


def test_y8_unaccepted_record_is_detected() -> None:
    queue = new_queue()
    queue.tries(0, [0, 1, 3])
    queue.accepted("a", 0, [0, 1])
    # An unanswered request may have accepted offset 2. A refused request cannot have.
    queue.tries(0, [2])
    queue.check_end({"0": 4})
    queue.refused(0, [2])
    with pytest.raises(AssertionError, match=r"Y8: nobody accepted \[2\] of partition 0"):
        queue.check_end({"0": 4})


def test_y8_record_may_be_archived_at_the_delivery_limit() -> None:
    queue = new_queue()
    queue.handed("a", 0, acquired((0, 0), count=DELIVERIES_MAX - 1), 0)
    with pytest.raises(AssertionError, match="Y8"):
        queue.check_end({"0": 1})
    # The last allowed delivery may have been in a lost response.
    queue.lost_response([0])
    queue.check_end({"0": 1})


def test_y9_acceptance_after_lock_expiry_is_detected() -> None:
    queue = new_queue()
    queue.handed("a", 0, acquired((0, 1)), 0)
    queue.handed("b", 0, acquired((1, 1), count=2), 0)
    queue.tries(0, [1])
    queue.accepted("b", 0, [1])
    # A late acceptance may succeed if another member has already accepted the record.
    queue.tries(0, [1])
    queue.accepted("a", 0, [1], is_late=True)
    queue.tries(0, [0])
    with pytest.raises(AssertionError, match="Y9: a accepted 0 of partition 0"):
        queue.accepted("a", 0, [0], is_late=True)
