"""Forwards connections to a server, through its gate if it has one, and without any trouble."""

import asyncio
import socket
from contextlib import closing
from functools import partial

from tidings.trouble.relays.addresses import HOST, Dependency
from tidings.trouble.relays.channel import Channel
from tidings.trouble.relays.gate import Gate, Session

CONNECTIONS_MAX = 1000


class Forwarder:
    """Forwards connections to one dependency. Use it in one event loop only."""

    def __init__(self, dependency: Dependency, gate: Gate | None = None) -> None:
        self.dependency = dependency
        self.gate = gate
        self.connection_count = 0
        self.error = ""
        """Why the latest attempt to reach the dependency failed; empty if it succeeded."""
        self._servers: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[object]] = set()

    async def listen(self, instance: int = 0, host: str = HOST) -> int:
        """Accept an instance's connections on a free port, and return that port."""
        server = await asyncio.start_server(partial(self._serve, instance, None), host, 0)
        self._servers.append(server)
        return int(server.sockets[0].getsockname()[1])

    async def adopt(self, client: socket.socket, server: socket.socket) -> None:
        """Start forwarding between two connected sockets.

        If the client uses TLS, the relay always terminates it, and never passes it through.
        """
        serve = partial(self._serve, 0, server)
        protocol = asyncio.StreamReaderProtocol(asyncio.StreamReader(), serve)
        await asyncio.get_running_loop().connect_accepted_socket(lambda: protocol, client)

    def close(self) -> None:
        """Stop listening, and close all connections."""
        for server in self._servers:
            server.close()
        for task in self._tasks:
            task.cancel()

    async def _serve(
        self,
        instance: int,
        adopted: socket.socket | None,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> None:
        task, client = asyncio.current_task(), Channel(reader, writer)
        assert task is not None
        self.connection_count += 1
        self._tasks.add(task)
        try:
            if self._accepts(instance):
                with closing(await self._connect(adopted)) as server:
                    session = await self._log_in(client, server, is_adopted=adopted is not None)
                    await self._forward(instance, client, server, session)
        except* OSError, asyncio.CancelledError:
            pass  # One side, the gate, trouble or `close` has ended the connection.
        finally:
            self._tasks.discard(task)
            client.close()

    def _accepts(self, instance: int) -> bool:  # noqa: ARG002
        return len(self._tasks) <= CONNECTIONS_MAX

    async def _connect(self, adopted: socket.socket | None) -> Channel:
        if adopted is not None:
            return Channel(*await asyncio.open_connection(sock=adopted))
        host, port = self.dependency.host, self.dependency.port
        try:
            server = Channel(*await asyncio.open_connection(host, port))
        except OSError as error:
            self.error = f"cannot connect to {host}:{port}: {error.strerror or error}"
            raise
        self.error = ""
        return server

    async def _log_in(
        self, client: Channel, server: Channel, *, is_adopted: bool
    ) -> Session | None:
        if (gate := self.gate) is None:
            return None
        session = gate.new_session(gate, client, server)
        is_read = await session.log_in(passes_tls=gate.passes_tls and not is_adopted)
        return session if is_read else None

    async def _forward(
        self, instance: int, client: Channel, server: Channel, session: Session | None
    ) -> None:
        del instance

        async def forward_requests() -> None:
            while data := await (session or client).read():
                server.write(data)
                await server.drain()
            server.end()

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(forward_requests())
            while data := await server.read():
                client.write(session.note_response(data) if session else data)
                await client.drain()
            raise ConnectionAbortedError
