"""Runs a test with many plans, and shrinks a failing run to the events that it needs.

A failure may depend on timing, so one run proves little. A failure is repeated before any event is
blamed, and a result is repeated before it is reported. Only runs that fail in the same way count.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.planning.moment_classes import ObservedClass
from tidings.trouble.planning.plan import Plan
from tidings.trouble.planning.seeds import Opportunity, choose_seeds
from tidings.trouble.planning.targeting import plan_runs

REPEATS = 3
"""How often a failing run is repeated, to measure how reliably it fails."""

SHRINK_RUNS_MAX = 40
"""The maximum number of runs spent on shrinking, not counting repeats."""

SHRINK_TIME_S = 60.0
"""The time budget for shrinking, unless `SHRINK_RUNS_MIN` requires more."""

SHRINK_RUNS_MIN = 12
"""The time budget for shrinking is at least the duration of this many failing runs."""


class Run[T](NamedTuple):
    """The result of one run."""

    plan: Plan
    has_failed: bool
    events: Sequence[TroubleEvent]
    details: T
    """Runner-specific data."""
    opportunities: Sequence[Opportunity] = ()
    """The opportunities for trouble. Only a baseline run has any."""
    symptoms: frozenset[str] = frozenset()
    """The ways in which the run failed, if the runner can tell them apart."""
    classes: Sequence[ObservedClass] = ()
    """The classes of moments of a baseline run, if the runner collects them."""

    def fails_like(self, other: Run[T]) -> bool:
        """Whether this run has failed, and has a symptom in common with the run `other`."""
        return self.has_failed and (not other.symptoms or bool(self.symptoms & other.symptoms))

    @property
    def names(self) -> list[str]:
        """The names of the events."""
        return [event.name for event in self.events]

    @property
    def exact_plan(self) -> Plan:
        """The plan that names the events which have happened, so that a replay can check them."""
        return self.plan.with_only(self.names) if self.events else self.plan


class Tally(NamedTuple):
    """How often a plan failed."""

    failures: int
    runs: int


@dataclass(frozen=True, slots=True)
class Finding[T]:
    """A failure, shrunk as far as possible."""

    first: Run[T]
    """The run that failed first."""
    smallest: Run[T]
    """The failing run with the fewest events."""
    tally: Tally
    """The failure rate of the smallest plan, including its first failure."""
    control: Tally
    """The failure rate of control runs without trouble."""
    is_minimal: bool = False
    """Whether removing any single event makes the run pass."""

    @property
    def has_recurred(self) -> bool:
        """Whether the failure has happened in more than its first run."""
        return self.smallest is not self.first or self.tally.failures > 1


def plans_after[T](
    baseline: Run[T], count: int, *, is_targeted: bool = False, has_request_file: bool = False
) -> list[Plan]:
    """Return `count` plans that suit the baseline run; none if no trouble can happen to it."""
    if is_targeted:
        return plan_runs(
            baseline.classes, baseline.opportunities, count, has_request_file=has_request_file
        )
    return [Plan(seed) for seed in choose_seeds(baseline.opportunities, count)]


def finding_by_suspect[T](
    first: Run[T], suspect: Run[T], run_control: Callable[[Plan], Run[T]] | None
) -> Finding[T] | None:
    """Return a finding if `suspect`, a run with one event of `first`, has failed in the same way.

    That saves shrinking, which takes at least six runs. `run_control`, if given, is used to check
    that the failure does not also happen without trouble.
    """
    if not (suspect.fails_like(first) and suspect.events):
        return None
    control = run_control and run_control(first.plan.with_only(()))
    if control and control.fails_like(first):
        return Finding(first, control, Tally(1, 1), Tally(1, 1))
    return Finding(first, suspect, Tally(1, 1), Tally(0, 1 if control else 0), is_minimal=True)


def shrink_with_short_waits[T](
    first: Run[T],
    run: Callable[[Plan], Run[T]],
    run_briefly: Callable[[Plan], Run[T]],
    *,
    has_timed_out: Callable[[Run[T]], bool],
    now_s: Callable[[], float],
) -> Finding[T]:
    """Shrink a failure with `run_briefly`, which gives up on an idle application early.

    A brief run can mistake a long backoff for a hang. So if the smallest run has timed out, `run`
    has to confirm the failure. If `run` does not confirm it, the failure is shrunk again with `run`
    alone.
    """
    finding = Search(run_briefly, now_s).shrink(first)
    smallest, tally = finding.smallest, finding.tally
    if smallest is first or not has_timed_out(smallest):
        return finding
    for _ in range(1 if tally.failures == tally.runs else REPEATS):
        confirmation = run(smallest.plan)
        if confirmation.fails_like(first):
            return replace(finding, smallest=confirmation)
    return Search(run, now_s).shrink(first)


class Search[T]:
    """Looks for a failure, and for the fewest events that cause it."""

    def __init__(self, run: Callable[[Plan], Run[T]], now_s: Callable[[], float]) -> None:
        self._run_plan = run
        self._first: Run[T] | None = None
        self._now_s = now_s
        self.events: list[TroubleEvent] = []
        """The events of the runs of `first_failure`."""
        self._runs_left = 0
        self._deadline_s = 0.0
        self._is_cut_short = False

    def first_failure(self, plans: Iterable[Plan]) -> Run[T] | None:
        """Run plans until one fails, and return that run."""
        for plan in plans:
            run = self._run_plan(plan)
            self.events += run.events
            if run.has_failed:
                return run
        return None

    def shrink(self, first: Run[T]) -> Finding[T]:
        """Find out which events a failure needs, and how reliably they cause it."""
        self._first = first
        control = self._run(first.plan.with_only(()))
        if control.has_failed:
            return Finding(first, control, Tally(1, 1), Tally(1, 1))
        started_s = self._now_s()
        repeated, tally = self._repeat(first, until_failure=True)
        if tally.failures == 1:
            return Finding(first, first, tally, Tally(0, 1))
        run_s = (self._now_s() - started_s) / (tally.runs - 1)
        self._deadline_s = self._now_s() + max(SHRINK_TIME_S, SHRINK_RUNS_MIN * run_s)
        self._runs_left, self._is_cut_short = SHRINK_RUNS_MAX, False
        attempts = 1 if tally.failures == tally.runs else REPEATS
        smallest, tally = self._repeat(self._remove_events(repeated, attempts))
        if tally.failures == tally.runs:
            return Finding(first, smallest, tally, Tally(0, 1), not self._is_cut_short)
        if attempts == 1 and len(smallest.events) > 1:
            # The failure is unreliable after all, so an event may have seemed necessary by chance.
            smaller = self._remove_events(smallest, REPEATS)
            if smaller is not smallest:
                smallest, tally = self._repeat(smaller)
        if tally.failures == 1:
            # The smaller run has failed only by chance; the original one failed at least twice.
            smallest, tally = self._repeat(repeated)
            tally, self._is_cut_short = Tally(tally.failures + 1, tally.runs + 1), True
        controls = [self._run(control.plan).has_failed for _ in range(REPEATS)]
        control_tally = Tally(sum(controls), 1 + REPEATS)
        return Finding(first, smallest, tally, control_tally, not self._is_cut_short)

    def _run(self, plan: Plan) -> Run[T]:
        """Run a plan.

        The run counts as failed only if it fails like the run that is being shrunk.
        """
        assert self._first is not None
        run = self._run_plan(plan)
        return run._replace(has_failed=run.fails_like(self._first))

    def _repeat(self, run: Run[T], *, until_failure: bool = False) -> tuple[Run[T], Tally]:
        """Repeat a failing run; return the last run that failed, and the tally."""
        plan = run.plan.with_only(run.names)
        failures = runs = 1
        while runs <= REPEATS and not (until_failure and failures > 1):
            repeat = self._run(plan)
            runs += 1
            if repeat.has_failed:
                run, failures = repeat, failures + 1
        return run, Tally(failures, runs)

    def _remove_events(self, run: Run[T], attempts: int) -> Run[T]:
        """Remove events, first many at a time, until none can be removed (delta debugging)."""
        size = max(1, len(run.events) // 2)
        while size and len(run.events) > 1:
            names = run.names
            # Remove late events first: early ones are easier to follow in a report.
            subsets = (
                names[:start] + names[start + size :]
                for start in reversed(range(0, len(names), size))
            )
            failures = (self._try(run.plan.with_only(subset), attempts) for subset in subsets)
            smaller = next((failure for failure in failures if failure is not None), None)
            if smaller is None:
                size //= 2
            else:
                run = smaller
                size = max(1, min(size, len(run.events) // 2))
        return run

    def _try(self, plan: Plan, attempts: int) -> Run[T] | None:
        """Return a run of the plan that fails; None if all pass, or the budget is spent."""
        for _ in range(attempts):
            if self._runs_left <= 0 or self._now_s() > self._deadline_s:
                self._is_cut_short = True
                return None
            self._runs_left -= 1
            run = self._run(plan)
            if run.has_failed:
                return run
        return None
