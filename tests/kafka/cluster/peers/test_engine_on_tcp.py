"""Engine nodes learn each other's entries over TCP, without reading the store."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

from tests.support.cluster.tcp_nodes import Node, introduce, run_real, wait_until
from tidings.clock import SystemClock
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.types import Offset, TopicPartition

NEWS = TopicPartition("news", 0)
NEVER_S = 3600.0
SETTINGS = Settings(anti_entropy_s=NEVER_S, anti_entropy_idle_s=NEVER_S)
"""Settings that disable polling of the store."""


@asynccontextmanager
async def cluster(names: list[str]) -> AsyncIterator[list[Log]]:
    """Run connected nodes that share an in-memory journal."""
    order, blobs = MemoryOrderStore(), MemoryBlobStore()
    nodes = [Node(name) for name in names]
    introduce(*nodes)
    logs = [
        Log(
            order,
            blobs,
            peers=node.peers,
            clock=SystemClock(),
            rng=Random(node.peers.node_id),
            settings=SETTINGS,
        )
        for node in nodes
    ]
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(log.run()) for log in logs]
        for node, log in zip(nodes, logs, strict=True):
            tasks.append(group.create_task(node.peers.run(node.listening, log.handle_message)))
        try:
            await wait_until(
                lambda: all(len(node.peers.connected()) == len(nodes) - 1 for node in nodes)
            )
            yield logs
        finally:
            for task in tasks:
                task.cancel()


def test_entries_reach_other_nodes_over_tcp() -> None:
    async def main() -> None:
        async with cluster(["n0", "n1", "n2"]) as logs:
            for writer in logs:
                offset = await writer.append(NEWS, b"news", create_topic=True)
                for reader in logs:
                    with reader.watch([NEWS]) as watch:
                        while await reader.known_end_offset(NEWS) <= offset:
                            await watch.wait()
            for reader in logs:
                batches = await reader.fetch(NEWS, Offset(0), 1000)
                assert [batch.data for batch in batches] == [b"news"] * 3

    run_real(main())
