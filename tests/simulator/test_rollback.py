"""Simulated runs in which the order store is rolled back."""

from collections import Counter

from tidings.simulator.faults.rollback import RESTORED
from tidings.simulator.runs import draw_plan, simulate

SEEDS = 30


def test_rollback_stops_affected_nodes_and_loses_nothing_else() -> None:
    counts: Counter[str] = Counter()
    for seed in range(SEEDS):
        outcome = simulate(draw_plan(RESTORED, seed))
        assert outcome.failure is None, f"seed {seed}\n{outcome.failure}"
        counts += outcome.counts
    assert counts["node ended"] > SEEDS
    assert counts["store went back"] == SEEDS
