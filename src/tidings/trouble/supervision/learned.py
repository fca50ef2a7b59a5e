"""What the runs without trouble have shown about an application."""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from tidings.trouble.promises import Promise


class Timing(NamedTuple):
    """How fast an application is. Timeouts grow with these durations."""

    start_s: float = 0.0
    """The application's longest start."""
    pause_s: float = 0.0
    """The longest time that the application needed for an output."""


class Learned(NamedTuple):
    """The facts that earlier runs have shown. The defaults apply to the first run."""

    promise: Promise | None = None
    """The task's promise, with the required sinks and the results of the baselines."""
    knows_sinks: bool = False
    """Whether a baseline has shown which sinks each need an output."""
    timing: Timing = Timing()
    starts_at_end: bool = False
    """Whether the application's groups need committed offsets to see their input."""
    awaits_reader: bool = False
    """Whether the input must be written after the application has begun to read."""
    stages: Sequence[str] = ()
    """The topics that the application reads besides its sources."""
    restless: Collection[str] = ()
    """The outputs that keep changing without input, and so show no progress."""
    essential_inputs: Collection[int] = ()
    """If inputs name generated ids, the indexes of the inputs whose failure changes the ids."""
    has_listed_values: bool = False
    """Whether a sink command prints values, which a repeat may still change."""
