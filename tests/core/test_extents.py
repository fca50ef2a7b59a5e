"""Extents of compacted partitions, and the CompactRecords operation."""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.support.core.builders import (
    A,
    apply,
    batch,
    create,
    fold,
    fold_until,
    index_entry,
    submission,
    topic_id_of,
)
from tidings.core.blob_numbers import data_blob, number_of
from tidings.core.checkpoint import checkpoint_of, decode_checkpoint, restore_checkpoint
from tidings.core.entry import (
    NO_CHECKSUM,
    BlobRange,
    CompactRecords,
    DeleteRecords,
    DeleteTopic,
    Entry,
    ForgetBlobs,
    InBlob,
    Operation,
    ReserveBlobs,
)
from tidings.core.extents import (
    GATHERED,
    Extent,
    begin_before,
    compacted_part,
    end_of,
    find_in_extent,
    place_in_extent,
    put_extent,
)
from tidings.core.fold.garbage import COMPACTED_PAGE_BYTES
from tidings.core.levels import NEWEST_LEVEL, SHARED_LEVEL, VERIFIED_LEVEL
from tidings.core.pages import PageFormat, Section, covers
from tidings.core.results import Done, Reason, RecordsDeleted, Refused
from tidings.core.state import State
from tidings.core.steps import ENTRIES_PER_STEP, run_steps
from tidings.crc import crc32c
from tidings.types import Offset

FORMAT = PageFormat(30, 1000, 10**8, has_segments=True)
ORIGIN = "n0/1.9"
INVALID = Refused(Reason.INVALID)


def extent(name: str, end: int, size: int = 10) -> Extent:
    return Extent(InBlob(name, size, 5), Offset(end - 1), 0, end)


@given(
    st.lists(
        st.tuples(st.integers(0, 4), st.integers(0, 3), st.integers(1, 30), st.integers(1, 9)),
        max_size=12,
    )
)
def test_extents_stay_contiguous_under_random_replacements(steps) -> None:
    extents: tuple[Extent, ...] = ()
    for number, (first, count, end, size) in enumerate(steps):
        start_offsets = [0, *(part.last_offset + 1 for part in extents)]
        from_offset = start_offsets[min(first, len(extents))]
        former = [part.document.name for part in extents[first : first + count]]
        new = extent(str(number), from_offset + end, size)
        updated = put_extent(extents, new, Offset(from_offset), former)
        if updated is None:
            continue
        assert [part.document.name for part in updated].count(str(number)) == 1
        assert end_of(updated) >= end_of(extents)
        assert all(
            previous.last_offset < following.last_offset
            for previous, following in pairwise(updated)
        )
        for previous, following in pairwise(updated):
            assert following.end_bytes - following.size_bytes == previous.end_bytes
        extents = updated


def test_extent_replaces_exactly_its_sources() -> None:
    one, two, three = extent("1", 10), extent("2", 20), extent("3", 30)
    extents = (one, two, three)

    def names_after_put(new: Extent, start: int, *former: str) -> list[str] | None:
        updated = put_extent(extents, new, Offset(start), former)
        return updated and [part.document.name for part in updated]

    assert names_after_put(extent("x", 20), 10, "2") == ["1", "x", "3"]
    assert names_after_put(extent("x", 20), 0, "1", "2") == ["x", "3"]
    assert names_after_put(extent("x", 40), 10, "2", "3") == ["1", "x"]
    assert names_after_put(extent("x", 40), 30) == ["1", "2", "3", "x"]
    assert names_after_put(extent("x", 20), 10, "1") is None, "the source is not at that offset"
    assert names_after_put(extent("x", 20), 5, "2") is None, "no extent starts at that offset"
    assert names_after_put(extent("x", 19), 10, "2") is None, "gap before the next extent"
    assert names_after_put(extent("x", 25), 10, "2") is None, "overlap with the next extent"
    assert names_after_put(extent("x", 40), 10, "2", "3", "4") is None, "more sources than extents"
    assert names_after_put(extent("x", 30), 20) is None, (
        "overlap with an extent that is not a source"
    )


def compact(state: State, number: int, end: int, *former: int, **changes) -> object:
    """Compact `a` from offset 0 to `end` into a 40-byte blob, and return the result."""
    fold(state, ReserveBlobs(BlobRange(ORIGIN, number, number + 1)))
    operation = CompactRecords(
        A,
        topic_id_of("a"),
        Offset(0),
        Offset(end),
        [data_blob(ORIGIN, source) for source in former],
        InBlob(data_blob(ORIGIN, number), 0, 40),
        document_position=4,
        highest_ms=0,
        end_bytes=end,
    )
    operations: list[Operation] = [replace(operation, **changes)]
    single = submission(*operations, origin=ORIGIN, number=number, last_slot=state.next_slot)
    (results,) = apply(state, replace(single, blob_number=number))
    assert results is not None
    return results[0]


def state_with_records(record_count: int, level: int = NEWEST_LEVEL) -> State:
    state = State(FORMAT)
    state.apply(state.next_slot, Entry("n0/1", 0, [], level))
    fold(state, create("a"), *[batch(A)] * record_count)
    return state


def test_compacted_partition_accepts_appends_and_survives_a_checkpoint() -> None:
    state = state_with_records(10)
    assert compact(state, 1, 8) == Done()
    partition = state.partitions[A]
    assert (partition.compacted_offset, partition.start_offset, partition.end_offset) == (8, 8, 10)
    assert partition.size_bytes == 4 + 2
    assert state.index_size == 2
    assert compact(state, 2, 10, 1) == Done()
    assert state.blob_numbers.unneeded == [number_of(data_blob(ORIGIN, 1))]
    # The page has no section for this partition, because all its records are in the extent.
    fold_until(state, 30)
    assert state.unwritten[0].sections == []
    fold(state, batch(A))
    fold_until(state, 60)
    assert [part.section.entries[0].base_offset for part in state.unwritten[1].sections] == [10]
    stored = bytes(checkpoint_of(state))
    assert bytes(checkpoint_of(restore_checkpoint(decode_checkpoint(stored)))) == stored
    assert fold(state, ForgetBlobs(state.blob_numbers.unneeded)) == [Done()]
    assert state.blob_numbers.unneeded == []


def test_mismatched_compaction_changes_nothing() -> None:
    state = state_with_records(10)
    unchanged = Done(changed=False)
    assert compact(state, 1, 11) == unchanged
    assert compact(state, 2, 5, topic_id=topic_id_of("b")) == unchanged
    assert compact(state, 3, 5, former=[data_blob(ORIGIN, 1)]) == unchanged
    assert compact(state, 4, 5, blob=InBlob(data_blob(ORIGIN, 1), 0, 40)) == INVALID
    assert compact(state, 5, 5, document_position=40) == INVALID
    assert state.partitions[A].extents == ()
    # The blobs of the rejected compactions are deleted with the page.
    fold_until(state, 30)
    assert len(state.unwritten[0].blobs) == 5


def test_compaction_is_invalid_below_its_format_level() -> None:
    state = state_with_records(10, SHARED_LEVEL - 1)
    assert compact(state, 1, 5) == INVALID
    assert state.partitions[A].extents == ()


def test_deleting_records_or_the_topic_frees_extents() -> None:
    state = state_with_records(10)
    compact(state, 1, 4)
    compact(state, 2, 8, from_offset=Offset(4))
    first, second = state.partitions[A].extents
    deletion = DeleteRecords(A, Offset(5), 5, topic_id_of("a"))
    assert fold(state, deletion) == [RecordsDeleted(Offset(5))]
    assert state.partitions[A].extents == (second,)
    assert state.blob_numbers.unneeded == [number_of(first.document.name)]
    fold(state, DeleteTopic("a"))
    assert state.blob_numbers.unneeded == [
        number_of(part.document.name) for part in (first, second)
    ]


def test_compaction_seals_the_open_page_only_if_it_is_large() -> None:
    state = state_with_records(1)
    compact(state, 1, 1)
    assert state.open_page == 0
    fold(state, batch(A, data=bytes(COMPACTED_PAGE_BYTES)))
    compact(state, 2, 2, 1, end_bytes=COMPACTED_PAGE_BYTES + 1)
    assert state.open_page == 1


def test_compacted_part_ends_at_the_first_gathered_extent() -> None:
    origins = [ORIGIN, ORIGIN + GATHERED, ORIGIN]
    extents = [extent(data_blob(origin, 1), 10 * n) for n, origin in enumerate(origins, 1)]
    assert compacted_part(extents) == extents[:1]


def test_begin_before_returns_the_start_of_the_containing_extent() -> None:
    extents = [extent("1", 10), extent("2", 20)]
    assert [begin_before(extents, Offset(n)) for n in (9, 10, 19, 25)] == [0, 10, 10, 25]


def test_extent_blob_is_not_deleted_with_the_open_page() -> None:
    state = state_with_records(10)
    assert compact(state, 1, 8) == Done()
    fold_until(state, 30)
    assert state.unwritten[0].blobs == []


def test_compaction_of_deleted_records_changes_nothing() -> None:
    state = state_with_records(10)
    fold(state, DeleteRecords(A, Offset(5), 5, topic_id_of("a")))
    assert compact(state, 1, 5) == Done(changed=False)


@pytest.mark.parametrize(
    ("level", "expected"),
    [(SHARED_LEVEL, NO_CHECKSUM), (VERIFIED_LEVEL - 1, NO_CHECKSUM), (VERIFIED_LEVEL, 123)],
)
def test_extent_keeps_its_checksum_from_level_9(level: int, expected: int) -> None:
    state = state_with_records(10, level)
    assert compact(state, 1, 8, document_checksum=123) == Done()
    assert state.partitions[A].extents[0].document.checksum == expected


def test_compaction_must_be_the_first_operation_of_its_submission() -> None:
    state = state_with_records(10)
    fold(state, ReserveBlobs(BlobRange(ORIGIN, 1, 2)))
    blob = InBlob(data_blob(ORIGIN, 1), 0, 40)
    compaction = CompactRecords(A, topic_id_of("a"), Offset(0), Offset(8), [], blob, 4, 0, 8)
    both = submission(batch(A), compaction, origin=ORIGIN)
    assert apply(state, replace(both, blob_number=1))[0][1] == INVALID


def test_batch_in_an_extent_keeps_its_checksum() -> None:
    section = Section([replace(index_entry(0), where=place_in_extent(0, b"x"))], None, None)
    (entry,) = run_steps(find_in_extent(section, extent("1", 1, size=1), covers(Offset(0)), 10))
    assert entry.where == InBlob("1", 0, 1, crc32c(b"x"))


def test_many_entries_of_an_extent_are_found_in_steps() -> None:
    size, count = 4 * ENTRIES_PER_STEP, 2 * ENTRIES_PER_STEP + 1
    entries = [replace(index_entry(n), where=place_in_extent(n, b"x")) for n in range(size)]
    search = Section(entries, None, None), extent("1", size, size=size), covers(Offset(7)), count
    assert len(list(find_in_extent(*search))) == 2
    found = run_steps(find_in_extent(*search))
    assert [entry.base_offset for entry in found] == list(range(7, 7 + count))


def test_extents_survive_a_checkpoint() -> None:
    state = state_with_records(10)
    assert compact(state, 1, 8) == Done()
    fold_until(state, 30)
    restored = restore_checkpoint(decode_checkpoint(checkpoint_of(state)))
    assert restored.partitions[A].extents == state.partitions[A].extents
