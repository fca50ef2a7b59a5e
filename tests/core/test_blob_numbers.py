"""Reserving, using and dooming data blob numbers (invariants X1 and X2)."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.core.builders import A, apply, create, fold, fold_until
from tidings.core.blob_numbers import (
    BLOB_RANGES_MAX,
    BlobNumbers,
    Doomed,
    Reservation,
    data_blob,
)
from tidings.core.checkpoint import (
    decode_checkpoint,
    encode_checkpoint,
    restore_checkpoint,
    take_checkpoint,
)
from tidings.core.entry import (
    Append,
    BlobRange,
    DoomBlobs,
    ForgetBlobs,
    ForgetCheckpoints,
    InBlob,
    Inline,
    ReserveBlobs,
    Submission,
)
from tidings.core.pages import IN_PLACE, PageFormat
from tidings.core.results import Done, Placed, Reason, Refused, Result
from tidings.core.state import State
from tidings.types import Offset, Slot

FORMAT = PageFormat(10, 1000, 1000, has_segments=True)
ORIGIN = "n0/1.0"
DOOMED = Refused(Reason.BLOB_DOOMED)
INVALID = Refused(Reason.INVALID)
UNCHANGED = Done(changed=False)


def blob_range(first: int, end: int, origin: str = ORIGIN) -> BlobRange:
    return BlobRange(origin, first, end)


def state_with_reservation(first: int, end: int) -> State:
    """Return a state with the topic `a` and reserved blob numbers."""
    state = State(FORMAT)
    fold(state, create("a"), ReserveBlobs(blob_range(first, end)), ms=5)
    return state


def submission_in_blob(
    number: int, *other_appends: Append, submission_number: int = 1
) -> Submission:
    """Return a submission with one batch in blob `number`, followed by `other_appends`."""
    append = Append(A, 1, InBlob(data_blob(ORIGIN, number), 0, 1))
    return Submission(ORIGIN, submission_number, Slot(1000), [append, *other_appends], number)


def append_in_blob(
    state: State, number: int, *other_appends: Append, submission_number: int
) -> list[Result] | None:
    (results,) = apply(
        state,
        submission_in_blob(number, *other_appends, submission_number=submission_number),
        ms=state.next_slot,
    )
    return results


def test_x1_reserved_blob_number_can_be_used_only_once() -> None:
    state = state_with_reservation(1, 3)
    assert append_in_blob(state, 1, submission_number=1) == [Placed(Offset(0))]
    assert state.blob_numbers.reserved == {ORIGIN: Reservation(2, 3, 5)}
    assert append_in_blob(state, 1, submission_number=2) == [DOOMED]
    assert append_in_blob(state, 2, submission_number=3) == [Placed(Offset(1))]
    assert state.blob_numbers == BlobNumbers()


@pytest.mark.parametrize("number", [-1, 3, 4, 10])
def test_x1_unreserved_blob_number_rejects_the_whole_submission(number: int) -> None:
    state = state_with_reservation(4, 10)
    fold(state, DoomBlobs([blob_range(4, 5)]))
    numbers_before = state.blob_numbers
    small = Append(A, 1, Inline(b"x"))
    assert append_in_blob(state, number, small, submission_number=1) == [DOOMED, DOOMED]
    assert state.end_offset(A) == 0
    assert state.blob_numbers == numbers_before
    fold_until(state, 10)
    assert state.unwritten[0].blobs == []


def test_x1_rejected_submission_is_not_applied_on_retry() -> None:
    state = state_with_reservation(1, 3)
    fold(state, DoomBlobs([blob_range(1, 2)]))
    assert append_in_blob(state, 1, submission_number=1) == [DOOMED]
    assert append_in_blob(state, 2, submission_number=1) is None
    assert append_in_blob(state, 2, submission_number=2) == [Placed(Offset(0))]


def test_x1_repeated_submission_consumes_no_number() -> None:
    state = state_with_reservation(1, 3)
    repeated = submission_in_blob(1)
    assert apply(state, repeated, repeated) == [[Placed(Offset(0))], None]
    late = Submission(ORIGIN, 7, Slot(0), repeated.operations, 2)
    assert apply(state, late) == [None]
    assert state.blob_numbers.reserved == {ORIGIN: Reservation(2, 3, 5)}


def test_x1_append_must_refer_to_the_blob_of_its_submission() -> None:
    state = state_with_reservation(1, 3)
    other = Append(A, 1, InBlob(data_blob(ORIGIN, 2), 0, 1))
    same = Append(A, 1, InBlob(data_blob(ORIGIN, 1), 1, 1))
    assert append_in_blob(state, 1, other, same, submission_number=1) == [
        Placed(Offset(0)),
        INVALID,
        Placed(Offset(1)),
    ]
    assert fold(state, same) == [INVALID]
    fold_until(state, 10)
    assert state.unwritten[0].blobs == [data_blob(ORIGIN, 1)]


def test_x2_using_a_blob_number_dooms_the_skipped_numbers() -> None:
    state = state_with_reservation(1, 9)
    append_in_blob(state, 4, submission_number=1)
    assert state.blob_numbers.reserved == {ORIGIN: Reservation(5, 9, 5)}
    assert state.blob_numbers.doomed == [Doomed(blob_range(1, 4), 1)]


def test_x2_new_reservation_dooms_the_unused_numbers() -> None:
    state = state_with_reservation(1, 9)
    assert fold(state, ReserveBlobs(blob_range(9, 12)), ms=7) == [Done()]
    assert state.blob_numbers.reserved == {ORIGIN: Reservation(9, 12, 7)}
    assert state.blob_numbers.doomed == [Doomed(blob_range(1, 9), 7)]


def test_reservation_below_the_previous_end_is_rejected() -> None:
    state = state_with_reservation(5, 9)
    for requested in (blob_range(5, 9), blob_range(8, 20), blob_range(1, 3)):
        assert fold(state, ReserveBlobs(requested)) == [INVALID]
    assert state.blob_numbers == BlobNumbers({ORIGIN: Reservation(5, 9, 5)})


def test_doom_affects_only_reserved_numbers() -> None:
    state = state_with_reservation(1, 9)
    append_in_blob(state, 1, submission_number=1)
    assert fold(state, DoomBlobs([blob_range(1, 4)]), DoomBlobs([blob_range(1, 4)]), ms=7) == [
        Done(),
        UNCHANGED,
    ]
    assert fold(state, DoomBlobs([blob_range(1, 9, "n9/1"), blob_range(1, 99)]), ms=8) == [Done()]
    assert state.blob_numbers.reserved == {}
    assert state.blob_numbers.doomed == [Doomed(blob_range(2, 4), 7), Doomed(blob_range(4, 9), 8)]


def test_x2_doomed_numbers_stay_until_they_are_forgotten() -> None:
    state = state_with_reservation(1, 9)
    fold(state, DoomBlobs([blob_range(1, 4)]), DoomBlobs([blob_range(4, 9)]))
    assert fold(state, ForgetBlobs([blob_range(1, 9)])) == [UNCHANGED]
    assert fold(state, ForgetBlobs([blob_range(4, 9), blob_range(5, 6)])) == [Done()]
    assert [doomed.numbers for doomed in state.blob_numbers.doomed] == [blob_range(1, 4)]
    assert fold(state, ForgetBlobs([blob_range(1, 4)]), ForgetBlobs([blob_range(1, 4)])) == [
        Done(),
        UNCHANGED,
    ]


def test_reservation_is_rejected_while_the_deletion_backlog_is_full() -> None:
    state = state_with_reservation(1, 2)
    state.blob_numbers.doomed = [Doomed(blob_range(1, 2, "n9/1"), 0)] * (BLOB_RANGES_MAX - 1)
    assert fold(state, ReserveBlobs(blob_range(2, 3))) == [Refused(Reason.TOO_MANY_BLOBS)]
    del state.blob_numbers.doomed[0]
    assert fold(state, ReserveBlobs(blob_range(2, 3))) == [Done()]


def test_reservation_is_invalid_in_a_store_without_deletion() -> None:
    state = State(IN_PLACE)
    fold(state, create("a"))
    assert fold(state, ReserveBlobs(blob_range(1, 3))) == [INVALID]
    blob = InBlob(data_blob(ORIGIN, 1), 0, 1)
    assert fold(state, Append(A, 1, blob)) == [Placed(Offset(0))]
    assert state.blob_numbers == BlobNumbers()


def test_blob_numbers_survive_a_checkpoint() -> None:
    state = state_with_reservation(1, 9)
    append_in_blob(state, 3, submission_number=1)
    fold_until(state, 10)
    restored = restore_checkpoint(decode_checkpoint(encode_checkpoint(take_checkpoint(state))))
    assert restored.blob_numbers == state.blob_numbers != BlobNumbers()
    for replica in (state, restored):
        assert append_in_blob(replica, 1, submission_number=2) == [DOOMED]
        assert append_in_blob(replica, 4, submission_number=3) == [Placed(Offset(1))]


def test_checkpoint_slots_are_tracked_until_they_are_forgotten() -> None:
    state = State(FORMAT)
    fold_until(state, 40)
    assert state.collection.checkpoints == [10, 20, 30, 40]
    assert fold(state, ForgetCheckpoints(Slot(21)), ForgetCheckpoints(Slot(20))) == [
        Done(),
        UNCHANGED,
    ]
    assert state.collection.checkpoints == [30, 40]


steps = st.lists(
    st.tuples(
        st.sampled_from(["reserve", "use", "doom", "forget"]),
        st.integers(1, 12),
        st.integers(1, 12),
    )
)


@given(steps)
def test_x2_no_reserved_blob_number_is_lost_or_duplicated(
    steps: list[tuple[str, int, int]],
) -> None:
    blob_numbers = BlobNumbers()
    all_reserved: dict[int, None] = {}
    finished: dict[int, None] = {}
    for kind, first, count in steps:
        requested = blob_range(first, first + count)
        if kind == "reserve":
            # A lane never reuses a number.
            requested = blob_range(
                max(all_reserved, default=0) + 1, max(all_reserved, default=0) + 1 + count
            )
            blob_numbers.reserve(requested, 0)
            all_reserved |= dict.fromkeys(range(requested.first_number, requested.end_number))
        elif kind == "use" and blob_numbers.take(ORIGIN, first, 0):
            assert first not in finished
            finished[first] = None
        elif kind == "doom":
            blob_numbers.doom(DoomBlobs([requested]), 0)
        elif kind == "forget" and blob_numbers.doomed:
            forgotten = blob_numbers.doomed[first % len(blob_numbers.doomed)].numbers
            blob_numbers.forget(ForgetBlobs([forgotten]))
            finished |= dict.fromkeys(range(forgotten.first_number, forgotten.end_number))
    remaining = [item.numbers for item in blob_numbers.doomed]
    remaining += [
        BlobRange(ORIGIN, item.next_number, item.end_number)
        for item in blob_numbers.reserved.values()
    ]
    remaining_numbers = [
        number for item in remaining for number in range(item.first_number, item.end_number)
    ]
    assert sorted([*remaining_numbers, *finished]) == list(all_reserved)


def test_x1_rejected_submission_does_not_affect_later_ones_in_the_entry() -> None:
    state = state_with_reservation(2, 3)
    unreserved, reserved = submission_in_blob(1), submission_in_blob(2, submission_number=2)
    assert apply(state, unreserved, reserved) == [[DOOMED], [Placed(Offset(0))]]
