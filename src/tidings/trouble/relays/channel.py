"""One end of a relayed connection, which can switch to TLS in the middle of its stream.

`StreamWriter.start_tls` loses what the reader has already buffered, and a MySQL client sends its
handshake right after its request for TLS.
"""

import asyncio
import ssl
from collections.abc import Callable
from contextlib import suppress

CHUNK_BYTES = 64 * 1024


class Channel:
    """A connection. All failures, those of TLS included, are `OSError`."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._buffer = bytearray()
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls: ssl.SSLObject | None = None

    @property
    def is_private(self) -> bool:
        """Whether the channel has TLS or is a Unix socket, and so may carry a plain password."""
        return self._tls is not None or isinstance(self._writer.get_extra_info("peername"), str)

    @property
    def has_peer_left(self) -> bool:
        """Whether the other side has closed the connection."""
        return self._reader.at_eof() or self._writer.is_closing()

    async def start_tls(self, context: ssl.SSLContext, server_name: str | None = None) -> None:
        """Perform the handshake: as a client if there is a `server_name`, otherwise as a server."""
        self._incoming.write(self._take(len(self._buffer)))
        self._tls = context.wrap_bio(self._incoming, self._outgoing, not server_name, server_name)
        await self._complete(self._tls.do_handshake)

    async def _complete[T](self, operation: Callable[[], T]) -> T:
        while True:
            try:
                with suppress(ssl.SSLWantReadError):
                    return operation()
            finally:
                self._send(self._outgoing.read())
            if data := await self._reader.read(CHUNK_BYTES):
                self._incoming.write(data)
            else:
                self._incoming.write_eof()

    async def _receive(self) -> bytes:
        if (tls := self._tls) is None:
            return await self._reader.read(CHUNK_BYTES)
        chunks = []
        with suppress(ssl.SSLEOFError, ssl.SSLWantReadError):
            chunks.append(await self._complete(lambda: tls.read(CHUNK_BYTES)))
            while chunks[-1]:  # Records that have arrived together belong to one request.
                chunks.append(tls.read(CHUNK_BYTES))
        return b"".join(chunks)

    async def read(self) -> bytes:
        """Return the next chunk; nothing if the peer sends no more."""
        return self._take(len(self._buffer)) or await self._receive()

    async def peek(self, size_bytes: int) -> bytes:
        """Return the next bytes without consuming them; fewer if the peer sends no more."""
        while len(self._buffer) < size_bytes and (data := await self._receive()):
            self._buffer += data
        return bytes(self._buffer[:size_bytes])

    async def read_exactly(self, size_bytes: int) -> bytes:
        """Return the next bytes."""
        if size_bytes < 0 or len(await self.peek(size_bytes)) < size_bytes:
            raise ConnectionAbortedError
        return self._take(size_bytes)

    def _take(self, size_bytes: int) -> bytes:
        data = bytes(self._buffer[:size_bytes])
        del self._buffer[:size_bytes]
        return data

    @property
    def has_more(self) -> bool:
        """Whether further bytes have been received."""
        return bool(self._buffer)

    def write(self, data: bytes) -> None:
        """Send data, unless the connection is closed."""
        if self._tls is not None and data:
            self._tls.write(data)
            data = self._outgoing.read()
        self._send(data)

    def _send(self, data: bytes) -> None:
        if data and not self._writer.is_closing():
            with suppress(RuntimeError):  # TLS may answer after `end`.
                self._writer.write(data)

    async def drain(self) -> None:
        """Wait until the peer has taken most of what was written."""
        await self._writer.drain()

    def end(self) -> None:
        """Tell the peer that nothing more will be sent."""
        if not self._writer.is_closing():
            self._writer.write_eof()

    def close(self) -> None:
        """Close the connection."""
        self._writer.close()
