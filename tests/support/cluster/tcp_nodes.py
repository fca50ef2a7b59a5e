"""Nodes connected by TCP on loopback."""

import asyncio
import random
import socket
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager
from typing import Any

from tidings.kafka.cluster.peers import Encryption, PeerAddress, PeerSettings, TcpPeers
from tidings.kafka.serve import loop_factory
from tidings.testing.contract import PeersNode

WAIT_TIMEOUT_S = 30
"""A safety timeout. No assertion depends on it."""

CLUSTER = "cluster-of-a-test"
SECRET = b"a secret of 32 bytes, made up by"

FAST_RECONNECT = PeerSettings(retry_min_s=0.01, retry_max_s=0.02)
"""Settings that reconnect almost immediately."""


def run_real(main: Coroutine[Any, Any, None]) -> None:
    """Run a coroutine on the loop that production uses."""

    async def with_timeout() -> None:
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            await main

    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.run(with_timeout())


def listening_socket(port: int = 0) -> socket.socket:
    return socket.create_server(("127.0.0.1", port))


def address_of(listening: socket.socket) -> PeerAddress:
    return PeerAddress(*listening.getsockname()[:2])


async def wait_until(condition: Callable[[], object]) -> None:
    """Yield to the loop until a condition holds. `run_real` provides the timeout."""
    while not condition():  # noqa: ASYNC110 -- the condition has no event to wait on
        await asyncio.sleep(0.001)


class Node:
    """A listening node that records the messages it receives."""

    def __init__(
        self,
        name: str,
        *,
        port: int = 0,
        secret: bytes = SECRET,
        cluster: str = CLUSTER,
        settings: PeerSettings = FAST_RECONNECT,
        encryption: Encryption | None = None,
    ) -> None:
        self.listening = listening_socket(port)
        self.address = address_of(self.listening)
        self.received: list[tuple[str, bytes]] = []
        self.peers = TcpPeers(
            name,
            cluster=cluster,
            secret=lambda: secret,
            rng=random.SystemRandom(),
            settings=settings,
            encryption=None if encryption is None else lambda: encryption,
            incarnation=f"life of {name}",
        )

    async def run(self) -> None:
        await self.peers.run(
            self.listening, lambda source, message: self.received.append((source, message))
        )


@asynccontextmanager
async def running(*nodes: Node) -> AsyncIterator[None]:
    """Run nodes until the block ends."""
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(node.run()) for node in nodes]
            try:
                yield
            finally:
                for task in tasks:
                    task.cancel()
    finally:
        # Let the handlers of just-accepted connections start, so that they close them.
        for _ in range(3):
            await asyncio.sleep(0)
        for node in nodes:
            # A node that was cancelled before it started has not closed its socket.
            node.listening.close()


def introduce(*nodes: Node) -> None:
    """Give every node the addresses of all nodes."""
    addresses = {node.peers.node_id: node.address for node in nodes}
    for node in nodes:
        node.peers.tell(addresses)


@asynccontextmanager
async def tcp_networks(count: int) -> AsyncIterator[Sequence[PeersNode]]:
    """Create a network for the contract suite."""
    nodes = [Node(f"n{number}") for number in range(count)]
    async with running(*nodes):
        introduce(*nodes)
        yield [PeersNode(node.peers, node.peers.close, node.received) for node in nodes]
