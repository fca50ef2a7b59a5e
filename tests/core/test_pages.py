"""Index pages and their skew-binary spine (S1, S2), checked against a list of sections."""

from dataclasses import dataclass, field
from itertools import pairwise
from math import log2

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.core.builders import A, B, index_entry
from tidings.core.entry import InBlob
from tidings.core.pages import (
    PAGE_SLOTS,
    IndexEntry,
    IndexPredicate,
    InEntry,
    Page,
    PageSection,
    Section,
    SectionRef,
    Spine,
    covers,
    decode_page,
    decode_page_in_steps,
    decode_section,
    drop_trees,
    encode_page,
    find_tree,
    push_section,
    release_page,
    split_page,
    step_down,
)
from tidings.core.steps import ENTRIES_PER_STEP, run_steps
from tidings.errors import Corrupt
from tidings.types import Offset, Slot


@dataclass
class Pages:
    """The sections of one partition, with non-consecutive page numbers."""

    spine: Spine = ()
    sections: dict[int, Section] = field(default_factory=dict)
    end_offset: int = 0

    def push(self, record_count: int) -> None:
        page = 3 * len(self.sections) + 1
        entry = index_entry(self.end_offset, self.end_offset + record_count - 1)
        self.spine, self.sections[page] = push_section(self.spine, page, [entry])
        self.end_offset += record_count

    def find(self, reaches: IndexPredicate) -> tuple[Section, int]:
        """Return the section of the first matching entry, and the number of trees visited."""
        tree = find_tree(self.spine, reaches)
        assert tree is not None
        steps = len(self.spine) - self.spine.index(tree)
        while (child := step_down(self.sections[tree.page], reaches)) is not None:
            tree = child
            steps += 1
        return self.sections[tree.page], steps


record_counts = st.lists(st.integers(1, 5), max_size=80)


def pages_of(counts: list[int]) -> Pages:
    pages = Pages()
    for count in counts:
        pages.push(count)
    return pages


def test_page_slots_is_part_of_the_stored_format() -> None:
    assert PAGE_SLOTS == 256


@pytest.mark.guarantee(name="node-gapless-polls")
@given(record_counts)
def test_s1_search_finds_the_section_of_every_offset(counts: list[int]) -> None:
    pages = pages_of(counts)
    for offset in range(pages.end_offset):
        section, _ = pages.find(covers(Offset(offset)))
        assert section.entries[0].base_offset <= offset <= section.entries[-1].last_offset


@given(record_counts)
def test_s1_trees_cover_the_sealed_offsets_without_gap_or_overlap(counts: list[int]) -> None:
    pages = pages_of(counts)
    last_offsets = [section.entries[-1].last_offset for section in pages.sections.values()]
    assert sum(tree.weight for tree in pages.spine) == len(counts)
    position = len(counts)
    for tree in pages.spine:
        assert tree.last_offset == last_offsets[position - 1]
        position -= tree.weight
    assert position == 0


def test_s2_weights_strictly_increase_except_for_the_first_two() -> None:
    pages = Pages()
    for _ in range(1000):
        pages.push(1)
        weights = [tree.weight for tree in pages.spine]
        assert weights[:1] <= weights[1:2] or len(weights) == 1
        assert all(newer < older for newer, older in pairwise(weights[1:]))


@pytest.mark.parametrize("count", [1, 2, 3, 10, 127, 128, 1000])
def test_search_takes_a_logarithmic_number_of_steps(count: int) -> None:
    pages = pages_of([1] * count)
    steps = [pages.find(covers(Offset(offset)))[1] for offset in range(count)]
    assert max(steps) <= 2 * log2(count) + 2


def test_push_of_a_third_section_joins_two_trees_of_equal_weight() -> None:
    pages = pages_of([10, 10, 10])
    newer, older = SectionRef(4, Offset(19), 19, 20, 1), SectionRef(1, Offset(9), 9, 10, 1)
    assert pages.spine == (SectionRef(7, Offset(29), 29, 30, 3),)
    assert pages.sections[7] == Section([index_entry(20, 29)], newer, older)


def test_find_tree_without_trees_returns_none() -> None:
    assert find_tree((), covers(Offset(0))) is None


def test_find_tree_beyond_the_end_returns_none() -> None:
    assert find_tree(pages_of([5]).spine, covers(Offset(5))) is None


@given(record_counts, st.data())
def test_search_by_offset_time_or_size_finds_the_first_match(
    counts: list[int], data: st.DataObject
) -> None:
    pages = pages_of(counts)
    last_entries = [section.entries[-1] for section in pages.sections.values()]
    measure = data.draw(st.sampled_from(["last_offset", "highest_ms", "end_bytes"]))
    threshold = data.draw(st.integers(0, pages.end_offset + 1))
    matching = [end for end in last_entries if getattr(end, measure) >= threshold]
    if matching:
        section, _ = pages.find(lambda part: getattr(part, measure) >= threshold)
        assert section.entries[-1] == matching[0]


def test_page_survives_a_round_trip() -> None:
    blob = IndexEntry(
        Offset(30), Offset(2**63 - 2), -5, InBlob("data/n0/1", 0, 2**40), -5, 2**63, 2**63 - 1
    )
    location = InEntry(Slot(2**40), 1, 2, 3)
    inline = IndexEntry(Offset(29), Offset(29), 2**63, location, 2**63, 2**63, 9)
    refs = [SectionRef(page, Offset(20), 2**63, 9, 3) for page in (4, 3)]
    page = Page(
        9,
        Slot(2**40),
        [
            PageSection(A, Section([inline, blob], refs[0], refs[1])),
            PageSection(B, Section([index_entry(0)], None, None)),
        ],
        ["data/n0/1"],
    )
    assert decode_page(encode_page(page)) == page
    sections = split_page(encode_page(page))
    assert len(sections) == 2
    for part in page.sections:
        section = decode_section(sections.get(part.partition))
        assert msgspec.structs.replace(section, entries=list(section.entries)) == part.section


@given(st.integers(1, 40), st.data())
def test_stored_entries_behave_like_a_list(count: int, data: st.DataObject) -> None:
    entries = [index_entry(offset) for offset in range(count)]
    stored = decode_section(stored_section(entries)).entries
    position, part = data.draw(st.integers(-count, count - 1)), data.draw(st.slices(count))
    assert len(stored) == count
    assert stored[position] == entries[position]
    assert stored[part] == entries[part]


def stored_section(entries: list) -> msgspec.Raw:
    return msgspec.Raw(msgspec.msgpack.encode(Section(entries, None, None)))


def test_entries_between_the_first_and_the_last_are_decoded_on_access() -> None:
    first, last = index_entry(0), index_entry(2)
    stored = decode_section(stored_section([first, "invalid", last])).entries
    assert (stored[0], stored[-1]) == (first, last)
    with pytest.raises(Corrupt):
        stored[1]
    for entries in (["invalid", last], [first, "invalid"]):
        with pytest.raises(Corrupt):
            decode_section(stored_section(entries))


def test_large_section_is_decoded_in_several_steps() -> None:
    entries = [index_entry(offset) for offset in range(3 * ENTRIES_PER_STEP + 1)]
    page = Page(0, Slot(9), [PageSection(A, Section(entries, None, None))], [])
    # The first step only finds the sections.
    assert len(list(decode_page_in_steps(encode_page(page)))) == 1 + 3
    assert run_steps(decode_page_in_steps(encode_page(page))) == page


def test_large_page_is_freed_in_several_steps() -> None:
    freed = []

    class Entry:
        def __del__(self) -> None:
            freed.append(None)

    sizes = [2 * ENTRIES_PER_STEP, ENTRIES_PER_STEP - 1, 2]
    sections = [Section([Entry() for _ in range(size)], None, None) for size in sizes]
    page = Page(0, Slot(9), [PageSection(A, section) for section in sections], [])
    freed_counts = [len(freed) for _ in release_page(page)]
    assert freed_counts == [step * ENTRIES_PER_STEP for step in range(4)]
    assert len(freed) == sum(sizes)


def test_invalid_page_raises_corrupt() -> None:
    with pytest.raises(Corrupt):
        decode_page(b"C" + encode_page(Page(0, Slot(9), [], []))[1:])
    with pytest.raises(Corrupt):
        split_page(b"")
    with pytest.raises(Corrupt):
        decode_section(msgspec.Raw(b"\x00"))


def test_drop_trees_keeps_a_tree_with_one_live_offset() -> None:
    newer, older = spine = pages_of([10, 10]).spine
    assert drop_trees(spine, Offset(9)) == (newer, older)
    assert drop_trees(spine, Offset(10)) == (newer,)
