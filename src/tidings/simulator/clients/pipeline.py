"""A simulated client's connection that has several requests in flight."""

import asyncio
import struct
from collections import deque
from typing import Final

from tidings.protocol.wire.decoding import Cursor, reader_of
from tidings.protocol.wire.encoding import encode
from tidings.protocol.wire.schema import Entity, request_class, response_class
from tidings.simulator.brokers.cluster_world import CLIENT_PORT

CONNECT_TIMEOUT_S: Final = 2.0

_HEADER: Final = struct.Struct(">hhih")
_INT32: Final = struct.Struct(">i")


class Disconnected(Exception):
    """The connection failed or timed out. Requests in flight may still take effect."""


class Pipeline:
    """A connection to one broker. It cannot be used again after `Disconnected`."""

    def __init__(
        self, host: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self.host = host
        self._reader = reader
        self._writer = writer
        self._correlation_id = 0
        # The correlation id, API and version of each request in flight.
        self._in_flight: deque[tuple[int, str, int]] = deque()

    @classmethod
    async def open(cls, host: str) -> Pipeline:
        """Connect to a broker.

        Raises:
            Disconnected: The broker is unreachable.
        """
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                return cls(host, *await asyncio.open_connection(host, CLIENT_PORT))
        except OSError as error:
            raise Disconnected from error

    def send(self, api: str, version: int, **fields: object) -> None:
        """Send a request without waiting for its response. `api` is kio's module name."""
        request = request_class(api, version)
        self._correlation_id += 1
        self._in_flight.append((self._correlation_id, api, version))
        header = _HEADER.pack(request.__api_key__, version, self._correlation_id, 0)
        frame = header + (b"\x00" if request.__flexible__ else b"") + encode(request, fields)
        if not self._writer.is_closing():
            self._writer.write(_INT32.pack(len(frame)) + frame)

    async def receive(self, timeout_s: float) -> Entity:
        """Return the response to the oldest request in flight.

        Raises:
            Disconnected: No response arrived in time.
        """
        correlation_id, api, version = self._in_flight.popleft()
        try:
            async with asyncio.timeout(timeout_s):
                (size,) = _INT32.unpack(await self._reader.readexactly(_INT32.size))
                cursor = Cursor(await self._reader.readexactly(size))
        except (OSError, EOFError) as error:
            self.close()
            raise Disconnected from error
        (received_id,) = _INT32.unpack(cursor.take(_INT32.size))
        assert received_id == correlation_id, f"{self.host} sent responses out of order"
        response = response_class(api, version)
        if response.__flexible__:
            cursor.skip_tagged()
        return reader_of(response)(cursor)

    def close(self) -> None:
        """Close the connection."""
        self._writer.close()
