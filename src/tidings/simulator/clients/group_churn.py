"""Creates, uses and deletes groups alongside the workload.

A commit's metadata identifies the group document that it is based on. At the end of the run, that
document is compared with the one that was current when the commit took effect (A8).
"""

import asyncio
from random import Random
from typing import Final

from tidings.engine.log import Log
from tidings.errors import Corrupt, TidingsError
from tidings.simulator.clients.churn import CALL_S, STAYS
from tidings.simulator.nodes.node_world import EngineNode, NodeWorld
from tidings.types import Offset, TopicPartition

GROUP: Final = "churn"

OPERATIONS_PER_S: Final = 3.0
"""The rate per node while the client is not blocked."""

NAME: Final = TopicPartition(STAYS, 0)


async def churn_groups(world: NodeWorld, node: EngineNode) -> None:
    """Save, use and delete a group through one node, until cancelled."""
    rng = Random(f"{world.plan.seed}/groups/{node.node_id}")
    # The version and text of the group's document, as this node last saved it.
    document: tuple[int, str] | None = None
    while True:
        log = await node.turn(rng, OPERATIONS_PER_S)
        try:
            async with asyncio.timeout(CALL_S):
                document = await _operate(log, document, rng)
            world.trace.count("churn group")
        except Corrupt:
            raise
        except TimeoutError:
            # This node still believes that it is the coordinator.
            world.trace.count("churn group given up")
        except TidingsError:
            document = None


async def _operate(
    log: Log, document: tuple[int, str] | None, rng: Random
) -> tuple[int, str] | None:
    if document is None:
        stored = log.state.groups.get(GROUP)
        text = f"{rng.getrandbits(60)}"
        version = await log.save_group(GROUP, stored.version + 1 if stored else 1, text.encode())
        return version, text
    version, text = document
    if rng.random() < 0.3:
        await log.delete_group(GROUP, version=version)
        # The node may keep using the group for a while after deleting it.
        return document if rng.random() < 0.5 else None
    details = {NAME: (-1, text)}
    offsets = {NAME: Offset(0)}
    await log.commit_offsets(GROUP, offsets, may_move_back=True, details=details, version=version)
    return document
