"""Taking checkpoints (invariant C1) and restoring a state from them."""

import msgspec
import pytest

from tests.support.core.builders import (
    A,
    B,
    apply,
    batch,
    create,
    fold,
    fold_until,
    state_with_topics,
    submission,
)
from tidings.core.checkpoint import (
    STEP_BYTES,
    checkpoint_of,
    decode_checkpoint,
    encode_checkpoint,
    restore_checkpoint,
    take_checkpoint,
)
from tidings.core.documents import array_header
from tidings.core.entry import (
    Append,
    CommitOffsets,
    DeleteGroup,
    Entry,
    Inline,
    MarkPagesDurable,
    ProducerStamp,
    RegisterProducer,
    SaveDocuments,
    SaveGroup,
)
from tidings.core.levels import NEWEST_LEVEL
from tidings.core.pages import PAGE_SLOTS, PageFormat, covers
from tidings.core.results import Done, Placed
from tidings.core.state import State
from tidings.core.steps import ENTRIES_PER_STEP
from tidings.errors import Corrupt
from tidings.types import Offset, TopicPartition


def checkpoint_bytes(state: State) -> bytes:
    return encode_checkpoint(take_checkpoint(state))


def round_trip(state: State) -> State:
    return restore_checkpoint(decode_checkpoint(checkpoint_bytes(state)))


def busy_state() -> State:
    """Return a state with three sealed pages, of which only the first is durable."""
    state = state_with_topics("a", "b")
    fold(state, batch(A, 2), batch(B))
    fold_until(state, PAGE_SLOTS)
    fold(state, batch(A, 3), Append(A, 1, Inline(b"y"), ProducerStamp(7, 1, 0)))
    fold(state, CommitOffsets("g", [(A, Offset(4)), (B, Offset(1))]), MarkPagesDurable(0))
    fold_until(state, 2 * PAGE_SLOTS)
    fold(state, batch(A), batch(B))
    apply(state, submission(origin="n1/1", number=9, last_slot=4 * PAGE_SLOTS))
    fold_until(state, 3 * PAGE_SLOTS)
    return state


def test_c1_checkpoint_requires_a_page_boundary() -> None:
    state = State()
    fold_until(state, PAGE_SLOTS + 1)
    with pytest.raises(AssertionError, match="C1"):
        take_checkpoint(state)


def test_c1_checkpoint_contains_all_non_durable_pages() -> None:
    state = busy_state()
    checkpoint = take_checkpoint(state)
    assert [page.number for page in checkpoint.unwritten] == [1, 2]
    assert checkpoint.durable_pages == 1


def test_restored_state_equals_the_original() -> None:
    state = busy_state()
    restored_state = round_trip(state)
    assert restored_state.next_slot == state.next_slot
    assert restored_state.topics == state.topics
    assert restored_state.groups == state.groups
    assert restored_state.origins == state.origins == {"n1/1": (9, 4 * PAGE_SLOTS)}
    assert restored_state.unwritten == state.unwritten
    assert restored_state.durable_pages == state.durable_pages == 1
    assert list(restored_state.partitions) == list(state.partitions)
    for name, partition in state.partitions.items():
        assert restored_state.partitions[name].end_offset == partition.end_offset
        assert restored_state.partitions[name].spine == partition.spine
        assert restored_state.partitions[name].producers.known == partition.producers.known
    assert checkpoint_bytes(restored_state) == checkpoint_bytes(state)


def test_restored_state_indexes_non_durable_pages() -> None:
    state = busy_state()
    restored_state = round_trip(state)
    assert (
        restored_state.partitions[A].start_offset,
        restored_state.partitions[B].start_offset,
    ) == (2, 1)
    assert restored_state.index_size == 4
    for name in (A, B):
        start = restored_state.partitions[name].start_offset
        entries = restored_state.partitions[name].locate(covers(start), 10)
        assert entries == state.partitions[name].locate(covers(start), 10)


@pytest.mark.guarantee(name="node-same-records")
def test_restored_state_folds_like_the_original() -> None:
    state = busy_state()
    restored_state = round_trip(state)
    for replica in (state, restored_state):
        assert fold(replica, batch(A), MarkPagesDurable(1)) == [Placed(Offset(7)), Done()]
        fold_until(replica, 4 * PAGE_SLOTS)
        replica.prune(0)
        assert replica.index_size == 3
    assert checkpoint_bytes(restored_state) == checkpoint_bytes(state)


def test_pruning_does_not_change_the_checkpoint() -> None:
    state, pruned = busy_state(), busy_state()
    assert pruned.prune(0) == 2
    assert checkpoint_bytes(pruned) == checkpoint_bytes(state)


def test_checkpoint_is_unaffected_by_later_state_changes() -> None:
    state = busy_state()
    data = checkpoint_bytes(state)
    restored_state = restore_checkpoint(decode_checkpoint(data))
    for replica in (state, restored_state):
        fold(replica, batch(A), CommitOffsets("g", [(A, Offset(5))]))
    fold_until(restored_state, 4 * PAGE_SLOTS)
    assert checkpoint_bytes(busy_state()) == data


@pytest.mark.parametrize("count", [0, 1, 15, 16, 65_535, 65_536])
def test_incremental_checkpoint_captures_the_state_at_its_start(count: int) -> None:
    state = state_with_topics("a")
    for number in range(count):
        state.group_table.save(SaveGroup(f"g{number}", 1, b""))
    fold_until(state, PAGE_SLOTS)
    expected = checkpoint_bytes(state)
    checkpoint = checkpoint_of(state)
    next(checkpoint.steps, None)
    last = f"g{count - 1}"
    fold(state, CommitOffsets(last, [(A, Offset(0))]), CommitOffsets("new", [(A, Offset(0))]))
    assert bytes(checkpoint) == expected
    assert group_count(expected) == count


ROWS = 20_000
WIDE = [(TopicPartition("wide", n), Offset(n)) for n in range(10_000)]

LARGE_TABLES = {
    "transactional ids": lambda: [RegisterProducer(f"t{n}", 1000) for n in range(ROWS)],
    "groups": lambda: [SaveGroup(f"g{n}", 1, b"members") for n in range(ROWS)],
    "large groups": lambda: [SaveGroup(f"g{n}", 1, bytes(10_000)) for n in range(100)],
    "offsets of one group": lambda: [
        create("wide", len(WIDE)),
        CommitOffsets("g", WIDE, details=[(0, "metadata" * 5)] * len(WIDE)),
    ],
    "shared documents": lambda: [SaveDocuments({f"user/{n}": b"x"}) for n in range(ROWS)],
    "topics": lambda: [create(f"t{n}") for n in range(ROWS)],
}


@pytest.mark.parametrize("table", LARGE_TABLES)
def test_checkpoint_of_a_large_table_is_written_in_small_steps(table: str) -> None:
    state = State(PageFormat(1, 1, 1, has_segments=False))
    state.apply(state.next_slot, Entry("n0/1", 0, [], NEWEST_LEVEL))
    fold(state, *LARGE_TABLES[table]())
    expected = checkpoint_bytes(state)
    checkpoint = checkpoint_of(state)
    fold(state, RegisterProducer("t1", 5), DeleteGroup("g1"), SaveDocuments({"user/1": None}))
    fold(state, CommitOffsets("g", [(TopicPartition("wide", 0), Offset(9))]), create("later"))
    assert sum(1 for _ in checkpoint.steps) >= len(expected) // STEP_BYTES > 3
    assert bytes(checkpoint) == expected


def test_checkpoint_encodes_unwritten_pages_in_steps() -> None:
    state = state_with_topics("a", "b")
    for page in (1, 2):
        fold(state, *[batch(A)] * 3 * ENTRIES_PER_STEP, batch(B))
        fold_until(state, page * PAGE_SLOTS)
    expected = checkpoint_bytes(state)
    checkpoint = checkpoint_of(state)
    fold(state, MarkPagesDurable(1), batch(A))
    state.prune(0)
    assert sum(1 for _ in checkpoint.steps) >= 6 > len(expected) // STEP_BYTES + 2
    assert bytes(checkpoint) == expected
    assert len(decode_checkpoint(expected).unwritten) == 2


def group_count(data: bytes) -> int:
    return len(decode_checkpoint(data).groups)


def test_checkpoint_of_an_empty_journal_restores() -> None:
    assert checkpoint_bytes(round_trip(State())) == checkpoint_bytes(State())


def test_invalid_checkpoint_raises_corrupt() -> None:
    with pytest.raises(Corrupt):
        decode_checkpoint(b"P" + checkpoint_bytes(State())[1:])


@pytest.mark.parametrize("count", [15, 16, 65_535, 65_536])
def test_array_header_matches_messagepack_at_its_size_boundaries(count: int) -> None:
    assert array_header(count) + bytes(count) == msgspec.msgpack.encode([0] * count)
