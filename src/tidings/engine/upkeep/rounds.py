"""Splits repeated work into rounds of bounded size."""

from collections.abc import Sequence
from typing import Generic, TypeVar

T = TypeVar("T")


class Rounds(Generic[T]):
    """Cycles through a sequence in chunks."""

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._next = 0

    def take(self, everything: Sequence[T]) -> Sequence[T]:
        """Return the next chunk of the sequence, round-robin.

        The sequence may change between calls.
        """
        start = self._next if self._next < len(everything) else 0
        part = everything[start : start + self._count_max]
        self._next = start + len(part)
        return part
