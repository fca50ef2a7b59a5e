"""Simulated runs in which producers without idempotence lose their connections."""

from collections import Counter
from itertools import chain

import pytest

from tests.support.sweeps import seeds
from tidings.simulator.resend_simulation import RESENDS, RESENDS_EXPECTED
from tidings.simulator.runs import draw_plan, simulate


@pytest.mark.guarantee(name="batch-order")
def test_no_record_is_stored_after_a_newer_one() -> None:
    counts: Counter[str] = Counter()
    further = seeds(8, until=lambda: all(map(counts.get, RESENDS_EXPECTED)))
    # In the first two, a broker is late to introduce itself, or to learn of the topic.
    for seed in chain((770018, 770116), further):
        outcome = simulate(draw_plan(RESENDS, seed))
        assert outcome.failure is None, f"seed {seed}\n{outcome.failure}"
        counts += outcome.counts
    assert [event for event in RESENDS_EXPECTED if not counts[event]] == []
