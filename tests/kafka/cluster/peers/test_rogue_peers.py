"""The peer transport rejects invalid handshakes, foreign nodes and misbehaving peers."""

import asyncio
import socket
import struct
from contextlib import AsyncExitStack
from random import Random, SystemRandom

import msgspec
import pytest

from tests.support.cluster.rogue_peers import channel_to, connected_to, read_until_closed, relay
from tests.support.cluster.tcp_nodes import (
    CLUSTER,
    SECRET,
    Node,
    introduce,
    run_real,
    running,
    wait_until,
)
from tidings.errors import InvalidRequest
from tidings.kafka.cluster.peers import PeerAddress, PeerSettings, TcpPeers
from tidings.kafka.cluster.peers.channel import FrameKind
from tidings.kafka.cluster.peers.handshake import Hello, NodeIdentity, dial
from tidings.kafka.cluster.peers.settings import HANDSHAKES_MAX, SECRET_BYTES_MIN
from tidings.ports import MESSAGE_BYTES_MAX

NONCE = bytes(32)
OTHER_SECRET = b"another secret, as long as the one"


def frame(body: bytes) -> bytes:
    return struct.pack(">I", len(body)) + body


def hello(
    version: int = 1, cluster: str = CLUSTER, name: str = "n0", nonce: bytes = NONCE
) -> bytes:
    return frame(msgspec.msgpack.encode(Hello(version, cluster, name, nonce)))


INVALID_HANDSHAKES = {
    "HTTP request": b"GET / HTTP/1.1\r\nHost: tidings\r\n\r\n",
    "random bytes": Random("noise").randbytes(5000),
    "oversized hello": struct.pack(">I", 2**32 - 1),
    "empty frame": frame(b""),
    "invalid MessagePack": frame(b"\xc1"),
    "nested too deeply": frame(b"\x91" * 2000),
    "invalid UTF-8": frame(b"\x94\x01\xa1\xff\xa1a\xa1b"),
    "wrong version": hello(version=2),
    "wrong cluster": hello(cluster="another"),
    "empty node name": hello(name=""),
    "node name too long": hello(name="n" * 201),
    "nonce too short": hello(nonce=b"short"),
    "wrong side dials": hello(name="n2"),
    "same name as the acceptor": hello(name="n1"),
    "wrong proof": hello() + frame(bytes(32)),
    "empty proof": hello() + frame(b""),
}


def test_health_check_with_tcp_reset_is_not_counted_as_rejected(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def main() -> None:
        first, second = Node("n0"), Node("n1")
        async with running(first, second):
            for _ in range(5):
                with socket.create_connection(second.address) as check:
                    reset = struct.pack("ii", 1, 0)
                    check.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, reset)
            introduce(first, second)
            await wait_until(lambda: second.peers.connected() == ["n0"])
            await wait_until(lambda: second.peers.guests == 0)
            assert second.peers.refused == 0

    run_real(main())
    assert not [record for record in caplog.records if record.levelname != "INFO"]


@pytest.mark.parametrize("case", INVALID_HANDSHAKES)
def test_invalid_handshake_is_rejected_without_affecting_peers(case: str) -> None:
    async def main() -> None:
        first, second = Node("n0"), Node("n1")
        async with running(first, second):
            introduce(first, second)
            async with connected_to(second.address) as (reader, writer):
                writer.write(INVALID_HANDSHAKES[case])
                try:
                    while await reader.read(1000):
                        pass
                except ConnectionResetError:
                    pass
            first.peers.send("n1", b"after that")
            await wait_until(lambda: second.received)
        assert second.received == [("n0", b"after that")]

    run_real(main())


def test_connection_closed_without_data_is_not_counted_as_rejected() -> None:
    """Load balancers, and nodes after a failure, probe the port by connecting and closing."""

    async def main() -> None:
        node = Node("n1")
        async with running(node):
            async with connected_to(node.address):
                pass
            async with connected_to(node.address) as (reader, writer):
                writer.write(frame(b"something else"))
                assert not await reader.read()
        assert node.peers.refused == 1

    run_real(main())


def test_write_to_a_closed_connection_raises_a_connection_error() -> None:
    """Under uvloop, the transport raises RuntimeError, which the channel must translate."""

    async def main() -> None:
        node = Node("n1")
        async with running(node):
            async with channel_to(node.address, "n1") as channel:
                channel.close()
                await read_until_closed(channel)
                with pytest.raises(ConnectionResetError):
                    channel.write(FrameKind.BEAT, b"")
            async with connected_to(node.address) as (reader, writer):
                writer.close()
                await writer.wait_closed()
                with pytest.raises(ConnectionResetError):
                    await dial(reader, writer, NodeIdentity(CLUSTER, "n0", SECRET), "n1", Random())

    run_real(main())


def test_node_with_the_wrong_secret_cannot_send_or_receive() -> None:
    async def main() -> None:
        node, other = Node("n1"), Node("n0", secret=OTHER_SECRET)
        async with running(node, other):
            introduce(node, other)
            node.peers.send("n0", b"to a friend")
            other.peers.send("n1", b"from a stranger")
            await wait_until(lambda: node.peers.refused >= 3)
            assert node.peers.connected() == other.peers.connected() == []
        assert node.received == other.received == []

    run_real(main())


def test_acceptor_sends_no_proof_to_a_dialer_with_the_wrong_secret() -> None:
    async def main() -> None:
        node = Node("n1")
        async with running(node):
            with pytest.raises((EOFError, ConnectionResetError)):
                async with channel_to(node.address, "n1", secret=OTHER_SECRET):
                    pass

    run_real(main())


def test_dialer_rejects_a_reflected_proof() -> None:
    """The acceptor lacks the secret, so it sends the dialer's own proof back."""

    async def main() -> None:
        node = Node("n0")
        rejected = asyncio.Event()

        async def reflect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            size_prefix = await reader.readexactly(4)
            await reader.readexactly(struct.unpack(">I", size_prefix)[0])
            writer.write(hello(name="n1"))
            writer.write(await reader.readexactly(4 + 32))
            assert await reader.read(1) == b""
            writer.transport.abort()
            rejected.set()

        server = await asyncio.start_server(reflect, "127.0.0.1", 0)
        async with server, running(node):
            node.peers.tell({"n1": PeerAddress(*server.sockets[0].getsockname()[:2])})
            node.peers.send("n1", b"for n1 alone")
            await rejected.wait()
            assert node.peers.connected() == []

    run_real(main())


def test_nodes_of_different_clusters_reject_each_other() -> None:
    """A shared secret is not enough, because the nodes would apply each other's entries."""

    async def main() -> None:
        node, other = Node("n1"), Node("n0", cluster="another")
        async with running(node, other):
            introduce(node, other)
            other.peers.send("n1", b"of another journal")
            await wait_until(lambda: node.peers.refused >= 2 or node.received)
        assert node.received == []

    run_real(main())


def test_unexpected_node_at_a_peer_address_receives_no_messages() -> None:
    async def main() -> None:
        first, third = Node("n0"), Node("n2")
        async with running(first, third):
            first.peers.tell({"n1": third.address})
            first.peers.send("n1", b"for n1")
            await wait_until(lambda: third.peers.refused >= 2 or third.received)
        assert third.received == []

    run_real(main())


def test_oversized_frame_closes_only_its_connection() -> None:
    async def main() -> None:
        node = Node("n2")
        async with (
            running(node),
            channel_to(node.address, "n2", name="n0") as bad,
            channel_to(node.address, "n2", name="n1") as good,
        ):
            bad.write(FrameKind.MESSAGE, bytes(MESSAGE_BYTES_MAX + 1))
            with pytest.raises((EOFError, ConnectionResetError)):
                await bad.read()
            good.write(FrameKind.MESSAGE, b"still here")
            await wait_until(lambda: node.received)
        assert node.received == [("n1", b"still here")]

    run_real(main())


def test_unknown_frame_kind_closes_the_connection() -> None:
    async def main() -> None:
        node = Node("n1")
        async with running(node), channel_to(node.address, "n1") as channel:
            channel.write(7, b"")
            with pytest.raises((EOFError, ConnectionResetError)):
                await channel.read()

    run_real(main())


def test_tampered_message_is_not_delivered() -> None:
    def alter(data: bytes) -> bytes:
        return data.replace(b"pay 10", b"pay 99")

    async def main() -> None:
        node = Node("n1")
        async with (
            running(node),
            relay(node.address, alter) as address,
            channel_to(address, "n1") as channel,
        ):
            channel.write(FrameKind.MESSAGE, b"as it is")
            channel.write(FrameKind.MESSAGE, b"pay 10")
            with pytest.raises((EOFError, ConnectionResetError)):
                await channel.read()
        assert node.received == [("n0", b"as it is")]

    run_real(main())


def test_replayed_frame_is_not_delivered() -> None:
    def duplicate(data: bytes) -> bytes:
        return data * 2 if b"once" in data else data

    async def main() -> None:
        node = Node("n1")
        async with (
            running(node),
            relay(node.address, duplicate) as address,
            channel_to(address, "n1") as channel,
        ):
            channel.write(FrameKind.MESSAGE, b"once")
            with pytest.raises((EOFError, ConnectionResetError)):
                await channel.read()
        assert node.received == [("n0", b"once")]

    run_real(main())


def test_queue_for_a_stalled_peer_is_bounded() -> None:
    """Messages beyond the socket buffers are queued up to a limit; other peers are unaffected."""

    async def main() -> None:
        node, other = Node("n1"), Node("n2")
        async with running(node, other), channel_to(node.address, "n1"):
            node.peers.tell({"n0": node.address, "n2": other.address})
            await wait_until(lambda: node.peers.connected() == ["n0", "n2"])
            for number in range(40):
                node.peers.send("n0", bytes(MESSAGE_BYTES_MAX))
                node.peers.send("n2", b"%d" % number)
                await asyncio.sleep(0)
            await wait_until(lambda: len(other.received) == 40)
            assert node.peers.dropped("n0") >= 20
            assert node.peers.dropped("n2") == 0

    run_real(main())


def test_silent_peer_is_disconnected() -> None:
    async def main() -> None:
        settings = PeerSettings(beat_interval_s=0.01, silence_s_max=0.05)
        node = Node("n1", settings=settings)
        async with running(node), channel_to(node.address, "n1") as channel:
            assert await channel.read() == (FrameKind.BEAT, b"")
            await read_until_closed(channel)

    run_real(main())


def test_connection_is_closed_after_the_handshake_timeout() -> None:
    async def main() -> None:
        node = Node("n1", settings=PeerSettings(handshake_s=0.05))
        async with running(node), connected_to(node.address) as (reader, _):
            assert await reader.read() == b""

    run_real(main())


def test_idle_unauthenticated_connections_do_not_block_peers() -> None:
    async def main() -> None:
        first, second = Node("n0"), Node("n1", settings=PeerSettings(handshake_s=3600))
        async with running(first, second), AsyncExitStack() as idle_connections:
            for _ in range(HANDSHAKES_MAX):
                newest = await idle_connections.enter_async_context(connected_to(second.address))
            await wait_until(lambda: second.peers.guests == HANDSHAKES_MAX)
            async with channel_to(second.address, "n1", name="n00"):
                pass
            assert second.peers.guests < HANDSHAKES_MAX
            introduce(first, second)
            await wait_until(lambda: second.peers.connected() == ["n0"])
            assert not newest[0].at_eof()

    run_real(main())


def test_short_secret_is_rejected() -> None:
    with pytest.raises(InvalidRequest, match="openssl rand"):
        TcpPeers(
            "n0", cluster=CLUSTER, secret=lambda: SECRET[: SECRET_BYTES_MIN - 1], rng=SystemRandom()
        )
