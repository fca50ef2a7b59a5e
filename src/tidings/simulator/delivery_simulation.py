"""Simulates the path of records from pipelining producers to waiting consumers.

Half of the runs have a standalone broker with exclusive stores, the others a cluster. Stores refuse
writes often, so that batches fail while later ones are in flight. `judges.delivery_judge` checks
the invariants.
"""

import asyncio
from collections.abc import Coroutine, Sequence
from dataclasses import replace
from itertools import count
from random import Random
from typing import Any, Final

from tidings.simulator.brokers.cluster_world import ClusterWorld
from tidings.simulator.clients.cluster_clients import create_topic
from tidings.simulator.clients.linger_churn import draw_blob_linger_ms
from tidings.simulator.clients.pipelining_producer import (
    IN_FLIGHT_MAX,
    Mode,
    PipeliningProducer,
)
from tidings.simulator.clients.recording import within
from tidings.simulator.clients.waiting_consumer import MAX_WAIT_S, FetchOptions, WaitingConsumer
from tidings.simulator.cluster_plan import ClusterPlan, draw_cluster
from tidings.simulator.faults.tiny_steps import draw_pause_s
from tidings.simulator.judges.delivery_judge import DeliveryJudge
from tidings.simulator.plan import REJECTIONS
from tidings.simulator.simulation import QUIET_S, Outcome, converge, trouble

DELIVERY: Final = "delivery"
"""The name of these runs for `tidings sim --design`."""

BUSY_PARTITIONS: Final = 24
"""The number of partitions that receive most records; large enough for a fetch session."""

WIDE_PARTITIONS: Final = 210
"""The partition count in some runs; large enough that a request for all partitions is split."""

WIDE_RUN_SHARE: Final = 0.15

WIDE_REQUEST_SHARE: Final = 0.2

RECOVERY_S: Final = 120.0
"""After the faults end, producers finish and consumers catch up within this time."""

WAKE_UP_S: Final = MAX_WAIT_S / 2
"""Without faults, a consumer receives a committed record within this time. The limit is below
`max_wait_ms`, so the run fails if a fetch returns only when it times out."""

PROBES: Final = 2

POLL_S: Final = 0.1

_LOCAL_FAULTS: Final = (
    *REJECTIONS,
    "append-unanswered",
    "call-slow",
    "call-unanswered",
    "connection-reset",
    "crash",
    "crash-after-call",
    "crash-before-call",
    "end",
    "message-lost",
    "message-slow",
    "pause",
    "store-full",
    "store-slow",
    "unreachable",
)
"""The faults of a standalone broker. Its disk calls are never reordered."""

DELIVERY_EXPECTED: Final = (
    *REJECTIONS,
    "backup compared",
    "batch sent again",
    "consumer judged",
    "delivery acknowledged",
    "fetch in a session",
    "full fetch",
    "produce error kafka_storage_error",
    "produce error request_timed_out",
    "request in parts",
    "transaction aborted",
    "transaction committed",
    "upload overtaken",
)
"""The events that a batch must contain."""


def draw_delivery(seed: int, *, may_be_standalone: bool = True) -> ClusterPlan:
    """Return the plan for a seed."""
    rng = Random(f"{seed}/delivery plan")
    plan = draw_cluster(seed)
    plan.focus = DELIVERY
    plan.pause_s, plan.blob_linger_ms = draw_pause_s(seed), draw_blob_linger_ms(seed)
    plan.is_standalone = rng.random() < 0.5 and may_be_standalone
    plan.node_count = 1 if plan.is_standalone else rng.choice((1, 2, 3))
    plan.client_count = rng.choice((2, 4))
    plan.consumer_count, plan.sharer_count = 2, 0
    plan.partition_count = WIDE_PARTITIONS if rng.random() < WIDE_RUN_SHARE else BUSY_PARTITIONS
    plan.time_limit_s = rng.uniform(4, 8)
    plan.trouble_s = rng.choice((0.1, 0.5, 2.0))
    plan.client_timeout_s = rng.choice((1.5, 5.0, 30.0))
    plan.inline_bytes_max = rng.choice((-1, 200, 200, 4096))
    plan.settings = replace(plan.settings, blob_timeout_s=rng.choice((0.0, 0.2, 2.0)))
    plan.intervals_s["store-full"] = rng.choice((0.3, 1.0, 3.0))
    plan.chances |= {name: rng.choice((0.02, 0.1, 0.3)) for name in REJECTIONS}
    # A clock that jumps by an hour would make transactions time out.
    plan.intervals_s.pop("clock-jump", None)
    if plan.is_standalone:
        plan.settings = replace(plan.settings, linger_s=0, uploads_max=1, hedges_uploads=False)
        for faults in (plan.chances, plan.intervals_s):
            for name in [name for name in faults if name not in _LOCAL_FAULTS]:
                del faults[name]
    return plan


async def run_delivery(plan: ClusterPlan, outcome: Outcome) -> None:
    """Execute a run."""
    async with asyncio.TaskGroup() as tasks:
        world = ClusterWorld(plan, tasks, outcome.trace)
        judge = DeliveryJudge(outcome.trace)

        def start(client: Coroutine[Any, Any, None], host: str) -> asyncio.Task[None]:
            return tasks.create_task(client, name=host, context=world.context(host))

        world.start_all()
        await start(create_topic(world), "operator")
        consumers = _consumers(world)
        consuming = [start(consumer.run(), consumer.name) for consumer in consumers]
        hosts = world.client_hosts[: plan.client_count]
        producing = [start(_produce(world, judge, host), host) for host in hosts]
        await trouble(world)
        async with within(RECOVERY_S, "producers deliver all their batches"):
            for task in producing:
                await task
        await asyncio.sleep(max(0, world.fault_model.calm_s - world.loop.time()) + QUIET_S)
        # The first probe also replaces connections that are half open.
        for number, timeout_s in enumerate((RECOVERY_S, *[WAKE_UP_S] * PROBES)):
            async with within(RECOVERY_S, "a producer delivers records without faults"):
                await start(_probe(world, judge, f"probe{number}"), "probe")
            await await_consumers(world, consumers, timeout_s)
        auditor = WaitingConsumer(world, "auditor", range(plan.partition_count), FetchOptions())
        consuming.append(start(auditor.run(), auditor.name))
        await await_consumers(world, [auditor], RECOVERY_S)
        for consumer in (auditor, *consumers):
            judge.check(
                consumer.name, consumer.received, is_committed=consumer.options.is_committed
            )
        for task in consuming:
            task.cancel()
        await converge(world)
        world.end()
        await world.backups.check_final()


def _consumers(world: ClusterWorld) -> list[WaitingConsumer]:
    """Return one consumer with a fetch session, and one without."""
    rng = Random(f"{world.plan.seed}/consumers")
    counts = (BUSY_PARTITIONS, rng.choice((1, 3, BUSY_PARTITIONS)))
    return [
        WaitingConsumer(
            world,
            host,
            range(partition_count),
            FetchOptions(
                wants_session=host == world.member_hosts[0],
                is_committed=rng.random() < 0.7,
                bytes_max=rng.choice((500, 2_000, 1_000_000)),
            ),
        )
        for host, partition_count in zip(world.member_hosts, counts, strict=True)
    ]


async def _produce(world: ClusterWorld, judge: DeliveryJudge, host: str) -> None:
    """Run one short-lived producer after another, until the faults end."""
    rng = Random(f"{world.plan.seed}/{host}")
    for number in count():
        await asyncio.sleep(rng.uniform(0, 0.5))
        if world.is_healed:
            return
        producer = PipeliningProducer(world, judge, f"{host}.{number}", rng.choice(list(Mode)))
        await producer.run([_draw_partitions(world, rng) for _ in range(rng.randint(1, 2))])


def _draw_partitions(world: ClusterWorld, rng: Random) -> list[int]:
    """Return the partition of each batch that a producer sends at once."""
    partition_count = world.plan.partition_count
    if partition_count == WIDE_PARTITIONS and rng.random() < WIDE_REQUEST_SHARE:
        world.trace.count("request in parts")
        return [*range(partition_count), *rng.sample(range(partition_count), 3)]
    chosen = rng.sample(range(BUSY_PARTITIONS), rng.randint(1, 3))
    return [partition for partition in chosen for _ in range(rng.randint(1, IN_FLIGHT_MAX))]


async def _probe(world: ClusterWorld, judge: DeliveryJudge, name: str) -> None:
    """Commit a record to each busy partition at once, possibly more than one fetch can return."""
    mode = Random(f"{world.plan.seed}/{name}/mode").choice((Mode.IDEMPOTENT, Mode.TRANSACTIONS_V2))
    producer = PipeliningProducer(world, judge, name, mode)
    await producer.run([range(BUSY_PARTITIONS)], may_abort=False)


async def await_consumers(
    world: ClusterWorld, consumers: Sequence[WaitingConsumer], timeout_s: float
) -> None:
    """Wait until consumers have received all records known to any broker."""
    async with within(timeout_s, "A14: waiting consumers receive the committed records"):
        while True:
            if not any(consumer.backlog(node) for consumer in consumers for node in world.nodes):
                return
            await asyncio.sleep(POLL_S)
