"""Runs experiments, side by side where `neighbors` allows that.

A neighbor must never decide a verdict. So a run whose result is unexpected is repeated alone, and
so are baselines that fail or disagree.
"""

import re
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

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


class Scheduler:
    """Decides when each run of a search takes place. Only `prepare` is not thread-safe."""

    def __init__(
        self, neighbors: Neighbors, attempt: Callable[[Turn, Experiment], Run[Result]]
    ) -> None:
        """`attempt` runs an experiment once, on the broker of a turn."""
        self.announce: Callable[[str], None] = lambda _: None
        """Is told about each additional baseline."""
        self.warn: Callable[[str], None] = lambda _: None
        """Is told about each run that has to be repeated."""
        self.doubts: Doubts = {}
        """Says that baselines have failed or disagreed beside each other, but not alone."""
        self._neighbors = neighbors
        self._attempt = attempt
        self._baseline_priority = Priority.BASELINE
        self._have_baselines_overlapped = False

    def prepare(self, baselines: Baselines, plan: Plan) -> Run[Result]:
        """Run the baselines that are needed to judge a plan; see `Baselines.prepare`.

        The first baseline runs alone, and shows whether later runs may overlap.
        """
        baselines.begin()
        self._neighbors.open()
        learned_alone = baselines.learned
        try:
            run = baselines.prepare(plan)
            if not (baselines.learned.doubts and self._have_baselines_overlapped):
                return run
            doubts = baselines.learned.doubts
        except BaselineFailed as failure:
            if not self._have_baselines_overlapped:
                raise
            result = failure.run.details
            doubts = {ONE_JOB: f"a baseline {result.failure}: see {result.output}"}
        self.announce("Repeating the baselines one at a time, since they have overlapped.")
        baselines.learned, self._baseline_priority = learned_alone, Priority.ALONE
        run = baselines.prepare(plan)
        self._baseline_priority = Priority.BASELINE
        if gone := [doubts[option] for option in doubts if option not in baselines.learned.doubts]:
            self._neighbors.close("baselines had other results beside each other than alone")
            self.doubts[ONE_JOB] = f"only beside other runs, {gone[0]}"
        return run

    def run_baselines(self, experiments: Sequence[Experiment]) -> list[Run[Result]]:
        """See `RunExperiments`."""
        tickets = [Ticket(self._baseline_priority) for _ in experiments]
        is_serial = self._neighbors.capacity == 1 or self._baseline_priority is Priority.ALONE
        if is_serial or len(experiments) <= 1:
            return list(map(self._run_baseline, experiments, tickets))
        with ThreadPoolExecutor(len(experiments), "tidings baseline") as pool:
            try:
                return list(pool.map(self._run_baseline, experiments, tickets))
            finally:
                for ticket in tickets:
                    ticket.is_cancelled = True

    def _run_baseline(self, experiment: Experiment, ticket: Ticket) -> Run[Result]:
        if experiment.description:
            self.announce(experiment.description)
        run = self.run(experiment, ticket)
        if experiment.description and (failure := run.details.failure):
            self.announce(f"That baseline {failure}: see {run.details.output}.")
        self._have_baselines_overlapped |= run.details.has_overlapped
        if run.details.has_overlapped and not experiment.is_expected(run):
            ticket.priority = Priority.ALONE
            return self._run_baseline(experiment, ticket)
        return run

    def run(self, experiment: Experiment, ticket: Ticket) -> Run[Result]:
        """Wait for a turn, and repeat an experiment until an attempt is valid.

        Raises:
            Cancelled: The run is no longer needed.
            SetUpFailed: No attempt could be set up.
        """
        failure_count = 0
        while True:
            try:
                if (run := self._run_once(experiment, ticket)) is not None:
                    return run
            except SetUpFailed as error:
                failure_count += 1
                if failure_count == SET_UP_ATTEMPTS:
                    raise
                self.warn(f"The set-up of {ticket.name} failed, and is tried again: {error}")
                ticket.priority = Priority.ALONE  # A neighbor may have had what it needs.

    def _run_once(self, experiment: Experiment, ticket: Ticket) -> Run[Result] | None:
        """Return the run of one attempt; None if neighbors have made that attempt invalid."""
        with self._neighbors.turn(ticket) as turn:
            try:
                run = self._attempt(turn, experiment)
            except InvalidRequest as error:
                if self._was_crowded_out(turn, str(error)):
                    return None
                raise
        if self._neighbors.is_cancelled(ticket):
            raise Cancelled
        if turn.is_void or self._was_crowded_out(turn, run.details.error):
            return None
        return amended(run, has_overlapped=turn.has_overlapped)

    def _was_crowded_out(self, turn: Turn, error: str) -> bool:
        """Whether neighbors have left the search itself no connection. Runs then go on alone."""
        if not (turn.has_overlapped and _NO_CONNECTION_LEFT.search(error)):
            return False
        self._neighbors.close(CONNECTIONS_USED_UP)
        return True
