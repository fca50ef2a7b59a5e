"""Simulated consumer groups on one broker, under faults."""

import pytest

from tests.support.sweeps import sample
from tidings.simulator.group_simulation import GROUPS
from tidings.simulator.runs import draw_plan, simulate

SEEDS = sample(2, sweep=8)


@pytest.mark.parametrize("seed", range(SEEDS))
def test_groups_lose_no_records_or_commits(seed: int) -> None:
    outcome = simulate(draw_plan(GROUPS, seed))
    assert outcome.failure is None, outcome.failure
    assert outcome.counts["accepted"]
    assert outcome.counts["commit NONE"]
