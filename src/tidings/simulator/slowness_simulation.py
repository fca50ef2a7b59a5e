"""Simulates a cluster whose stores, or one of whose brokers, are slow for minutes.

Nothing fails, except that a broker restarts in half of the runs. Each partition has a producer
without idempotence that follows its leader. Every other partition gets records that need a blob.
Impatient producers give up early, which must not hold up the others.

    A25  no partition waits for an acknowledgement longer than `ROUND_TRIPS_MAX` times the delay
         plus `SLACK_S`, and writes are quick again `RECOVERY_S` after the delay has ended;
    A26  a starting broker leads no partition before it may upload, and ends no generation;
    A27  no broker refuses a record or lets it time out, unless that broker is starting.
"""

import asyncio
from collections.abc import Coroutine
from contextlib import suppress
from dataclasses import dataclass, replace
from random import Random
from typing import TYPE_CHECKING, Any, Final

from tidings.deployment.generation import read_generation
from tidings.deployment.shared import ENGINE
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.simulator.brokers.cluster_world import TOPIC, ClusterWorld, SimBroker
from tidings.simulator.clients.cluster_clients import create_topic
from tidings.simulator.clients.kafka_caller import KafkaCaller, NoResponse
from tidings.simulator.cluster_plan import CLUSTER, ClusterPlan
from tidings.simulator.simulation import Outcome, converge
from tidings.testing.clock import EPOCH_MS

if TYPE_CHECKING:
    from tidings.client.messages import ProduceResponsePartitionResponse

SLOWNESS: Final = "slowness"
"""The name of these runs for `tidings sim --design`."""

ROUND_TRIPS_MAX: Final = 10
SLACK_S: Final = 5.0

RECOVERY_S: Final = 5.0

QUICK_S: Final = 2.0
"""The longest wait for an acknowledgement without a delay."""

CALM_S: Final = 10.0
"""How long the cluster runs without a delay at the start, and again after its recovery."""

ORDER_DELAYS_S: Final = (0.3, 0.6, 1.0, 1.5, 1.5)
BLOB_DELAYS_S: Final = (2.0, 5.5, 6.0)

THROTTLED_S: Final = 0.9
"""For how much of each second a throttled broker stands still."""

LARGE_BYTES: Final = 300

SEND_INTERVAL_S: Final = 0.5
IMPATIENT_INTERVALS_S: Final = (0.1, 1.0, 15.0)
RETRY_BACKOFF_S: Final = 0.3
POLL_S: Final = 0.25

SLOWNESS_EXPECTED: Final = (
    "slow order store",
    "slow blob store",
    "throttled broker",
    "restart while slow",
    "broker on standby",
    "producer gave up",
    "waits judged",
)
"""The events that a batch must contain."""


@dataclass(kw_only=True)
class SlownessPlan(ClusterPlan):
    """The parameters of one run. The delays last for `time_limit_s`."""

    order_delay_s: float = 0.0
    """The time that is added to each round trip to the order store."""
    blob_delay_s: float = 0.0
    is_throttled: bool = False
    """Whether one broker is throttled."""
    restart_after_s: float | None = None
    """When one broker is killed and started again, counted from the start of the delays."""

    @property
    def delay_s(self) -> float:
        """The sum of the delays."""
        return self.order_delay_s + self.blob_delay_s + (THROTTLED_S if self.is_throttled else 0.0)


def draw_slowness(seed: int) -> SlownessPlan:
    """Return the plan for a seed. All timeouts are those of a real cluster."""
    rng = Random(f"{seed}/slowness plan")
    slow_parts = rng.choice((["order"], ["order"], ["blobs"], ["order", "blobs"], ["broker"]))
    node_count = rng.choice((2, 3, 3, 5))
    return SlownessPlan(
        design=CLUSTER,
        focus=SLOWNESS,
        seed=seed,
        on_services=False,
        node_count=node_count,
        client_count=0,
        consumer_count=0,
        partition_count=2 * node_count,
        time_limit_s=120.0,
        call_timeout_s=5.0,
        client_timeout_s=30.0,
        latency="uniform",
        latency_s=rng.choice((0.001, 0.02)),
        inline_bytes_max=LARGE_BYTES,
        trims=True,
        page_slots=256,
        settings=replace(ENGINE, checkpoint_pages=1),
        order_delay_s=rng.choice(ORDER_DELAYS_S) if "order" in slow_parts else 0.0,
        blob_delay_s=rng.choice(BLOB_DELAYS_S) if "blobs" in slow_parts else 0.0,
        is_throttled="broker" in slow_parts,
        restart_after_s=rng.choice((None, rng.uniform(0, 20))),
    )


async def run_slowness(plan: SlownessPlan, outcome: Outcome) -> None:
    """Execute a run."""
    async with asyncio.TaskGroup() as tasks:
        world = ClusterWorld(plan, tasks, outcome.trace)
        rng = Random(f"{plan.seed}/{SLOWNESS}")

        def start(client: Coroutine[Any, Any, None], host: str) -> asyncio.Task[None]:
            return tasks.create_task(client, name=host, context=world.context(host))

        world.start_all()
        await start(create_topic(world), "operator")
        await asyncio.sleep(CALM_S)
        producers = [_Producer(world, number) for number in range(plan.partition_count)]
        lasting = [start(producer.run(), producer.name) for producer in producers]
        lasting += [
            start(_give_up_early(world, host), f"impatient {host}") for host in world.node_ids
        ]
        lasting.append(tasks.create_task(_watch_starting_brokers(world)))
        await asyncio.sleep(QUICK_S)
        await _slow_down(world, plan, producers, rng)
        await asyncio.sleep(RECOVERY_S)
        await _judge_waits(world, producers, CALM_S, QUICK_S)
        outcome.trace.count("waits judged")
        for task in lasting:
            task.cancel()
        world.heal()
        await converge(world)
        world.end()
        await world.backups.check_final()


async def _slow_down(
    world: ClusterWorld, plan: SlownessPlan, producers: list[_Producer], rng: Random
) -> None:
    delays_s = {"order": plan.order_delay_s, "blob": plan.blob_delay_s}
    for store, delay_s in delays_s.items():
        if delay_s:
            world.trace.count(f"slow {store} store")
    world.fault_model.round_trips_s = delays_s
    async with asyncio.TaskGroup() as tasks:
        if plan.is_throttled:
            tasks.create_task(_throttle(world, rng.choice(world.nodes)))
        if plan.restart_after_s is not None and plan.restart_after_s < plan.time_limit_s:
            tasks.create_task(_restart(world, rng.choice(world.nodes), plan.restart_after_s))
        wait_s_max = ROUND_TRIPS_MAX * plan.delay_s + SLACK_S
        await _judge_waits(world, producers, plan.time_limit_s, wait_s_max)
    world.fault_model.round_trips_s = {}


async def _throttle(world: ClusterWorld, broker: SimBroker) -> None:
    world.trace.count("throttled broker")
    for _ in range(int(world.plan.time_limit_s)):
        life = broker.running_life
        life.pause()
        await asyncio.sleep(THROTTLED_S)
        life.resume()
        await asyncio.sleep(1 - THROTTLED_S)


async def _restart(world: ClusterWorld, broker: SimBroker, after_s: float) -> None:
    await asyncio.sleep(after_s)
    world.trace.count("restart while slow")
    world.crash(broker)
    world.start(broker)


async def _judge_waits(
    world: ClusterWorld, producers: list[_Producer], duration_s: float, wait_s_max: float
) -> None:
    """Check for `duration_s` that no partition waits too long, counted from now at the earliest."""
    begun_s = world.loop.time()
    while (now_s := world.loop.time()) < begun_s + duration_s:
        for producer in producers:
            assert now_s - max(producer.acknowledged_s, begun_s) <= wait_s_max, (
                f"A25: {producer.name} has had no acknowledgement for {wait_s_max:g} s"
            )
        await asyncio.sleep(POLL_S)


async def _watch_starting_brokers(world: ClusterWorld) -> None:
    generation_id = (await read_generation(world.storage.order)).id
    while True:
        await asyncio.sleep(POLL_S)
        assert (await read_generation(world.storage.order)).id == generation_id, (
            "A26: the generation of the healthy brokers has ended"
        )
        servers = [node.life.server for node in world.nodes if node.life and node.life.server]
        for starting in (server for server in servers if not server.around.may_upload):
            world.trace.count("broker on standby")
            node_id = starting.broker.settings.node_id
            assert node_id not in starting.broker.brokers.node_ids, (
                f"A26: broker {node_id} leads partitions before it may upload"
            )


async def _give_up_early(world: ClusterWorld, host: str) -> None:
    """Keep sending records to one broker, and disconnect soon if there is no response."""
    rng, calls = Random(f"{world.plan.seed}/impatient {host}"), KafkaCaller(QUICK_S)
    interval_s = rng.choice(IMPATIENT_INTERVALS_S)
    try:
        while True:
            await asyncio.sleep(rng.uniform(interval_s, 2 * interval_s))
            try:
                await _produce(calls, host, 0, 1)
            except NoResponse:
                world.trace.count("producer gave up")
    finally:
        calls.close()


async def _produce(
    calls: KafkaCaller, host: str, partition: int, size_bytes: int
) -> ProduceResponsePartitionResponse:
    """Send one record, and return the response for its partition."""
    batch = encode_batch([RecordFields(EPOCH_MS, None, bytes(size_bytes), ())], Compression.NONE)
    response = await calls.ask(
        host,
        "produce",
        transactional_id=None,
        acks=-1,
        timeout=int(1000 * calls.timeout_s),
        topic_data=[{"name": TOPIC, "partition_data": [{"index": partition, "records": batch}]}],
    )
    return response.responses[0].partition_responses[0]


class _Producer:
    """Sends one record at a time to a partition's leader, which it looks up after each error."""

    def __init__(self, world: ClusterWorld, partition: int) -> None:
        self.name = f"p{partition}"
        self.acknowledged_s = 0.0
        self._world = world
        self._partition = partition
        self._rng = Random(f"{world.plan.seed}/{self.name}")
        self._calls = KafkaCaller(world.plan.client_timeout_s)

    async def run(self) -> None:
        try:
            while True:
                with suppress(NoResponse):
                    leader = await self._find_leader()
                    while await self._send(leader):
                        self.acknowledged_s = self._world.loop.time()
                        await asyncio.sleep(SEND_INTERVAL_S)
                await asyncio.sleep(RETRY_BACKOFF_S)
        finally:
            self._calls.close()

    async def _find_leader(self) -> str:
        # Like a client library, which prefers an open connection to a broker that is starting.
        hosts = [node.node_id for node in self._world.nodes if node.log is not None]
        response = await self._calls.ask(self._rng.choice(hosts), "metadata", topics=None)
        (topic,) = [topic for topic in response.topics if topic.name == TOPIC]
        leader_id = topic.partitions[self._partition].leader_id
        host: str = next(broker.host for broker in response.brokers if broker.node_id == leader_id)
        return host

    async def _send(self, host: str) -> bool:
        size_bytes = LARGE_BYTES if self._partition % 2 else 1
        result = await _produce(self._calls, host, self._partition, size_bytes)
        message = getattr(result, "error_message", None)
        self._world.trace.add(self.name, f"sent to {host}", message or "acknowledged")
        life = next(node.life for node in self._world.nodes if node.node_id == host)
        assert not result.error_code or life is None or life.number > 1, (
            f"A27: {host} did not store a record of {self.name}: {message}"
        )
        return not result.error_code
