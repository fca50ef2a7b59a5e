"""Simulated runs in which the order store is rolled back."""

from collections import Counter

import pytest

from tests.support.sweeps import sample
from tidings.simulator.rollback_simulation import FAILOVER, FAILOVER_EXPECTED, RESTORED
from tidings.simulator.runs import draw_plan, simulate

SEEDS = sample(8, sweep=30)

FAILOVER_SEEDS_MIN, FAILOVER_SEEDS_MAX = sample(1, sweep=10), 60
"""Further seeds run only until the rare events have occurred."""


def test_rollback_stops_affected_nodes_and_loses_nothing_else() -> None:
    counts: Counter[str] = Counter()
    for seed in range(SEEDS):
        outcome = simulate(draw_plan(RESTORED, seed))
        assert outcome.failure is None, f"seed {seed}\n{outcome.failure}"
        counts += outcome.counts
    assert counts["node ended"] > SEEDS
    assert counts["store went back"] == SEEDS


@pytest.mark.guarantee(name="failover")
@pytest.mark.extended
def test_failover_costs_only_the_lost_slots() -> None:
    counts: Counter[str] = Counter()
    for seed in range(FAILOVER_SEEDS_MAX):
        if seed >= FAILOVER_SEEDS_MIN and all(counts[event] for event in FAILOVER_EXPECTED):
            break
        outcome = simulate(draw_plan(FAILOVER, seed))
        assert outcome.failure is None, f"seed {seed}\n{outcome.failure}"
        counts += outcome.counts
    assert [event for event in FAILOVER_EXPECTED if not counts[event]] == []
