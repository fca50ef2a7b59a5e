"""The ways in which runs without trouble differ, and what else a run may have to show."""

from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

from tidings.testing.trouble.history import Event


class Variation(NamedTuple):
    """A way to deliver the input that every topic may have, and that is therefore no trouble."""

    words: str
    """Completes "a baseline with"."""
    is_paced: bool = False
    """Whether the records arrive one by one, once the application is ready."""
    is_reordered: bool = False
    """Whether the partitions take `turns`, and then come one after the other, beginning with that
    of the last record. Keys keep their order."""
    has_more_partitions: bool = False
    has_offset_gaps: bool = False
    turns: Sequence[tuple[str, int]] = ()
    """The topic and partition of each record, in the order of another run."""


PLAIN = Variation("the whole input at once")
PACED = Variation("one record at a time", is_paced=True)
INTERLEAVED = Variation(
    "partitions in another order", is_paced=True, is_reordered=True, has_more_partitions=True
)
WITH_GAPS = Variation("gaps between offsets", has_offset_gaps=True)


class Role(NamedTuple):
    """What a run is for, besides being judged."""

    variation: Variation | None = None
    """Set for an additional baseline, which does not count as a run."""
    watches_start: bool = False
    """Whether to end the run if the application skips its input."""
    learns_sinks: bool = False
    """Whether to wait for outputs in all sinks, since it is unknown which go together."""
    settles: bool = False
    """Whether to wait for further outputs, since nothing says how many there are."""
    guards_databases: bool = False
    """Whether to stop the search if the application does not use the copies of its databases."""
    restless: Collection[str] = ()
    """The outputs that keep changing without input, and so show no progress."""
    until: Callable[[Sequence[Event], float], bool] | None = None
    """Ends a run without promises, given its events and the time."""
