"""Writes and deletes keys of a compacted topic alongside the workload.

Some records are written in transactions, and some of those are aborted. While the topic is
compacted, each node reads it from the beginning as a `read_committed` consumer does. These reads
are checked at the end (A11).

The topic also has the gaps of a copy from Kafka: empty batches, and batches that begin long before
their first record. No record ever expires, so only a client may move the log start offset.
"""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from random import Random
from typing import Final

from tidings.core.entry import InTransaction, ProducerStamp
from tidings.core.isolation import AbortedTransaction
from tidings.engine.log import Log, NewBatch
from tidings.engine.read.batches import RecordBatch
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, OffsetOutOfRange, TidingsError
from tidings.protocol.batches.gaps import empty_batch, rebased
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression, read_header
from tidings.protocol.batches.records import NO_PRODUCER, RecordFields, decode_batch, encode_batch
from tidings.simulator.clients.linger_churn import draw_blob_linger_ms
from tidings.simulator.faults.tiny_steps import draw_pause_s
from tidings.simulator.judges.compacted_topic import (
    COMPACTED,
    DELETE_RETENTION_MS,
    CompactedRead,
    KeyedRecord,
)
from tidings.simulator.nodes.node_world import EngineNode, NodeWorld
from tidings.simulator.plan import Plan, draw_nodes
from tidings.testing.clock import SimClock
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.types import Offset, TopicPartition

CONFIGS: Final = {
    "cleanup.policy": "compact,delete",
    "retention.ms": str(30 * 86_400_000),
    "min.cleanable.dirty.ratio": "0.2",
    "segment.ms": "1",
    "delete.retention.ms": str(DELETE_RETENTION_MS),
}

KEYS: Final = [b"%d" % number for number in range(12)]

GAPS: Final = (1, 5_000, 2**31 - 10)
"""The sizes of gaps, in offsets."""

COMPACTION_CHURNERS: Final = 4
"""Concurrent clients per node. Each has one operation in flight."""

CHANGES_PER_S: Final = 10.0
"""The rate of each client while it is not blocked."""

CALL_S: Final = 4.0
"""The timeout of a change or a read."""

REFILLS: Final = 5
"""The number of appends after the topic is recreated. Each has one or more batches."""

TIMEOUT_MS: Final = 1_000
"""The transaction timeout."""

FETCH_BYTES_MAX: Final = 300

ABORT: Final = b"\x00\x00\x00\x00"
"""The control record key of an abort marker."""


COMPACTION: Final = "compaction"
"""The name of runs that compact a partition continuously."""


def draw_compaction(seed: int) -> Plan:
    """Return a plan with frequent compaction, and few faults that delay it.

    Unlike other runs, this run does not wait until all garbage is collected.
    """
    while not (plan := draw_nodes("journal", seed)).trims:
        seed += 2**32
    plan.focus = COMPACTION
    plan.pause_s, plan.blob_linger_ms = draw_pause_s(seed), draw_blob_linger_ms(seed)
    rng = Random(f"{seed}/{COMPACTION}")
    plan.node_count = 3
    plan.client_count = 1
    plan.time_limit_s = 5.0
    plan.latency_s = min(plan.latency_s, 0.01)
    plan.chances = {kind: rate / 10 for kind, rate in plan.chances.items()}
    plan.intervals_s = {
        kind: interval_s for kind, interval_s in plan.intervals_s.items() if kind != "clock-jump"
    }
    plan.trouble_s = 0.3
    plan.slow_reads = rng.choice((0.0, 0.5))
    plan.settings = replace(
        Settings(),
        compaction_interval_s=0.05,
        retention_interval_s=0.1,
        compaction_keys_max=rng.choice((3, 1000)),
        extent_batches_max=rng.choice((1, 2, 1000)),
        collect_pages_max=1,
    )
    return plan


async def churn_compacted(world: NodeWorld, node: EngineNode, number: int) -> None:
    """Write, read and delete through one node, until cancelled."""
    rng = Random(f"{world.plan.seed}/compacted/{node.node_id}/{number}")
    while True:
        log = await node.turn(rng, CHANGES_PER_S)
        try:
            async with asyncio.timeout(CALL_S):
                await _operate(world, node, log, rng)
        except Corrupt as error:
            world.auditor.lost.append(str(error))
        except OffsetOutOfRange:
            world.trace.count("compacted read too late")
        except TidingsError, TimeoutError:
            world.trace.count("compacted change given up")


async def _operate(world: NodeWorld, node: EngineNode, log: Log, rng: Random) -> None:
    name = TopicPartition(COMPACTED, 0)
    chosen = rng.random()
    if COMPACTED not in log.state.topics:
        await log.create_topic(COMPACTED, configs=CONFIGS)
    elif chosen < 0.4:
        await _append(log, name, rng)
    elif chosen < 0.65:
        await _append_in_transaction(node, log, name, rng)
    elif chosen < 0.94:
        await read_compacted(world, log)
    elif chosen < 0.987:
        start, end = log.state.log_start_offset(name), log.state.end_offset(name)
        before, topic_id = rng.randint(start, end), log.state.topics[COMPACTED].topic_id
        requested = world.auditor.requested_starts
        requested[topic_id] = max(before, requested.get(topic_id, 0))
        await log.delete_records(name, Offset(before), topic_id=topic_id)
    else:
        # A compaction that is in progress must not affect the recreated topic.
        await log.delete_topic(COMPACTED)
        await log.create_topic(COMPACTED, configs=CONFIGS)
        for _ in range(REFILLS):
            await _append(log, name, rng)


def _draw_batch(rng: Random, producer: tuple[int, int, int] = NO_PRODUCER) -> tuple[bytes, int]:
    """Return a random batch and its record count."""
    values = (None, b"%d" % rng.getrandbits(20), b"%d" % rng.getrandbits(20))
    records = [
        RecordFields(-1, rng.choice(KEYS), rng.choice(values), ()) for _ in range(rng.randint(1, 3))
    ]
    flags = 0 if producer == NO_PRODUCER else TRANSACTIONAL
    return encode_batch(records, Compression.NONE, producer, flags), len(records)


async def _append(log: Log, name: TopicPartition, rng: Random) -> None:
    await log.append_all([_draw_append(name, rng) for _ in range(rng.randint(1, 4))])


def _draw_append(name: TopicPartition, rng: Random) -> NewBatch:
    """Return an ordinary batch, or one with a gap as `tidings copy` stores it."""
    (data, count), gap, chosen = _draw_batch(rng), rng.choice(GAPS), rng.random()
    if chosen < 0.1:
        return NewBatch(name, empty_batch(gap), gap, max_timestamp_ms=0)
    if chosen < 0.2:
        return NewBatch(name, rebased(data, gap), gap + count)
    return NewBatch(name, data, count)


async def _append_in_transaction(
    node: EngineNode, log: Log, name: TopicPartition, rng: Random
) -> None:
    coordinator = TransactionCoordinator(log, node.clock)
    transactional_id = f"{COMPACTED}-{rng.randint(0, 3)}"
    identity = await coordinator.register(transactional_id, TIMEOUT_MS)
    producer_id, epoch = identity.producer_id, identity.epoch
    sequence = 0
    for _ in range(rng.randint(1, 2)):
        data, count = _draw_batch(rng, (producer_id, epoch, sequence))
        stamp = ProducerStamp(producer_id, epoch, sequence)
        claim = InTransaction(transactional_id, producer_id, epoch, joins=True)
        (outcome,) = await log.append_all([NewBatch(name, data, count, stamp, transaction=claim)])
        if isinstance(outcome, TidingsError):
            raise outcome
        sequence += count
    await coordinator.end(transactional_id, (producer_id, epoch), is_commit=rng.random() < 0.5)


async def read_compacted(world: NodeWorld, log: Log) -> None:
    """Read the topic from its beginning through one node, and pass the records to the auditor."""
    name = TopicPartition(COMPACTED, 0)
    topic, partition = log.state.topics.get(COMPACTED), log.state.partitions.get(name)
    if topic is None or partition is None:
        return
    extents = partition.extents
    clocks_jump = "clock-jump" in world.plan.intervals_s
    began_ms = None if clocks_jump else SimClock(asyncio.get_running_loop().time).now_ms()
    offset = start = partition.log_start_offset
    requested = world.auditor.requested_starts.get(topic.topic_id, 0)
    assert start <= requested, f"A11: the topic starts at {start}, although nothing has expired"
    records: list[KeyedRecord] = []
    while offset < log.state.stable_offset(name):
        batches = await log.fetch(name, offset, FETCH_BYTES_MAX)
        stable = log.state.stable_offset(name)
        aborted = log.state.aborted_between(name, offset, stable)
        batches = [batch for batch in batches if batch.base_offset < stable]
        if not batches:
            # The topic was deleted and created again.
            return
        records += _committed(batches, aborted)
        offset = Offset(batches[-1].last_offset + 1)
    now = log.state.partitions.get(name)
    if now is not None and log.state.topics[COMPACTED].topic_id == topic.topic_id:
        is_snapshot = now.extents == extents
        read = CompactedRead(topic.topic_id, start, offset, records, is_snapshot, began_ms)
        world.auditor.read_compacted.append(read)


def _committed(
    batches: Sequence[RecordBatch], aborted: Sequence[AbortedTransaction]
) -> Iterator[KeyedRecord]:
    """Yield the records that a consumer returns, filtered as in Kafka's Java client."""
    coming = sorted(aborted, key=lambda transaction: transaction.first_offset)
    hidden: dict[int, None] = {}
    for batch in batches:
        while coming and coming[0].first_offset <= batch.last_offset:
            hidden[coming.pop(0).producer_id] = None
        header = read_header(batch.data)
        records = list(decode_batch(batch.data))
        if header.is_control:
            if any(record.fields.key == ABORT for record in records):
                hidden.pop(header.producer_id, None)
        elif not (header.is_transactional and header.producer_id in hidden):
            for delta, (_, key, value, _) in records:
                assert key is not None, "all records have keys"
                yield KeyedRecord(batch.base_offset + delta, key, value)
