"""Runs the plans of a search side by side, and returns their runs in the order of the plans.

That order makes a search report the same failure, however its runs have overlapped.
"""

from collections.abc import Generator, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from typing import NamedTuple

from tidings.trouble.kinds import KINDS
from tidings.trouble.kinds.kind import KindRole
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises.verdict import Breach
from tidings.trouble.runs.hangs import first_input_plans, late_input_plans
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision.learning.examiner import Examiner
from tidings.trouble.supervision.result import Result
from tidings.trouble.supervision.scheduling.neighbors import Neighbors, Priority, Ticket
from tidings.trouble.supervision.scheduling.scheduler import Scheduler

ALONE_RUNS_MAX = 3
"""How often a run that has failed beside others is repeated alone, until it fails again."""

SUSPECTS_MAX = 3
"""How many faults of a failed run are tried alone, before combinations are."""

_MAJOR_KINDS = {kind.name for kind in KINDS if kind.role is not KindRole.MINOR}

_POLL_S = 0.1


class _Job(NamedTuple):
    ticket: Ticket
    future: Future[Run[Result]]

    @property
    def has_failed(self) -> bool:
        future = self.future
        return future.done() and (future.exception() is not None or future.result().has_failed)


class PlanQueue:
    """The runs of one search that have trouble. Only one thread may use it."""

    def __init__(self, examiner: Examiner, scheduler: Scheduler, neighbors: Neighbors) -> None:
        self.finished_count = 0
        """How many plans have had their run, including those that were not yielded yet."""
        self._examiner = examiner
        self._neighbors = neighbors
        self._suspect_run: Run[Result] | None = None
        self._scheduler = scheduler

    def run_alone(self, plan: Plan, *, has_short_waits: bool = False) -> Run[Result]:
        """Run a plan without neighbors."""
        return self._examiner.run(plan, Ticket(Priority.ALONE, _name_of(plan), has_short_waits))

    def run_suspects(self, failure: Run[Result]) -> Iterator[Run[Result]]:
        """Repeat a failure alone, with one of its faults at a time, the latest first.

        The most recent of these runs is reused by the next call.
        """
        suspects = _suspects(failure)
        for name in suspects[:SUSPECTS_MAX]:
            plan = failure.plan.with_only([name])
            if self._suspect_run is None or self._suspect_run.plan != plan:
                # If no other fault was involved, the failure has shown that waiting does not help.
                self._suspect_run = self.run_alone(plan, has_short_waits=len(suspects) == 1)
            yield self._suspect_run

    def clarified(self, run: Run[Result]) -> Run[Result]:
        """Return a run, unless it seems to hang and one of its faults can be shown to lose records.

        In that case, return the run with the loss; see `hangs`.
        """
        if not run.details.has_hung:
            return run
        # With a later stage, a short wait could mistake a late output for a lost one.
        has_stages = any(p.baseline and p.baseline.has_stages for p in run.details.promises)
        plans = first_input_plans(run.plan, run.events)[:SUSPECTS_MAX]
        for plan in (*plans, *late_input_plans(run.plan, run.events)):
            probe = self.run_alone(plan, has_short_waits=not has_stages)
            if Breach.LOST in probe.details.causes:
                return probe
        return run

    def run_all(self, plans: Sequence[Plan]) -> Generator[Run[Result]]:
        """Yield the run of each plan. Closing the iterator cancels the remaining runs."""
        self.finished_count = 0
        if self._neighbors.capacity == 1 or self._neighbors.obstacle:
            for run in map(self.run_alone, plans):
                self.finished_count += 1
                yield self.clarified(run)
            return
        jobs: dict[int, _Job] = {}
        with ThreadPoolExecutor(self._neighbors.capacity, "tidings trouble") as pool:
            try:
                for index in range(len(plans)):
                    while index not in jobs or not jobs[index].future.done():
                        self._advance(jobs, pool, plans, index)
                    self.finished_count = index + sum(job.future.done() for job in jobs.values())
                    yield self._confirmed(self.clarified(jobs.pop(index).future.result()))
            except KeyboardInterrupt:
                self._neighbors.stop()  # Only this thread notices it.
                raise
            finally:
                for job in jobs.values():
                    job.ticket.is_cancelled = True

    def _advance(
        self, jobs: dict[int, _Job], pool: ThreadPoolExecutor, plans: Sequence[Plan], first: int
    ) -> None:
        """Start the next plan from `first` on if its turn has come, and wait briefly."""
        end = len(plans)
        if self._neighbors.is_automatic:
            # After a failure, only earlier plans matter until the failure has been confirmed.
            end = min((index for index, job in jobs.items() if job.has_failed), default=end)
        for index in [i for i, job in jobs.items() if i > end and not job.future.done()]:
            jobs.pop(index).ticket.is_cancelled = True
        unstarted = [index for index in range(first, end) if index not in jobs]
        # A further run would only slow down the baselines that are about to confirm a failure.
        is_held = self._neighbors.is_automatic and any(
            job.ticket.is_likely_to_fail and not job.future.done() for job in jobs.values()
        )
        if unstarted and not is_held and all(job.ticket.has_begun for job in jobs.values()):
            plan = plans[unstarted[0]]
            ticket = Ticket(Priority.ORDINARY, _name_of(plan))
            jobs[unstarted[0]] = _Job(ticket, pool.submit(self._run_beside, plan, ticket))
        running = [job.future for job in jobs.values() if not job.future.done()]
        self.finished_count = first + len(jobs) - len(running)
        wait(running, _POLL_S, FIRST_COMPLETED)

    def _run_beside(self, plan: Plan, ticket: Ticket) -> Run[Result]:
        try:
            return self._examiner.run(plan, ticket)
        finally:
            self._neighbors.note_verdict(ticket)

    def _confirmed(self, first: Run[Result]) -> Run[Result]:
        """Return the run that counts. A failure beside others counts only if it recurs alone."""
        if not (first.has_failed and first.details.has_overlapped):
            return first
        self._scheduler.warn(
            f"Seed {first.plan.seed} has failed beside other runs, and is repeated alone."
        )
        run = self._scheduler.repeat_alone(lambda: self._reproduce(first))
        if not run.has_failed:
            self._scheduler.blame_neighbors(
                f"beside other runs, seed {first.plan} {first.details.failure}, but that did not "
                f"recur in {ALONE_RUNS_MAX} runs alone: see {first.details.output}"
            )
        return run

    def _reproduce(self, first: Run[Result]) -> Run[Result]:
        """Return `first` if a short run fails in the same way; otherwise the last full run."""
        plan = first.plan
        # Shrinking will need this run anyway.
        suspect = next(self.run_suspects(first), None)
        if suspect is not None and suspect.fails_like(first):
            return first
        # The first run has shown that waiting does not help.
        if (run := self.run_alone(plan, has_short_waits=True)).fails_like(first):
            return first
        for _ in range(ALONE_RUNS_MAX - 1):
            if (run := self.run_alone(plan)).has_failed:
                break
        return run


def _suspects(failure: Run[Result]) -> list[str]:
    """Return the faults of a run that client libraries do not handle, the latest first."""
    return [e.name for e in reversed(failure.events) if e.step and e.kind in _MAJOR_KINDS]


def _name_of(plan: Plan) -> str:
    return f"seed {plan.seed}" if plan.seed else "a baseline"
