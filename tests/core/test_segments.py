"""Page boundaries, and moving inline batches to segments (invariant T1)."""

import pytest
from msgspec.structs import replace

from tests.support.core.builders import (
    A,
    B,
    apply,
    batch,
    create,
    fold,
    fold_until,
    read_index,
    section_of,
    submission,
)
from tidings.core.blob_numbers import data_blob
from tidings.core.checkpoint import (
    decode_checkpoint,
    encode_checkpoint,
    restore_checkpoint,
    take_checkpoint,
)
from tidings.core.entry import Append, BlobRange, InBlob, MarkPagesDurable, ReserveBlobs
from tidings.core.pages import ENTRY_BYTES, PageFormat
from tidings.core.results import Done
from tidings.core.segments import inline_places, move_to_segment
from tidings.core.state import State
from tidings.types import Slot

FORMAT = PageFormat(10, 1000, 1000, has_segments=True)


def new_state(page_format: PageFormat) -> State:
    state = State(page_format)
    fold(state, create("a"), create("b"))
    return state


def test_page_is_sealed_at_its_batch_or_inline_byte_limit() -> None:
    state = new_state(PageFormat(5, 4, 10, has_segments=False))
    ends = []
    for data in (b"x", b"x", b"x", b"x", b"", b"", b"", b"", b"1234567890", b"", b"x"):
        fold(state, batch(data=data))
        if state.is_at_page_boundary:
            ends.append(state.next_slot)
    # The pages end after four batches (five slots), four batches, and ten bytes.
    assert ends == [5, 9, 10]
    assert [page.end_slot for page in state.unwritten.values()] == ends
    assert (state.open_page, state.open_slot) == (3, 10)


@pytest.mark.parametrize(
    "page_format",
    [
        PageFormat(100, 100, 30, has_segments=True),
        PageFormat(100, 100, 1000, has_segments=True, stored_bytes_max=30 + 3 * ENTRY_BYTES),
    ],
    ids=["inline bytes", "stored bytes"],
)
def test_page_is_sealed_exactly_at_a_byte_limit(page_format: PageFormat) -> None:
    state = new_state(page_format)
    for _ in range(3):
        assert state.open_page == 0
        fold(state, batch(data=bytes(10)))
    assert state.open_page == 1


def test_page_is_sealed_at_its_stored_byte_limit() -> None:
    state = new_state(PageFormat(100, 100, 1000, has_segments=True, stored_bytes_max=5000))
    for number in range(1, 8):
        fold(state, ReserveBlobs(BlobRange("n0/1", number, number + 1)))
        blob = InBlob(data_blob("n0/1", number), 0, 2000)
        apply(state, replace(submission(Append(A, 1, blob), number=number), blob_number=number))
    # The third 2,000-byte blob exceeds the limit of 5,000 bytes.
    assert [len(page.blobs) for page in state.unwritten.values()] == [3, 3]


def test_segment_stores_the_inline_batches_of_a_partition_contiguously() -> None:
    state = new_state(FORMAT)
    blob = InBlob(data_blob("n0/1", 1), 5, 6)
    fold(state, ReserveBlobs(BlobRange("n0/1", 1, 2)))
    large = submission(batch(A, data=b"12"), batch(B, data=b"345"), Append(A, 1, blob))
    apply(state, replace(large, blob_number=1))
    fold(state, batch(B, data=b"6"), batch(A, data=b"7890"))
    fold_until(state, 10)
    page = state.unwritten[0]
    moved = move_to_segment(page)
    in_segment = [[entry.where for entry in section_of(moved, name).entries] for name in (A, B)]
    assert in_segment == [
        [InBlob("segment/0", 0, 2), blob, InBlob("segment/0", 2, 4)],
        [InBlob("segment/0", 6, 3), InBlob("segment/0", 9, 1)],
    ]
    assert [(location.slot, location.operation) for location in inline_places(page)] == [
        (2, 0),
        (3, 1),
        (2, 1),
        (3, 0),
    ]
    assert page.blobs == moved.blobs == ["data/n0/1/1"]


def test_t1_index_points_to_the_segment_once_it_is_durable() -> None:
    state = new_state(FORMAT)
    fold(state, batch(A), batch(B), batch(A))
    fold_until(state, 10)
    fold(state, batch(A))
    before = read_index(state, {}, A)
    moved = move_to_segment(state.unwritten[0])
    assert fold(state, MarkPagesDurable(0)) == [Done()]
    assert read_index(state, {}, A) == [*section_of(moved, A).entries, before[-1]]
    assert state.durable_slot == 10


def test_t1_restored_state_relocates_batches_identically() -> None:
    state = new_state(FORMAT)
    fold(state, batch(A), batch(B), batch(A))
    fold_until(state, 10)
    restored = restore_checkpoint(decode_checkpoint(encode_checkpoint(take_checkpoint(state))))
    for replica in (state, restored):
        fold(replica, batch(A), MarkPagesDurable(0))
    assert read_index(restored, {}, A) == read_index(state, {}, A)
    assert (restored.open_page, restored.open_slot) == (1, 10)
    assert restored.page_format == FORMAT


def test_page_tracks_the_blobs_of_refused_batches() -> None:
    state = new_state(FORMAT)
    fold(state, ReserveBlobs(BlobRange("n0/1", 1, 2)))
    refused = Append(A._replace(partition=9), 1, InBlob(data_blob("n0/1", 1), 0, 1))
    apply(state, replace(submission(refused), blob_number=1))
    fold_until(state, 20)
    assert state.unwritten[0].blobs == [data_blob("n0/1", 1)]
    assert state.unwritten[1].blobs == []


@pytest.mark.parametrize("slot", [1, 9, 11])
def test_c1_slot_inside_a_page_is_not_a_page_boundary(slot: int) -> None:
    state = new_state(FORMAT)
    fold_until(state, slot)
    assert not state.is_at_page_boundary
    assert state.open_slot == slot // 10 * 10


def test_durable_slot_is_zero_without_durable_pages() -> None:
    state = new_state(FORMAT)
    fold_until(state, 10)
    assert state.durable_slot == Slot(0)
