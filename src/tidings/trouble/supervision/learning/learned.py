"""The facts about an application that were learned from its baselines."""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from tidings.trouble.history import Event
from tidings.trouble.promises import Promise
from tidings.trouble.promises.learning import Evidence
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision.learning.variations import Order
from tidings.trouble.supervision.result import Result, Timing


class Learned(NamedTuple):
    """All facts that baselines have shown. The defaults apply to the first run."""

    promise: Promise | None = None
    """The `stated` promise, with the results of the baselines."""
    stated: Promise | None = None
    """The task's promise, with the sources and the required sinks that runs have shown."""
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
    order: Order = ()
    """The order in which the `samples` have processed the input."""
    samples: tuple[Run[Result], ...] = ()
    """The baselines with the whole input: first at once, then one record at a time."""
    half: Sequence[Event] | None = None
    """The history of the baseline with half of the input. It is empty if there can be no such
    baseline, and None until one is needed."""
    order_dependent: frozenset[str] = frozenset()
    """The outputs and columns that have other results with another order of records."""
    doubts: Mapping[tuple[str, ...], str] = {}
    """The differences between baselines that only the user can judge; see `Doubts`."""

    @property
    def evidence(self) -> Evidence:
        """The histories of the baselines so far. There must be a sample."""
        histories, last = [run.details.history for run in self.samples], self.samples[-1].details
        return Evidence(histories, self.half or (), last.unshifted, list(self.restless))
