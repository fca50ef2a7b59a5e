"""Read-process-write loops alongside the workload, which test exactly-once processing.

A loop has a transactional id, a group and a topic of the same name. Each of its transactions
appends the next number to both partitions of the topic, and commits the number after it as the
group's offset. Any node may take over a loop at any time. The previous producer is not notified
and may continue as a zombie. A `read_committed` consumer gets 0, 1, 2, … from any node, without
gaps or duplicates, up to the group's offset (A9).
"""

import asyncio
import contextlib
from dataclasses import replace
from random import Random
from typing import Final

from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, ProducerFenced, TidingsError, UnknownProducer
from tidings.simulator.clients.linger_churn import draw_blob_linger_ms
from tidings.simulator.clients.loop_producer import LoopProducer, committed_number
from tidings.simulator.faults.tiny_steps import draw_pause_s
from tidings.simulator.nodes.node_world import EngineNode, NodeWorld
from tidings.simulator.plan import Plan, draw_nodes
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.types import Offset, TopicPartition

LOOPS: Final = ("loop-0", "loop-1")

TURNS_PER_S: Final = 4.0
"""How often each node takes over a loop while it is not blocked."""

TRANSACTIONS_MAX: Final = 5
"""The maximum number of transactions per turn."""

TURN_S: Final = 8.0
"""The timeout of a turn. When it expires, any open transaction is abandoned."""

TIMEOUTS_MS: Final = (10, 2_000)
"""The transaction timeouts to choose from."""

END_TIMEOUT_S_MAX: Final = 0.05
"""The longest timeout after which some producers retry ending a transaction at another node."""

FETCH_BYTES_MAX: Final = 500

TRANSACTIONS: Final = "transactions"
"""The name of runs in which the loops do most of the work."""


def draw_transactions(seed: int) -> Plan:
    """Return a plan with many transactions and a low fault rate, so they are rarely delayed.

    Unlike other runs, this run does not wait until all garbage is collected.
    """
    while not (plan := draw_nodes("journal", seed)).trims:
        seed += 2**32
    plan.focus = TRANSACTIONS
    plan.pause_s, plan.blob_linger_ms = draw_pause_s(seed), draw_blob_linger_ms(seed)
    usual = Settings()
    plan.client_count = 2
    plan.time_limit_s = 5.0
    plan.call_timeout_s = 0.5
    plan.latency_s = min(plan.latency_s, 0.002)
    plan.chances = {kind: rate / 10 for kind, rate in plan.chances.items()}
    plan.intervals_s |= {"crash": 1.0}
    plan.trouble_s = 0.3
    plan.steady_producers = 6
    plan.settings = replace(
        plan.settings,
        linger_s=usual.linger_s,
        queued_operations_max=usual.queued_operations_max,
        submission_bytes_max=usual.submission_bytes_max,
        submission_operations_max=usual.submission_operations_max,
        collect_pages_max=1,
    )
    return plan


async def churn_transactions(world: NodeWorld, node: EngineNode) -> None:
    """Take over loops through one node, until cancelled."""
    rng = Random(f"{world.plan.seed}/transactions/{node.node_id}")
    producers: dict[str, LoopProducer] = {}
    while True:
        log = await node.turn(rng, TURNS_PER_S)
        try:
            async with asyncio.timeout(TURN_S):
                if rng.random() < 0.3:
                    await TransactionCoordinator(log, node.clock).abort_overdue()
                else:
                    await _take_over(world, node, log, rng, producers)
        except Corrupt as error:
            world.auditor.lost.append(str(error))
        except TidingsError, TimeoutError:
            world.trace.count("transaction given up")


async def _take_over(
    world: NodeWorld, node: EngineNode, log: Log, rng: Random, producers: dict[str, LoopProducer]
) -> None:
    """Run some transactions. `producers` has this node's producers that are still usable."""
    name = rng.choice(LOOPS)
    await _check(world, log, name)
    # After a failure the producer is dropped, because its state is unknown.
    producer = producers.pop(name, None)
    if producer is None or rng.random() < 0.5:
        if name not in log.state.topics:
            await log.create_topic(name, 2)
        producer = await LoopProducer.register(
            log,
            node.clock,
            name,
            is_new=rng.random() < 0.5,
            timeout_ms=rng.choice(TIMEOUTS_MS),
        )
    for _ in range(rng.randint(1, TRANSACTIONS_MAX)):
        is_commit = rng.random() < 0.7
        try:
            await producer.write(log, replays_end=rng.random() < 0.2)
        except ProducerFenced, UnknownProducer:
            world.trace.count("zombie fenced")
            return
        if rng.random() < 0.3:
            await _check(world, log, name)
        if rng.random() < 0.1:
            # The application stalls beyond the transaction timeout.
            await asyncio.sleep(min(TIMEOUTS_MS) / 1000)
            await TransactionCoordinator(log, node.clock).abort_overdue()
        if rng.random() < 0.2:
            # The request times out, so the producer retries at another node.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(rng.uniform(0, END_TIMEOUT_S_MAX)):
                    await producer.ask_to_end(log, node.clock, is_commit=is_commit)
            logs = [(other.log, other.clock) for other in world.nodes if other.log is not None]
            await producer.end(*rng.choice(logs or [(log, node.clock)]), is_commit=is_commit)
        else:
            await producer.end(log, node.clock, is_commit=is_commit)
        world.trace.count("transaction committed" if is_commit else "transaction aborted")
    producers[name] = producer


async def check_transactions(world: NodeWorld, node: EngineNode) -> None:
    """Read all loops' committed records through this node, at the end of a run (A9)."""
    await node.running_log.barrier()
    for name in LOOPS:
        await _check(world, node.running_log, name)


async def _check(world: NodeWorld, log: Log, name: str) -> None:
    """Read a loop's committed records through this node (A9)."""
    for partition in (TopicPartition(name, 0), TopicPartition(name, 1)):
        committed_before = committed_number(log, name)
        records = await read_committed(log, partition)
        expected = [b"%d" % number for number in range(len(records))]
        assert records == expected, f"A9: {partition} has the committed records {records}"
        committed_after = committed_number(log, name)
        assert committed_before <= len(records) <= committed_after, (
            f"A9: {partition} has {len(records)} committed records, and the group's offset went "
            f"from {committed_before} to {committed_after} meanwhile"
        )
    world.trace.count("committed records read")


async def read_committed(log: Log, name: TopicPartition) -> list[bytes]:
    """Return the committed records of a partition, as far as this node knows."""
    records: list[bytes] = []
    offset = Offset(0)
    while name.topic in log.state.topics and offset < log.state.stable_offset(name):
        batches = await log.fetch(name, offset, FETCH_BYTES_MAX)
        stable = log.state.stable_offset(name)
        aborted = log.state.aborted_between(name, offset, stable)
        for batch in batches:
            if batch.base_offset >= stable:
                break
            is_aborted = any(
                other.first_offset <= batch.base_offset < other.marker_offset for other in aborted
            )
            # Markers are Kafka's batches; all other records are numbers.
            if batch.data.isdigit() and not is_aborted:
                records.append(batch.data)
        offset = Offset(batches[-1].last_offset + 1)
    return records
