"""Makes conditional changes alongside the workload.

Each writer appends a record that contains the expected end offset, on condition that the partition
still ends there. It also increments a counter in a shared document, on condition that the document
has not changed. So each record contains its own offset, and no two writers get the same counter
value (A10).
"""

import asyncio
from random import Random
from typing import Final

from tidings.engine.log import Log, NewBatch
from tidings.errors import Conflict, TidingsError
from tidings.simulator.nodes.node_world import EngineNode, NodeWorld
from tidings.types import Offset, TopicPartition

TOPIC: Final = "conditional"
DOCUMENT: Final = "count"

CHANGES_PER_S: Final = 20.0
"""The rate per node while the client is not blocked."""

CALL_S: Final = 3.0
"""The timeout of a change."""

FETCH_BYTES_MAX: Final = 200


async def churn_conditionally(world: NodeWorld, node: EngineNode) -> None:
    """Append and increment through one node, until cancelled."""
    rng = Random(f"{world.plan.seed}/conditional/{node.node_id}")
    while True:
        log = await node.turn(rng, CHANGES_PER_S)
        try:
            async with asyncio.timeout(CALL_S):
                if rng.random() < 0.5:
                    await _append(world, log, rng)
                else:
                    await _count(world, log)
        except Conflict:
            world.trace.count("conditional change refused")
        except TidingsError, TimeoutError:
            world.trace.count("conditional change given up")


async def _append(world: NodeWorld, log: Log, rng: Random) -> None:
    name = TopicPartition(TOPIC, 0)
    if TOPIC not in log.state.topics:
        await log.create_topic(TOPIC)
    end = log.state.end_offset(name)
    if end:
        offset = Offset(rng.randrange(end))
        for batch in await log.fetch(name, offset, FETCH_BYTES_MAX):
            record = (batch.base_offset, batch.data)
            assert batch.data == b"%d" % batch.base_offset, f"A10: {record} was expected elsewhere"
    (outcome,) = await log.append_all([NewBatch(name, b"%d" % end, expected_offset=end)])
    if isinstance(outcome, TidingsError):
        raise outcome
    assert outcome == end, f"A10: a record for offset {end} is at {outcome}"
    world.trace.count("conditional append")


async def _count(world: NodeWorld, log: Log) -> None:
    document = log.state.shared.by_name.get(DOCUMENT)
    count = int(document.content) + 1 if document else 1
    versions = {DOCUMENT: document.version if document else 0}
    await log.save_documents({DOCUMENT: b"%d" % count}, versions=versions)
    counted = world.auditor.counted
    assert count not in counted, f"A10: two writers counted to {count}"
    counted.add(count)
    world.trace.count("conditional count")
