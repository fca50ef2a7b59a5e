"""Accounts for the memory of responses under construction, and builds large ones one at a time."""

import asyncio
import sys
from types import TracebackType
from typing import Protocol

from tidings.errors import InvalidRequest

SMALL_BYTES_MAX = 1024 * 1024
"""The maximum size of a small response. Larger responses are built one at a time."""

ITEM_BYTES = 100
"""The approximate memory of a decoded request item, in addition to its bytes in the frame."""


class Memory(Protocol):
    """The memory that all connections of a broker share."""

    @property
    def is_full(self) -> bool:
        """Whether memory usage exceeds the limit."""

    @property
    def answer_bytes_max(self) -> int:
        """The recommended maximum size of a response."""

    def hold(self, size: int) -> object:
        """Add `size` bytes to the memory usage."""

    def release(self, size: int) -> None:
        """Subtract `size` bytes from the memory usage, undoing a `hold`."""


class _NoConnections:
    """A null `Memory` for requests that arrive without a connection, as from the console."""

    is_full = False
    answer_bytes_max = sys.maxsize

    def hold(self, size: int) -> None:
        """See `Memory`."""

    def release(self, size: int) -> None:
        """See `Memory`."""


class LargeResponses:
    """The responses that a broker is building."""

    def __init__(self, size_bytes_max: int) -> None:
        """`size_bytes_max` is the maximum size of a response."""
        self.size_bytes_max = size_bytes_max
        self.memory: Memory = _NoConnections()
        self.turn = asyncio.Lock()


class HeldMemory:
    """A context manager that accounts for the memory of one request."""

    def __init__(self, memory: Memory) -> None:
        self._memory = memory
        self.size_bytes = 0

    @property
    def room_bytes(self) -> int:
        """The recommended limit on additional bytes for this request."""
        return self._memory.answer_bytes_max

    def __enter__(self) -> HeldMemory:
        return self

    def __exit__(
        self,
        _type: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        self.add(-self.size_bytes)

    def add(self, size_bytes: int) -> None:
        """Add bytes to the memory usage, or release them if `size_bytes` is negative."""
        self.size_bytes += size_bytes
        if size_bytes > 0:
            self._memory.hold(size_bytes)
        elif size_bytes < 0:
            self._memory.release(-size_bytes)


class ResponseSize:
    """A context manager that tracks the size of a response while it is built."""

    def __init__(self, answers: LargeResponses) -> None:
        self._answers = answers
        self._held = HeldMemory(answers.memory)
        self._has_turn = False

    async def __aenter__(self) -> ResponseSize:
        return self

    async def __aexit__(
        self,
        type_: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._held.__exit__(type_, error, trace)
        if self._has_turn:
            self._answers.turn.release()

    async def grow(self, size_bytes: int) -> None:
        """Count more bytes. If the response becomes large or memory is full, wait for the lock.

        Raises:
            InvalidRequest: The response exceeds the maximum size.
        """
        self._held.add(size_bytes)
        if self._held.size_bytes > self._answers.size_bytes_max:
            raise InvalidRequest(
                f"its response would exceed {self._answers.size_bytes_max} bytes: "
                "request less at a time"
            )
        is_large = self._held.size_bytes > SMALL_BYTES_MAX
        if (is_large or self._answers.memory.is_full) and not self._has_turn:
            await self._answers.turn.acquire()
            self._has_turn = True
