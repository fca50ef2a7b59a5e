"""Creating, altering and deleting topics, and deleting records."""

import pytest

from tests.support.core.builders import (
    A,
    B,
    batch,
    create,
    fold,
    fold_until,
    read_index,
    section_of,
    state_with_topics,
    topic_id_of,
)
from tidings.core.checkpoint import (
    decode_checkpoint,
    encode_checkpoint,
    restore_checkpoint,
    take_checkpoint,
)
from tidings.core.entry import (
    AllocateProducerId,
    AlterTopic,
    Append,
    CommitOffsets,
    CreatePartitions,
    CreateTopic,
    DeleteRecords,
    DeleteTopic,
    InBlob,
    MarkPagesDurable,
    ProducerStamp,
)
from tidings.core.pages import PAGE_SLOTS
from tidings.core.results import (
    Done,
    Placed,
    ProducerIdAllocated,
    Reason,
    RecordsDeleted,
    Refused,
)
from tidings.core.state import State
from tidings.types import Offset, TopicPartition

UNKNOWN = Refused(Reason.UNKNOWN_TOPIC_OR_PARTITION)
INVALID = Refused(Reason.INVALID)


def delete_records(name: TopicPartition, before: int, before_bytes: int = 0) -> DeleteRecords:
    return DeleteRecords(name, Offset(before), before_bytes, topic_id_of(name.topic))


def test_create_topic_registers_name_id_and_configs() -> None:
    state = State()
    fold_until(state, PAGE_SLOTS + 3)
    fold(state, CreateTopic("a", 2, topic_id_of("a"), {"retention.ms": "7"}))
    topic = state.topics["a"]
    assert (topic.partition_count, topic.configs) == (2, {"retention.ms": "7"})
    assert (topic.created_slot, topic.created_page) == (PAGE_SLOTS + 3, 1)
    assert state.topic_ids == {topic_id_of("a"): "a"}


def test_create_with_a_duplicate_id_is_rejected() -> None:
    state = state_with_topics("a")
    assert fold(state, CreateTopic("b", 1, topic_id_of("a"))) == [INVALID]
    assert list(state.topics) == ["a"]


def test_create_partitions_extends_the_topic() -> None:
    state = state_with_topics("a")
    fold(state, batch())
    assert fold(state, CreatePartitions("a", 3)) == [Done()]
    assert state.has_partition(TopicPartition("a", 2))
    assert fold(state, batch(TopicPartition("a", 2)), batch()) == [
        Placed(Offset(0)),
        Placed(Offset(1)),
    ]


@pytest.mark.parametrize("count", [-1, 0, 1, 2])
def test_create_partitions_without_an_increase_is_refused(count: int) -> None:
    state = State()
    fold(state, create("a", 2))
    assert fold(state, CreatePartitions("a", count)) == [INVALID]


def test_alter_sets_and_removes_configs() -> None:
    state = State()
    fold(state, CreateTopic("a", 1, topic_id_of("a"), {"x": "1", "y": "2"}))
    change = AlterTopic("a", {"x": None, "y": "3", "z": "4", "unset": None})
    assert fold(state, change, change) == [Done(), Done(changed=False)]
    assert state.topics["a"].configs == {"y": "3", "z": "4"}


@pytest.mark.parametrize(
    "operation",
    [DeleteTopic("b"), CreatePartitions("b", 2), AlterTopic("b", {}), delete_records(B, 0)],
    ids=repr,
)
def test_operation_on_an_unknown_topic_is_refused(
    operation: DeleteTopic | CreatePartitions | AlterTopic | DeleteRecords,
) -> None:
    assert fold(state_with_topics("a"), operation) == [UNKNOWN]


# Deleting ---------------------------------------------------------------------------------------


def test_deleting_a_topic_removes_all_its_state() -> None:
    state = state_with_topics("a", "b")
    fold(state, batch(A), batch(B))
    fold(state, CommitOffsets("g", [(A, Offset(1)), (B, Offset(1))]))
    assert fold(state, DeleteTopic("a"), batch(A)) == [Done(), UNKNOWN]
    assert list(state.topics) == list(state.topic_ids.values()) == ["b"]
    assert list(state.partitions) == [B]
    assert state.index_size == 1
    assert state.committed_offset("g", A) is None
    assert state.committed_offset("g", B) == 1


def test_recreated_topic_starts_empty_at_offset_zero() -> None:
    state = state_with_topics("a")
    stamp = ProducerStamp(7, 0, 0)
    append = Append(A, 5, InBlob("data/n0/1", 0, 9), stamp)
    fold(state, append)
    fold(state, DeleteTopic("a"), create("a"))
    assert fold(state, append) == [Placed(Offset(0))]
    assert state.partitions[A].size_bytes == 9


def test_sealed_page_omits_batches_of_deleted_topics() -> None:
    state = state_with_topics("a", "b")
    fold(state, batch(A, 5), batch(B))
    fold(state, DeleteTopic("a"), DeleteTopic("b"), create("a"))
    fold(state, batch(A, 2))
    fold_until(state, PAGE_SLOTS)
    assert [part.partition for part in state.unwritten[0].sections] == [A]
    assert section_of(state.unwritten[0], A).entries == read_index(state, {}, A)


def test_page_with_deleted_topics_can_become_durable() -> None:
    state = state_with_topics("a", "b")
    fold(state, batch(A), batch(B))
    fold_until(state, PAGE_SLOTS)
    fold(state, DeleteTopic("a"), DeleteTopic("b"), create("a"))
    fold(state, batch(A))
    assert fold(state, MarkPagesDurable(0)) == [Done()]
    assert state.prune(0) == 0
    assert state.index_size == 1
    assert state.partitions[A].durable_offset == 0


@pytest.mark.parametrize("recreated", ["never", "in the same page", "in the next page"])
def test_restore_omits_index_entries_of_a_deleted_topic(
    recreated: str,
) -> None:
    state = state_with_topics("a")
    fold(state, batch(A, 5))
    if recreated == "in the same page":
        fold(state, DeleteTopic("a"), create("a"))
        fold(state, batch(A))
    fold_until(state, PAGE_SLOTS)
    if recreated == "never":
        fold(state, DeleteTopic("a"))
    if recreated == "in the next page":
        fold(state, DeleteTopic("a"), create("a"))
        fold(state, batch(A))
    fold_until(state, 2 * PAGE_SLOTS)
    restored = restore_checkpoint(take_checkpoint(state))
    assert restored.index_size == state.index_size == (0 if recreated == "never" else 1)
    assert read_index(restored, {}, A) == read_index(state, {}, A)


# Deleting records -------------------------------------------------------------------------------


def test_delete_records_moves_the_log_start_offset_forward_only() -> None:
    state = state_with_topics("a")
    fold(state, batch(count=2, data=b"xx"), batch(count=2, data=b"yyy"))
    assert fold(state, delete_records(A, 2, 2)) == [RecordsDeleted(Offset(2))]
    assert fold(state, delete_records(A, 1, 0)) == [RecordsDeleted(Offset(2))]
    assert state.log_start_offset(A) == 2
    assert state.partitions[A].size_bytes == 3
    assert fold(state, delete_records(A, 4, 5)) == [RecordsDeleted(Offset(4))]
    assert fold(state, batch()) == [Placed(Offset(4))]


def test_delete_records_beyond_the_end_is_refused() -> None:
    state = state_with_topics("a", "b")
    fold(state, batch(count=2))
    out_of_range = Refused(Reason.OFFSET_OUT_OF_RANGE)
    assert fold(state, delete_records(A, 3), delete_records(B, 1)) == [out_of_range, out_of_range]
    assert state.log_start_offset(A) == 0


def test_delete_records_of_an_empty_partition_changes_nothing() -> None:
    state = state_with_topics("a")
    assert fold(state, delete_records(A, 0)) == [RecordsDeleted(Offset(0))]
    assert state.log_start_offset(A) == 0
    assert state.partitions == {}


def test_delete_records_with_a_stale_topic_id_is_refused() -> None:
    state = state_with_topics("a")
    fold(state, DeleteTopic("a"), CreateTopic("a", 1, topic_id_of("other")), batch())
    assert fold(state, delete_records(A, 1)) == [UNKNOWN]
    assert state.log_start_offset(A) == 0


def test_prune_drops_durable_entries_below_the_log_start_offset() -> None:
    state = state_with_topics("a")
    fold(state, batch(), batch(), batch())
    fold_until(state, PAGE_SLOTS)
    fold(state, delete_records(A, 2, 2))
    assert state.prune(100) == 0
    fold(state, MarkPagesDurable(0))
    assert state.prune(100) == 2
    assert state.partitions[A].start_offset == 2


def test_log_start_offset_and_size_survive_a_checkpoint() -> None:
    state = state_with_topics("a")
    fold(state, batch(count=2, data=b"xx"), batch(count=2, data=b"yyy"), delete_records(A, 2, 2))
    fold(state, AllocateProducerId())
    fold_until(state, PAGE_SLOTS)
    restored = restore_checkpoint(decode_checkpoint(encode_checkpoint(take_checkpoint(state))))
    for replica in (state, restored):
        assert replica.log_start_offset(A) == 2
        assert replica.partitions[A].size_bytes == 3
        assert replica.partitions[A].highest_ms == 0
        assert fold(replica, AllocateProducerId()) == [ProducerIdAllocated(1)]


# Producer ids -----------------------------------------------------------------------------------


def test_producer_ids_are_unique() -> None:
    state = State()
    allocated = fold(state, AllocateProducerId(), AllocateProducerId())
    assert allocated == [ProducerIdAllocated(0), ProducerIdAllocated(1)]
    assert fold(state, AllocateProducerId()) == [ProducerIdAllocated(2)]
