"""A simulated client's connections to brokers, with one request in flight on each."""

import asyncio

from tidings.client.connection import Connection, connect
from tidings.errors import Unavailable
from tidings.protocol.wire.schema import Entity
from tidings.simulator.brokers.cluster_world import CLIENT_PORT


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
