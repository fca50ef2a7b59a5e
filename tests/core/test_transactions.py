"""Transactions in the fold: atomic commit and abort, fencing, and transactional offsets."""

from typing import Any

import pytest
from msgspec.structs import replace

from tests.support.core.builders import A, B, create, fold, submission
from tidings.core.checkpoint import checkpoint_of, decode_checkpoint, restore_checkpoint
from tidings.core.entry import (
    AddToTransaction,
    Append,
    CommitOffsets,
    DeleteOffsets,
    DeleteRecords,
    DeleteTopic,
    EndTransaction,
    Entry,
    ExpireProducers,
    ForgetTransactionalIds,
    Inline,
    InTransaction,
    ProducerStamp,
    RegisterProducer,
    SaveGroup,
)
from tidings.core.idle_producers import PRODUCER_IDLE_MS_MAX
from tidings.core.isolation import AbortedTransaction
from tidings.core.levels import NEWEST_LEVEL, STREAMS_LEVEL, STRICT_LEVEL, TRANSACTIONS_LEVEL
from tidings.core.pages import PageFormat
from tidings.core.results import Done, Placed, ProducerRegistered, Reason, Refused, TransactionEnded
from tidings.core.state import State
from tidings.core.transactions import EPOCH_MAX, Status
from tidings.types import Offset, TopicPartition

MARKER = Inline(b"marker")
REGISTER = RegisterProducer("t", 60_000)


def new_state(page_format: PageFormat | None = None) -> State:
    state = State(page_format) if page_format else State()
    state.apply(state.next_slot, Entry("n0/1", 0, [], NEWEST_LEVEL))
    fold(state, create("a"), create("b"))
    assert fold(state, REGISTER) == [ProducerRegistered(0, 0)]
    return state


def transactional_append(
    name: TopicPartition = A,
    sequence: int = 0,
    *,
    epoch: int = 0,
    joins: bool = True,
    **changes: Any,
) -> Append:
    claim = InTransaction("t", 0, epoch, joins)
    return Append(
        name,
        1,
        Inline(b"x"),
        ProducerStamp(0, epoch, sequence),
        transaction=changes.get("transaction", claim),
    )


def transactional_commit(
    offset: int, *, epoch: int = 0, group: str = "g", joins: bool = True
) -> CommitOffsets:
    return CommitOffsets(
        group, [(A, Offset(offset))], transaction=InTransaction("t", 0, epoch, joins)
    )


def end_transaction(
    *, commit: bool = True, epoch: int = 0, bumps_epoch: bool = True, number: int = -1
) -> EndTransaction:
    return EndTransaction("t", 0, epoch, commit, MARKER, bumps_epoch, number)


def test_t3_open_transaction_holds_back_the_last_stable_offset() -> None:
    state = new_state()
    fold(state, Append(A, 1, Inline(b"x")))
    assert fold(state, transactional_append(), transactional_append(B)) == [
        Placed(Offset(1)),
        Placed(Offset(0)),
    ]
    fold(state, Append(A, 3, Inline(b"xyz")))
    assert (state.stable_offset(A), state.end_offset(A)) == (1, 5)
    assert fold(state, end_transaction()) == [TransactionEnded(0, 1, (A, B))]
    assert (state.stable_offset(A), state.end_offset(A)) == (6, 6)
    assert (state.stable_offset(B), state.end_offset(B)) == (2, 2)


def test_aborted_transaction_is_reported_only_for_overlapping_ranges() -> None:
    state = new_state()
    fold(state, transactional_append(), transactional_append(sequence=1), transactional_append(B))
    fold(state, end_transaction(commit=False))
    fold(state, transactional_append(epoch=1), end_transaction(epoch=1))
    isolation = state.partitions[A].isolation
    aborted = AbortedTransaction(0, Offset(0), Offset(2))
    assert isolation.aborted_between(Offset(0), Offset(1)) == [aborted]
    assert isolation.aborted_between(Offset(2), Offset(9)) == [aborted]
    assert isolation.aborted_between(Offset(3), Offset(9)) == []


def test_abort_without_records_writes_only_a_marker() -> None:
    state = new_state()
    assert fold(state, AddToTransaction(InTransaction("t", 0, 0, True), [A])) == [Done()]
    assert state.stable_offset(A) == 0
    assert fold(state, end_transaction(commit=False)) == [TransactionEnded(0, 1, (A,))]
    assert state.end_offset(A) == 1
    assert state.partitions[A].isolation.aborted == []


def test_append_before_add_partitions_is_refused() -> None:
    state = new_state()
    refused = Refused(Reason.NO_TRANSACTION)
    assert fold(state, transactional_append(joins=False)) == [refused]
    fold(state, AddToTransaction(InTransaction("t", 0, 0, True), [A]))
    assert fold(state, transactional_append(joins=False), transactional_append(B, joins=False)) == [
        Placed(Offset(0)),
        refused,
    ]


def test_plain_append_is_refused_while_the_producer_has_an_open_transaction() -> None:
    state = new_state()
    fold(state, transactional_append())
    assert fold(state, transactional_append(sequence=1, transaction=None)) == [
        Refused(Reason.NO_TRANSACTION)
    ]


def test_transactional_offsets_take_effect_only_on_commit() -> None:
    state = new_state()
    fold(state, transactional_commit(5), transactional_append())
    assert state.committed_offset("g", A) is None
    fold(state, end_transaction())
    assert state.committed_offset("g", A) == 5
    fold(state, transactional_commit(9, epoch=1), end_transaction(commit=False, epoch=1))
    assert state.committed_offset("g", A) == 5


def test_later_plain_commit_overrides_a_transactional_commit() -> None:
    state = new_state()
    fold(state, transactional_commit(5))
    fold(state, CommitOffsets("g", [(A, Offset(7))]))
    fold(state, end_transaction())
    assert state.committed_offset("g", A) == 7


def test_later_offset_commit_wins_between_two_transactions() -> None:
    """This holds whichever transaction ends first, even within one millisecond."""
    for later_ends_first in (True, False):
        state = new_state()
        fold(state, RegisterProducer("u", 60_000))
        other_claim = InTransaction("u", 1, 0, joins=True)
        fold(
            state,
            transactional_commit(5),
            CommitOffsets("g", [(A, Offset(7))], transaction=other_claim),
        )
        ends = [end_transaction(), EndTransaction("u", 1, 0, True, MARKER, True)]
        fold(state, *(reversed(ends) if later_ends_first else ends))
        assert state.committed_offset("g", A) == 7


def test_transactional_offsets_before_add_offsets_are_refused() -> None:
    """A delayed commit must not become part of the producer's next transaction."""
    state = new_state()
    refused = [Refused(Reason.NO_TRANSACTION)]
    claim = InTransaction("t", 0, 0, joins=True)
    assert fold(state, transactional_commit(4, joins=False)) == refused
    fold(state, AddToTransaction(claim, [], ["g"]))
    assert fold(state, transactional_commit(5, joins=False)) == [Done()]
    fold(state, end_transaction(bumps_epoch=False))
    assert fold(state, transactional_commit(4, joins=False)) == refused
    fold(state, AddToTransaction(claim, [A], ["other"]))
    assert fold(state, transactional_commit(4, joins=False)) == refused
    fold(state, end_transaction(bumps_epoch=False))
    assert state.committed_offset("g", A) == 5


def test_transaction_spanning_a_level_upgrade_may_commit_for_any_group() -> None:
    """The older level did not record which groups were added to the transaction."""
    state = State()
    state.apply(state.next_slot, Entry("n0/1", 0, [], STRICT_LEVEL - 1))
    fold(state, create("a"), REGISTER)
    fold(state, AddToTransaction(InTransaction("t", 0, 0, joins=True), []))
    state.apply(state.next_slot, Entry("n0/1", 0, [], STRICT_LEVEL))
    assert fold(state, transactional_commit(5, joins=False)) == [Done()]
    fold(state, end_transaction(bumps_epoch=False))
    assert state.committed_offset("g", A) == 5
    assert fold(state, transactional_commit(4, joins=False)) == [Refused(Reason.NO_TRANSACTION)]


def test_r4_implicitly_added_partition_requires_sequence_zero() -> None:
    state = new_state()
    fold(state, Append(A, 1, Inline(b"x")))
    assert fold(state, transactional_append(sequence=1)) == [Refused(Reason.OUT_OF_ORDER_SEQUENCE)]
    assert fold(state, transactional_append(), transactional_append(sequence=1)) == [
        Placed(Offset(1)),
        Placed(Offset(2)),
    ]
    # Older clients keep their sequence across transactions, so any sequence is accepted.
    fold(state, AddToTransaction(InTransaction("t", 0, 0, joins=True), [B]))
    fold(state, Append(B, 1, Inline(b"x")))
    assert fold(state, transactional_append(B, sequence=9, joins=False)) == [Placed(Offset(1))]


def test_abort_removes_a_group_that_has_only_pending_offsets() -> None:
    state = new_state()
    fold(state, transactional_commit(5))
    assert "g" in state.groups
    fold(state, end_transaction(commit=False))
    assert "g" not in state.groups


def test_t5_fenced_producers_change_nothing() -> None:
    state = new_state()
    assert fold(state, REGISTER) == [ProducerRegistered(0, 1)]
    fenced = Refused(Reason.PRODUCER_FENCED)
    assert fold(state, transactional_append(), transactional_commit(5), end_transaction()) == [
        fenced,
        fenced,
        fenced,
    ]
    assert fold(state, RegisterProducer("t", 1, 0, 0)) == [fenced]
    assert fold(state, transactional_append(epoch=1)) == [Placed(Offset(0))]


def test_producer_registration_retry_is_idempotent() -> None:
    state = new_state()
    retry = RegisterProducer("t", 60_000, 0, 0)
    assert fold(state, retry, retry) == [ProducerRegistered(0, 1), ProducerRegistered(0, 1)]


def test_registration_is_refused_while_a_transaction_is_open() -> None:
    state = new_state()
    fold(state, transactional_append())
    assert fold(state, REGISTER) == [Refused(Reason.TRANSACTION_OPEN)]
    abort = end_transaction(commit=False, number=1)
    assert fold(state, abort, REGISTER)[1] == ProducerRegistered(0, 2)


def test_t5_epoch_exhaustion_gives_a_new_producer_id() -> None:
    state = new_state()
    by_id = state.transactions.by_id
    by_id["t"] = replace(by_id["t"], epoch=EPOCH_MAX)
    assert fold(state, transactional_append(epoch=EPOCH_MAX), end_transaction(epoch=EPOCH_MAX))[
        1
    ] == TransactionEnded(1, 0, (A,))
    assert fold(state, end_transaction(epoch=EPOCH_MAX)) == [TransactionEnded(1, 0)]
    assert state.partitions[A].producers.known[0].epoch == EPOCH_MAX + 1


@pytest.mark.parametrize("bumps_epoch", [True, False])
def test_t6_end_transaction_retry_is_idempotent_but_cannot_change_the_outcome(
    bumps_epoch: bool,
) -> None:
    state = new_state()
    fold(state, transactional_append())
    (first,) = fold(state, end_transaction(bumps_epoch=bumps_epoch))
    (retry,) = fold(state, end_transaction(bumps_epoch=bumps_epoch))
    assert isinstance(first, TransactionEnded)
    assert retry == TransactionEnded(first.producer_id, first.epoch)
    assert fold(state, end_transaction(commit=False, bumps_epoch=bumps_epoch)) == [
        Refused(Reason.NO_TRANSACTION)
    ]
    assert state.end_offset(A) == 2


def test_aborted_transaction_cannot_be_committed() -> None:
    state = new_state()
    fold(state, transactional_append())
    fold(state, end_transaction(commit=False, number=1))
    assert fold(state, end_transaction()) == [Refused(Reason.NO_TRANSACTION)]
    assert fold(state, end_transaction(commit=False)) == [TransactionEnded(0, 1)]


def test_abort_of_an_empty_transaction_bumps_the_epoch() -> None:
    state = new_state()
    assert fold(state, end_transaction(), end_transaction(commit=False)) == [
        Refused(Reason.NO_TRANSACTION),
        TransactionEnded(0, 1),
    ]
    assert fold(state, end_transaction(commit=False, epoch=1, bumps_epoch=False)) == [
        TransactionEnded(0, 1)
    ]


def test_t7_stale_end_transaction_does_not_affect_the_open_one() -> None:
    state = new_state()
    fold(state, transactional_append(), end_transaction(bumps_epoch=False, number=1))
    fold(state, transactional_append(sequence=1))
    other_transaction = Refused(Reason.OTHER_TRANSACTION)
    assert fold(
        state, end_transaction(commit=False, number=1), end_transaction(number=1, bumps_epoch=False)
    ) == [other_transaction, other_transaction]
    assert state.transactions.by_id["t"].status is Status.OPEN


def test_t7_delayed_operations_do_not_affect_later_transactions() -> None:
    state = new_state()
    first, second = (InTransaction("t", 0, 0, joins=True, number=number) for number in (1, 2))
    fold(
        state,
        AddToTransaction(first, [A]),
        transactional_append(joins=False),
        end_transaction(bumps_epoch=False),
    )
    other_transaction = Refused(Reason.OTHER_TRANSACTION)
    late_offsets = replace(transactional_commit(3), transaction=replace(first, joins=False))
    assert fold(state, AddToTransaction(first, [A])) == [other_transaction]
    assert state.transactions.by_id["t"].status is Status.COMMITTED
    assert fold(state, late_offsets) == [Refused(Reason.NO_TRANSACTION)]
    fold(state, AddToTransaction(second, [A], ["g"]))
    assert fold(state, AddToTransaction(first, [B]), late_offsets) == [
        other_transaction,
        other_transaction,
    ]
    assert fold(state, end_transaction(bumps_epoch=False)) == [TransactionEnded(0, 0, (A,))]


def test_z3_transaction_numbers_are_ignored_below_level_7() -> None:
    state = State()
    state.apply(state.next_slot, Entry("n0/1", 0, [], STREAMS_LEVEL))
    claim = InTransaction("t", 0, 0, joins=True, number=9)
    assert fold(state, create("a"), REGISTER, AddToTransaction(claim, [A]))[2] == Done()


def test_t7_timeout_abort_without_an_open_transaction_does_nothing() -> None:
    state = new_state()
    fold(state, transactional_append(), end_transaction(bumps_epoch=False, number=1))
    assert fold(state, end_transaction(commit=False, number=1)) == [
        Refused(Reason.OTHER_TRANSACTION)
    ]
    assert fold(state, transactional_append(sequence=1)) == [Placed(Offset(2))]


def test_marker_resets_sequences_only_with_a_newer_epoch() -> None:
    state = new_state()
    fold(state, transactional_append(), end_transaction(bumps_epoch=False))
    assert fold(state, transactional_append(sequence=1)) == [Placed(Offset(2))]
    fold(state, end_transaction())
    assert fold(state, transactional_append(epoch=1, sequence=2)) == [
        Refused(Reason.OUT_OF_ORDER_SEQUENCE)
    ]
    assert fold(state, transactional_append(epoch=1)) == [Placed(Offset(4))]


def test_late_batch_after_the_abort_opens_no_transaction() -> None:
    state = new_state()
    fold(state, transactional_append())
    fold(state, end_transaction(commit=False, number=1))
    assert fold(state, transactional_append(sequence=1)) == [Refused(Reason.FENCED)]
    assert state.stable_offset(A) == state.end_offset(A)


def test_transaction_continues_in_a_recreated_topic() -> None:
    state = new_state()
    claim = InTransaction("t", 0, 0, joins=True)
    fold(
        state,
        AddToTransaction(claim, [A, B]),
        transactional_append(joins=False),
        transactional_commit(5),
    )
    fold(state, DeleteTopic("a"), create("a"))
    assert fold(state, transactional_append(sequence=1, joins=False)) == [Placed(Offset(0))]
    assert state.stable_offset(A) == 0
    assert fold(state, end_transaction(bumps_epoch=False)) == [TransactionEnded(0, 0, (A, B))]
    assert (state.stable_offset(A), state.committed_offset("g", A)) == (2, None)
    fold(state, AddToTransaction(claim, [A]))
    assert fold(state, transactional_append(sequence=2, joins=False)) == [Placed(Offset(2))]


def test_transaction_ends_after_its_topic_is_deleted() -> None:
    state = new_state()
    fold(state, transactional_append(), transactional_append(B), DeleteTopic("a"))
    assert fold(state, end_transaction()) == [TransactionEnded(0, 1, (B,))]
    assert A not in state.partitions


def test_deleted_topic_is_dropped_from_the_transaction_below_level_7() -> None:
    state = State()
    state.apply(state.next_slot, Entry("n0/1", 0, [], STREAMS_LEVEL))
    fold(state, create("a"), create("b"), REGISTER, transactional_append(), transactional_append(B))
    fold(state, DeleteTopic("a"), create("a"))
    assert fold(state, end_transaction()) == [TransactionEnded(0, 1, (B,))]
    assert state.end_offset(A) == 0


def test_t4_aborted_transaction_is_forgotten_with_its_last_record() -> None:
    state = new_state(PageFormat(1, 2**31, 2**31, has_segments=True))
    fold(
        state,
        transactional_append(),
        transactional_append(sequence=1),
        end_transaction(commit=False),
    )
    topic_id = state.topics["a"].topic_id
    for before, aborted_count in ((2, 1), (3, 0)):
        fold(state, DeleteRecords(A, Offset(before), 0, topic_id), Append(A, 1, Inline(b"x")))
        assert len(state.partitions[A].isolation.aborted) == aborted_count


def test_producer_with_an_open_transaction_does_not_expire() -> None:
    state = new_state(PageFormat(1, 2**31, 2**31, has_segments=True))
    fold(state, transactional_append())
    fold(state, ExpireProducers(1), ms=2 * PRODUCER_IDLE_MS_MAX)
    assert 0 in state.partitions[A].producers.known
    fold(state, end_transaction())
    fold(state, ExpireProducers(1), ms=4 * PRODUCER_IDLE_MS_MAX)
    assert 0 not in state.partitions[A].producers.known


def test_transactional_id_expires_only_if_idle_and_epoch_matches() -> None:
    state = new_state()
    fold(state, transactional_append())
    assert fold(state, ForgetTransactionalIds([("t", 0, 0)])) == [Done(changed=False)]
    fold(state, end_transaction())
    assert fold(state, ForgetTransactionalIds([("t", 0, 0)])) == [Done(changed=False)]
    assert fold(state, ForgetTransactionalIds([("t", 0, 1)])) == [Done()]
    assert fold(state, end_transaction(epoch=1)) == [Refused(Reason.UNKNOWN_PRODUCER)]
    assert fold(state, REGISTER) == [ProducerRegistered(1, 0)]


def test_open_transaction_survives_a_checkpoint() -> None:
    state = new_state(PageFormat(1, 2**31, 2**31, has_segments=True))
    fold(state, transactional_append(), transactional_commit(5), end_transaction(commit=False))
    fold(
        state,
        transactional_append(epoch=1),
        transactional_append(B, epoch=1),
        transactional_commit(6, epoch=1),
    )
    restored = restore_checkpoint(decode_checkpoint(checkpoint_of(state)))
    for replica in (state, restored):
        assert replica.stable_offset(A) == 2
        assert len(replica.partitions[A].isolation.aborted) == 1
        assert fold(replica, end_transaction(epoch=1)) == [TransactionEnded(0, 2, (A, B))]
        assert replica.committed_offset("g", A) == 6
    assert bytes(checkpoint_of(restored)) == bytes(checkpoint_of(state))


def test_z3_transactions_have_no_effect_below_their_level() -> None:
    state = State()
    state.apply(
        state.next_slot, Entry("n0/1", 0, [submission(create("a"))], TRANSACTIONS_LEVEL - 1)
    )
    invalid = Refused(Reason.INVALID)
    assert fold(state, REGISTER, transactional_commit(1), transactional_append()) == [invalid] * 3
    assert not state.transactions.by_id
    assert state.end_offset(A) == 0


def test_ended_transaction_is_not_listed_as_open():
    state = new_state()
    fold(state, transactional_append())
    assert [name for name, _ in state.transactions.open] == ["t"]
    fold(state, end_transaction())
    assert state.transactions.open == []


@pytest.mark.parametrize("deletion", [DeleteOffsets("g", [A, B]), DeleteTopic("a")])
def test_deleted_pending_offset_is_not_committed(deletion):
    state = new_state()
    fold(state, CommitOffsets("g", [(B, Offset(1))]), transactional_commit(5))
    assert A in state.groups["g"].pending[0]
    fold(state, deletion)
    assert isinstance(fold(state, end_transaction())[0], TransactionEnded)
    assert all(A not in group.committed for group in state.groups.values())


def test_commit_without_offsets_leaves_an_added_group_unchanged():
    state = new_state()
    fold(state, CommitOffsets("g", [(A, Offset(1))]))
    fold(state, AddToTransaction(InTransaction("t", 0, 0, True), [], ["g"]))
    assert fold(state, end_transaction()) == [TransactionEnded(0, 1, ())]
    assert state.groups["g"].committed[A].offset == 1


def test_t5_wrong_producer_id_cannot_use_a_transactional_id() -> None:
    state = new_state()
    unknown = Refused(Reason.UNKNOWN_PRODUCER)
    for claim in (InTransaction("t", 9, 0, joins=True), InTransaction("u", 0, 0, joins=True)):
        assert fold(state, AddToTransaction(claim, [A])) == [unknown]
    assert fold(state, replace(end_transaction(), producer_id=9)) == [unknown]
    assert state.transactions.open == []


def test_t5_previous_epoch_cannot_end_the_next_transaction() -> None:
    state = new_state()
    fold(state, transactional_append(), end_transaction(), transactional_append(epoch=1))
    assert fold(state, end_transaction()) == [Refused(Reason.PRODUCER_FENCED)]


def test_refused_operation_opens_no_transaction() -> None:
    state = new_state()
    missing = AddToTransaction(InTransaction("t", 0, 0, joins=True), [TopicPartition("a", 1)])
    assert fold(state, missing, transactional_append(joins=False)) == [
        Refused(Reason.UNKNOWN_TOPIC_OR_PARTITION),
        Refused(Reason.NO_TRANSACTION),
    ]
    assert state.transactions.open == []


def test_transactional_commit_with_a_stale_group_version_is_fenced() -> None:
    state = new_state()
    fold(state, SaveGroup("g", 1, b""))
    assert fold(state, replace(transactional_commit(5), version=0)) == [Refused(Reason.FENCED)]
    assert state.groups["g"].pending == {}


def test_restored_state_lists_only_open_transactions() -> None:
    state = new_state(PageFormat(1, 2**31, 2**31, has_segments=True))
    fold(state, transactional_append(), RegisterProducer("idle", 60_000))
    restored = restore_checkpoint(decode_checkpoint(checkpoint_of(state)))
    assert [name for name, _ in restored.transactions.open] == ["t"]


def test_only_a_timeout_abort_marks_the_transaction_as_overdue() -> None:
    state = new_state()
    timeout = replace(end_transaction(commit=False, epoch=1), is_overdue=True)
    steps = [transactional_append(), end_transaction(), transactional_append(epoch=1), timeout]
    for operation in [*steps, REGISTER]:
        fold(state, operation)
        assert state.transactions.by_id["t"].was_overdue == (operation is timeout)


def test_pending_offsets_are_copied_on_write_after_a_checkpoint() -> None:
    state = new_state(PageFormat(1, 2**31, 2**31, has_segments=True))
    fold(state, transactional_commit(5))
    checkpoint = checkpoint_of(state)
    fold(state, end_transaction())
    assert decode_checkpoint(checkpoint).groups["g"].pending[0][A].offset == 5
