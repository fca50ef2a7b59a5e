"""The outgoing messages for one node: a bounded queue that drops the oldest."""

import asyncio
from collections import deque

from tidings.kafka.cluster.peers.settings import QUEUE_BYTES_MAX, QUEUE_MESSAGES_MAX


class Outbox:
    """A non-blocking queue that drops its oldest messages when it is full."""

    def __init__(self) -> None:
        self._messages: deque[bytes] = deque()
        # Set while there are messages.
        self._filled = asyncio.Event()
        self.size_bytes = 0
        self.dropped = 0

    def __len__(self) -> int:
        return len(self._messages)

    def put(self, message: bytes) -> None:
        """Add a message, and drop the oldest ones if there are too many."""
        self._messages.append(message)
        self.size_bytes += len(message)
        while len(self._messages) > QUEUE_MESSAGES_MAX or self.size_bytes > QUEUE_BYTES_MAX:
            self.take()
            self.dropped += 1
        if self._messages:
            self._filled.set()

    async def wait(self) -> None:
        """Wait until the queue is not empty."""
        await self._filled.wait()

    def take(self) -> bytes:
        """Remove and return the oldest message. The queue must not be empty."""
        message = self._messages.popleft()
        self.size_bytes -= len(message)
        if not self._messages:
            self._filled.clear()
        return message
