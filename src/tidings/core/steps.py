"""Long computations that their caller can interrupt, so that they do not hold an event loop."""

from collections.abc import Generator
from typing import TypeAlias, TypeVar

T = TypeVar("T")

Steps: TypeAlias = Generator[None, None, T]
"""A computation that yields between its steps, and then returns its result."""

ENTRIES_PER_STEP = 512
"""The number of index entries that one step handles."""

SECTION_COST = 4
"""Besides its entries, a section of a page takes about as long as this many index entries."""


def run_steps(steps: Steps[T]) -> T:
    """Take all steps, and return the result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
