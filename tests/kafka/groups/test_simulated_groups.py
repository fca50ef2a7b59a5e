"""Simulated groups under delays, message loss, crashes, failed saves and broker restarts."""

import asyncio
import random

from tests.support.kafka.simulated_group import (
    GROUP,
    HEARTBEAT_S,
    PARTITIONS,
    REBALANCE_MS,
    REQUEST_S_MAX,
    SESSION_MS,
    Consumer,
    GroupSimulation,
)
from tests.support.sweeps import seeds
from tidings.testing.loop import run

TROUBLE_S = 240.0
SETTLE_S = 4 * (SESSION_MS + REBALANCE_MS) / 1000 + 4 * REQUEST_S_MAX + 10 * HEARTBEAT_S
"""Enough fault-free time for dead members to expire and the others to agree."""

SEEDS = 25

REQUIRED_EVENTS = [
    "COORDINATOR_NOT_AVAILABLE",
    "FENCED_INSTANCE_ID",
    "ILLEGAL_GENERATION",
    "MEMBER_ID_REQUIRED",
    "REBALANCE_IN_PROGRESS",
    "UNKNOWN_MEMBER_ID",
    "assigned",
    "commit",
    "killed",
    "lost answer",
    "restart",
    "time-out",
]
"""Events that at least one seed must produce, so that the simulation exercises them."""


async def simulate(seed: int) -> dict[str, int]:
    """Run a group under faults, then let it stabilize; return the event counts."""
    world = GroupSimulation(f"{seed}")
    nemesis = random.Random(f"{seed}/nemesis")
    world.loss_percent = nemesis.choice([0, 5, 20])
    world.latency_s_max = nemesis.choice([0.01, 0.5, 4.0])
    world.log.failures_percent = nemesis.choice([0, 0, 10, 40])
    uptimes = [nemesis.uniform(5, 80) for _ in range(nemesis.choice([0, 2, 5]))]
    async with asyncio.TaskGroup() as tasks:
        broker = tasks.create_task(world.run(uptimes))
        calm_s = max(0, sum(uptimes) + 5 * len(uptimes) - TROUBLE_S) + SETTLE_S
        await disturb_and_settle(world, nemesis, calm_s)
        broker.cancel()
    return world.observations.counts


async def disturb_and_settle(world: GroupSimulation, nemesis: random.Random, calm_s: float) -> None:
    """Start and kill consumers for a while, then wait `calm_s` for the group to stabilize."""
    async with asyncio.TaskGroup() as tasks:
        consumers: dict[Consumer, asyncio.Task[None]] = {}
        end_s = asyncio.get_running_loop().time() + TROUBLE_S
        while asyncio.get_running_loop().time() < end_s:
            disturb(world, consumers, nemesis, tasks)
            await asyncio.sleep(nemesis.uniform(0, 20))
        world.loss_percent, world.latency_s_max = 0, 0.01
        world.log.failures_percent = 0
        await asyncio.sleep(calm_s)
        check_settled(
            world, {consumer: task for consumer, task in consumers.items() if not task.done()}
        )
        for task in consumers.values():
            task.cancel()


def disturb(
    world: GroupSimulation,
    consumers: dict[Consumer, asyncio.Task[None]],
    nemesis: random.Random,
    tasks: asyncio.TaskGroup,
) -> None:
    """Kill or start a consumer. A new consumer may reuse the instance id of a live one."""
    alive = [consumer for consumer, task in consumers.items() if not task.done()]
    if len(alive) > 1 and nemesis.random() < 0.4:
        consumers[nemesis.choice(alive)].cancel()
        world.observations.count("killed")
    elif len(alive) < 5:
        instance_id = nemesis.choice([None, None, "i1", "i2"])
        consumer = Consumer(world, f"c{len(consumers)}", instance_id)
        consumers[consumer] = tasks.create_task(consumer.run(), name=consumer.name)


def check_settled(world: GroupSimulation, alive: dict[Consumer, asyncio.Task[None]]) -> None:
    """Assert that all live members share a generation and each partition has one owner."""
    assert alive, "the nemesis must leave a consumer alive"
    owned = [consumer.owned for consumer in alive]
    assert None not in owned, f"a consumer has no assignment: {owned}"
    generations = {assignment[0]: None for assignment in owned if assignment}
    assert list(generations) == [world.stored_generation()]
    partitions = [name for assignment in owned if assignment for name in assignment[1]]
    assert sorted(partitions) == sorted(PARTITIONS)
    assert GROUP in world.log.state.groups


def test_group_stabilizes_and_never_double_assigns_a_partition() -> None:
    event_counts: dict[str, int] = {}
    for seed in seeds(SEEDS, until=lambda: event_counts.keys() >= set(REQUIRED_EVENTS)):
        print(f"seed {seed}")  # noqa: T201 -- shown if the run fails
        event_counts.update(run(simulate(seed)))
    assert [event for event in REQUIRED_EVENTS if event not in event_counts] == []
