"""Consumer groups in the fold: offset commits, versioned group documents and deletion."""

from tests.support.core.builders import (
    A,
    B,
    fold,
    fold_until,
    state_of_level,
    state_of_newest_level,
    state_with_topics,
)
from tidings.core.checkpoint import (
    checkpoint_of,
    decode_checkpoint,
    encode_checkpoint,
    restore_checkpoint,
    take_checkpoint,
)
from tidings.core.entry import (
    CommitOffsets,
    DeleteGroup,
    DeleteOffsets,
    DeleteTopic,
    Operation,
    SaveGroup,
)
from tidings.core.groups import Committed
from tidings.core.levels import AMENDED_LEVEL
from tidings.core.needed_levels import needed_level
from tidings.core.pages import PAGE_SLOTS
from tidings.core.results import Done, GroupSaved, Reason, Refused
from tidings.core.state import State
from tidings.types import Offset

FENCED = Refused(Reason.FENCED)
UNCHANGED = Done(changed=False)


def commit(offset: int, epoch: int = -1, metadata: str = "") -> CommitOffsets:
    return CommitOffsets("g", [(A, Offset(offset))], details=[(epoch, metadata)])


def committed(state: State) -> Committed:
    return state.groups["g"].committed[A]


def test_commit_stores_leader_epoch_metadata_and_time() -> None:
    state = state_with_topics("a")
    fold(state, commit(3, 7, "text"), ms=50)
    assert committed(state) == Committed(Offset(3), 7, "text", 50)


def test_commit_without_metadata_stores_defaults() -> None:
    state = state_with_topics("a")
    fold(state, CommitOffsets("g", [(A, Offset(3))]), ms=50)
    assert committed(state) == Committed(Offset(3), -1, "", 50)


def test_recommitting_an_offset_updates_metadata_and_time() -> None:
    state = state_with_topics("a")
    fold(state, commit(3), ms=50)
    assert fold(state, commit(3, 1), commit(3, 1, "text"), ms=51) == [Done(), Done()]
    assert fold(state, commit(3, 1, "text"), ms=52) == [UNCHANGED]
    assert committed(state) == Committed(Offset(3), 1, "text", 52)


def test_f3_ignored_backward_commit_keeps_the_old_metadata() -> None:
    state = state_with_topics("a")
    fold(state, commit(3, 1, "text"), ms=50)
    assert fold(state, commit(2, 2, "other"), ms=51) == [UNCHANGED]
    assert committed(state) == Committed(Offset(3), 1, "text", 50)


def test_save_group_requires_the_next_version() -> None:
    state = State()
    assert fold(state, SaveGroup("g", 2, b"x"), SaveGroup("g", 0, b"x")) == [FENCED, FENCED]
    assert "g" not in state.groups
    assert fold(state, SaveGroup("g", 1, b"one"), SaveGroup("g", 1, b"x")) == [
        GroupSaved(1),
        FENCED,
    ]
    assert fold(state, SaveGroup("g", 2, b"two"), SaveGroup("g", 4, b"x")) == [
        GroupSaved(2),
        FENCED,
    ]
    assert (state.groups["g"].version, state.groups["g"].document) == (2, b"two")


def test_delete_offsets_removes_only_the_named_partitions() -> None:
    state = state_with_topics("a", "b")
    fold(state, CommitOffsets("g", [(A, Offset(1)), (B, Offset(2))]))
    assert fold(state, DeleteOffsets("g", [A]), DeleteOffsets("g", [A])) == [Done(), UNCHANGED]
    assert list(state.groups["g"].committed) == [B]
    assert fold(state, DeleteOffsets("other", [A])) == [UNCHANGED]


def test_group_without_offsets_or_document_is_removed() -> None:
    state = state_with_topics("a")
    fold(state, commit(1))
    fold(state, DeleteOffsets("g", [A]))
    assert state.groups == {}
    fold(state, commit(1))
    fold(state, DeleteTopic("a"))
    assert state.groups == {}


def test_group_with_a_document_outlives_its_offsets() -> None:
    state = state_with_topics("a")
    fold(state, commit(1), SaveGroup("g", 1, b"x"))
    fold(state, DeleteTopic("a"))
    assert state.groups["g"].committed == {}
    assert fold(state, SaveGroup("g", 2, b"y")) == [GroupSaved(2)]


def test_f6_versions_of_a_deleted_group_are_not_reused() -> None:
    state = state_of_newest_level()
    one, two = SaveGroup("g", 1, b"one"), SaveGroup("g", 2, b"two")
    assert fold(state, one, two, DeleteGroup("g")) == [GroupSaved(1), GroupSaved(2), Done()]
    assert fold(state, SaveGroup("g", 3, b"x")) == [FENCED]
    assert fold(state, SaveGroup("g", 1, b"again")) == [GroupSaved(3)]
    fold_until(state, PAGE_SLOTS)
    state = restore_checkpoint(decode_checkpoint(encode_checkpoint(take_checkpoint(state))))
    assert fold(state, DeleteGroup("g", 2), DeleteGroup("g", 3), one) == [
        FENCED,
        Done(),
        GroupSaved(4),
    ]


def test_z3_recreated_group_restarts_at_version_1_at_level_1() -> None:
    state = State()
    fold(state, SaveGroup("g", 1, b"one"), DeleteGroup("g"))
    assert state.deleted_group_version == 0
    assert fold(state, SaveGroup("g", 1, b"again")) == [GroupSaved(1)]


def test_deleted_group_can_be_recreated() -> None:
    state = state_with_topics("a")
    fold(state, commit(5), SaveGroup("g", 1, b"x"))
    assert fold(state, DeleteGroup("g"), DeleteGroup("g")) == [Done(), UNCHANGED]
    assert state.committed_offset("g", A) is None
    assert fold(state, SaveGroup("g", 1, b"x"), commit(2)) == [GroupSaved(1), Done()]


def test_groups_survive_a_checkpoint() -> None:
    state = state_with_topics("a")
    fold(state, commit(5, 2, "text"), SaveGroup("g", 1, b"x"), ms=9)
    fold_until(state, PAGE_SLOTS)
    data = encode_checkpoint(take_checkpoint(state))
    assert restore_checkpoint(decode_checkpoint(data)).groups == state.groups


def test_operation_with_the_wrong_group_version_is_fenced() -> None:
    state = state_with_topics("a")
    fold(state, SaveGroup("g", 1, b"one"), commit(5), SaveGroup("g", 2, b"two"))
    current_version = state.groups["g"].version
    assert current_version == 2
    for version in (0, 1, 3):
        stale_operations: list[Operation] = [
            CommitOffsets("g", [(A, Offset(3))], may_move_back=True, version=version),
            DeleteOffsets("g", [A], version),
            DeleteGroup("g", version),
        ]
        assert fold(state, *stale_operations) == [FENCED] * 3
    assert committed(state).offset == 5
    assert state.groups["g"].document == b"two"


def test_operation_with_the_current_group_version_takes_effect() -> None:
    state = state_with_topics("a")
    first = CommitOffsets("g", [(A, Offset(3))], version=0)
    assert fold(state, first, SaveGroup("g", 1, b"")) == [Done(), GroupSaved(1)]
    second = CommitOffsets("g", [(A, Offset(4))], version=1)
    assert fold(state, second, DeleteOffsets("g", [A], 1), DeleteGroup("g", 1)) == [Done()] * 3
    assert "g" not in state.groups


def test_versioned_commit_for_an_unknown_group_is_fenced() -> None:
    state = state_with_topics("a")
    assert fold(state, CommitOffsets("g", [(A, Offset(3))], version=7)) == [FENCED]
    assert state.groups == {}


def test_committed_offsets_are_copied_on_write_after_a_checkpoint() -> None:
    state = state_with_topics("a", "b")
    fold(state, CommitOffsets("g", [(A, Offset(1)), (B, Offset(1))]))
    offsets = state.groups["g"].committed
    fold(state, commit(2))
    assert state.groups["g"].committed is offsets
    fold_until(state, PAGE_SLOTS)
    checkpoint = checkpoint_of(state)
    expected = encode_checkpoint(take_checkpoint(state))
    fold(state, commit(3), DeleteOffsets("g", [B]))
    assert bytes(checkpoint) == expected
    assert offsets == {A: Committed(Offset(2), -1, "", 0), B: Committed(Offset(1), -1, "", 0)}
    assert state.committed_offset("g", A) == 3
    assert state.committed_offset("g", B) is None


def test_amendment_requires_its_format_level_and_the_next_version() -> None:
    first, amendment = SaveGroup("g", 1, b"a"), SaveGroup("g", 2, b"b", is_amendment=True)
    assert needed_level(amendment) == AMENDED_LEVEL
    older_level, state = state_of_level(AMENDED_LEVEL - 1), state_of_level(AMENDED_LEVEL)
    assert fold(older_level, first, amendment) == [GroupSaved(1), GroupSaved(2)]
    assert older_level.groups["g"].document == b"b", "Z3: older nodes ignore the field"
    assert fold(state, first, amendment, amendment) == [GroupSaved(1), GroupSaved(2), FENCED]
    assert state.groups["g"].document == b"ab"


def test_amendment_of_a_missing_or_oversized_document_is_refused(monkeypatch) -> None:
    monkeypatch.setattr("tidings.core.groups.AMENDED_BYTES_MAX", 2)
    state, invalid = state_of_level(AMENDED_LEVEL), Refused(Reason.INVALID)
    assert fold(state, SaveGroup("g", 1, b"a", is_amendment=True)) == [invalid]
    fold(state, SaveGroup("g", 1, b"a"))
    assert fold(state, SaveGroup("g", 2, b"bc", is_amendment=True)) == [invalid]
    assert state.groups["g"].document == b"a"
