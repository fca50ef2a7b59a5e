"""A TCP gateway that loses connections without telling either end, as a firewall or NAT may."""

import asyncio
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager, suppress


class Gateway:
    """Forwards connections to one server."""

    def __init__(self, target: str) -> None:
        self._host, _, self._port = target.rpartition(":")
        self.address = ""
        self.connection_count = 0
        self._lost_count = 0
        self._last_bytes = b""
        self._writers: list[asyncio.StreamWriter] = []
        self._is_closed = False

    def lose_connections(self) -> None:
        """Stop forwarding for all open connections. New ones work."""
        self._lost_count = self.connection_count

    def close_connections(self) -> None:
        """Close both ends of all open connections, as a proxy does at its timeout."""
        for writer in self._writers:
            writer.transport.abort()
        self._writers.clear()  # A writer warns if it is freed before it is closed.

    def lose_connections_at(self, data: bytes) -> None:
        """Lose them when a client next sends a message that ends with `data`, without that end."""
        self._last_bytes = data

    def close(self) -> None:
        """Close all connections, including those that are still being opened."""
        self._is_closed = True
        self.lose_connections()
        self.close_connections()

    def _own(self, writer: asyncio.StreamWriter) -> None:
        self._writers.append(writer)
        if self._is_closed:
            self.close_connections()

    def accept(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> Awaitable[None] | None:
        # Not a coroutine, which could be cancelled before it has taken the writer.
        self._own(writer)
        return None if self._is_closed else self._serve(reader, writer)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connection_count += 1
        number = self.connection_count
        # Python 3.11 logs an error for a connection handler that is cancelled.
        with suppress(asyncio.CancelledError):
            server_reader, server_writer = await asyncio.open_connection(self._host, self._port)
            self._own(server_writer)
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._carry(reader, server_writer, number))
                tasks.create_task(self._carry(server_reader, writer, number))

    async def _carry(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, number: int
    ) -> None:
        with suppress(OSError):
            while (data := await reader.read(65536)) and number > self._lost_count:
                if self._last_bytes and data.endswith(self._last_bytes):
                    data, self._last_bytes = data.removesuffix(self._last_bytes), b""
                    self.lose_connections()
                writer.write(data)
        if number > self._lost_count:
            writer.close()


@asynccontextmanager
async def gateway(target: str) -> AsyncIterator[Gateway]:
    """Run a gateway to HOST:PORT on a free port."""
    opened = Gateway(target)
    server = await asyncio.start_server(opened.accept, "127.0.0.1", 0)
    opened.address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    try:
        yield opened
    finally:
        server.close()
        opened.close()
