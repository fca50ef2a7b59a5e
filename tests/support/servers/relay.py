"""The TCP relay of all tests and benchmarks. It can delay, alter, close and lose connections.

    python -m tests.support.servers.relay HOST:PORT TARGET_HOST:TARGET_PORT ROUND_TRIP_SECONDS

In place of the seconds, it also takes the absolute path of a file for `set_round_trip`.
It needs only the standard library, so that it starts quickly.
"""

import asyncio
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self

READY = "relaying"
CHUNK_BYTES = 1024 * 1024

FILE_POLL_S = 0.1
ORDER_GAP_S = 1e-6
"""Timers that are due at the same time run in any order."""


def set_round_trip(path: Path, round_trip_s: float) -> None:
    """Change the delay of the relay processes that were started with this file."""
    draft = path.with_suffix(".new")
    draft.write_text(str(round_trip_s))
    draft.replace(path)


@dataclass(frozen=True, slots=True)
class Connection:
    """A client's connection to the relay, and the relay's connection to the server."""

    number: int
    requests: asyncio.StreamReader
    client: asyncio.StreamWriter
    responses: asyncio.StreamReader
    server: asyncio.StreamWriter


class Relay:
    """Forwards connections to one server. A subclass that knows the protocol overrides `carry`."""

    def __init__(
        self, target: str, *, alter: Callable[[bytes], bytes] = bytes, round_trip_s: float = 0.0
    ) -> None:
        """`target` is HOST:PORT. `alter` rewrites requests, and `round_trip_s` delays responses."""
        self.target = target
        self.address = ""
        self.connection_count = 0
        self._alter = alter
        self.round_trip_s = round_trip_s
        self._lost_count = 0
        self._last_bytes = b""
        self._writers: list[asyncio.StreamWriter] = []
        self._is_closed = False

    @asynccontextmanager
    async def listening(self, address: str = "127.0.0.1:0") -> AsyncIterator[Self]:
        """Accept connections until the block ends, then close them all."""
        host, port = address.rsplit(":", 1)
        server = await asyncio.start_server(self._accept, host, port, limit=CHUNK_BYTES)
        self.address = f"{host}:{server.sockets[0].getsockname()[1]}"
        try:
            yield self
        finally:
            server.close()
            self._is_closed = True
            self.lose_connections()
            self.close_connections()

    async def serve_forever(self, address: str) -> None:
        """Listen, and print `READY` for the parent process."""
        async with self.listening(address):
            print(READY, flush=True)  # noqa: T201
            await asyncio.Event().wait()

    def lose_connections(self) -> None:
        """Stop forwarding for all open connections without telling either end, as a NAT may."""
        self._lost_count = self.connection_count

    def lose_connections_at(self, data: bytes) -> None:
        """Lose them when a client next sends a message that ends with `data`, without that end."""
        self._last_bytes = data

    def close_connections(self) -> None:
        """Close both ends of all open connections, as a proxy does at its timeout."""
        for writer in self._writers:
            writer.transport.abort()
        self._writers.clear()  # A writer warns if it is freed before it is closed.

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Open a connection to the server."""
        return await asyncio.open_connection(*self.target.rsplit(":", 1), limit=CHUNK_BYTES)

    async def carry(self, connection: Connection) -> None:
        """Forward both directions. Returning, or raising EOFError or OSError, closes both ends."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.carry_requests(connection))
            tasks.create_task(self._carry_responses(connection))

    async def carry_requests(self, connection: Connection) -> None:
        """Forward the client's bytes. Raises EOFError at their end."""
        while (data := await connection.requests.read(CHUNK_BYTES)) and self._is_live(connection):
            if self._last_bytes and data.endswith(self._last_bytes):
                data, self._last_bytes = data.removesuffix(self._last_bytes), b""
                self.lose_connections()
            connection.server.write(self._alter(data))
        raise EOFError

    async def _carry_responses(self, connection: Connection) -> None:
        loop, due_s = asyncio.get_running_loop(), 0.0
        while (data := await connection.responses.read(CHUNK_BYTES)) and self._is_live(connection):
            if self.round_trip_s or due_s:
                # Responses stay in order when the delay shrinks.
                due_s = max(loop.time() + self.round_trip_s, due_s + ORDER_GAP_S)
                loop.call_at(due_s, _write_if_open, connection.client, data)
            else:
                connection.client.write(data)
            await connection.client.drain()
        await asyncio.sleep(max(self.round_trip_s, due_s + ORDER_GAP_S - loop.time()))
        raise EOFError

    def _is_live(self, connection: Connection) -> bool:
        return connection.number > self._lost_count

    def _own(self, writer: asyncio.StreamWriter) -> None:
        self._writers = [other for other in self._writers if not other.is_closing()] + [writer]
        if self._is_closed:
            self.close_connections()

    def _accept(
        self, requests: asyncio.StreamReader, client: asyncio.StreamWriter
    ) -> Awaitable[None] | None:
        # Not a coroutine, which could be cancelled before it has taken the writer.
        self._own(client)
        return None if self._is_closed else self._serve(requests, client)

    async def _serve(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        self.connection_count += 1
        number = self.connection_count
        writers = [client]
        # asyncio logs an error for a connection handler that is cancelled.
        with suppress(asyncio.CancelledError):
            try:
                responses, server = await self.connect()
                self._own(server)
                writers.append(server)
                await self.carry(Connection(number, requests, client, responses, server))
            except* EOFError, OSError:
                pass
            if number > self._lost_count:
                for writer in writers:
                    writer.close()


def _write_if_open(writer: asyncio.StreamWriter, data: bytes) -> None:
    if not writer.is_closing():
        writer.write(data)


async def _main(address: str, target: str, delay: str) -> None:
    relay, path = Relay(target), Path(delay)
    async with relay.listening(address):
        print(READY, flush=True)  # noqa: T201
        while path.is_absolute():
            relay.round_trip_s = float(path.read_text())
            await asyncio.sleep(FILE_POLL_S)
        relay.round_trip_s = float(delay)
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(_main(*sys.argv[1:]))
