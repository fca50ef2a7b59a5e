"""The variations between runs without trouble, and the purposes of a run besides its verdict."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from tidings.trouble.history import Event

Order = tuple[tuple[str, int], ...]
"""Some records of the input. Each record is given by its source and its index there."""


class Variation(NamedTuple):
    """A way to deliver the input of a baseline. It occurs in normal operation, without faults."""

    words: str
    """Completes "a baseline with"."""
    is_paced: bool = False
    """Whether the records arrive one by one, once the application is ready."""
    order: Order = ()
    """The records that are paced."""
    sequence_step: int = 0
    """How many generated ids the databases skip first, so that no generated id seems stable."""


PLAIN = Variation("the whole input at once")
PACED = Variation("one record at a time", is_paced=True)


class Role(NamedTuple):
    """The purpose of a run beyond its verdict, such as learning the application's sinks."""

    variation: Variation | None = None
    """Set for an additional baseline, which does not count as a run."""
    watches_start: bool = False
    """Whether to end the run if the application skips its input."""
    learns_sinks: bool = False
    """Whether to wait for outputs in all sinks, since it is unknown which go together."""
    settles: bool = False
    """Whether to wait for further outputs, since nothing says how many there are."""
    is_complete: Callable[[Sequence[Event]], bool] = lambda _: False
    """Returns whether a history has all outputs, once all input is committed."""
    guards_databases: bool = False
    """Whether to stop the search if the application does not use the copies of its databases."""
    until: Callable[[Sequence[Event], float], bool] | None = None
    """Ends a run without promises, given its events and the time."""
