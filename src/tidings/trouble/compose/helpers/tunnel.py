"""Carries many TCP connections over one pair of pipes, in both directions.

One end is Tidings. The other end is this module, which runs as a program in a container and uses
its standard input and output as the pipes. That program listens for the other containers, and
connects to them on Tidings' behalf.
"""

import asyncio
import json
import re
import socket
import struct
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from enum import IntEnum
from itertools import count
from pathlib import Path
from typing import Any

CHUNK_BYTES = 64 * 1024

QUEUED_BYTES_MAX = 256 * 1024 * 1024
"""A connection is closed if its receiver falls this far behind, so that it cannot block others."""

STREAMS_MAX = 4000

CONNECT_TIMEOUT_S = 2.0

_HEADER = struct.Struct(">BII")

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class _Frame(IntEnum):
    OPEN = 0
    DATA = 1
    """Carries data. An empty payload ends the data in this direction."""
    CLOSE = 2
    CALL = 3
    REPLY = 4


class _Stream:
    def __init__(self, peer: str) -> None:
        self.peer = peer
        self.queue: asyncio.Queue[bytes | None] = asyncio.Queue()
        self.queued_bytes = 0


class Tunnel:
    """One end of a tunnel. A *peer* is the name of the container at a connection's far end."""

    def __init__(
        self,
        pipes: Connection,
        connect: Callable[[str, int], Awaitable[Connection]],
        answer: Callable[[Any], Awaitable[object]] | None = None,
    ) -> None:
        """Create one end of a tunnel.

        `connect` opens the local connection for a peer and a port. `answer` handles the other end's
        requests, and is given to only one of the two ends.
        """
        self._incoming, self._outgoing = pipes
        self._connect = connect
        self._answer = answer
        self._ids = count(int(answer is None), 2)
        self._streams: dict[int, _Stream] = {}
        self._replies: dict[int, asyncio.Future[Any]] = {}
        self.muted: set[str] = set()
        """The peers whose traffic is discarded. Any thread may change this."""

    async def run(self) -> None:
        """Serve until the other end has closed the pipe."""
        try:
            async with asyncio.TaskGroup() as tasks:
                while True:
                    kind, id_, size = _HEADER.unpack(await self._incoming.readexactly(_HEADER.size))
                    self._receive(_Frame(kind), id_, await self._incoming.readexactly(size), tasks)
        except* EOFError, OSError:
            for reply in self._replies.values():
                if not reply.done():
                    reply.set_exception(ConnectionAbortedError("the tunnel has closed"))

    def _receive(self, kind: _Frame, id_: int, payload: bytes, tasks: asyncio.TaskGroup) -> None:
        if kind is _Frame.OPEN:
            peer, port = json.loads(payload)
            self._streams[id_] = _Stream(peer)
            tasks.create_task(self._carry(id_, lambda: self._connect(peer, port)))
        elif kind is _Frame.CALL:
            tasks.create_task(self._reply(id_, json.loads(payload)))
        elif kind is _Frame.REPLY:
            if (reply := self._replies.pop(id_, None)) and not reply.done():
                reply.set_result(json.loads(payload))
        elif (stream := self._streams.get(id_)) and stream.peer not in self.muted:
            stream.queued_bytes += len(payload)
            is_closed = kind is _Frame.CLOSE or stream.queued_bytes > QUEUED_BYTES_MAX
            stream.queue.put_nowait(None if is_closed else payload)
            if is_closed:
                del self._streams[id_]

    async def call(self, request: object) -> Any:  # noqa: ANN401 -- JSON
        """Return the other end's answer to a request."""
        id_ = next(self._ids)
        reply = self._replies[id_] = asyncio.get_running_loop().create_future()
        self._send(_Frame.CALL, id_, json.dumps(request).encode())
        return await reply

    async def _reply(self, id_: int, request: object) -> None:
        assert self._answer is not None, "only Tidings makes calls"
        self._send(_Frame.REPLY, id_, json.dumps(await self._answer(request)).encode())

    async def forward(self, connection: Connection, peer: str, port: int) -> None:
        """Carry a connection that was accepted at this end, until it is closed."""
        if len(self._streams) >= STREAMS_MAX:
            connection[1].close()
            return
        id_ = next(self._ids)
        self._streams[id_] = _Stream(peer)
        self._send(_Frame.OPEN, id_, json.dumps([peer, port]).encode())

        async def accepted() -> Connection:
            return connection

        await self._carry(id_, accepted)

    def drop(self, peer: str) -> None:
        """Close the connections of a container that has exited, and stop muting it."""
        for id_, stream in list(self._streams.items()):
            if stream.peer == peer:
                stream.queue.put_nowait(None)
                del self._streams[id_]
                self._send(_Frame.CLOSE, id_)
        self.muted.discard(peer)

    async def _carry(self, id_: int, open_local: Callable[[], Awaitable[Connection]]) -> None:
        if (stream := self._streams.get(id_)) is None:
            return
        try:
            reader, writer = await open_local()
            try:
                await self._exchange(id_, stream, reader, writer)
            finally:
                writer.close()
        except* OSError:
            pass
        finally:
            self._streams.pop(id_, None)
            if stream.peer not in self.muted:
                self._send(_Frame.CLOSE, id_)

    async def _exchange(
        self, id_: int, stream: _Stream, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Copy data in both directions, until both directions have ended or the tunnel closes."""
        is_receiving = True

        async def send() -> None:
            while True:
                data = await reader.read(CHUNK_BYTES)
                if stream.peer not in self.muted:
                    self._send(_Frame.DATA, id_, data)
                    await self._outgoing.drain()
                if not data:
                    break
            if not is_receiving:
                stream.queue.put_nowait(None)

        async with asyncio.TaskGroup() as tasks:
            sending = tasks.create_task(send())
            while (data := await stream.queue.get()) is not None:
                stream.queued_bytes -= len(data)
                if data:
                    writer.write(data)
                    await writer.drain()
                elif sending.done():
                    break
                else:
                    is_receiving = False
                    writer.write_eof()
            sending.cancel()

    def _send(self, kind: _Frame, id_: int, payload: bytes = b"") -> None:
        if not self._outgoing.is_closing():
            self._outgoing.write(_HEADER.pack(kind, id_, len(payload)) + payload)


class _StandIn:
    """The end of the tunnel that runs in a container."""

    def __init__(self, pipes: Connection) -> None:
        self.tunnel = Tunnel(pipes, self._connect, self._answer)
        self._servers: dict[int, asyncio.Server] = {}

    @staticmethod
    async def _connect(host: str, port: int) -> Connection:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            return await asyncio.open_connection(host, port, family=socket.AF_INET)

    async def _answer(self, request: Any) -> object:  # noqa: ANN401 -- JSON
        """Handle a request, and return an error message or an empty string.

        `listen` sets the ports on which this end listens. `probe` tries to connect to a host and
        port.
        """
        try:
            if "listen" not in request:
                (await self._connect(*request["probe"]))[1].close()
                return ""
            for port in self._servers.keys() - set(request["listen"]):
                self._servers.pop(port).close()
            for port in set(request["listen"]) - self._servers.keys():
                self._servers[port] = await asyncio.start_server(
                    self._accept, _own_addresses(), port
                )
        except OSError as error:
            return repr(error)
        return ""

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        client, port = writer.get_extra_info("peername"), writer.get_extra_info("sockname")[1]
        with suppress(OSError, TypeError):  # The client has exited.
            # The engine's DNS answers with CONTAINER.NETWORK.
            name, _ = await asyncio.get_running_loop().getnameinfo(client, socket.NI_NAMEREQD)
            await self.tunnel.forward((reader, writer), name.partition(".")[0], port)
        writer.close()


def _own_addresses() -> list[str]:
    """Return the container's addresses in its networks.

    A wildcard would include 127.0.0.11, where the engine's DNS server has a random port.
    """
    routes = Path("/proc/net/fib_trie").read_text("utf-8")
    return list(dict.fromkeys(re.findall(r"([\d.]+)\n\s+/32 host LOCAL", routes)))


async def _main() -> None:
    loop, reader = asyncio.get_running_loop(), asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    transport, protocol = await loop.connect_write_pipe(
        lambda: asyncio.StreamReaderProtocol(asyncio.StreamReader()), sys.stdout
    )
    await _StandIn((reader, asyncio.StreamWriter(transport, protocol, None, loop))).tunnel.run()


if __name__ == "__main__":
    asyncio.run(_main())
