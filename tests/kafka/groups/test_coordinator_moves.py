"""Consumer groups whose coordinator moves while brokers disagree on its location."""

import asyncio
import random

import pytest

from tests.kafka.groups.test_simulated_groups import TROUBLE_S, disturb_and_settle
from tests.support.kafka import simulated_coordinators
from tests.support.kafka.simulated_coordinators import Coordinators
from tests.support.kafka.simulated_group import REBALANCE_MS, REQUEST_S_MAX, SESSION_MS
from tests.support.sweeps import seeds
from tidings.testing.loop import run

SETTLE_S = (
    4 * (SESSION_MS + REBALANCE_MS) / 1000 + 4 * REQUEST_S_MAX + simulated_coordinators.PAUSE_S_MAX
)

SEEDS = 25

REQUIRED_EVENTS = [
    "COORDINATOR_NOT_AVAILABLE",
    "ILLEGAL_GENERATION",
    "NOT_COORDINATOR",
    "REBALANCE_IN_PROGRESS",
    "UNKNOWN_MEMBER_ID",
    "assigned",
    "commit",
    "moved",
    "moved late",
]
"""Events that at least one seed must produce, so that the simulation exercises them."""


async def simulate(seed: int) -> dict[str, int]:
    """Move a group's coordinator repeatedly, then let the group settle; return the event counts."""
    world = Coordinators(f"cluster {seed}")
    nemesis = random.Random(f"cluster {seed}/nemesis")
    world.loss_percent = nemesis.choice([0, 5, 20])
    world.latency_s_max = nemesis.choice([0.01, 0.5])
    world.log.failures_percent = nemesis.choice([0, 0, 10, 40])
    async with asyncio.TaskGroup() as tasks:
        moves = [nemesis.uniform(1, 30) for _ in range(nemesis.choice([3, 10]))]
        brokers = tasks.create_task(world.run(moves))
        calm_s = max(0, sum(moves) - TROUBLE_S) + SETTLE_S
        await disturb_and_settle(world, nemesis, calm_s)
        brokers.cancel()
    return world.observations.counts


@pytest.mark.guarantee(name="coordinator-failure")
@pytest.mark.extended
def test_group_stabilizes_and_fences_commits_of_old_generations() -> None:
    event_counts: dict[str, int] = {}
    for seed in seeds(SEEDS, until=lambda: event_counts.keys() >= set(REQUIRED_EVENTS)):
        print(f"seed {seed}")  # noqa: T201 -- shown if the run fails
        event_counts.update(run(simulate(seed)))
    assert [event for event in REQUIRED_EVENTS if event not in event_counts] == []
