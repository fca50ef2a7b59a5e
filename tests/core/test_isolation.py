"""The aborted transactions that a read_committed fetch returns."""

from itertools import permutations, product

from hypothesis import given
from hypothesis import strategies as st

from tidings.core.isolation import AbortedRanges, AbortedTransaction, Isolation
from tidings.types import Offset

PRODUCERS = 4

STEPS = st.lists(st.tuples(st.integers(0, PRODUCERS - 1), st.sampled_from(["write", True, False])))
"""Producer actions: write a batch, commit (True) or abort (False)."""


@given(STEPS, st.integers(0, 40), st.integers(0, 40), st.integers(0, 40))
def test_aborted_between_returns_transactions_overlapping_the_range(
    steps: list[tuple[int, str | bool]], log_start: int, start: int, end: int
) -> None:
    isolation = Isolation()
    all_aborted: list[AbortedTransaction] = []
    first_offsets: dict[int, Offset] = {}
    for position, (producer_id, action) in enumerate(steps):
        offset = Offset(position)
        if isinstance(action, bool):
            isolation.end(producer_id, offset, is_commit=action)
            first = first_offsets.pop(producer_id, None)
            if first is not None and not action:
                all_aborted.append(AbortedTransaction(producer_id, first, offset))
        else:
            isolation.append(producer_id, offset)
            first_offsets.setdefault(producer_id, offset)
    isolation.forget(Offset(log_start))
    expected = [
        aborted
        for aborted in all_aborted
        if aborted.marker_offset >= max(start, log_start) and aborted.first_offset < end
    ]
    restored = Isolation(isolation.open_since, list(isolation.aborted))
    for instance in (isolation, restored):
        assert instance.aborted_between(Offset(start), Offset(end)) == expected
    ranges = AbortedRanges(reversed(all_aborted))
    for producer_id, offset in product(range(PRODUCERS), range(len(steps))):
        own = [aborted for aborted in all_aborted if aborted.producer_id == producer_id]
        is_aborted = any(each.first_offset <= offset < each.marker_offset for each in own)
        assert ranges.include(producer_id, offset) == is_aborted


def test_lookup_among_many_aborted_transactions_compares_few_offsets() -> None:
    compared = []

    class CountedOffset(int):
        def __lt__(self, other):
            compared.append(other)
            return int(self) < other

    ranges = AbortedRanges(AbortedTransaction(7, 4 * n, 4 * n + 2) for n in range(20_000))
    assert ranges.include(7, CountedOffset(60_001))
    assert 0 < len(compared) < 20


def test_overlapping_transactions_are_found_in_any_abort_order() -> None:
    for order in permutations(range(PRODUCERS)):
        isolation = Isolation()
        for producer_id in range(PRODUCERS):
            isolation.append(producer_id, Offset(producer_id))
        for marker_offset, producer_id in enumerate(order, PRODUCERS):
            isolation.end(producer_id, Offset(marker_offset), is_commit=False)
        for instance in (isolation, Isolation({}, list(isolation.aborted))):
            for end in range(PRODUCERS):
                aborted = instance.aborted_between(Offset(0), Offset(end))
                assert [one.producer_id for one in aborted] == [n for n in order if n < end]


def test_t4_forget_keeps_aborted_transactions_with_readable_records() -> None:
    aborted = [AbortedTransaction(7, Offset(first), Offset(first + 1)) for first in (0, 2)]
    isolation = Isolation({}, list(aborted))
    isolation.forget(Offset(2))
    assert isolation.aborted == aborted[1:]
