"""The description of one run, which `learning` passes to the scheduler."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from tidings.trouble.planning.plan import Plan
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision.learning.learned import Learned
from tidings.trouble.supervision.learning.variations import Role
from tidings.trouble.supervision.result import Result
from tidings.trouble.supervision.task import Task


class Experiment(NamedTuple):
    """The specification of one run."""

    task: Task
    learned: Learned
    plan: Plan
    role: Role
    description: str = ""
    """The sentence that announces the run, if any."""
    is_expected: Callable[[Run[Result]], bool] = lambda _: True
    """Whether a result is plausible. An unexpected result must come from a run that was alone."""


RunExperiments = Callable[[Sequence[Experiment]], list[Run[Result]]]
"""Runs independent experiments, and returns their runs in the same order. It is thread-safe."""
