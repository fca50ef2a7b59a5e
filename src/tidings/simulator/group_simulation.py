"""Simulates groups on a single broker: a share group with a backlog, and long-idle consumers.

This is cheaper than a cluster, so each seed covers many critical moments. Members of a share group
read uncached records, so other members act during each read. The broker is killed and restarted on
the same stores. Later, standalone consumers commit just as offset retention examines their groups.
An acknowledged commit must still be there a moment later, and `judges.queue_judge` checks the share
group.
"""

import asyncio
from collections.abc import Sequence
from random import Random
from typing import Final

from kio.schema.errors import ErrorCode

from tidings.core.membership.messages import Claim, GroupError
from tidings.core.sharing import Acknowledgement, AcknowledgeType, Acquired
from tidings.engine.settings import Settings
from tidings.errors import TidingsError
from tidings.inputs.topic_configs import DEAD_LETTERS_ENABLE
from tidings.kafka.broker import Broker
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.offset_retention import CHECK_INTERVAL_S
from tidings.kafka.groups.share_sessions import SessionKey
from tidings.kafka.groups.sharing import FetchLimits
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.protocol.security.principal import Client
from tidings.simulator.brokers.single_broker import NoResponse, SingleBrokerWorld
from tidings.simulator.clients.recording import within
from tidings.simulator.judges.queue_judge import QueueJudge, QueuePosition
from tidings.simulator.plan import Plan
from tidings.simulator.simulation import Outcome, trouble
from tidings.types import Offset, TopicPartition

GROUPS: Final = "groups"
"""The name of these runs for `tidings sim --design`."""

NAME: Final = TopicPartition("work", 0)
QUEUE: Final = "queue"
LETTERS: Final = TopicPartition("dlq.work", 0)

DELIVERIES_MAX: Final = 5
LOCK_S: Final = 30.0
"""The default delivery count limit and record lock duration of share groups."""

RETENTION_MINUTES: Final = 30

QUEUE_S: Final = 600.0
"""Without faults, the queue is drained within this time."""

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
        time_limit_s=rng.uniform(3, 10),
        latency="uniform",
        latency_s=10 ** rng.uniform(-3, -1),
        intervals_s={"crash": rng.choice((0.5, 2.0, 100.0))},
        trouble_s=MOMENT_S / 2,
        inline_bytes_max=100,
        # Records are not cached, and an idle broker wakes as rarely as possible.
        settings=Settings(
            blob_cache_bytes=1,
            fresh_blob_bytes=1,
            retention_interval_s=3600,
            compaction_interval_s=3600,
            collect_interval_s=3600,
            anti_entropy_idle_s=3600,
        ),
    )


# The share group ----------------------------------------------------------------------------------


class _Member:
    """A share consumer that is replaced by a new member whenever it dies."""

    def __init__(self, world: SingleBrokerWorld, judge: QueueJudge, number: int) -> None:
        self._world = world
        self._judge = judge
        self._number = number
        self._rng = Random(f"{world.plan.seed}/member {number}")
        self._begin()

    def _begin(self) -> None:
        self._who = SessionKey(QUEUE, f"m{self._number}-{self._rng.getrandbits(32):08x}")
        self._client = Client("127.0.0.1")
        self._held: list[int] = []
        self._until_s = 0.0

    async def run(self) -> None:
        """Read and acknowledge until cancelled."""
        while True:
            await asyncio.sleep(self._rng.uniform(0, 4 * self._world.plan.latency_s))
            try:
                await self._read()
                if not self._world.is_healed and self._rng.random() < 0.1:
                    await self._fail()
                await self._acknowledge()
            except NoResponse:
                await asyncio.sleep(self._rng.uniform(0, MOMENT_S))

    async def _fail(self) -> None:
        """Crash and drop the connection, or stall so that the record locks may expire."""
        if self._rng.random() < 0.5:
            old_client, self._client = self._client, Client("127.0.0.1")

            async def disconnect(broker: Broker) -> None:
                broker.sharing.note_departure(old_client)

            await self._world.execute(disconnect)
            self._begin()
        else:
            await asyncio.sleep(self._rng.uniform(0, 2 * LOCK_S))

    async def _read(self) -> None:
        session_key, before = self._who, self._judge.accepted_count
        limits = FetchLimits(self._rng.randint(1, 10), 10_000, wait_ms=500, is_strict=False)

        async def fetch(broker: Broker) -> Sequence[Acquired]:
            if not broker.sharing.sessions.is_of(session_key, self._client):
                broker.sharing.sessions.begin(session_key, self._client, loop_now_ms())
            topic_id = broker.log.state.topics[NAME.topic].topic_id
            fetched = await broker.sharing.fetch(session_key, [(topic_id, 0)], limits)
            return [span for share in fetched.values() for span in share.acquired]

        try:
            acquired = await self._world.execute(fetch)
        except NoResponse:
            self._judge.lost_response([0])
            raise
        if acquired:
            self._held += self._judge.handed(session_key.member_id, 0, acquired, before)
            self._until_s = asyncio.get_running_loop().time() + LOCK_S

    async def _acknowledge(self) -> None:
        """Accept, release or reject the held records, and retry if the response is lost."""
        offsets = sorted(self._held)
        accepts = self._world.is_healed or self._rng.random() < 0.6
        failure = self._rng.choice((AcknowledgeType.RELEASE, AcknowledgeType.REJECT))
        verdict = AcknowledgeType.ACCEPT if accepts else failure
        if verdict is AcknowledgeType.REJECT:
            self._judge.rejects(0, offsets)
        session_key, is_late = self._who, asyncio.get_running_loop().time() > self._until_s

        async def acknowledge(broker: Broker) -> ErrorCode:
            topic_id = broker.log.state.topics[NAME.topic].topic_id
            batches = [Acknowledgement(offset, offset, [verdict]) for offset in offsets]
            (code,) = (
                await broker.sharing.acknowledge(session_key, {(topic_id, 0): batches})
            ).values()
            return code

        while offsets:
            if accepts:
                self._judge.tries(0, offsets)
            # A client that times out retries on another connection.
            timeout_s = self._rng.choice((self._world.plan.latency_s, 60.0))
            try:
                async with asyncio.timeout(timeout_s):
                    code = await self._world.execute(acknowledge)
            except TimeoutError:
                self._world.trace.count("asked again")
                continue
            self._held = []
            if accepts and code is ErrorCode.none:
                self._judge.accepted(session_key.member_id, 0, offsets, is_late=is_late)
            elif accepts and code is ErrorCode.invalid_record_state:
                self._judge.refused(0, offsets)
            return


async def _fill(broker: Broker, rng: Random) -> int:
    """Create a backlog for a group that has started reading; return the record count."""
    await broker.log.create_topic(NAME.topic)
    await broker.log.create_topic(LETTERS.topic, configs={DEAD_LETTERS_ENABLE: "true"})
    configs = {
        "errors.deadletterqueue.topic.name": LETTERS.topic,
        "errors.deadletterqueue.copy.record.enable": rng.choice(("true", "false")),
        "share.redelivery.backoff.ms": rng.choice(("0", "0", "200")),
    }
    await broker.group_configs.set(QUEUE, configs)
    session_key, client = SessionKey(QUEUE, "first"), Client("127.0.0.1")
    broker.sharing.sessions.begin(session_key, client, loop_now_ms())
    topic_id = broker.log.state.topics[NAME.topic].topic_id
    await broker.sharing.fetch(
        session_key, [(topic_id, 0)], FetchLimits(1, 1, wait_ms=0, is_strict=False)
    )
    end = 0
    for _ in range(rng.randint(20, 120)):
        records = [RecordFields(0, None, bytes(200), [])] * rng.randint(1, 5)
        batch = encode_batch(records, Compression.NONE)
        end = await broker.log.append(NAME, batch, len(records)) + len(records)
    return end


async def _await_empty_queue(world: SingleBrokerWorld, end: int) -> None:
    async def start_offset(broker: Broker) -> int:
        await broker.log.barrier()
        return max((live.partition.start_offset for live in broker.sharing.partitions), default=0)

    while True:
        await asyncio.sleep(MOMENT_S)
        try:
            if await world.execute(start_offset) >= end:
                return
        except NoResponse:
            continue


async def _read_letters(broker: Broker) -> list[QueuePosition]:
    """Return the record that each dead letter names."""
    letters: list[QueuePosition] = []
    while batches := await broker.log.fetch(LETTERS, Offset(len(letters)), 10_000):
        for batch in batches:
            for _, letter in decode_batch(batch.data):
                letters.append((0, int(dict(letter.headers)["__dlq.errors.offset"] or b"")))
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
    async with asyncio.TaskGroup() as tasks:
        settings = BrokerSettings(offsets_retention_minutes=RETENTION_MINUTES)
        world = SingleBrokerWorld(plan, tasks, outcome.trace, settings)
        world.start_all()
        await asyncio.sleep(0)
        end = await world.execute(lambda broker: _fill(broker, rng))
        # After a restart, no record is cached.
        world.crash(world.node)
        world.start_all()
        members = [
            tasks.create_task(_Member(world, judge, number).run())
            for number in range(plan.client_count)
        ]
        await trouble(world)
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
