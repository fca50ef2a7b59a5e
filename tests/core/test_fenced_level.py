"""From format level 2, operations are fenced by topic id and first sequence (F5)."""

import pytest

from tests.support.core.builders import (
    A,
    batch,
    create,
    fold,
    state_of_level,
    state_of_newest_level,
    topic_id_of,
)
from tidings.core.entry import (
    AlterTopic,
    Append,
    CommitOffsets,
    CreatePartitions,
    DeleteOffsets,
    DeleteTopic,
    Inline,
    Operation,
    ProducerStamp,
)
from tidings.core.levels import EXACT_LEVEL, FENCED_LEVEL, FIRST_LEVEL, STREAMS_LEVEL
from tidings.core.results import Placed, Reason, Refused
from tidings.core.state import State
from tidings.types import Offset

OLD_TOPIC_ID = b"former".ljust(16, b".")
UNKNOWN = Refused(Reason.UNKNOWN_TOPIC_OR_PARTITION)


def topic_operations(topic_id: bytes) -> list[Operation]:
    ids = {"a": topic_id}
    return [
        Append(A, 1, Inline(b"x"), topic_id=topic_id),
        CommitOffsets("g", [(A, Offset(1))], topic_ids=ids),
        DeleteOffsets("g", [A], topic_ids=ids),
        CreatePartitions("a", 3, topic_id),
        AlterTopic("a", {"retention.ms": "1"}, topic_id),
        DeleteTopic("a", topic_id),
    ]


def type_name(operation: Operation) -> str:
    return type(operation).__name__


@pytest.mark.parametrize("operation", topic_operations(OLD_TOPIC_ID), ids=type_name)
def test_f5_operation_with_a_stale_topic_id_is_refused(operation: Operation) -> None:
    state = state_of_newest_level()
    fold(state, create("a"))
    assert fold(state, operation) == [UNKNOWN]
    assert state.topics["a"].topic_id == topic_id_of("a")


@pytest.mark.parametrize("topic_id", [topic_id_of("a"), b""], ids=["current id", "no id"])
def test_operations_with_the_current_topic_id_take_effect(topic_id: bytes) -> None:
    state = state_of_newest_level()
    fold(state, create("a"))
    assert UNKNOWN not in fold(state, *topic_operations(topic_id))


def test_empty_partition_requires_sequence_zero_only_at_levels_2_to_6() -> None:
    second = Append(A, 1, Inline(b"x"), ProducerStamp(7, 0, 1))
    for level in (FENCED_LEVEL, STREAMS_LEVEL):
        state = state_of_level(level)
        assert fold(state, create("a"), second)[1] == Refused(Reason.OUT_OF_ORDER_SEQUENCE)
        assert fold(state, batch(), second) == [Placed(Offset(0)), Placed(Offset(1))]
    for level in (FIRST_LEVEL, EXACT_LEVEL):
        assert fold(state_of_level(level), create("a"), second)[1] == Placed(Offset(0))


def test_z3_first_level_ignores_topic_ids() -> None:
    state = State()
    fold(state, create("a"))
    assert UNKNOWN not in fold(state, *topic_operations(OLD_TOPIC_ID))
