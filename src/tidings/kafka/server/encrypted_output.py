"""Sends TLS responses in chunks, yielding to the event loop between them.

A transport synchronously encrypts everything that it is given, which takes 70 ms for a 50 MB Fetch
response.
"""

import asyncio
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Any

from tidings.protocol.security.protocols import TLS_RECORD_BYTES

PART_BYTES = 1024 * 1024
"""The maximum number of bytes to encrypt per event loop iteration."""


class EncryptedOutput(asyncio.Transport):
    """A TLS transport that spreads large writes over several loop iterations."""

    def __init__(self, transport: asyncio.Transport) -> None:
        super().__init__()
        self._transport = transport
        # Buffers that have not been passed to `transport` yet.
        self._waiting: deque[bytes | memoryview] = deque()
        self._waiting_bytes = 0
        self._is_closing = False

    def writelines(self, list_of_data: Iterable[Any]) -> None:
        """Queue buffers for sending."""
        is_idle = not self._waiting
        buffers = tuple(list_of_data)
        if is_idle and sum(map(len, buffers)) < TLS_RECORD_BYTES:
            # Most responses fit one record, and need no queue.
            self._transport.write(b"".join(buffers))
            return
        for buffer in joined(buffers):
            self._waiting.append(buffer)
            self._waiting_bytes += len(buffer)
        if is_idle:
            self._write_part()

    def _write_part(self) -> None:
        part: list[bytes | memoryview] = []
        part_bytes = 0
        while self._waiting and part_bytes < PART_BYTES:
            part.append(self._waiting.popleft())
            part_bytes += len(part[-1])
        self._waiting_bytes -= part_bytes
        if part:
            self._transport.writelines(part)
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._write_part)
        elif self._is_closing:
            self._transport.close()

    def get_write_buffer_size(self) -> int:
        """Return the number of unsent bytes."""
        return self._waiting_bytes + self._transport.get_write_buffer_size()

    def close(self) -> None:
        """Close the connection once all buffered data has been sent."""
        self._is_closing = True
        if not self._waiting:
            self._transport.close()

    def abort(self) -> None:
        """Close the connection immediately, discarding unsent data."""
        self._waiting.clear()
        self._waiting_bytes = 0
        self._transport.abort()

    def get_extra_info(self, name: str, default: Any = None) -> Any:  # noqa: ANN401 -- as asyncio
        """See `asyncio.BaseTransport`."""
        return self._transport.get_extra_info(name, default)

    def pause_reading(self) -> None:
        """See `asyncio.ReadTransport`."""
        self._transport.pause_reading()

    def resume_reading(self) -> None:
        """See `asyncio.ReadTransport`."""
        self._transport.resume_reading()


def joined(buffers: Iterable[bytes | memoryview]) -> Iterator[bytes | memoryview]:
    """Yield the same bytes, with small buffers joined and large ones split at `PART_BYTES`.

    Each buffer becomes at least one TLS record, and a response may have thousands of small ones.
    """
    small: list[bytes | memoryview] = []
    size = 0
    for buffer in buffers:
        if len(buffer) >= TLS_RECORD_BYTES or size >= TLS_RECORD_BYTES:
            if small:
                yield b"".join(small)
            small, size = [], 0
        if len(buffer) >= TLS_RECORD_BYTES:
            view = memoryview(buffer)
            for start in range(0, len(view), PART_BYTES):
                yield view[start : start + PART_BYTES]
        else:
            small.append(buffer)
            size += len(buffer)
    if small:
        yield b"".join(small)
