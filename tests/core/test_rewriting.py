"""Rewriting partly dead pages to reclaim space (invariants T2 and E3)."""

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
    index_entry,
    submission,
    topic_id_of,
)
from tidings.core.blob_numbers import data_blob
from tidings.core.checkpoint import (
    decode_checkpoint,
    encode_checkpoint,
    restore_checkpoint,
    take_checkpoint,
)
from tidings.core.collection import PageSize
from tidings.core.entry import (
    Append,
    BlobRange,
    DeleteRecords,
    DeleteTopic,
    ForgetFormerBlobs,
    ForgetPages,
    InBlob,
    Inline,
    MarkPagesDurable,
    ReleaseSections,
    ReserveBlobs,
    RewritePage,
)
from tidings.core.pages import (
    ENTRY_BYTES,
    Page,
    PageFormat,
    PageSection,
    Section,
    decode_page,
    encode_page,
    stored_size,
)
from tidings.core.results import Done, Reason, Refused
from tidings.core.rewriting import (
    OWN_BLOB,
    call_own_blob_in_page,
    rewrite,
    unreleased_sections,
)
from tidings.core.segments import move_to_segment
from tidings.core.state import State
from tidings.core.steps import run_steps
from tidings.types import Offset, Slot, TopicPartition

FORMAT = PageFormat(10, 1000, 1000, has_segments=True)
INVALID = Refused(Reason.INVALID)
UNCHANGED = Done(changed=False)
ORIGIN = "n0/1.9"
LARGE = data_blob("n0/2", 1)
SHARED = data_blob("n0/2", 2)


def durable_page() -> tuple[State, Page]:
    """Return a state and its only page, which is durable.

    The segment holds 3 bytes each of `a` and `b`. Blob LARGE holds 10 bytes of `a`. Blob SHARED
    holds 60 bytes of `a` and 40 of `b`.
    """
    state = State(FORMAT)
    fold(state, create("a"), create("b"), ReserveBlobs(BlobRange("n0/2", 1, 3)))
    fold(state, batch(A, data=b"123"), batch(B, data=b"456"))
    large = submission(Append(A, 1, InBlob(LARGE, 0, 10)), origin="n0/2", number=1)
    shared_appends = [Append(A, 1, InBlob(SHARED, 0, 60)), Append(B, 1, InBlob(SHARED, 60, 40))]
    apply(state, replace(large, blob_number=1))
    apply(state, replace(large, operations=shared_appends, number=2, blob_number=2))
    fold_until(state, 10)
    page = move_to_segment(state.unwritten[0])
    fold(state, MarkPagesDurable(0))
    return state, page


def release(state: State, page: Page, name: TopicPartition, *, condemned: int = -1) -> None:
    """Delete the records that a partition has in `page`, and release its section."""
    (section,) = (part.section for part in page.sections if part.partition == name)
    end = Offset(section.entries[-1].last_offset + 1)
    topic_id = topic_id_of(name.topic)
    fold(state, DeleteRecords(name, end, section.entries[-1].end_bytes, topic_id))
    size = stored_size(section.entries)
    operation = ReleaseSections(name, topic_id, condemned, Offset(0), end, [page.number], [size])
    assert fold(state, operation) == [Done()]


def fold_rewrite(state: State, operation: RewritePage, number: int) -> list[object]:
    """Reserve blob `number`, fold `operation` with that blob, and return the results."""
    fold(state, ReserveBlobs(BlobRange(ORIGIN, number, number + 1)))
    operation = replace(operation, blob=InBlob(data_blob(ORIGIN, number), 0, 100))
    single = submission(operation, origin=ORIGIN, number=number, last_slot=state.next_slot)
    (results,) = apply(state, replace(single, blob_number=number))
    return list(results or [])


def partitions_of(sections: list[PageSection]) -> list[TopicPartition]:
    return [part.partition for part in sections]


REWRITE = RewritePage(0, None, InBlob("", 0, 100), 40, 200)


def test_release_reduces_the_live_size_of_a_page() -> None:
    state, page = durable_page()
    total_bytes = 3 + 3 + 10 + 100 + 5 * ENTRY_BYTES
    assert state.collection.sizes == {0: PageSize(total_bytes, total_bytes)}
    release(state, page, A)
    assert state.collection.sizes == {0: PageSize(3 + 40 + 2 * ENTRY_BYTES, total_bytes)}
    release(state, page, B)
    assert state.collection.sizes == {}


def test_bytes_of_a_deleted_topic_count_as_dead() -> None:
    state = State(FORMAT)
    fold(state, create("a"), create("b"), batch(A, data=b"123"), batch(B, data=b"456"))
    fold(state, DeleteTopic("b"))
    fold_until(state, 10)
    assert state.collection.sizes == {0: PageSize(3 + ENTRY_BYTES, 6 + 2 * ENTRY_BYTES)}


def test_t2_unreleased_sections_excludes_released_ones() -> None:
    state, page = durable_page()
    assert unreleased_sections(state, page) == page.sections
    release(state, page, A)
    assert partitions_of(unreleased_sections(state, page)) == [B]


def test_sections_of_a_deleted_topic_are_kept_until_released() -> None:
    state, page = durable_page()
    fold(state, DeleteTopic("a"), create("a"))
    fold(state, batch(A))
    assert partitions_of(unreleased_sections(state, page)) == [A, B]
    fold(state, ReleaseSections(A, b"", 0, Offset(0), Offset(3), [0]))
    assert partitions_of(unreleased_sections(state, page)) == [B]


@pytest.mark.parametrize(
    ("release", "expected"),
    [
        (ReleaseSections(A, b"", 0, Offset(0), Offset(3), [0]), ([B], [A])),
        (ReleaseSections(A, b"", 1, Offset(0), Offset(1), [1]), ([A, B], [])),
    ],
)
def test_topics_with_the_same_name_have_separate_sections(release, expected) -> None:
    state, first = durable_page()
    fold(state, DeleteTopic("a"), create("a"), batch(A))
    fold_until(state, 20)
    second = move_to_segment(state.unwritten[1])
    fold(state, MarkPagesDurable(1), DeleteTopic("a"))
    assert fold(state, release) == [Done()]
    assert partitions_of(unreleased_sections(state, first)) == expected[0]
    assert partitions_of(unreleased_sections(state, second)) == expected[1]


def test_rewrite_copies_only_mostly_dead_blobs() -> None:
    state, page = durable_page()
    release(state, page, B)
    rewriting = run_steps(
        rewrite(
            page, unreleased_sections(state, page), "index/0", live_share=0.5, copied_bytes_max=1000
        )
    )
    (part,) = rewriting.page.sections
    locations = [entry.where for entry in part.section.entries]
    # The segment is 50% live and is copied. The shared blob is 60% live and is kept.
    assert locations == [InBlob(OWN_BLOB, 0, 3), InBlob(LARGE, 0, 10), InBlob(SHARED, 0, 60)]
    assert [entry.base_offset for entry in rewriting.moved] == [0]
    assert rewriting.moved[0].where == InBlob("segment/0", 0, 3)
    assert rewriting.page.blobs == [LARGE, SHARED, OWN_BLOB]
    assert rewriting.page.blob_bytes == [10, 100, 3]
    assert rewriting.page.former == ["segment/0", "index/0"]
    assert rewriting.stored_bytes == 10 + 100 + 3 + 3 * ENTRY_BYTES


@pytest.mark.parametrize(
    ("copied_bytes_max", "blobs"), [(1000, [SHARED, OWN_BLOB]), (10, [LARGE, SHARED, OWN_BLOB])]
)
def test_small_blobs_are_copied_after_the_sparse_ones(copied_bytes_max, blobs) -> None:
    state, page = durable_page()
    release(state, page, B)
    sections = unreleased_sections(state, page)
    limits = {"live_share": 0.5, "copied_bytes_max": copied_bytes_max, "small_blob_bytes": 10}
    assert run_steps(rewrite(page, sections, "index/0", **limits)).page.blobs == blobs


def test_fully_live_blobs_are_never_copied() -> None:
    state, page = durable_page()
    release(state, page, B)
    live_sections = unreleased_sections(state, page)
    rewriting = run_steps(
        rewrite(page, live_sections, "index/0", live_share=1.0, copied_bytes_max=1000)
    )
    assert rewriting.page.blobs == [LARGE, OWN_BLOB]
    assert rewriting.page.blob_bytes == [10, 63]


def test_rewrite_lists_dead_and_copied_blobs_for_deletion() -> None:
    state, page = durable_page()
    release(state, page, A)
    rewriting = run_steps(
        rewrite(
            page, unreleased_sections(state, page), "index/0", live_share=0.5, copied_bytes_max=1000
        )
    )
    assert rewriting.page.blobs == [OWN_BLOB]
    assert rewriting.page.blob_bytes == [43]
    assert rewriting.page.former == [LARGE, SHARED, "segment/0", "index/0"]
    assert rewriting.stored_bytes == 43 + 2 * ENTRY_BYTES


def test_rewrite_copies_one_blob_even_if_it_exceeds_the_byte_limit() -> None:
    state, page = durable_page()
    release(state, page, A)
    live_sections = unreleased_sections(state, page)
    rewriting = run_steps(
        rewrite(page, live_sections, "index/0", live_share=0.5, copied_bytes_max=1)
    )
    assert [entry.where for entry in rewriting.moved] == [InBlob("segment/0", 3, 3)]
    assert rewriting.page.blobs == [SHARED, OWN_BLOB]
    assert rewriting.page.blob_bytes == [100, 3]
    stored = run_steps(call_own_blob_in_page(rewriting.page, "data/x"))
    second = run_steps(
        rewrite(stored, stored.sections, "data/x", live_share=0.5, copied_bytes_max=1)
    )
    assert [entry.where for entry in second.moved] == [InBlob(SHARED, 60, 40)]
    assert second.page.blobs == ["data/x", OWN_BLOB]
    assert second.page.former == [SHARED]


def test_second_rewrite_frees_the_blob_of_the_first() -> None:
    state, page = durable_page()
    release(state, page, A)
    first = run_steps(
        rewrite(
            page, unreleased_sections(state, page), "index/0", live_share=0.5, copied_bytes_max=1000
        )
    )
    stored = run_steps(call_own_blob_in_page(decode_page(encode_page(first.page)), "data/x"))
    (part,) = stored.sections
    # Simulate the deletion of the second batch.
    section = replace(part.section, entries=part.section.entries[:1])
    second = run_steps(
        rewrite(stored, [PageSection(B, section)], "data/x", live_share=0.5, copied_bytes_max=1000)
    )
    assert [entry.where for entry in second.moved] == [InBlob("data/x", 0, 3)]
    assert second.page.former == ["data/x"]


def test_rewrite_records_the_blobs_left_to_delete() -> None:
    state, page = durable_page()
    release(state, page, A)
    live = state.collection.sizes[0].live
    assert fold_rewrite(state, REWRITE, 1) == [Done()]
    document = InBlob(data_blob(ORIGIN, 1), 40, 60)
    assert state.collection.rewritten == {0: document}
    assert state.collection.unswept == [0]
    assert state.collection.sizes == {0: PageSize(live, 200)}
    fold_until(state, 20)
    # The new blob replaces page 0, so it must not be deleted with page 1.
    assert state.unwritten[1].blobs == []
    restored = restore_checkpoint(decode_checkpoint(encode_checkpoint(take_checkpoint(state))))
    assert restored.collection == state.collection


def test_e3_stale_rewrite_changes_nothing() -> None:
    state, page = durable_page()
    release(state, page, A)
    assert fold_rewrite(state, REWRITE, 1) == [Done()]
    first = state.collection.rewritten[0]
    assert fold_rewrite(state, REWRITE, 2) == [UNCHANGED]
    # The base version is current, but its former blobs have not been deleted yet.
    assert fold_rewrite(state, replace(REWRITE, before=first), 3) == [UNCHANGED]
    assert fold(state, ForgetFormerBlobs({0: "data/other"})) == [UNCHANGED]
    assert fold(state, ForgetFormerBlobs({0: first.name, 7: "data/other"})) == [Done()]
    assert state.collection.unswept == []
    # The base version is stale.
    assert fold_rewrite(state, REWRITE, 4) == [UNCHANGED]
    assert fold_rewrite(state, replace(REWRITE, before=first), 5) == [Done()]
    fold_until(state, 30)
    # The blobs of rejected rewrites are deleted with the pages whose entries refer to them.
    named_blobs = [*state.unwritten[1].blobs, *state.unwritten[2].blobs]
    assert named_blobs == [data_blob(ORIGIN, number) for number in (2, 3, 4)]
    assert state.collection.rewritten[0].name == data_blob(ORIGIN, 5)


def test_rewrite_of_a_dead_page_changes_nothing() -> None:
    state, page = durable_page()
    release(state, page, A)
    assert fold_rewrite(state, REWRITE, 1) == [Done()]
    before = state.collection.rewritten[0]
    release(state, page, B)
    assert state.collection.dead_pages == [0]
    assert fold_rewrite(state, replace(REWRITE, before=before), 2) == [UNCHANGED]
    assert state.collection.rewritten == {0: before}
    assert fold(state, ForgetPages([0])) == [Done()]
    assert state.collection.rewritten == {}
    assert state.collection.unswept == []


def test_invalid_rewrite_is_refused() -> None:
    state, page = durable_page()
    release(state, page, A)
    assert fold_rewrite(state, replace(REWRITE, page=1), 1) == [INVALID]
    assert fold_rewrite(state, replace(REWRITE, document_position=100), 2) == [INVALID]
    assert fold(state, replace(REWRITE, blob=InBlob("", 0, 100))) == [INVALID]
    assert fold(state, replace(REWRITE, blob=Inline(b"x"))) == [INVALID]
    assert state.collection.rewritten == {}


def test_release_with_mismatched_sizes_and_pages_is_rejected() -> None:
    state, _ = durable_page()
    operation = ReleaseSections(A, topic_id_of("a"), -1, Offset(0), Offset(1), [0], [1, 1])
    assert fold(state, operation) == [INVALID]


def test_rewrite_must_be_the_first_operation_of_its_submission() -> None:
    state, _ = durable_page()
    fold(state, ReserveBlobs(BlobRange(ORIGIN, 1, 2)))
    blob = InBlob(data_blob(ORIGIN, 1), 0, 100)
    both = submission(Append(A, 1, blob), replace(REWRITE, blob=blob), origin=ORIGIN)
    assert apply(state, replace(both, blob_number=1))[0][1] == INVALID


def test_copied_batch_keeps_its_checksum() -> None:
    entry = replace(index_entry(0), where=InBlob(LARGE, 9, 1, checksum=123))
    page = Page(0, Slot(10), [PageSection(A, Section([entry], None, None))], [LARGE], [10])
    rewriting = run_steps(
        rewrite(page, page.sections, "index/0", live_share=0.5, copied_bytes_max=1000)
    )
    (part,) = run_steps(call_own_blob_in_page(rewriting.page, "data/x")).sections
    assert part.section.entries[0].where == InBlob("data/x", 0, 1, checksum=123)
