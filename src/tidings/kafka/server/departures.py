"""Spreads the closing of many connections over several iterations of the event loop."""

import asyncio
from collections import deque

CLOSED_AT_ONCE = 20
"""The number of connections closed per iteration. A request waits for about five iterations."""


class Departures:
    """The transports whose clients have disconnected, and that wait to be closed."""

    def __init__(self) -> None:
        self._waiting: deque[asyncio.BaseTransport] = deque()
        self._closed_count = 0

    def postpone(self, transport: asyncio.BaseTransport) -> bool:
        """Return False if the caller may close the transport now. Otherwise close it soon."""
        if self._closed_count >= CLOSED_AT_ONCE:
            self._waiting.append(transport)
            return True
        if not self._closed_count:
            asyncio.get_running_loop().call_soon(self._close_next)
        self._closed_count += 1
        return False

    def _close_next(self) -> None:
        self._closed_count = min(len(self._waiting), CLOSED_AT_ONCE)
        for _ in range(self._closed_count):
            self._waiting.popleft().close()
        if self._closed_count:
            asyncio.get_running_loop().call_soon(self._close_next)
