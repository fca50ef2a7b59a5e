"""Simulates groups on a single broker: a share group with a backlog, and long-idle consumers.

This is cheaper than a cluster, so each seed covers many critical moments. Members of a share group
read uncached records, so other members act during each read. In half of the runs, the group has the
configs of a queue. The broker is killed and restarted on the same stores, which are sometimes full.
`judges.queue_judge` and `judges.lock_judge` check the share group.

Later, standalone consumers commit just as offset retention examines their groups. An acknowledged
commit must still be there a moment later.
"""

import asyncio
from contextlib import suppress
from random import Random
from typing import Final

from tidings.core.levels import BASE_LEVEL, NEWEST_LEVEL
from tidings.core.membership.messages import Claim, GroupError
from tidings.engine.settings import Settings
from tidings.engine.write.reserve import RESERVE_SHARE
from tidings.errors import TidingsError
from tidings.inputs.queues import (
    BACKOFF,
    DELIVERY_LIMIT,
    LETTER_COPY,
    LOCK_DURATION,
    MEMBER_LOCKS,
    Queue,
)
from tidings.kafka.broker import Broker
from tidings.kafka.groups.offset_retention import CHECK_INTERVAL_S
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.simulator.brokers.single_broker import NoResponse, SingleBrokerWorld
from tidings.simulator.clients.queue_worker import QueueWorker, Workplace
from tidings.simulator.clients.recording import within
from tidings.simulator.judges.lock_judge import LockJudge
from tidings.simulator.judges.queue_judge import QueueJudge, QueuePosition
from tidings.simulator.nodes.storage import UNBOUNDED
from tidings.simulator.plan import Plan
from tidings.simulator.simulation import Outcome, trouble
from tidings.topics.progress import progress_in
from tidings.topics.share_documents import PARTS, begin_share_group
from tidings.types import Offset, TopicPartition

GROUPS: Final = "groups"
"""The name of these runs for `tidings sim --design`."""

QUEUE: Final = Queue("work")
NAME: Final = TopicPartition(QUEUE.name, 0)
LETTERS: Final = TopicPartition(QUEUE.letter_topic, 0)

DELIVERIES_MAX: Final = 5

RETENTION_MINUTES: Final = 30

QUEUE_S: Final = 600.0
"""Without faults, the queue is drained within this time. The lock of a queue lasts longer."""

MOMENT_S: Final = 0.5


def draw_groups(seed: int) -> Plan:
    """Return the plan for a seed."""
    rng = Random(f"{seed}/groups plan")
    return Plan(
        design=GROUPS,
        seed=seed,
        on_services=False,
        node_count=1,
        client_count=rng.choice((1, 2, 4, 8)),
        time_limit_s=rng.choice((5, 10, 100)) * rng.uniform(0.5, 1),
        latency="uniform",
        latency_s=10 ** rng.uniform(-3, -1),
        intervals_s={"crash": rng.choice((0.5, 2.0, 20.0, 1000.0))},
        trouble_s=MOMENT_S / 2,
        inline_bytes_max=100,
        # Records are not cached, and an idle broker wakes as rarely as possible.
        settings=Settings(
            blob_cache_bytes=1,
            fresh_blob_bytes=1,
            retention_interval_s=20,
            compaction_interval_s=3600,
            collect_interval_s=3600,
            anti_entropy_idle_s=3600,
        ),
    )


# The share group ----------------------------------------------------------------------------------


def _draw_configs(rng: Random) -> dict[str, str]:
    """Return the configs of a queue, or those of a plain group with dead letters."""
    configs = QUEUE.group_configs | {
        DELIVERY_LIMIT: str(DELIVERIES_MAX),
        LETTER_COPY: rng.choice(("true", "false")),
        BACKOFF: rng.choice(("0", "200", "10000")),
        MEMBER_LOCKS: rng.choice(("1", "1", "3")),
    }
    return configs | rng.choice(({}, {MEMBER_LOCKS: "0", LOCK_DURATION: "30000"}))


async def _fill(broker: Broker, configs: dict[str, str], rng: Random) -> int:
    """Create a backlog that retention would delete at once; return the record count."""
    await broker.group_configs.set(QUEUE.name, configs)
    await broker.log.create_topic(LETTERS.topic, configs=QUEUE.letter_topic_configs)
    await broker.log.create_topic(NAME.topic, configs=QUEUE.topic_configs | {"retention.ms": "1"})
    await begin_share_group(broker.log, QUEUE.name, broker.log.state.topics[NAME.topic])
    end = 0
    for _ in range(rng.randint(20, 120)):
        records = [RecordFields(0, None, bytes(200), [])] * rng.randint(1, 8)
        batch = encode_batch(records, Compression.NONE)
        end = await broker.log.append(NAME, batch, len(records)) + len(records)
    return end


async def _fill_stores(world: SingleBrokerWorld, locks: LockJudge) -> None:
    """Let the stores refuse all writes, or leave only a part of the reserve, until cancelled."""
    rng, storage = Random(f"{world.plan.seed}/full stores"), world.storage
    interval_s = world.plan.time_limit_s * rng.choice((0.2, 0.5, 100))
    while True:
        await asyncio.sleep(rng.uniform(0, interval_s))
        try:
            if rng.random() < 0.5:
                world.trace.count("store-full")
                storage.fill_up(order=True, blobs=True)
            else:
                world.trace.count("disk nearly full")
                used_bytes = sum(used() for used in storage.disk.users)
                storage.disk.total_bytes = int(used_bytes / (1 - rng.uniform(0, RESERVE_SHARE)))
            await asyncio.sleep(rng.uniform(0, interval_s))
        finally:
            storage.fill_up(order=False, blobs=False)
            storage.disk.total_bytes = UNBOUNDED
            locks.store_has_room()


async def _write_beside_letters(world: SingleBrokerWorld) -> None:
    """Append other records to the dead-letter topic, until cancelled."""
    rng = Random(f"{world.plan.seed}/other producer")
    batch = encode_batch([RecordFields(0, None, b"", [])], Compression.NONE)

    async def append(broker: Broker) -> None:
        with suppress(TidingsError):
            await broker.log.append(LETTERS, batch)

    while True:
        await asyncio.sleep(rng.uniform(0, world.plan.time_limit_s / 20))
        with suppress(NoResponse):
            await world.execute(append)


async def _upgrade(world: SingleBrokerWorld) -> None:
    """Let the broker raise the format level at some time, or never."""
    await asyncio.sleep(
        Random(f"{world.plan.seed}/upgrade").uniform(0, 2 * world.plan.time_limit_s)
    )
    world.known_level = NEWEST_LEVEL


async def _await_empty_queue(world: SingleBrokerWorld, end: int) -> None:
    async def is_empty(broker: Broker) -> bool:
        progress = progress_in(broker.log.state, QUEUE.name, NAME)
        return (
            progress is not None
            and progress.offset >= end
            and not broker.log.state.shared.size_of(PARTS)
        )

    while True:
        await asyncio.sleep(MOMENT_S)
        with suppress(NoResponse):
            if await world.execute(is_empty):
                return


async def _read_letters(broker: Broker) -> list[QueuePosition]:
    """Return the record that each dead letter names."""
    letters: list[QueuePosition] = []
    offset = Offset(0)
    while batches := await broker.log.fetch(LETTERS, offset, 10_000):
        offset = Offset(batches[-1].last_offset + 1)
        for batch in batches:
            for _, letter in decode_batch(batch.data):
                if job := dict(letter.headers).get("__dlq.errors.offset"):
                    letters.append((0, int(job)))
    return letters


# Consumers that are idle --------------------------------------------------------------------------


async def _commit_rarely(world: SingleBrokerWorld, number: int) -> None:
    """Commit just as offset retention examines a long-idle group."""
    rng = Random(f"{world.plan.seed}/idle consumer {number}")
    group_id = f"idle {number}"
    for offset in range(1, 5):
        now_s = asyncio.get_running_loop().time()
        checks = int((now_s - world.node.begun_s) / CHECK_INTERVAL_S) + rng.randint(4, 8)
        due_s = world.node.begun_s + checks * CHECK_INTERVAL_S
        await asyncio.sleep(due_s - now_s + rng.uniform(-2, 1) * world.plan.latency_s)

        async def commit(broker: Broker, offset: int = offset) -> GroupError:
            try:
                return await broker.coordinator.commit(
                    group_id, Claim(""), -1, {NAME: Offset(offset)}, {}
                )
            except TidingsError:
                return GroupError.COORDINATOR_NOT_AVAILABLE

        async def committed(broker: Broker) -> Offset | None:
            return broker.log.state.committed_offset(group_id, NAME)

        code = await world.execute(commit)
        world.trace.count(f"commit {code.name}")
        if code is GroupError.NONE:
            await asyncio.sleep(MOMENT_S + 10 * world.plan.latency_s)
            stored = await world.execute(committed)
            assert stored == offset, f"{group_id} committed {offset}, and is at {stored}"


# The run ------------------------------------------------------------------------------------------


async def run_groups(plan: Plan, outcome: Outcome) -> None:
    """Execute a run."""
    judge = QueueJudge(outcome.trace, DELIVERIES_MAX)
    rng = Random(f"{plan.seed}/backlog")
    configs = _draw_configs(rng)
    lock_s = int(configs[LOCK_DURATION]) / 1000
    locks = LockJudge(lock_s, int(configs[MEMBER_LOCKS]))
    async with asyncio.TaskGroup() as tasks:
        settings = BrokerSettings(offsets_retention_minutes=RETENTION_MINUTES)
        world = SingleBrokerWorld(plan, tasks, outcome.trace, settings)
        world.known_level = rng.choice((BASE_LEVEL, NEWEST_LEVEL, NEWEST_LEVEL))
        world.start_all()
        await asyncio.sleep(0)
        end = await world.execute(lambda broker: _fill(broker, configs, rng))
        # After a restart, no record is cached.
        world.crash(world.node)
        world.start_all()
        place = Workplace(world, QUEUE.name, lock_s, rng.choice((0.005, 0.1)), judge, locks)
        members = [
            tasks.create_task(QueueWorker(place, number).run())
            for number in range(plan.client_count)
        ]
        others = _fill_stores(world, locks), _write_beside_letters(world), _upgrade(world)
        await trouble(world, lambda group: [group.create_task(other) for other in others])
        async with within(QUEUE_S, "the share group finishes all records"):
            await _await_empty_queue(world, end)
        judge.check_end({"0": end})
        judge.check_letters({"0": end}, await world.execute(_read_letters))
        for member in members:
            member.cancel()
        async with asyncio.TaskGroup() as consumers:
            for number in range(2):
                consumers.create_task(_commit_rarely(world, number))
        world.end()
        await world.backups.check_final()
