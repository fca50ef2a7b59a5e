"""How often long work yields to the event loop."""

from collections.abc import Coroutine

import pytest

from tidings.core.steps import ENTRIES_PER_STEP
from tidings.pacing import STEPS_PER_TURN, Pace, pause_after
from tidings.protocol.wire.paced_encoding import EncodingPace


def count_yields(work: Coroutine) -> int:
    return len(list(work.__await__()))


def test_pace_yields_after_each_full_turn():
    pace, turn = Pace(), [0] * (STEPS_PER_TURN - 1) + [1]
    assert [count_yields(pace.step()) for _ in 2 * turn] == 2 * turn


def test_pace_adds_amounts_and_starts_each_turn_at_zero():
    pace = Pace()
    yields = [count_yields(pace.add(amount, per_turn=10)) for amount in (4, 5, 1, 25, 9)]
    assert yields == [0, 0, 1, 1, 0]


def test_encoded_items_count_as_steps():
    pace = EncodingPace()
    assert not any(pace.count_item(1) for _ in range(STEPS_PER_TURN - 1))
    assert pace.count_item(1)
    assert count_yields(pace.catch_up()) == 1


@pytest.mark.parametrize(("count", "yields"), [(ENTRIES_PER_STEP - 1, 0), (ENTRIES_PER_STEP, 1)])
def test_only_a_full_step_is_followed_by_a_pause(count, yields):
    assert count_yields(pause_after(count)) == yields
