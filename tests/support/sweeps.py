"""Chooses between the samples of `make test-all` and the whole sweeps of `make sweeps`."""

import os
from collections.abc import Callable, Iterator, Sequence
from itertools import product

IS_SWEEPING = os.environ.get("TIDINGS_TEST_SWEEPS") == "1"


def sample[T](short: T, *, sweep: T) -> T:
    """Return a count or a list of cases. `short` must reach every behavior that the test names."""
    return sweep if IS_SWEEPING else short


def combinations(first: Sequence, second: Sequence, *, shift: int = 0) -> list[tuple]:
    """Return all pairs. A sample has each value at least once, and `shift` varies its pairs."""
    if IS_SWEEPING:
        return list(product(first, second))
    count = max(len(first), len(second))
    return [(first[(n + shift) % len(first)], second[n % len(second)]) for n in range(count)]


def seeds(count: int, *, until: Callable[[], object]) -> Iterator[int]:
    """Yield `count` seeds. A sample ends after the first seed that makes `until` true."""
    for seed in range(count):
        yield seed
        if not IS_SWEEPING and until():
            return
