"""Runs experiments, side by side where `neighbors` allows that.

A neighbor must never decide a verdict. So any result that a neighbor may have caused goes through
`Scheduler.repeat_alone`. If that result does not recur, `Scheduler.blame_neighbors` reports it.
"""

import re
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar

from tidings.errors import InvalidRequest
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises.verdict import Doubts
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision.learning.baselines import BaselineFailed, Baselines
from tidings.trouble.supervision.result import ONE_JOB, Result, amended
from tidings.trouble.supervision.scheduling.experiment import Experiment
from tidings.trouble.supervision.scheduling.neighbors import (
    CONNECTIONS_USED_UP,
    Cancelled,
    Neighbors,
    Priority,
    Ticket,
    Turn,
)
from tidings.trouble.supervision.services import SetUpFailed

SET_UP_ATTEMPTS = 3
"""How often a run is begun if its broker, its databases or its containers fail."""

_NO_CONNECTION_LEFT = re.compile(
    "(?i)too many (?:clients|connections)|remaining connection slots|max_user_connections"
)

_IS_ALONE = ContextVar("is_alone", default=False)
"""Whether the current thread is within `repeat_alone`."""


class Scheduler:
    """Decides when each run of a search takes place. Only `prepare` is not thread-safe."""

    def __init__(
        self, neighbors: Neighbors, attempt: Callable[[Turn, Experiment], Run[Result]]
    ) -> None:
        """`attempt` runs an experiment once, on the broker of a turn."""
        self.announce: Callable[[str], None] = lambda _: None
        """Called with a description of each additional baseline."""
        self.warn: Callable[[str], None] = lambda _: None
        """Called with the reason why a run is repeated."""
        self.doubts: Doubts = {}
        """Describes the first failure or difference that occurred only beside other runs."""
        self._neighbors = neighbors
        self._attempt = attempt
        self._have_runs_overlapped = False

    def repeat_alone[T](self, work: Callable[[], T]) -> T:
        """Call `work`. Every run that it starts, including any baseline, has no neighbors."""
        token = _IS_ALONE.set(True)
        try:
            return work()
        finally:
            _IS_ALONE.reset(token)

    def blame_neighbors(self, doubt: str) -> None:
        """Stop overlapping runs, and make the search inconclusive with the sentence `doubt`."""
        self._neighbors.close("a result beside other runs did not recur alone")
        self.doubts.setdefault(ONE_JOB, doubt)

    def prepare(self, baselines: Baselines, plan: Plan) -> Run[Result]:
        """Run the baselines that are needed to judge a plan; see `Baselines.prepare`.

        The first baseline runs alone, and shows whether later runs may overlap.
        """
        baselines.begin()
        self._neighbors.open()
        learned_alone = baselines.learned
        try:
            run = baselines.prepare(plan)
            if not (baselines.learned.doubts and self._have_runs_overlapped):
                return run
            doubts = baselines.learned.doubts
        except BaselineFailed as failure:
            if not self._have_runs_overlapped:
                raise
            result = failure.run.details
            doubts = {ONE_JOB: f"a baseline {result.failure}: see {result.output}"}
        self.announce("Repeating the baselines one at a time, since they have overlapped.")
        baselines.learned = learned_alone
        run = self.repeat_alone(lambda: baselines.prepare(plan))
        if gone := [doubts[option] for option in doubts if option not in baselines.learned.doubts]:
            self.blame_neighbors(f"only beside other runs, {gone[0]}")
        return run

    def run_baselines(self, experiments: Sequence[Experiment]) -> list[Run[Result]]:
        """See `RunExperiments`."""
        tickets = [Ticket(Priority.BASELINE) for _ in experiments]
        if self._neighbors.capacity == 1 or _IS_ALONE.get() or len(experiments) <= 1:
            return list(map(self.run, experiments, tickets))
        with ThreadPoolExecutor(len(experiments), "tidings baseline") as pool:
            try:
                return list(pool.map(self.run, experiments, tickets))
            finally:
                for ticket in tickets:
                    ticket.is_cancelled = True

    def run(
        self, experiment: Experiment, ticket: Ticket, set_up_attempts: int = SET_UP_ATTEMPTS
    ) -> Run[Result]:
        """Run an experiment. Repeat it alone if its set-up fails, or if its result is suspicious.

        Raises:
            Cancelled: The run is no longer needed.
            SetUpFailed: No attempt could be set up.
        """
        try:
            run = self._run_to_end(experiment, ticket)
        except SetUpFailed as error:
            set_up_attempts -= 1
            if not set_up_attempts:
                raise
            self.warn(f"The set-up of {ticket.name} failed, and is tried again: {error}")
        else:
            if not run.details.has_overlapped or experiment.is_expected(run):
                return run
        return self.repeat_alone(lambda: self.run(experiment, ticket, set_up_attempts))

    def _run_to_end(self, experiment: Experiment, ticket: Ticket) -> Run[Result]:
        """Start an experiment again until it finishes without interruption."""
        if _IS_ALONE.get():
            ticket.priority = Priority.ALONE
        if experiment.description:
            self.announce(experiment.description)
        run = None
        while run is None:
            run = self._run_once(experiment, ticket)
        if experiment.description and (failure := run.details.failure):
            self.announce(f"That baseline {failure}: see {run.details.output}.")
        self._have_runs_overlapped |= run.details.has_overlapped
        return run

    def _run_once(self, experiment: Experiment, ticket: Ticket) -> Run[Result] | None:
        """Wait for a turn, and return its run; None if the turn was interrupted."""
        with self._neighbors.turn(ticket) as turn:
            try:
                run = self._attempt(turn, experiment)
            except InvalidRequest as error:
                if self._close_if_crowded(turn, str(error)):
                    return None
                raise
            self._close_if_crowded(turn, run.details.error)
        if self._neighbors.is_cancelled(ticket):
            raise Cancelled
        return None if turn.is_void else amended(run, has_overlapped=turn.has_overlapped)

    def _close_if_crowded(self, turn: Turn, error: str) -> bool:
        """Interrupt all overlapping runs and return True if they used up a server's connections."""
        is_crowded = turn.has_overlapped and bool(_NO_CONNECTION_LEFT.search(error))
        if is_crowded:
            self._neighbors.close(CONNECTIONS_USED_UP)
        return is_crowded
