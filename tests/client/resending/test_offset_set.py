"""`OffsetSet` behaves as a set of integers does."""

from hypothesis import given
from hypothesis import strategies as st

from tidings.client.resending.offset_set import OffsetSet, offsets_in, size_of, spans_of

SPANS = st.lists(st.tuples(st.integers(0, 30), st.integers(0, 30)).map(sorted), max_size=3)


@given(st.lists(st.tuples(st.booleans(), SPANS)), st.integers(0, 32))
def test_changes_give_the_members_of_a_plain_set(changes, start):
    offsets, model = OffsetSet(), set()
    for adds, spans in changes:
        (offsets.add if adds else offsets.remove)(spans)
        (model.update if adds else model.difference_update)(offsets_in(spans))
    assert {offset for offset in range(-1, 33) if offset in offsets} == model
    later = sorted(offset for offset in model if offset >= start)
    assert [*offsets_in(offsets.spans(start))] == later
    assert (offsets.spans(start), size_of(offsets.spans(start))) == (spans_of(later), len(later))
    assert offsets.next_missing(start) == min({*range(start, 34)} - model)
