"""The size of each dimension that the benchmark scales."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Sizes:
    """The dimensions of a run. The defaults are ten times the usual size."""

    topics: int = 10_000
    partitions: int = 10
    """Partitions per topic."""
    groups: int = 10_000
    members: int = 500
    """Members of the large group."""
    connections: int = 10_000
    gigabytes: float = 100.0
    """The uncompressed size of the large topic. It takes a tenth of that on disk."""
    writes: int = 1_000_000
    """Record batches per year: one every 30 seconds."""


SMALL = Sizes(200, 10, 200, 50, 500, 0.5, 20_000)
"""Sizes for a run of about one minute."""
