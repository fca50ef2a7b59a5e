"""Test the linearizability checker with examples and against a brute-force search."""

from itertools import permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.testing.contract import linearizability
from tidings.testing.contract.linearizability import (
    RegisterCall,
    RegisterValue,
    first_breach,
    is_linearizable,
    only_if,
)


def write(data: bytes, start: int, end: int | None) -> RegisterCall:
    return RegisterCall(f"write {data!r}", lambda _value: [data], start, end)


def read(data: RegisterValue, start: int, end: int | None) -> RegisterCall:
    return RegisterCall(f"read {data!r}", only_if(lambda value: value == data), start, end)


def swap(old: RegisterValue, new: bytes, start: int, end: int | None) -> RegisterCall:
    return RegisterCall("swap", lambda value: [new] if value == old else [], start, end)


@pytest.mark.parametrize(
    "calls",
    [
        [],
        [read(None, 0, 1)],
        [write(b"a", 0, 1), read(b"a", 2, 3)],
        [write(b"a", 0, 3), read(None, 1, 2), read(b"a", 4, 5)],
        [write(b"a", 0, 3), read(b"a", 1, 2)],
        [write(b"a", 0, None), read(None, 1, 2), read(b"a", 3, 4)],
        [write(b"a", 0, None), read(None, 1, 2)],
        [swap(None, b"a", 0, 5), swap(b"a", b"b", 1, 4), read(b"b", 6, 7)],
        [swap(None, b"a", 0, 1), swap(None, b"b", 2, None), read(b"a", 3, 4)],
        [write(b"a", 0, 1), write(b"a", 2, 7), write(b"b", 3, 4), read(b"a", 8, 9)],
    ],
)
def test_history_with_a_valid_order_is_linearizable(calls: list[RegisterCall]) -> None:
    assert is_linearizable(calls)


@pytest.mark.parametrize(
    "calls",
    [
        [read(b"a", 0, 1)],
        [write(b"a", 0, 1), read(None, 2, 3)],
        [write(b"a", 2, 3), read(b"a", 0, 1)],
        [write(b"a", 0, 5), read(b"a", 1, 2), read(None, 3, 4)],
        [swap(None, b"a", 0, 3), swap(None, b"b", 1, 2)],
        [write(b"a", 0, None), read(b"a", 1, 2), read(None, 3, 4)],
        [write(b"a", 2, None), read(b"a", 0, 1)],
    ],
)
def test_history_without_a_valid_order_is_not_linearizable(calls: list[RegisterCall]) -> None:
    assert not is_linearizable(calls)


def is_valid_order(order: tuple[RegisterCall, ...]) -> bool:
    """Return whether this order of calls is a valid linearization."""
    value: RegisterValue = None
    for index, call in enumerate(order):
        if any(later.ended is not None and later.ended < call.began for later in order[index:]):
            return False
        values = call.transition(value)
        if not values:
            return False
        (value,) = values
    return True


def brute_force_linearizable(calls: list[RegisterCall]) -> bool:
    completed = [call for call in calls if call.ended is not None]
    return any(
        all(any(call is ordered for ordered in order) for call in completed)
        and is_valid_order(order)
        for count in range(len(completed), len(calls) + 1)
        for order in permutations(calls, count)
    )


def test_first_breach_returns_shortest_invalid_prefix() -> None:
    calls = [
        read(b"a", 8, 9),
        write(b"a", 0, 1),
        swap(b"a", b"b", 2, 6),
        read(None, 3, 4),
        write(b"a", 5, 7),
    ]
    intervals = [(call.began, call.ended) for call in first_breach(calls)]
    assert intervals == [(0, 1), (2, None), (3, 4)]
    assert first_breach(calls[1:3]) == []


values = st.sampled_from([None, b"a", b"b"])
data = st.sampled_from([b"a", b"b"])


@st.composite
def histories(draw: st.DrawFn) -> list[RegisterCall]:
    count = draw(st.integers(1, 4))
    times = draw(st.permutations(range(2 * count)))
    calls = []
    for index in range(count):
        start, end = sorted(times[2 * index : 2 * index + 2])
        completion = draw(st.sampled_from([end, end, None]))
        calls.append(
            draw(
                st.one_of(
                    st.builds(write, data, st.just(start), st.just(completion)),
                    st.builds(read, values, st.just(start), st.just(completion)),
                    st.builds(swap, values, data, st.just(start), st.just(completion)),
                )
            )
        )
    return calls


@pytest.mark.extended
@given(histories())
def test_search_agrees_with_brute_force(calls: list[RegisterCall]) -> None:
    assert is_linearizable(calls) == brute_force_linearizable(calls)


def test_search_stops_at_its_step_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(linearizability, "STEPS_MAX", 100)
    calls = [write(b"%d" % number, number, 100 + number) for number in range(20)]
    with pytest.raises(RuntimeError, match="overlap"):
        is_linearizable([*calls, read(b"never", 50, 200)])
