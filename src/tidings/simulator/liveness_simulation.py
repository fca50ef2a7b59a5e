"""Simulates a cluster whose faults never end, and judges that it keeps working (A19).

Stores refuse one request in twenty, one in a hundred hangs, and connections vanish without a reset.
Half of the runs also have an outage of the blob store, which leaves a backlog. Each seed then runs
the same workload without faults, to learn how many requests it needs.
"""

import asyncio
from collections import Counter
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from dataclasses import replace
from random import Random
from typing import Any, Final

from tidings.core.blob_numbers import DATA_BLOBS
from tidings.deployment.registrations import CELL, decode_brokers
from tidings.deployment.shared import ENGINE
from tidings.errors import Indeterminate, Unavailable
from tidings.simulator.brokers.cluster_world import TOPIC, ClusterWorld
from tidings.simulator.clients.cluster_clients import create_topic
from tidings.simulator.clients.pipelining_producer import IN_FLIGHT_MAX, Mode, PipeliningProducer
from tidings.simulator.clients.recording import within
from tidings.simulator.clients.waiting_consumer import FetchOptions, WaitingConsumer
from tidings.simulator.cluster_plan import CLUSTER, ClusterPlan
from tidings.simulator.judges.delivery_judge import DeliveryJudge
from tidings.simulator.simulation import Outcome, converge
from tidings.simulator.trace import Trace
from tidings.types import Offset, Slot, TopicPartition

LIVENESS: Final = "liveness"
"""The name of these runs for `tidings sim --design`."""

CHANCES: Final = {
    "append-rejected": 0.05,
    "call-rejected": 0.05,
    "append-dropped": 0.005,
    "append-unanswered": 0.005,
    "call-dropped": 0.005,
    "call-unanswered": 0.005,
}
"""A request that hangs takes effect in half of the cases."""

VANISH_INTERVAL_S: Final = 5.0
"""The mean time until some connection vanishes."""

STORE_CONNECTION_SHARE: Final = 0.1

PARTITIONS: Final = 24

PRODUCER_INTERVAL_S: Final = 5.0
"""The interval at which each client starts a producer."""

ROUNDS: Final = 3
"""The number of times that a producer fills its pipeline."""

OUTAGE_SHARE: Final = 0.25
"""The share of the time limit for which an outage lasts."""

DELIVERY_S: Final = 120.0
"""Producers finish, and consumers catch up, within this time after the time limit."""

CLEANUP_S: Final = 90.0
"""All garbage is deleted within this time after that."""

UNTRIMMED_PAGES_MAX: Final = 12
"""The bound of the journal's length, except for the backlog of an outage."""

BACKLOG_S: Final = 30.0
"""The backlog of an outage is stored within this time."""

REQUEST_FACTOR_MAX: Final = 2

POLL_S: Final = 1.0

LIVENESS_EXPECTED: Final = (
    *CHANCES,
    "backlog",
    "connection vanished",
    "consumer judged",
    "garbage deleted",
    "produce error not_leader_or_follower",
    "requests compared",
    "store connection vanished",
    "transaction committed",
)
"""The events that a batch must contain."""


def draw_liveness(seed: int) -> ClusterPlan:
    """Return the plan for a seed. The engine has a cluster's settings, and small pages."""
    rng = Random(f"{seed}/liveness plan")
    return ClusterPlan(
        design=CLUSTER,
        focus=LIVENESS,
        seed=seed,
        on_services=False,
        node_count=rng.choice((1, 2, 3)),
        client_count=2,
        consumer_count=2,
        partition_count=PARTITIONS,
        time_limit_s=60.0,
        call_timeout_s=5.0,
        client_timeout_s=10.0,
        latency="uniform",
        latency_s=rng.choice((0.001, 0.01)),
        chances=dict(CHANCES),
        inline_bytes_max=200,
        trims=True,
        page_slots=16,
        settings=replace(
            ENGINE,
            gossip_blob_bytes_max=rng.choice((0, 0, ENGINE.gossip_blob_bytes_max)),
            checkpoint_pages=2,
            collect_orphans_after_s=10.0,
            blobs_reserved=8,
        ),
    )


async def run_liveness(plan: ClusterPlan, outcome: Outcome) -> None:
    """Execute a run."""
    loop, healthy = asyncio.get_running_loop(), Trace(is_kept=False)
    start_s = loop.time()
    faulty_end_s = await _Run(plan, outcome.trace).execute(0.0)
    # Idle brokers make requests too, so both runs last equally long.
    await _Run(replace(plan, chances={}), healthy).execute(faulty_end_s - start_s)
    _compare_requests(outcome.trace.counts, healthy.counts)


def _compare_requests(faulty: Counter[str], healthy: Counter[str]) -> None:
    for kind in ("order request", "blob request"):
        assert faulty[kind] <= REQUEST_FACTOR_MAX * healthy[kind], (
            f"A19: {faulty[kind]} {kind}s, but only {healthy[kind]} without faults"
        )
        faulty[f"{kind} without faults"] += healthy[kind]
    faulty["requests compared"] += 1


class _Run:
    """The workload on one cluster. Without chances in the plan, no connection vanishes either."""

    def __init__(self, plan: ClusterPlan, trace: Trace) -> None:
        self._plan = plan
        self._trace = trace
        self._judge = DeliveryJudge(trace)
        self._loop = asyncio.get_running_loop()
        self._world: ClusterWorld
        self._tasks: asyncio.TaskGroup
        # The journal may be long until this loop time.
        self._backlog_until_s = 0.0

    async def execute(self, duration_s_min: float) -> float:
        """Run and judge the workload; return the loop time at which the brokers stopped."""
        plan, until_s = self._plan, self._loop.time() + duration_s_min
        async with asyncio.TaskGroup() as self._tasks:
            world = self._world = ClusterWorld(plan, self._tasks, self._trace)
            world.start_all()
            await self._start(create_topic(world), "operator")
            consumers = [
                WaitingConsumer(world, host, range(PARTITIONS), FetchOptions(bool(number)))
                for number, host in enumerate(world.member_hosts)
            ]
            lasting = [self._start(consumer.run(), consumer.name) for consumer in consumers]
            jobs = self._lose_connections(), self._watch_journal(), self._delete_records(consumers)
            lasting += map(self._tasks.create_task, (*jobs, self._watch_roles()))
            async with within(plan.time_limit_s + DELIVERY_S, "A19: all records are delivered"):
                await self._deliver(consumers)
            async with within(CLEANUP_S, "A19: the garbage is deleted"):
                while self._has_garbage():  # noqa: ASYNC110 -- the stores have no event
                    await asyncio.sleep(POLL_S)
            self._trace.count("garbage deleted")
            await asyncio.sleep(max(0, until_s - self._loop.time()))
            for task in lasting:
                task.cancel()
            await converge(world)
            world.end()
            await world.backups.check_final()
        return self._loop.time()

    def _start(self, client: Coroutine[Any, Any, None], host: str) -> asyncio.Task[None]:
        return self._tasks.create_task(client, name=host, context=self._world.context(host))

    async def _deliver(self, consumers: Sequence[WaitingConsumer]) -> None:
        world = self._world
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._interrupt_blob_store())
            for host in world.client_hosts[: self._plan.client_count]:
                tasks.create_task(self._produce(host), name=host, context=world.context(host))
        while any(  # noqa: ASYNC110 -- as above
            consumer.backlog(node) for consumer in consumers for node in world.nodes
        ):
            await asyncio.sleep(POLL_S)
        for consumer in consumers:
            self._judge.check(consumer.name, consumer.received, is_committed=True)

    async def _produce(self, host: str) -> None:
        """Start producers on a schedule that faults do not change."""
        rng = Random(f"{self._plan.seed}/{host}")
        async with asyncio.TaskGroup() as tasks:
            for number in range(int(self._plan.time_limit_s / PRODUCER_INTERVAL_S)):
                mode = rng.choice([mode for mode in Mode if mode is not Mode.PLAIN])
                producer = PipeliningProducer(self._world, self._judge, f"{host}.{number}", mode)
                partitions = rng.sample(range(PARTITIONS), rng.randint(1, 2))
                tasks.create_task(producer.run([partitions * IN_FLIGHT_MAX] * ROUNDS))
                await asyncio.sleep(PRODUCER_INTERVAL_S)

    # Faults -------------------------------------------------------------------------------------

    async def _interrupt_blob_store(self) -> None:
        """With an odd seed, refuse all puts for a while, also in the run without faults."""
        if self._plan.seed % 2:
            outage_s = OUTAGE_SHARE * self._plan.time_limit_s
            self._backlog_until_s = self._loop.time() + outage_s + BACKLOG_S
            self._world.storage.fill_up(order=False, blobs=True)
            await asyncio.sleep(outage_s)
            self._world.storage.fill_up(order=False, blobs=False)
            self._trace.count("backlog")

    async def _lose_connections(self) -> None:
        """A store's client replaces a lost connection when a call has timed out."""
        world, rng = self._world, Random(f"{self._plan.seed}/connections")
        while self._plan.chances:
            await asyncio.sleep(rng.expovariate(1 / VANISH_INTERVAL_S))
            life = rng.choice(world.nodes).life
            if rng.random() > STORE_CONNECTION_SHARE or life is None:
                world.network.silence_connection(rng)
                continue
            self._trace.count("store connection vanished")
            life.is_cut_off = True
            try:
                await asyncio.sleep(self._plan.call_timeout_s)
            finally:
                life.reach_stores()

    async def _watch_roles(self) -> None:
        """Check that these faults, which all brokers share, put no serving broker on standby."""
        serving: set[str] = set()
        while True:
            await asyncio.sleep(POLL_S)
            for broker in decode_brokers(await self._world.storage.order.read_cell(CELL)):
                if broker.is_serving:
                    serving.add(broker.incarnation)
                assert broker.is_serving or broker.incarnation not in serving, (
                    f"A19: broker {broker.node_id} has given up its partitions"
                )

    # Garbage ------------------------------------------------------------------------------------

    async def _delete_records(self, consumers: Sequence[WaitingConsumer]) -> None:
        """Delete the records that all consumers have read."""
        while True:
            await asyncio.sleep(PRODUCER_INTERVAL_S)
            for number in range(PARTITIONS):
                log, name = self._world.nodes[0].log, TopicPartition(TOPIC, number)
                end = min(consumer.positions[number] for consumer in consumers)
                if log and log.state.log_start_offset(name) < end <= log.state.end_offset(name):
                    with suppress(Unavailable, Indeterminate):
                        await log.delete_records(name, Offset(end))

    def _has_garbage(self) -> bool:
        """Whether records are undeleted, or a data blob is stored whose page is complete."""
        log = self._world.nodes[0].log
        if log is None:
            return True
        state = log.state
        if any(state.log_start_offset(name) < state.end_offset(name) for name in state.partitions):
            return True
        storage = self._world.storage
        return bool(state.unwritten) or any(
            name.startswith(DATA_BLOBS)
            and name not in state.open_blobs
            and not storage.has_come_back(name)
            for name in storage.blob_names()
        )

    async def _watch_journal(self) -> None:
        """Check that the journal stays short."""
        slots_max = UNTRIMMED_PAGES_MAX * self._plan.page_slots
        while True:
            await asyncio.sleep(POLL_S)
            logs = [node.log for node in self._world.nodes if node.log]
            oldest = max((log.state.next_slot for log in logs), default=0) - slots_max
            if oldest >= 0 and self._loop.time() > self._backlog_until_s:
                assert self._world.storage.entries(Slot(oldest)) is None, (
                    f"A19: the journal has more than {slots_max} slots"
                )
