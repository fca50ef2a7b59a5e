"""Counts the memory of answers while the broker makes them, and makes large ones in turn."""

import asyncio
import sys
from types import TracebackType
from typing import Protocol

from tidings.errors import InvalidRequest

SMALL_BYTES_MAX = 1024 * 1024
"""A larger answer waits until no other large one is being made."""

ITEM_BYTES = 100
"""About what an item of a decoded request takes beside its bytes in the frame."""


class Memory(Protocol):
    """The memory that all connections of a broker share."""

    @property
    def is_full(self) -> bool:
        """Whether more is held than the limit allows."""

    @property
    def answer_bytes_max(self) -> int:
        """How large an answer should be at most."""

    def hold(self, size: int) -> None:
        """Count bytes."""

    def release(self, size: int) -> None:
        """Take back a `hold`."""


class _NoConnections:
    """Stands in where a broker answers without connections, as for its console."""

    is_full = False
    answer_bytes_max = sys.maxsize

    def hold(self, size: int) -> None:
        """See `Memory`."""

    def release(self, size: int) -> None:
        """See `Memory`."""


class LargeAnswers:
    """The answers that a broker is making."""

    def __init__(self, size_bytes_max: int) -> None:
        """No answer may have more than `size_bytes_max`."""
        self.size_bytes_max = size_bytes_max
        self.memory: Memory = _NoConnections()
        self.turn = asyncio.Lock()


class Held:
    """The bytes that one request holds while a block runs."""

    def __init__(self, memory: Memory) -> None:
        self._memory = memory
        self.size_bytes = 0

    @property
    def room_bytes(self) -> int:
        """How many more bytes the request should hold at most."""
        return self._memory.answer_bytes_max

    def __enter__(self) -> "Held":
        return self

    def __exit__(
        self,
        _type: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        self.add(-self.size_bytes)

    def add(self, size_bytes: int) -> None:
        """Count more bytes, or fewer if the number is negative."""
        self.size_bytes += size_bytes
        if size_bytes > 0:
            self._memory.hold(size_bytes)
        elif size_bytes < 0:
            self._memory.release(-size_bytes)


class AnswerSize:
    """The size of one answer while a block makes it."""

    def __init__(self, answers: LargeAnswers) -> None:
        self._answers = answers
        self._held = Held(answers.memory)
        self._has_turn = False

    async def __aenter__(self) -> "AnswerSize":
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
        """Count more bytes. Wait for a turn if the answer has become large, or the memory is full.

        Raises:
            InvalidRequest: The answer is larger than any may be.
        """
        self._held.add(size_bytes)
        if self._held.size_bytes > self._answers.size_bytes_max:
            raise InvalidRequest(
                f"its answer would have more than {self._answers.size_bytes_max} bytes: "
                "ask for less at a time"
            )
        is_large = self._held.size_bytes > SMALL_BYTES_MAX
        if (is_large or self._answers.memory.is_full) and not self._has_turn:
            await self._answers.turn.acquire()
            self._has_turn = True
