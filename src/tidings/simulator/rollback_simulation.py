"""Simulates an order store that goes back in time while nodes are running, in two ways.

In a *restore*, all nodes lose the stores for a while, and find a backup of any age. The blob store
gets its deleted blobs back. Or one store holds slots and blobs, so the blobs go back too: to the
same moment, or to the moment when the newest entry was written.

In a *failover*, a replica lacks any number of slots, but lags by less than the delete delay. The
blob store stays as it is. Compaction, retention, merging and collection never stop, so nodes are
in the middle of work that they derived from the lost slots. Those nodes come back at different
times, with slow reads, and are told how long the new journal is, as PostgreSQL and etcd do.

Both must cost the lost slots and nothing more (A20). Nodes that have seen them must exit, even
without any writes, and are then restarted. Appends that are sent afterwards must survive.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import count
from random import Random
from typing import Final

from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.errors import TidingsError
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.simulator.clients.recording import within
from tidings.simulator.judges.backup_judge import BackupJudge
from tidings.simulator.judges.history_judge import Batches, appended_batches, check_served
from tidings.simulator.nodes.rollback_world import RestartingNode, RollbackWorld, StoreSnapshot
from tidings.simulator.nodes.storage import MemoryStorage
from tidings.simulator.plan import Plan, draw_nodes
from tidings.simulator.simulation import Outcome
from tidings.testing.clock import EPOCH_MS
from tidings.topics.compaction_keys import KeyedBatches
from tidings.types import Offset, Slot, TopicPartition

RESTORED: Final = "restored"
FAILOVER: Final = "failover"
"""The names of these runs for `tidings sim --design`."""

FAILOVER_EXPECTED: Final = (
    "append after unread slots",
    "backup compared",
    "jump from a lost history",
    "node ended",
    "store went back",
)
"""The events that a batch must contain."""

TOPICS: Final = {
    "compacted": {
        "cleanup.policy": "compact",
        "min.cleanable.dirty.ratio": "0.01",
        "segment.ms": "1",
    },
    "retained": {"retention.bytes": "600"},
    "kept": {},
}

DELETE_DELAY_S: Final = 2.0

LAGS_S: Final = (0.0, 0.1, 0.5, 1.5)
"""The longest lag of the replica; one is drawn for each failover."""

SETTLE_S_MAX: Final = 0.4
"""The longest pause between the last write and a failover. It adds to the lag."""

RESTORE_S_MIN: Final = 1.5
"""A store that is restored is unreachable for at least this long."""

AWAY_S_MAX: Final = 4.0
"""How long a node may take to reach the new primary, and how long its calls may hang afterwards."""

WRITE_INTERVAL_S: Final = 0.1

NOTICE_S: Final = 30.0
"""After the faults end, every node that has seen lost entries exits within this time."""

READ_S: Final = 20.0
"""The timeout for reading a partition. A node that exits meanwhile never responds."""

END_S: Final = 120.0
"""After that, every node accepts a record and serves all records within this time."""

POLL_S: Final = 0.1


def draw_restored(seed: int) -> Plan:
    """Return the plan for a seed."""
    while (plan := draw_nodes("journal", seed)).on_services:
        seed += 2**32
    plan.design, plan.client_timeout_s = RESTORED, 3.0
    plan.chances = {kind: rate for kind, rate in plan.chances.items() if "crash" not in kind}
    return plan


def draw_failover(seed: int) -> Plan:
    """Return the plan for a seed."""
    rng = Random(f"{seed}/{FAILOVER}")
    faults = ("append-late", "append-unanswered", "call-late", "message-lost", "message-slow")
    return Plan(
        design=FAILOVER,
        seed=seed,
        on_services=False,
        node_count=rng.choice((2, 3)),
        client_count=rng.choice((1, 3)),
        call_timeout_s=0.3,
        client_timeout_s=1.0,
        latency="exponential",
        latency_s=rng.choice((0.001, 0.005)),
        chances={name: 0.02 for name in faults if rng.random() < 0.4},
        settings=Settings(
            hedges_barriers=True,
            gossip=rng.random() < 0.7,
            checkpoint_pages=rng.choice((1, 4)),
            retention_interval_s=0.2,
            compaction_interval_s=0.2,
            collect_interval_s=0.3,
            rewrite_dead_bytes_min=1,
            page_cache_bytes=rng.choice((1, 1_000_000)),
            index_entries_max=rng.choice((0, 1000)),
        ),
        inline_bytes_max=rng.choice((-1, 4096, 4096)),
        trims=True,
        page_slots=rng.choice((8, 32, 1024)),
        erasure_lag_ms=1000 if seed % 5 == 4 else -1,
    )


async def run_restored(plan: Plan, outcome: Outcome) -> None:
    """Execute a run."""
    world, rng = RollbackWorld(plan, outcome.trace), Random(f"{plan.seed}/restored")
    # A joint store for slots and blobs always supports deletion.
    is_joint = plan.trims and rng.random() < 0.7
    world.slots.remembers = is_joint and rng.random() < 0.5
    if is_joint:
        world.storage.order.append_with_blobs = world.slots.append_with_blobs  # type: ignore[attr-defined]  # where it is stored
    async with _judged(world, ["kept"]) as may_write:
        await asyncio.sleep(rng.uniform(0.5, plan.time_limit_s))
        backup = StoreSnapshot(world.storage)
        await asyncio.sleep(rng.uniform(0.1, 3.0))
        if rng.random() < 0.5:
            may_write.clear()
            await asyncio.sleep(rng.uniform(0, 5.0))
        world.cut_off(is_away=True)
        await asyncio.sleep(rng.uniform(RESTORE_S_MIN, AWAY_S_MAX))
        # A deletion in flight cannot be recalled, and would remove a blob of the backup.
        await asyncio.sleep(world.fault_model.last_call_s - asyncio.get_running_loop().time())
        backup = world.slots.newest or backup
        world.go_back(backup)
        backup.restore_blobs(world.storage, loses_newer=is_joint)
        if not plan.trims:
            _allow_overwriting(world.storage)
        world.cut_off(is_away=False)
        await asyncio.sleep(rng.uniform(0, 5.0))


def _allow_overwriting(storage: MemoryStorage) -> None:
    """Let a put replace a blob. Pages without segments have no history in their names (S3)."""

    async def put(name: str, data: bytes) -> None:
        storage.blobs.ever[name] = storage.blobs._blobs[name] = data  # noqa: SLF001

    storage.blobs.put = put  # type: ignore[method-assign]  # where it is stored


async def run_failover(plan: Plan, outcome: Outcome) -> None:
    """Execute a run."""
    world = RollbackWorld(plan, outcome.trace, KeyedBatches(), DELETE_DELAY_S)
    rng = Random(f"{plan.seed}/failovers")
    async with _judged(world, list(TOPICS)) as may_write:
        for _ in range(rng.randint(1, 2)):
            await asyncio.sleep(rng.uniform(0.5, 3.0))
            await _fail_over(world, may_write, rng)


async def _fail_over(world: RollbackWorld, may_write: asyncio.Event, rng: Random) -> None:
    """Let a replica fall behind and take over; return when every node has reached it."""
    loop = asyncio.get_running_loop()
    replica = StoreSnapshot(world.storage)
    await asyncio.sleep(rng.uniform(0, rng.choice(LAGS_S)))
    if rng.random() < 0.7:
        may_write.clear()
    survivors = rng.sample(world.nodes, rng.randint(1, len(world.nodes) - 1))
    returns_s = [loop.time() + SETTLE_S_MAX + rng.uniform(0, AWAY_S_MAX) for _ in survivors]
    for node, return_s in zip(survivors, returns_s, strict=True):
        node.blobs_stall_until_s = return_s + rng.uniform(0, 0.5)
    await asyncio.sleep(rng.uniform(0, SETTLE_S_MAX))
    world.go_back(replica)
    may_write.set()
    async with asyncio.TaskGroup() as tasks:
        for node in world.nodes:
            if node not in survivors and rng.random() < 0.8:
                node.kill()
        for node, return_s in zip(survivors, returns_s, strict=True):
            stall_s = rng.choice((0.0, rng.uniform(0, AWAY_S_MAX)))
            tasks.create_task(_return(world, node, return_s, stall_s))


async def _return(
    world: RollbackWorld, node: RestartingNode, return_s: float, stall_s: float
) -> None:
    """Cut a node off until `return_s`, and hold up its reads for `stall_s` more."""
    life, log = node.life, node.log
    if life is None or log is None:
        return
    life.is_cut_off, node.slots_stall_until_s = True, return_s + stall_s
    await asyncio.sleep(return_s - asyncio.get_running_loop().time())
    life.is_cut_off = False
    if world.slots.entries:
        log.journal.note_filled(Slot(len(world.slots.entries) - 1))
    await asyncio.sleep(stall_s + 1)


@asynccontextmanager
async def _judged(world: RollbackWorld, topics: Sequence[str]) -> AsyncIterator[asyncio.Event]:
    """Run nodes and clients during the block, and judge them. Clearing the event pauses writes."""
    plan, may_write = world.plan, asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        running = [tasks.create_task(node.run(), name=node.node_id) for node in world.nodes]
        # Otherwise an append creates the topic. In some restores, all calls fail until the end.
        if any(TOPICS[topic] for topic in topics):
            await _create_topics(world.nodes[0], topics)
        writing = [
            tasks.create_task(_write(world, topics, may_write, number))
            for number in range(plan.client_count)
        ]
        may_write.set()
        yield may_write
        world.fault_model.heal()
        async with within(NOTICE_S, "A20: nodes that know the lost entries stop"):
            while any(node.has_lost_entries for node in world.nodes):  # noqa: ASYNC110 -- no event
                await asyncio.sleep(POLL_S)
        for task in writing:
            task.cancel()
        async with within(END_S, "A20: every node accepts records, and serves the stored ones"):
            for node in world.nodes:
                while not await _append(world, node, "kept", node.node_id.encode()):  # noqa: ASYNC110
                    await asyncio.sleep(POLL_S)
            for node in world.nodes:
                await _check(world, node, topics)
        assert not any(node.has_lost_entries for node in world.nodes), "A20: lost entries are back"
        for task in running:
            task.cancel()
    appended = appended_batches(world.slots.entries, world.storage, world.page_format)
    for name, offset, batch in world.acknowledged:
        assert appended[name].get(offset) == batch, (
            f"A20: {name} lacks acknowledged offset {offset}"
        )
    await BackupJudge(world.storage, world.page_format, world.trace, plan.seed).check_final()


async def _create_topics(node: RestartingNode, topics: Sequence[str]) -> None:
    while node.log is None or len(node.log.state.topics) < len(topics):
        await asyncio.sleep(POLL_S)
        for topic in topics:
            with suppress(TidingsError):
                if node.log is not None:
                    await node.log.create_topic(topic, configs=TOPICS[topic])


async def _write(
    world: RollbackWorld, topics: Sequence[str], may_write: asyncio.Event, client: int
) -> None:
    """Append records with unique keys through the nodes that clients can reach, until cancelled."""
    rng, loop = Random(f"{world.plan.seed}/client {client}"), asyncio.get_running_loop()
    for number in count():
        await asyncio.sleep(rng.expovariate(1 / WRITE_INTERVAL_S))
        await may_write.wait()
        node = rng.choice(world.nodes)
        if node.log is not None and node.blobs_stall_until_s <= loop.time():
            key, value = b"%d.%d" % (client, number), bytes(rng.randint(0, 200))
            await _append(world, node, rng.choice(topics), key, value)


async def _append(
    world: RollbackWorld, node: RestartingNode, topic: str, key: bytes, value: bytes = b""
) -> bool:
    """Append a record through a node, and return whether it was acknowledged."""
    name, acknowledged, batch = TopicPartition(topic, 0), world.acknowledged, key
    if world.batch_format is not None:
        batch = encode_batch([RecordFields(EPOCH_MS, key, value, ())], Compression.NONE)
    with suppress(TidingsError, TimeoutError):
        async with asyncio.timeout(world.plan.client_timeout_s):
            if node.log is not None:
                offset = await node.log.append(name, batch, create_topic=not TOPICS[topic])
                acknowledged.append((name, offset, batch))
                world.trace.count("append acknowledged")
                return True
    return False


async def _check(world: RollbackWorld, node: RestartingNode, topics: Sequence[str]) -> None:
    """Read everything through a node, which may still restart, and compare it with the history."""
    for topic in topics:
        name = TopicPartition(topic, 0)
        while True:
            entries = list(world.slots.entries)
            try:
                async with asyncio.timeout(READ_S):
                    result = None if node.log is None else await _read(node.log, name)
            except TidingsError, TimeoutError:
                result = None
            if result is not None:
                break
            await asyncio.sleep(POLL_S)
        start, served = result
        appended = appended_batches(entries, world.storage, world.page_format)
        check_served(name, appended.get(name, {}), served, start)


async def _read(log: Log, name: TopicPartition) -> tuple[Offset, Batches]:
    """Return the log start offset of a partition, and its batches."""
    await log.barrier()
    start = offset = log.state.log_start_offset(name)
    served: Batches = {}
    while batches := await log.fetch(name, offset, 10**6):
        served |= {batch.base_offset: batch.data for batch in batches}
        offset = Offset(batches[-1].last_offset + 1)
    return start, served
