"""The fold: submissions, appends, commits, pages and invalid entries (invariants F1 to F4)."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.core.test_entry import any_int, any_name
from tests.support.core.builders import (
    EMPTY,
    A,
    B,
    apply,
    batch,
    create,
    fold,
    fold_until,
    read_index,
    section_of,
    state_with_topics,
    submission,
    topic_id_of,
)
from tests.support.sweeps import sample
from tidings.core.checkpoint import (
    decode_checkpoint,
    encode_checkpoint,
    restore_checkpoint,
    take_checkpoint,
)
from tidings.core.entry import (
    Append,
    CommitOffsets,
    CreatePartitions,
    CreateTopic,
    DeleteRecords,
    DeleteTopic,
    Entry,
    InBlob,
    Inline,
    MarkPagesDurable,
    Operation,
    ProducerStamp,
    SaveGroup,
    decode_entry,
    encode_entry,
)
from tidings.core.fold.pruning import FREED_AT_ONCE
from tidings.core.idle_producers import PRODUCER_IDLE_MS_MAX
from tidings.core.limits import SUBMISSION_SLOTS_MAX
from tidings.core.pages import PAGE_SLOTS, IndexEntry, InEntry, Page, decode_page, encode_page
from tidings.core.results import Done, Placed, Reason, Refused
from tidings.core.state import State
from tidings.types import Offset, Slot, TopicPartition

UNKNOWN = Refused(Reason.UNKNOWN_TOPIC_OR_PARTITION)
INVALID = Refused(Reason.INVALID)


def commit(*offsets: tuple[TopicPartition, int], back: bool = False) -> CommitOffsets:
    return CommitOffsets("g", [(name, Offset(offset)) for name, offset in offsets], back)


# Entries and submissions ------------------------------------------------------------------------


def test_f1_applying_the_wrong_slot_fails_an_assertion() -> None:
    state = State()
    state.apply(Slot(0), EMPTY)
    for slot in (0, 2):
        with pytest.raises(AssertionError, match="F1"):
            state.apply(Slot(slot), EMPTY)


def test_results_follow_submission_and_operation_order() -> None:
    state = State()
    one = submission(create("a", 1), batch(count=2), origin="n0/1")
    other = submission(batch(B), batch(), origin="n1/1")
    assert state.apply(Slot(0), Entry("n0/1", 0, [one, other])) == [
        (one, [Done(), Placed(Offset(0))]),
        (other, [UNKNOWN, Placed(Offset(2))]),
    ]


@pytest.mark.guarantee(name="node-applied-once")
def test_f2_repeated_submission_is_dropped() -> None:
    state = state_with_topics("a")
    repeated = submission(batch())
    assert apply(state, repeated, repeated) == [[Placed(Offset(0))], None]
    assert apply(state, repeated) == [None]
    assert state.end_offset(A) == 1


def test_f2_submission_with_an_older_number_is_dropped() -> None:
    state = state_with_topics("a")
    assert apply(state, submission(batch(), number=3)) == [[Placed(Offset(0))]]
    assert apply(state, submission(batch(), number=2)) == [None]
    assert apply(state, submission(batch(), number=4)) == [[Placed(Offset(1))]]


def test_f2_submission_numbers_are_per_origin() -> None:
    state = state_with_topics("a")
    apply(state, submission(batch(), number=3))
    other = submission(batch(), origin="n0/2", number=1)
    assert apply(state, other) == [[Placed(Offset(1))]]


def test_f2_submission_is_applied_up_to_its_last_slot() -> None:
    state = state_with_topics("a")
    fold_until(state, 10)
    assert apply(state, submission(batch(), number=1, last_slot=10)) == [[Placed(Offset(0))]]
    assert apply(state, submission(batch(), number=2, last_slot=10)) == [None]
    assert not state.is_settled("n0/1", 2)


def test_f2_submission_with_a_distant_last_slot_is_dropped() -> None:
    state = state_with_topics("a")
    last_slot = SUBMISSION_SLOTS_MAX + 2
    assert apply(state, submission(batch(), last_slot=last_slot)) == [None]
    assert apply(state, submission(batch(), last_slot=last_slot)) == [[Placed(Offset(0))]]


def test_f2_repeat_is_dropped_after_its_origin_expired() -> None:
    state = state_with_topics("a")
    early = submission(batch(), last_slot=5)
    apply(state, early)
    fold_until(state, PAGE_SLOTS)
    assert "n0/1" not in state.origins
    assert apply(state, early) == [None]


@pytest.mark.guarantee(name="node-applied-once")
def test_f2_repeat_is_dropped_even_if_last_slots_decrease() -> None:
    state = state_with_topics("a")
    first = submission(batch(), number=1, last_slot=PAGE_SLOTS + 9)
    apply(state, first)
    apply(state, submission(batch(), number=2, last_slot=5))
    fold_until(state, PAGE_SLOTS)
    assert apply(state, first) == [None]


def test_applying_a_submission_settles_all_lower_numbers() -> None:
    state = State()
    assert not state.is_settled("n0/1", 1)
    apply(state, submission(number=2))
    assert state.is_settled("n0/1", 1)
    assert state.is_settled("n0/1", 2)
    assert not state.is_settled("n0/1", 3)


def test_only_recent_origins_stay_in_memory() -> None:
    state = State()
    for number in range(4 * PAGE_SLOTS):
        slot = state.next_slot
        apply(state, submission(origin=f"n{number}", last_slot=slot + 2**60))
        apply(state, submission(origin=f"n{number}", last_slot=slot + 10))
    assert state.next_slot % PAGE_SLOTS == 0
    assert len(state.origins) == 5


# Topics and appends -----------------------------------------------------------------------------


def test_create_numbers_partitions_from_zero() -> None:
    state = State()
    assert fold(state, create("a", 2)) == [Done()]
    exists = [state.has_partition(TopicPartition("a", number)) for number in (-1, 0, 1, 2)]
    assert exists == [False, True, True, False]
    assert not state.has_partition(B)


def test_creating_an_existing_topic_changes_nothing() -> None:
    state = State()
    assert fold(state, create("a", 2), create("a", 3)) == [Done(), Done(changed=False)]
    assert state.topics["a"].partition_count == 2


@pytest.mark.guarantee(name="node-dense-offsets")
def test_append_assigns_consecutive_offsets_per_partition() -> None:
    state = state_with_topics("a", "b")
    results = fold(state, batch(A, 3), batch(B), batch(A))
    assert results == [Placed(Offset(0)), Placed(Offset(0)), Placed(Offset(3))]
    assert (state.end_offset(A), state.end_offset(B)) == (4, 1)


def test_empty_partition_has_end_offset_zero() -> None:
    assert state_with_topics("a").end_offset(A) == 0


@pytest.mark.parametrize("name", [B, TopicPartition("a", 1), TopicPartition("a", -1)])
def test_append_to_an_unknown_partition_is_refused(name: TopicPartition) -> None:
    state = state_with_topics("a")
    assert fold(state, batch(name)) == [UNKNOWN]
    assert state.partitions == {}


def test_f4_index_locates_each_batch_in_the_journal() -> None:
    state = state_with_topics("a")
    blob = InBlob("data/n0/1", 5, 6)
    apply(
        state,
        submission(batch(B), batch(A, 2, b"xyz"), origin="n1/1"),
        submission(batch(B), origin="n2/1"),
        submission(batch(A, 0), Append(A, 4, blob), batch(A), origin="n3/1"),
        ms=77,
    )
    assert read_index(state, {}, A) == [
        IndexEntry(Offset(0), Offset(1), 77, InEntry(Slot(1), 0, 1, 3), 77, 77, 3),
        IndexEntry(Offset(2), Offset(5), 77, blob, 77, 77, 9),
        IndexEntry(Offset(6), Offset(6), 77, InEntry(Slot(1), 2, 2, 1), 77, 77, 10),
    ]
    assert state.index_size == 3


def idempotent_append(sequence: int, epoch: int = 0, name: TopicPartition = A) -> Append:
    return Append(name, 2, Inline(b""), ProducerStamp(7, epoch, sequence))


def test_r1_duplicate_batch_gets_its_original_offset() -> None:
    state = state_with_topics("a", "b")
    fold(state, batch(), idempotent_append(0))
    assert fold(state, idempotent_append(0)) == [Placed(Offset(1), duplicate=True)]
    assert state.end_offset(A) == 3
    assert state.index_size == 2
    assert fold(state, idempotent_append(0, name=B)) == [Placed(Offset(0))]


def test_r2_r3_out_of_order_and_fenced_batches_are_rejected() -> None:
    state = state_with_topics("a")
    fold(state, idempotent_append(0, epoch=1))
    assert fold(state, idempotent_append(3, epoch=1)) == [Refused(Reason.OUT_OF_ORDER_SEQUENCE)]
    assert fold(state, idempotent_append(0, epoch=0)) == [Refused(Reason.FENCED)]
    assert state.end_offset(A) == 2


def test_idle_producer_expires_when_a_page_is_sealed() -> None:
    state = state_with_topics("a")
    fold(state, idempotent_append(0), ms=1000)
    fold_until(state, PAGE_SLOTS, ms=1000 + PRODUCER_IDLE_MS_MAX)
    assert fold(state, idempotent_append(0)) == [Placed(Offset(0), duplicate=True)]
    fold_until(state, 2 * PAGE_SLOTS - 1)
    fold(state, batch(), ms=1001 + PRODUCER_IDLE_MS_MAX)
    assert fold(state, idempotent_append(0)) == [Placed(Offset(3))]


# Committed offsets ------------------------------------------------------------------------------


def test_commit_sets_the_offsets_of_its_group() -> None:
    state = state_with_topics("a", "b")
    assert fold(state, commit((A, 3), (B, 0))) == [Done()]
    assert state.committed_offset("g", A) == 3
    assert state.committed_offset("g", B) == 0
    assert state.committed_offset("other", A) is None


@pytest.mark.guarantee(name="node-rising-commits")
def test_f3_backward_commit_is_ignored_by_default() -> None:
    state = state_with_topics("a", "b")
    fold(state, commit((A, 3)))
    assert fold(state, commit((A, 2))) == [Done(changed=False)]
    assert fold(state, commit((A, 3))) == [Done(changed=False)]
    assert fold(state, commit((A, 2), (B, 1))) == [Done()]
    assert state.committed_offset("g", A) == 3
    assert state.committed_offset("g", B) == 1


def test_f3_backward_commit_applies_with_may_move_back() -> None:
    state = state_with_topics("a")
    fold(state, commit((A, 3)))
    assert fold(state, commit((A, 1), back=True)) == [Done()]
    assert state.committed_offset("g", A) == 1
    assert fold(state, commit((A, 1), back=True)) == [Done(changed=False)]


def test_duplicate_partitions_in_a_commit_are_applied_in_order() -> None:
    state = state_with_topics("a")
    fold(state, commit((A, 5), (A, 3)))
    assert state.committed_offset("g", A) == 5
    fold(state, commit((A, 5), (A, 3), back=True))
    assert state.committed_offset("g", A) == 3


@pytest.mark.guarantee(name="node-atomic-commits")
@pytest.mark.parametrize("bad", [(B, 1), (TopicPartition("a", 1), 1)])
def test_commit_with_an_unknown_partition_commits_nothing(bad: tuple[TopicPartition, int]) -> None:
    state = state_with_topics("a")
    assert fold(state, commit((A, 3), bad)) == [UNKNOWN]
    assert state.groups == {}


def test_empty_commit_creates_no_group() -> None:
    state = State()
    assert fold(state, commit()) == [Done(changed=False)]
    assert state.groups == {}


# Pages and pruning ------------------------------------------------------------------------------


def test_page_is_sealed_at_its_last_slot_with_its_batches() -> None:
    state = state_with_topics("a", "b")
    fold(state, batch(B))
    fold(state, batch(A, 2))
    fold_until(state, PAGE_SLOTS - 1)
    assert state.unwritten == {}
    fold(state, batch(B))
    assert list(state.unwritten) == [0]
    page = state.unwritten[0]
    assert [part.partition for part in page.sections] == [B, A]
    assert section_of(page, A).entries == read_index(state, {}, A)
    assert section_of(page, B).entries == read_index(state, {}, B)


def test_page_without_records_has_no_sections() -> None:
    state = state_with_topics("a")
    fold(state, batch())
    fold_until(state, 2 * PAGE_SLOTS)
    assert state.unwritten[1] == Page(1, Slot(2 * PAGE_SLOTS), [], [])


@pytest.mark.parametrize(
    ("slot", "page"),
    [
        (0, 0),
        (1, 0),
        (PAGE_SLOTS - 1, 0),
        (PAGE_SLOTS, 1),
        (PAGE_SLOTS + 1, 1),
        (PAGE_SLOTS, 2**60),
    ],
)
def test_marking_an_unsealed_page_durable_is_refused(slot: int, page: int) -> None:
    state = State()
    fold_until(state, slot)
    assert fold(state, MarkPagesDurable(page)) == [INVALID]
    fold_until(state, 3 * PAGE_SLOTS)
    assert list(state.unwritten) == [0, 1, 2]


def test_marking_a_page_durable_includes_earlier_pages() -> None:
    state = State()
    fold_until(state, 3 * PAGE_SLOTS)
    assert fold(state, MarkPagesDurable(1)) == [Done()]
    assert list(state.unwritten) == [2]
    assert state.durable_pages == 2
    results = fold(state, MarkPagesDurable(0), MarkPagesDurable(1), MarkPagesDurable(2))
    assert results == [Done(changed=False), Done(changed=False), Done()]


def state_with_sealed_batches() -> tuple[State, dict[int, Page]]:
    """Return a state with ten sealed batches each in `a` and `b`, and an unsealed one in `a`."""
    state = state_with_topics("a", "b")
    for _ in range(10):
        fold(state, batch(A), batch(B))
    fold_until(state, PAGE_SLOTS)
    pages = dict(state.unwritten)
    fold(state, batch(A))
    return state, pages


def test_p3_prune_drops_nothing_before_pages_are_durable() -> None:
    state, _ = state_with_sealed_batches()
    fold(state, commit((A, 5)))
    assert state.prune(0) == 0
    assert state.index_size == 21


@pytest.mark.guarantee(name="node-commits-delete-nothing")
def test_prune_drops_entries_below_the_lowest_committed_offset() -> None:
    state, pages = state_with_sealed_batches()
    full_index = read_index(state, {}, A)
    other = CommitOffsets("other", [(A, Offset(3))])
    fold(state, commit((A, 5)), other, MarkPagesDurable(0))
    assert state.prune(100) == 3
    assert state.prune(100) == 0
    assert state.index_size == 18
    assert state.partitions[A].start_offset == 3
    assert state.partitions[B].start_offset == 0
    assert read_index(state, pages, A) == full_index


def test_prune_handles_a_committed_offset_beyond_the_end() -> None:
    state, pages = state_with_sealed_batches()
    full_index = read_index(state, {}, A)
    fold(state, commit((A, 1000)), MarkPagesDurable(0))
    assert state.prune(100) == 10
    assert state.partitions[A].start_offset == 10
    assert read_index(state, pages, A) == full_index


@pytest.mark.parametrize("is_committed", [False, True])
def test_pruning_step_frees_a_bounded_number_of_entries(is_committed: bool) -> None:
    state = state_with_topics("a", "b")
    fold(state, *[batch(A)] * (2 * FREED_AT_ONCE + 1), *[batch(B)] * FREED_AT_ONCE)
    fold_until(state, PAGE_SLOTS)
    fold(state, MarkPagesDurable(0))
    size = state.index_size
    if is_committed:
        fold(state, commit((A, size), (B, size)))
    sizes = [state.index_size for _ in state.pruning(size if is_committed else 0)]
    assert sizes == [size - FREED_AT_ONCE, size - 2 * FREED_AT_ONCE, 1]
    assert (state.index_size, state.prunable) == (0, {})


def test_prune_over_the_size_limit_drops_any_durable_entries() -> None:
    state, pages = state_with_sealed_batches()
    before = {name: read_index(state, {}, name) for name in (A, B)}
    fold(state, MarkPagesDurable(0))
    assert state.prune(15) == 10
    assert state.prune(0) == 10
    assert state.prune(0) == 0
    assert state.index_size == 1
    assert {name: read_index(state, pages, name) for name in (A, B)} == before


# Invalid entries --------------------------------------------------------------------------------

extreme_ints = st.sampled_from(
    [-(2**63), -(2**31), -1, 0, 1, 2, 255, 256, 300, 2**31 - 1, 2**31, 2**63 - 1, 2**63, 2**64 - 1]
)
extreme_partitions = st.sampled_from([A, B]) | any_name
extreme_operations: st.SearchStrategy[Operation] = st.one_of(
    st.builds(
        Append,
        extreme_partitions,
        extreme_ints,
        st.just(Inline(b"")) | st.builds(InBlob, st.just(""), extreme_ints, extreme_ints),
        st.none() | st.builds(ProducerStamp, st.just(7) | extreme_ints, extreme_ints, extreme_ints),
    ),
    st.builds(
        CreateTopic,
        st.sampled_from(["", "a", "c"]),
        extreme_ints,
        st.sampled_from([b"", topic_id_of("a"), topic_id_of("c")]),
    ),
    st.builds(DeleteTopic, st.sampled_from(["", "a"])),
    st.builds(CreatePartitions, st.sampled_from(["", "a"]), extreme_ints),
    st.builds(
        DeleteRecords,
        extreme_partitions,
        extreme_ints.map(Offset),
        extreme_ints,
        st.just(topic_id_of("a")),
    ),
    st.builds(SaveGroup, st.just("g"), extreme_ints, st.just(b"x")),
    st.builds(
        CommitOffsets,
        st.sampled_from(["", "g"]),
        st.lists(st.tuples(extreme_partitions, extreme_ints.map(Offset)), max_size=3),
        st.booleans(),
    ),
    st.builds(MarkPagesDurable, extreme_ints),
)
extreme_entries = st.builds(
    Entry,
    st.just("n0/1"),
    any_int,
    st.lists(
        st.builds(
            submission,
            extreme_operations,
            extreme_operations,
            origin=st.sampled_from(["", "n0/1"]),
            number=extreme_ints,
            last_slot=extreme_ints,
        ),
        max_size=3,
    ),
)


@settings(max_examples=sample(75, sweep=300))
@given(
    st.sampled_from([2, PAGE_SLOTS - 1, PAGE_SLOTS, PAGE_SLOTS + 1, 2 * PAGE_SLOTS]),
    st.lists(extreme_entries, min_size=1, max_size=4),
)
def test_any_decodable_entry_can_be_folded_and_checkpointed(
    slot: int, entries: list[Entry]
) -> None:
    state = state_with_topics("a", "b")
    fold(state, batch(), idempotent_append(0))
    fold_until(state, slot)
    for entry in entries:
        state.apply(state.next_slot, decode_entry(encode_entry(entry)))
    fold_until(state, 3 * PAGE_SLOTS)
    assert state.unwritten
    for page in state.unwritten.values():
        assert decode_page(encode_page(page)) == page
    data = encode_checkpoint(take_checkpoint(state))
    restored = restore_checkpoint(decode_checkpoint(data))
    assert encode_checkpoint(take_checkpoint(restored)) == data


@pytest.mark.parametrize(
    "operation",
    [
        batch(count=0),
        Append(A, 1, InBlob("", -1, 5)),
        create("c", 0),
        commit((A, -1)),
        MarkPagesDurable(-1),
        MarkPagesDurable(0),
    ],
    ids=repr,
)
def test_invalid_operation_is_refused(operation: Operation) -> None:
    state = state_with_topics("a")
    assert fold(state, operation) == [INVALID]


def test_append_beyond_the_largest_offset_is_refused() -> None:
    state = state_with_topics("a")
    fold(state, batch(count=5))
    # Reaching this offset through appends would take four billion maximal batches.
    state.partitions[A].end_offset = Offset(2**63 - 3)
    state.partitions[A].entries.clear()
    assert fold(state, batch(count=3)) == [INVALID]
    assert fold(state, batch(count=2)) == [Placed(Offset(2**63 - 3))]
    assert fold(state, batch(count=1)) == [INVALID]


def test_f2_dropped_submission_does_not_affect_later_ones_in_the_entry() -> None:
    state = state_with_topics("a")
    first, second = submission(batch()), submission(batch(), number=2)
    assert apply(state, first, first, second) == [[Placed(Offset(0))], None, [Placed(Offset(1))]]


def test_f2_repeat_is_dropped_in_the_first_slot_of_the_next_page() -> None:
    state = state_with_topics("a")
    repeated = submission(batch(), last_slot=PAGE_SLOTS)
    assert apply(state, repeated) == [[Placed(Offset(0))]]
    fold_until(state, PAGE_SLOTS)
    assert apply(state, repeated) == [None]


def test_prune_skips_a_deleted_topic() -> None:
    state, _ = state_with_sealed_batches()
    fold(state, MarkPagesDurable(0), DeleteTopic("a"))
    assert state.prune(0) == 10
    assert state.prunable == {}


def test_forget_places_drops_the_durable_entries_of_one_partition() -> None:
    state, _ = state_with_sealed_batches()
    fold(state, MarkPagesDurable(0))
    state.forget_places(A)
    assert (state.partitions[A].start_offset, state.partitions[B].start_offset) == (10, 0)
