"""Shared documents (users, ACLs and the like), and conditional appends."""

import pytest

from tests.support.core.builders import A, create, fold, state_of_newest_level
from tidings.core.checkpoint import checkpoint_of, decode_checkpoint, restore_checkpoint
from tidings.core.entry import Append, Entry, Inline, ProducerStamp, SaveDocuments
from tidings.core.levels import NEWEST_LEVEL, SHARED_LEVEL
from tidings.core.limits import DOCUMENT_BYTES_MAX, DOCUMENT_NAME_MAX
from tidings.core.pages import PageFormat
from tidings.core.results import DocumentsSaved, Placed, Reason, Refused
from tidings.core.shared_documents import (
    ABSENT,
    SAVES_MAX,
    SHARED_BYTES_MAX,
    SharedDocument,
    SharedDocuments,
)
from tidings.core.state import State
from tidings.types import Offset, Slot, TopicPartition

CHANGED = [Refused(Reason.CHANGED)]
INVALID = [Refused(Reason.INVALID)]


def contents(state: State) -> dict[str, bytes]:
    return {name: document.content for name, document in state.shared.by_name.items()}


def test_documents_are_saved_replaced_and_removed_atomically() -> None:
    state = state_of_newest_level()
    assert fold(state, SaveDocuments({"a": b"1", "b": b"2"})) == [DocumentsSaved(2 * SAVES_MAX)]
    assert fold(state, SaveDocuments({"a": None, "b": b"3", "c": b""})) == [
        DocumentsSaved(3 * SAVES_MAX)
    ]
    assert contents(state) == {"b": b"3", "c": b""}


def test_f7_one_stale_version_rejects_the_whole_save() -> None:
    state = state_of_newest_level()
    (saved,) = fold(state, SaveDocuments({"a": b"1", "b": b"1"}))
    version = saved.version
    assert fold(state, SaveDocuments({"a": b"2"}, {"a": version})) == [
        DocumentsSaved(version + SAVES_MAX)
    ]
    both = SaveDocuments({"b": b"3", "c": b"3"}, {"b": version, "a": version})
    assert fold(state, both) == CHANGED
    assert contents(state) == {"a": b"2", "b": b"1"}


def test_f7_recreated_document_has_a_new_version() -> None:
    state = state_of_newest_level()
    (first,) = fold(state, SaveDocuments({"a": b"1"}, {"a": ABSENT}))
    assert fold(state, SaveDocuments({"a": b"2"}, {"a": ABSENT})) == CHANGED
    fold(state, SaveDocuments({"a": None}))
    fold(state, SaveDocuments({"a": b"1"}, {"a": ABSENT}))
    assert fold(state, SaveDocuments({"a": b"2"}, {"a": first.version})) == CHANGED


def test_f7_saves_within_one_entry_get_distinct_versions() -> None:
    state = state_of_newest_level()
    first, second = fold(state, SaveDocuments({"a": b"1"}), SaveDocuments({"a": b"2"}))
    assert fold(state, SaveDocuments({"a": b"3"}, {"a": first.version})) == CHANGED
    (third,) = fold(state, SaveDocuments({"a": b"3"}, {"a": second.version}))
    # The save counter restarts with each entry, so a restored node computes the same version.
    assert third.version % SAVES_MAX == 0


def test_overall_version_increases_on_save_and_removal() -> None:
    state = state_of_newest_level()
    versions = [state.shared.version]
    for documents in ({"a": b"1"}, {"b": b"1"}, {"a": None}):
        fold(state, SaveDocuments(documents))
        versions.append(state.shared.version)
    assert sorted(set(versions)) == versions


def test_documents_survive_a_checkpoint() -> None:
    state = State(PageFormat(1, 1, 1, has_segments=False))
    state.apply(state.next_slot, Entry("n0/1", 0, [], NEWEST_LEVEL))
    fold(state, SaveDocuments({"a": b"1"}))
    restored = restore_checkpoint(decode_checkpoint(checkpoint_of(state)))
    assert restored.shared.by_name == {"a": SharedDocument(2 * SAVES_MAX, b"1")}
    assert restored.shared.version == state.shared.version


def test_overall_version_reflects_removals_after_a_restore() -> None:
    state = State(PageFormat(1, 1, 1, has_segments=False))
    state.apply(state.next_slot, Entry("n0/1", 0, [], NEWEST_LEVEL))
    fold(state, SaveDocuments({"kept": b"1"}))
    version = state.shared.version
    fold(state, SaveDocuments({"removed": b"1"}))
    fold(state, SaveDocuments({"removed": None}))
    assert restore_checkpoint(decode_checkpoint(checkpoint_of(state))).shared.version > version


def test_size_limits_reject_saves_until_documents_are_removed() -> None:
    state = state_of_newest_level()
    assert fold(state, SaveDocuments({"": b""})) == INVALID
    assert fold(state, SaveDocuments({"a" * (DOCUMENT_NAME_MAX + 1): b""})) == INVALID
    assert fold(state, SaveDocuments({"a": b"x" * (DOCUMENT_BYTES_MAX + 1)})) == INVALID
    largest = b"x" * DOCUMENT_BYTES_MAX
    shared = SharedDocuments()
    names = [f"{number:04}" for number in range(SHARED_BYTES_MAX // (DOCUMENT_BYTES_MAX + 4))]
    contents_at_limit = dict.fromkeys(names, largest)
    assert shared.save(SaveDocuments(contents_at_limit), Slot(0)) == DocumentsSaved(SAVES_MAX)
    more = SaveDocuments({"more": largest})
    assert shared.save(more, Slot(1)) == Refused(Reason.TOO_MANY_DOCUMENTS)
    assert shared.save(SaveDocuments({"0000": None, "more": largest}), Slot(1)) == DocumentsSaved(
        2 * SAVES_MAX
    )


def test_z3_documents_and_expected_offsets_have_no_effect_below_level_4() -> None:
    state = State()
    state.apply(state.next_slot, Entry("n0/1", 0, [], SHARED_LEVEL - 1))
    fold(state, create("a"))
    assert fold(state, SaveDocuments({"a": b"1"})) == INVALID
    assert not state.shared.by_name
    appended = fold(state, Append(A, 1, Inline(b"x"), expected_offset=7))
    assert appended == [Placed(Offset(0))]


def test_conditional_append_requires_the_expected_offset() -> None:
    state = state_of_newest_level()
    fold(state, create("a"))

    def append_at(offset: int, sequence: int) -> Append:
        stamp = ProducerStamp(1, 0, sequence)
        return Append(A, 2, Inline(b"xy"), stamp, expected_offset=offset)

    assert fold(state, append_at(1, 0)) == CHANGED
    assert fold(state, append_at(0, 0), append_at(0, 2)) == [Placed(Offset(0)), *CHANGED]
    assert state.end_offset(A) == 2
    # A duplicate batch keeps its original offset.
    assert fold(state, append_at(0, 0)) == [Placed(Offset(0), duplicate=True)]
    assert fold(state, append_at(2, 2)) == [Placed(Offset(2))]


def test_version_and_size_are_tracked_per_name_prefix() -> None:
    shared = SharedDocuments()
    shared.save(SaveDocuments({"user/a": b"1", "group/a": b"22"}), Slot(0))
    users_version = shared.version_of("user/")
    shared.save(SaveDocuments({"group/a": b"333", "group/b": b""}), Slot(1))
    assert (shared.version_of("user/"), shared.version_of("group/") > users_version) == (
        users_version,
        True,
    )
    for documents in (shared, SharedDocuments(shared.by_name, Slot(2))):
        assert (
            documents.size_of("user/"),
            documents.size_of("group/"),
            documents.size_of("x/"),
        ) == (7, 17, 0)
    shared.save(SaveDocuments({"group/a": None}), Slot(2))
    assert shared.size_of("group/") == 7


LETTER = Append(A, 1, Inline(b"letter"))


def test_f8_documents_and_their_batches_are_stored_together() -> None:
    state = state_of_newest_level()
    fold(state, create("a"))
    save = SaveDocuments({"a": b"1"}, {"a": ABSENT}, batch_count=2)
    assert fold(state, save, LETTER, LETTER)[1:] == [Placed(Offset(0)), Placed(Offset(1))]
    # The save has only two batches, so the third is stored alone.
    assert fold(state, save, LETTER, LETTER, LETTER) == [*CHANGED * 3, Placed(Offset(2))]


@pytest.mark.parametrize(
    "second",
    [
        [],
        [create("b")],
        [Append(TopicPartition("missing", 0), 1, Inline(b"x"))],
        [Append(A, 1, Inline(b"x"), topic_id=bytes(16))],
        [Append(A, 1, Inline(b"x"), expected_offset=1)],
        [Append(A, 1, Inline(b"x"), ProducerStamp(0, 0, 0))],
        [Append(A, 0, Inline(b"x"))],
    ],
)
def test_f8_batch_that_could_be_refused_stores_nothing(second: list) -> None:
    state = state_of_newest_level()
    fold(state, create("a"))
    results = fold(state, SaveDocuments({"a": b"1"}, {}, batch_count=2), LETTER, *second)
    assert [type(result) for result in results] == [Refused] * (2 + len(second))
    assert (contents(state), state.end_offset(A), list(state.topics)) == ({}, 0, ["a"])
