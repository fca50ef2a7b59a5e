"""The asyncio protocol for a client that has connected but not yet authenticated."""

import asyncio
from typing import cast

from tidings.protocol.wire.framing import SIZE_BYTES, read_size

GUESTS_MAX = 1000
"""The maximum number of unauthenticated connections."""

GUEST_TIMEOUT_S = 30.0
"""The timeout for the TLS handshake and authentication together."""


class Guest(asyncio.Protocol):
    """Buffers a client's bytes until the login reads them or a `Connection` takes over."""

    def __init__(self, unread_bytes_max: int | None) -> None:
        """Abort the connection if more than `unread_bytes_max` are buffered.

        Pass None for no limit if a `Connection` takes over as soon as the client sends anything.
        """
        self._bytes_max = unread_bytes_max
        self._received = bytearray()
        self._news = asyncio.Event()
        self._is_lost = False
        self._successor: asyncio.Protocol | None = None
        self.is_connected = False
        """Whether the connection was ever established. It may have been lost since."""
        self.transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """See `asyncio.Protocol`."""
        # A cast, because uvloop's transports do not subclass asyncio's.
        self.transport = cast("asyncio.Transport", transport)
        self.is_connected = True

    def connection_lost(self, exc: Exception | None) -> None:
        """See `asyncio.Protocol`."""
        self._is_lost = True
        self._news.set()
        # The transport may have scheduled this call before the successor took over.
        if self._successor is not None:
            self._successor.connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """See `asyncio.Protocol`."""
        if self._successor is not None:
            self._successor.data_received(data)
            return
        self._received += data
        self._news.set()
        if self._bytes_max is not None and len(self._received) > self._bytes_max:
            self.leave()

    def leave(self) -> None:
        """Abort the connection, unless another protocol has taken over."""
        if self.is_connected and self._successor is None and not self.transport.is_closing():
            self.transport.abort()

    async def read_frame(self) -> bytes:
        """Read the next length-prefixed frame: a request or a raw SASL token.

        Raises:
            InvalidRequest: The frame exceeds the limit for unauthenticated clients.
            EOFError: The client disconnected.
        """
        assert self._bytes_max is not None, "a connection reads the requests of other guests"
        while True:
            received = self._received
            if len(received) >= SIZE_BYTES:
                end = SIZE_BYTES + read_size(received, 0, self._bytes_max - SIZE_BYTES)
                if len(received) >= end:
                    frame = bytes(received[SIZE_BYTES:end])
                    del received[:end]
                    return frame
            if self._is_lost:
                raise EOFError("the client disconnected")
            self._news.clear()
            await self._news.wait()

    def write_frame(self, data: bytes) -> None:
        """Send a raw SASL token without a response header, unless the client has disconnected."""
        self.write(len(data).to_bytes(SIZE_BYTES, "big") + data)

    def write(self, data: bytes) -> None:
        """Send bytes, unless the client has disconnected."""
        if not (self._is_lost or self.transport.is_closing()):
            self.transport.write(data)

    def hand_over(self, successor: asyncio.Protocol) -> None:
        """Hand the connection and its buffered bytes over to another protocol."""
        self._successor = successor
        self.transport.set_protocol(successor)
        successor.connection_made(self.transport)
        if self._received:
            successor.data_received(bytes(self._received))
            self._received.clear()
        if self._is_lost:
            successor.connection_lost(None)
