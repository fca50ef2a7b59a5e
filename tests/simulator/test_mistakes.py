"""Simulations of operator mistakes: restored, swapped and damaged stores."""

from collections import Counter

from tidings.simulator.mistake_simulation import MISTAKES, MISTAKES_EXPECTED
from tidings.simulator.runs import draw_plan, simulate

SEEDS = 16


def test_reads_return_the_acknowledged_bytes_or_an_error() -> None:
    counts: Counter[str] = Counter()
    for seed in range(SEEDS):
        outcome = simulate(draw_plan(MISTAKES, seed))
        assert outcome.failure is None, f"seed {seed}\n{outcome.failure}"
        counts += outcome.counts
    assert [event for event in MISTAKES_EXPECTED if not counts[event]] == []
