"""Long computations that their caller can interrupt, so that they do not hold an event loop."""

from collections.abc import Generator
from typing import Any

type Steps[T] = Generator[None, None, T]
"""A computation that yields between its steps, and then returns its result."""

ENTRIES_PER_STEP = 512
"""The number of index entries that one step handles."""

SECTION_COST = 4
"""Besides its entries, a section of a page takes about as long as this many index entries."""


def release(*lists: list[Any]) -> Steps[None]:
    """Empty lists, and free their items in steps. Thousands at once would take milliseconds."""
    remaining: list[Any] = []
    for items in lists:
        remaining += items
        items.clear()
    while remaining:
        yield
        del remaining[-ENTRIES_PER_STEP:]


def run_steps[T](steps: Steps[T]) -> T:
    """Take all steps, and return the result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
