"""A simulated client's connections to brokers."""

import asyncio
import struct
from collections.abc import Mapping, Sequence
from contextlib import closing

from tidings.client.connection import VERSIONS, Connection, connect
from tidings.errors import Unavailable
from tidings.protocol.wire.decoding import Cursor, reader_of
from tidings.protocol.wire.encoding import encode
from tidings.protocol.wire.schema import Entity, request_class, response_class
from tidings.simulator.brokers.cluster_world import CLIENT_PORT

_HEADER = struct.Struct(">hhihx")
"""API key, version, correlation id, the size of the client id, and no tagged fields."""


class NoResponse(Exception):
    """A request got no response.

    Attributes:
        was_sent: Whether the broker may have executed it, or may still do so.
    """

    def __init__(self, text: str, *, was_sent: bool) -> None:
        super().__init__(text)
        self.was_sent = was_sent


class KafkaCaller:
    """Keeps one connection to each broker that it has used."""

    def __init__(self, timeout_s: float) -> None:
        self.timeout_s = timeout_s
        self._connections: dict[str, Connection] = {}

    async def ask(self, host: str, module: str, timeout_s: float = 0, **values: object) -> Entity:
        """Send a request and return the response. `module` is kio's name for the API.

        Raises:
            NoResponse: The broker was unreachable, or the request timed out.
        """
        was_sent = False
        try:
            async with asyncio.timeout(timeout_s or self.timeout_s):
                connection = await self._connection(host)
                was_sent = True
                return await connection.ask(module, **values)
        except (TimeoutError, Unavailable) as error:
            self.disconnect(host)
            raise NoResponse(str(error) or "the request timed out", was_sent=was_sent) from error
        except asyncio.CancelledError:
            self.disconnect(host)
            raise

    async def ask_at_once(
        self, host: str, module: str, requests: Sequence[Mapping[str, object]]
    ) -> list[Entity]:
        """Send flexible requests on a new connection without waiting; return their responses.

        Raises:
            NoResponse: See `ask`.
        """
        _, version = VERSIONS[module]
        entity, read = request_class(module, version), reader_of(response_class(module, version))
        was_sent = False
        try:
            async with asyncio.timeout(self.timeout_s):
                reader, writer = await asyncio.open_connection(host, CLIENT_PORT)
                with closing(writer):
                    was_sent = True
                    frames = [
                        _HEADER.pack(entity.__api_key__, version, number, 0)
                        + encode(entity, values)
                        for number, values in enumerate(requests)
                    ]
                    writer.write(b"".join(len(frame).to_bytes(4) + frame for frame in frames))
                    responses = []
                    for number in range(len(requests)):
                        size = int.from_bytes(await reader.readexactly(4))
                        cursor = Cursor(await reader.readexactly(size))
                        assert cursor.take(4) == number.to_bytes(4), "responses are out of order"
                        cursor.skip_tagged()
                        responses.append(read(cursor))
                    return responses
        except (OSError, EOFError) as error:
            raise NoResponse(str(error) or "the request timed out", was_sent=was_sent) from error

    async def _connection(self, host: str) -> Connection:
        if host not in self._connections:
            self._connections[host] = await connect(host, CLIENT_PORT)
        return self._connections[host]

    def disconnect(self, host: str) -> None:
        """Close the connection to a broker, so that a late response cannot be mismatched."""
        connection = self._connections.pop(host, None)
        if connection is not None:
            connection.close()

    def close(self) -> None:
        """Close all connections."""
        for host in list(self._connections):
            self.disconnect(host)
