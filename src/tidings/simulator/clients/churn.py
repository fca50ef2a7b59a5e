"""Creates and deletes topics and records alongside the workload, so that pages become garbage.

The workload's clients read everything from the beginning at the end of a run, so their records must
not be deleted. These topics are separate, and their reads are checked at the end (A6).
"""

import asyncio
from random import Random
from typing import Final

from tidings.engine.log import Log
from tidings.errors import Corrupt, OffsetOutOfRange, TidingsError
from tidings.simulator.nodes.node_world import EngineNode, NodeWorld
from tidings.types import Offset, TopicPartition

CHURN: Final = ("churn-0", "churn-1")
"""Topics that clients truncate and delete."""

KEPT: Final = "kept"
"""A topic with size-based retention. No client deletes its records."""

KEPT_BYTES: Final = 40

STAYS: Final = "stays"
"""A topic without deletions or committed offsets."""

CHURNERS: Final = 3
"""Concurrent clients per node. Each has one operation in flight."""

OPERATIONS_PER_S: Final = 10.0
"""The rate of each client while it is not blocked."""

READS_PER_S: Final = 20.0
"""The rate of each node's reader while it is not blocked."""

CALL_S: Final = 3.0
"""The timeout of an operation."""

FETCH_BYTES_MAX: Final = 200


async def churn(world: NodeWorld, node: EngineNode, number: int) -> None:
    """Append, read and delete through one node, until cancelled."""
    rng = Random(f"{world.plan.seed}/churn/{node.node_id}/{number}")
    while True:
        log = await node.turn(rng, OPERATIONS_PER_S)
        topic = rng.choice((*CHURN, KEPT, STAYS))
        try:
            async with asyncio.timeout(CALL_S):
                await _operate(world, log, topic, rng)
        except Corrupt as error:
            world.auditor.lost.append(str(error))
        except TidingsError, TimeoutError:
            world.trace.count("churn failed")


async def read_retained(world: NodeWorld, node: EngineNode) -> None:
    """Read retained records while their neighbors in a page are deleted, until cancelled."""
    rng = Random(f"{world.plan.seed}/read along/{node.node_id}")
    while True:
        log = await node.turn(rng, READS_PER_S)
        try:
            async with asyncio.timeout(CALL_S):
                await _read(world, log, TopicPartition(STAYS, 0), rng)
        except Corrupt as error:
            world.auditor.lost.append(str(error))
        except TidingsError, TimeoutError:
            world.trace.count("churn failed")


async def _operate(world: NodeWorld, log: Log, topic: str, rng: Random) -> None:
    name = TopicPartition(topic, 0)
    chosen = rng.random()
    if chosen < 0.6:
        if topic not in log.state.topics:
            configs = {"retention.bytes": str(KEPT_BYTES)} if topic == KEPT else {}
            await log.create_topic(topic, configs=configs)
        await log.append(name, b"%d" % rng.getrandbits(rng.choice((4, 60))))
        world.trace.count("churn append")
    elif chosen < 0.8:
        await _read(world, log, name, rng)
    elif topic in (KEPT, STAYS):
        return
    elif chosen < 0.96:
        start, end = log.state.log_start_offset(name), log.state.end_offset(name)
        await log.delete_records(name, Offset(rng.randint(start, end)))
        world.trace.count("churn delete records")
    else:
        await log.delete_topic(topic)
        world.trace.count("churn delete topic")


async def read_all_retained(world: NodeWorld, node: EngineNode) -> None:
    """Read the whole `STAYS` topic through one node, and pass the records to the auditor."""
    name = TopicPartition(STAYS, 0)
    topic = node.running_log.state.topics.get(STAYS)
    offset = Offset(0)
    while topic is not None and offset < node.running_log.state.end_offset(name):
        for batch in await node.running_log.fetch(name, offset, FETCH_BYTES_MAX):
            world.auditor.read[topic.topic_id, batch.base_offset] = batch.data
            offset = Offset(batch.last_offset + 1)


async def _read(world: NodeWorld, log: Log, name: TopicPartition, rng: Random) -> None:
    """Read from a random offset, and pass the records to the auditor."""
    before = log.state.topics.get(name.topic)
    start, end = log.state.log_start_offset(name), log.state.end_offset(name)
    if before is None or start >= end:
        return
    try:
        batches = await log.fetch(name, Offset(rng.randrange(start, end)), FETCH_BYTES_MAX)
    except OffsetOutOfRange:
        world.trace.count("churn read too late")
        return
    after = log.state.topics.get(name.topic)
    if after is not None and after.topic_id == before.topic_id:
        for batch in batches:
            world.auditor.read[before.topic_id, batch.base_offset] = batch.data
        world.trace.count("churn read")
