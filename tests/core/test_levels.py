"""Format levels: every node folds an entry by the same rules, or refuses it."""

import pytest

from tests.core.test_entry import EVERY_OPERATION
from tests.support.core.builders import A, apply, batch, create, fold, state_of_level, submission
from tidings.core.checkpoint import (
    checkpoint_of,
    decode_checkpoint,
    encode_checkpoint,
    restore_checkpoint,
    take_checkpoint,
)
from tidings.core.entry import (
    AddToTransaction,
    Append,
    CommitOffsets,
    CompactRecords,
    DeleteGroup,
    DeleteTopic,
    EndTransaction,
    Entry,
    ExpireProducers,
    ForgetTransactionalIds,
    Inline,
    InTransaction,
    Operation,
    ProducerStamp,
    RegisterProducer,
    SaveDocuments,
    SaveGroup,
    decode_entry,
    encode_entry,
)
from tidings.core.levels import (
    EXACT_LEVEL,
    FENCED_LEVEL,
    FIRST_LEVEL,
    NEWEST_LEVEL,
    QUEUES_LEVEL,
    SHARED_LEVEL,
    STRICT_LEVEL,
    TRANSACTIONS_LEVEL,
)
from tidings.core.needed_levels import needed_level
from tidings.core.pages import PageFormat
from tidings.core.results import Done, Reason, Refused, Result
from tidings.core.state import State
from tidings.errors import Corrupt
from tidings.types import Offset

NEWEST_LEVEL_ENTRY = Entry("n0/1", 0, [submission()], NEWEST_LEVEL)


@pytest.mark.parametrize("operation", EVERY_OPERATION, ids=lambda target: type(target).__name__)
def test_needed_level_of_each_operation(operation: Operation) -> None:
    match operation:
        case ExpireProducers():
            expected = 9
        case AddToTransaction(groups=[_, *_]):
            expected = 5
        case SaveDocuments() | CompactRecords():
            expected = 4
        case Append(expected_offset=offset) if offset >= 0:
            expected = 4
        case RegisterProducer() | AddToTransaction() | EndTransaction() | ForgetTransactionalIds():
            expected = 3
        case Append(transaction=InTransaction()) | CommitOffsets(transaction=InTransaction()):
            expected = 3
        case _:
            expected = 1
    assert needed_level(operation) == expected


def test_transaction_number_needs_level_7() -> None:
    claim = InTransaction("t", 0, 0, joins=True, number=1)
    assert needed_level(AddToTransaction(claim, [])) == EXACT_LEVEL


def test_z1_level_never_decreases() -> None:
    state = State()
    apply(state)
    assert state.level == FIRST_LEVEL
    state.apply(state.next_slot, NEWEST_LEVEL_ENTRY)
    apply(state)
    assert state.level == NEWEST_LEVEL


def test_level_survives_a_checkpoint() -> None:
    state = State(PageFormat(1, 1, 1, has_segments=False))
    state.apply(state.next_slot, NEWEST_LEVEL_ENTRY)
    data = encode_checkpoint(take_checkpoint(state))
    assert restore_checkpoint(decode_checkpoint(data)).level == NEWEST_LEVEL
    assert data[1] == NEWEST_LEVEL
    assert bytes(checkpoint_of(state)) == data


def test_entry_level_is_stored_in_the_version_byte() -> None:
    assert encode_entry(Entry("n0/1", 0, []))[:2] == b"E\x01"
    data = encode_entry(NEWEST_LEVEL_ENTRY)
    assert data[:2] == b"E" + NEWEST_LEVEL.to_bytes()
    assert decode_entry(data) == NEWEST_LEVEL_ENTRY
    too_new = b"E" + (NEWEST_LEVEL + 1).to_bytes() + data[2:]
    with pytest.raises(Corrupt, match=f"reads {NEWEST_LEVEL}: run the version that wrote it"):
        decode_entry(too_new)


def test_negative_committed_offset_is_accepted_from_level_7() -> None:
    """Clients such as KafkaJS use negative offsets as markers, not as read positions."""
    older_level, state = State(), state_of_level(EXACT_LEVEL)
    commit = CommitOffsets("g", [(A, Offset(-2))], may_move_back=True, version=0)
    assert needed_level(commit) == EXACT_LEVEL
    for target in (older_level, state):
        fold(target, create("a"))
    assert fold(older_level, commit) == [Refused(Reason.INVALID)]
    assert fold(state, commit) == [Done()]
    assert state.groups["g"].committed[A].offset == -2
    assert state.committed_offset("g", A) is None


REGISTER = RegisterProducer("t", 1000)


def last_result(level: int, operations: list[Operation]) -> Result:
    state = state_of_level(level)
    fold(state, create("a"))
    return fold(state, *operations)[-1]


def transactional_append(sequence: int = 0, number: int = -1) -> Append:
    claim = InTransaction("t", 0, 0, joins=True, number=number)
    return Append(A, 1, Inline(b"x"), ProducerStamp(0, 0, sequence), transaction=claim)


RULES_BY_LEVEL = {
    "topic ids": (FENCED_LEVEL, [DeleteTopic("a", bytes(16))]),
    "group versions": (
        FENCED_LEVEL,
        [SaveGroup("g", 1, b""), DeleteGroup("g"), SaveGroup("g", 1, b"")],
    ),
    "transactional appends": (TRANSACTIONS_LEVEL, [REGISTER, transactional_append()]),
    "transactional commits": (
        TRANSACTIONS_LEVEL,
        [REGISTER, CommitOffsets("g", [], transaction=InTransaction("t", 0, 0, joins=True))],
    ),
    "shared documents": (SHARED_LEVEL, [SaveDocuments({"a": b""})]),
    "documents with batches": (QUEUES_LEVEL, [SaveDocuments({"a": b""}, {}, batch_count=1)]),
    "expected offsets": (SHARED_LEVEL, [Append(A, 1, Inline(b"x"), expected_offset=7)]),
    "first sequences": (STRICT_LEVEL, [REGISTER, batch(), transactional_append(sequence=1)]),
    "transaction numbers": (EXACT_LEVEL, [REGISTER, transactional_append(number=9)]),
    "recreated topics": (
        EXACT_LEVEL,
        [
            REGISTER,
            transactional_append(),
            DeleteTopic("a"),
            create("a"),
            EndTransaction("t", 0, 0, is_commit=True, marker=Inline(b"")),
        ],
    ),
}


@pytest.mark.parametrize("rule", RULES_BY_LEVEL)
def test_z3_rule_takes_effect_exactly_at_its_level(rule: str) -> None:
    level, operations = RULES_BY_LEVEL[rule]
    expected = last_result(NEWEST_LEVEL, operations)
    assert last_result(level, operations) == expected
    assert last_result(level - 1, operations) != expected


@pytest.mark.parametrize(("level", "expected"), [(STRICT_LEVEL - 1, 5), (STRICT_LEVEL, 7)])
def test_z3_later_transactional_offset_wins_from_level_5(level: int, expected: int) -> None:
    state = state_of_level(level)
    fold(state, create("a"), REGISTER, RegisterProducer("u", 1000))
    for name, producer_id, offset in (("t", 0, 5), ("u", 1, 7)):
        claim = InTransaction(name, producer_id, 0, joins=True)
        assert fold(state, CommitOffsets("g", [(A, Offset(offset))], transaction=claim)) == [Done()]
    for name, producer_id in (("u", 1), ("t", 0)):
        fold(state, EndTransaction(name, producer_id, 0, is_commit=True, marker=Inline(b"")))
    assert state.committed_offset("g", A) == expected
