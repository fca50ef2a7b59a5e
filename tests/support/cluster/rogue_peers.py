"""Peers that violate the protocol between nodes."""

import asyncio
from asyncio import StreamReader, StreamWriter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from random import SystemRandom

from tests.support.cluster.tcp_nodes import CLUSTER, SECRET
from tests.support.servers.relay import Relay
from tidings.inputs.addresses import read_address
from tidings.kafka.cluster.peers import PeerAddress
from tidings.kafka.cluster.peers.channel import Channel
from tidings.kafka.cluster.peers.handshake import NodeIdentity, dial


@asynccontextmanager
async def connected_to(address: PeerAddress) -> AsyncIterator[tuple[StreamReader, StreamWriter]]:
    """Connect to a node."""
    reader, writer = await asyncio.open_connection(*address)
    try:
        yield reader, writer
    finally:
        writer.transport.abort()


@asynccontextmanager
async def channel_to(
    address: PeerAddress,
    target: str,
    *,
    name: str = "n0",
    secret: bytes = SECRET,
    cluster: str = CLUSTER,
) -> AsyncIterator[Channel]:
    """Connect to a node and complete the peer handshake."""
    async with connected_to(address) as (reader, writer):
        identity = NodeIdentity(cluster, name, secret)
        yield Channel(reader, writer, await dial(reader, writer, identity, target, SystemRandom()))


async def read_until_closed(channel: Channel) -> None:
    """Read until the other side closes the connection."""
    try:
        while True:
            await channel.read()
    except EOFError, ConnectionResetError:
        pass


@asynccontextmanager
async def relay(
    address: PeerAddress, alter: Callable[[bytes], bytes] = bytes, kind: type[Relay] = Relay
) -> AsyncIterator[PeerAddress]:
    """Relay a node's traffic, passing its input through `alter` and its output unchanged."""
    async with kind("{}:{}".format(*address), alter=alter).listening() as running:
        yield PeerAddress(*read_address(running.address))
