"""Infers an application's specification from experiments without trouble.

This module chooses the experiments and interprets their results. The `scheduler` runs them.
"""

import copy
import dataclasses
from collections.abc import Sequence
from functools import partial
from itertools import count
from typing import Any

from msgspec.structs import replace

from tidings.trouble.databases.engine import SEQUENCE_GAP
from tidings.trouble.history import Event
from tidings.trouble.history.outputs import medium_of
from tidings.trouble.planning.plan import BASELINE, Plan
from tidings.trouble.promises import Promise
from tidings.trouble.promises.baseline import Baseline, Output
from tidings.trouble.promises.differences import Differences
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.generated import is_time
from tidings.trouble.promises.habits import Lesson
from tidings.trouble.promises.learning import learn
from tidings.trouble.promises.parallel_sinks import find_parallel_sinks
from tidings.trouble.promises.verdict import Breach
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision.learning.learned import Learned
from tidings.trouble.supervision.learning.orders import Orders, order_of_files
from tidings.trouble.supervision.learning.variations import PACED, PLAIN, Order, Role, Variation
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.result import End, Result, amended, rejudged
from tidings.trouble.supervision.scheduling.experiment import Experiment, RunExperiments
from tidings.trouble.supervision.task import Task

IDS_PER_RECORD_MAX = 50
"""How many generated ids a record may use before the ids of two baselines overlap."""

BASELINE_ATTEMPTS = 2
"""How often a baseline with other records is run before it counts as broken."""


class BaselineFailed(Exception):
    """The application fails without trouble."""

    def __init__(self, run: Run[Result]) -> None:
        self.run = run


class NotRun(Exception):
    """Raised if judging a run with other options would need a baseline that was never run."""


class Baselines:
    """Learns about an application from its runs without trouble. It is not thread-safe."""

    def __init__(self, task: Task, resources: Resources, run_experiments: RunExperiments) -> None:
        self.task = task
        """The task. If it has unknown sources, `begin` names them."""
        self.learned = Learned(
            task.promise,
            task.promise,
            knows_sinks=not task.learns_sinks,
            order=order_of_files(task.input.selectable),
        )
        self._resources = resources
        self._run_experiments = run_experiments
        self._shifts = count(1)

    @property
    def promise(self) -> Promise:
        """The stated promise, with what has been learned."""
        assert self.learned.promise is not None
        return self.learned.promise

    @property
    def stated(self) -> Promise:
        """The promise without the results of the baselines."""
        assert self.learned.stated is not None
        return self.learned.stated

    def ignoring(self, names: Sequence[str]) -> Baselines | None:
        """Return a copy of these baselines, relearned with additional `--ignore` options.

        The copy raises NotRun instead of running a new baseline. The result is None if the options
        leave nothing to compare.
        """
        other = copy.copy(self)
        other.task = self.task.ignoring(names)
        return other if other._relearn() else None  # noqa: SLF001 -- the same class

    def _relearn(self) -> bool:
        """Learn from the same baselines again; return whether anything is left to compare."""
        self._run_experiments = _refuse
        if not self.learned.samples:
            return True
        lesson = self._adopt_samples()
        if not all(self._depends_on_order(conflict.output) for conflict in lesson.conflicts):
            raise NotRun  # A search with this lesson would have needed other baselines.
        return self._can_judge(lesson, self.learned.samples[0].details)

    def _can_judge(self, lesson: Lesson, plain: Result) -> bool:
        baseline = lesson.promise.baseline
        has_results = baseline is not None and _has_results(baseline, plain)
        return has_results or bool(lesson.promise.sinks or self.task.check)

    # Before the first run -----------------------------------------------------------------------

    def begin(self) -> None:
        """Run the baselines that must finish before any runs overlap. A test suite has none."""

    def prepare(self, plan: Plan) -> Run[Result]:
        """Run the baselines that are needed to judge a plan. Call `begin` first.

        Return the plain baseline. If no baselines are needed, run the plan itself and return that
        run.

        Raises:
            BaselineFailed: No plan can be judged.
        """
        if self.task.rules is None and not self.task.learns_sinks:
            return self._first_run(plan, None)
        return self._learn_from_plain(
            self._first_run(BASELINE, None if plan == BASELINE else PLAIN)
        )

    def _learn_from_plain(self, run: Run[Result]) -> Run[Result]:
        """Learn from the baseline that got its whole input at once, and judge that baseline."""
        if run.has_failed:
            raise BaselineFailed(run)
        return run

    def _first_run(self, plan: Plan, variation: Variation | None) -> Run[Result]:
        """Perform the first run, with the whole input written in advance.

        This run shows at which offset the application starts reading.
        """

        def attempt(*, watches_start: bool) -> Run[Result]:
            role = self._role(variation)._replace(watches_start=watches_start)
            return self._run(self._experiment(self.task, plan, role))

        run = attempt(watches_start=True)
        if run.details.end is End.SKIPPED_INPUT:
            self._learn(starts_at_end=True)
            run = attempt(watches_start=bool(self.task.input.topics))
        if run.details.end is End.SKIPPED_INPUT:  # It does not ask for committed offsets.
            self._learn(awaits_reader=True)
            run = attempt(watches_start=False)
        self._note(run.details)
        return run

    def _note(self, result: Result) -> None:
        """Note what a run without trouble shows about the application's pace and its sinks."""
        learned = self.learned
        if result.promises and not learned.knows_sinks:
            self._learn(promise=result.promises[0], stated=result.promises[0])
        restless = tuple(dict.fromkeys((*learned.restless, *result.restless)))
        self._learn(timing=result.timing, knows_sinks=True, restless=restless)

    # After a run has differed -------------------------------------------------------------------

    def complete(self) -> None:
        """Run the baseline with half of the input, which is needed only after a difference."""
        if self.promise.baseline is not None and self.learned.half is None:
            self._add(repeats=0, needs_half=True)
            self._adopt_samples()

    def confirm(self) -> None:
        """Run a fresh baseline, to learn which values change slowly or rarely, such as a date."""

        def is_equal(run: Run[Result]) -> bool:
            return not (run.has_failed or self.subjects_differing_in(run.details.history))

        before = self.learned
        run = self._run(self._paced(before.order)._replace(is_expected=is_equal))
        if _is_usable(run):
            self._add_sample(run)
            commits, lesson = self.promise.commits, self._adopt_samples()
            baseline = lesson.promise.baseline
            is_complete = lesson.promise.commits is commits and not lesson.conflicts
            if not (is_complete and baseline and _has_results(baseline, run.details)):
                self.learned = before  # The run shows the bug again, rather than excusing it.

    def history_of(self, order: Order) -> Sequence[Event] | None:
        """Run a baseline with the records of `order`, and return its history.

        A broken baseline is repeated. The result is None if it is broken each time. This is the
        only thread-safe method.
        """
        for _ in range(BASELINE_ATTEMPTS):
            if self._is_intact(run := self._run(self._varied(order))):
                return run.details.history
        return None

    def _is_intact(self, run: Run[Result]) -> bool:
        """Whether a baseline is usable, and has not lost an input to an unusual crash."""
        exits_anyway = any(sample.details.exits for sample in self.learned.samples)
        return _is_usable(run) and (exits_anyway or not run.details.exits)

    def note_other_order(self, history: Sequence[Event]) -> None:
        """Learn what depends on the order, from a baseline with all records in another order."""
        subjects = self.subjects_differing_in(history)
        self._learn(order_dependent=self.learned.order_dependent | subjects)

    def subjects_differing_in(self, history: Sequence[Event]) -> set[str]:
        """Return the outputs and columns in which a run differs from the baselines.

        Repeated rows do not count as differences.
        """
        return {
            subject
            for part in self.promise.parts
            for difference in Differences(Flow(part, history)).all
            for subject in (() if difference.kind is Breach.REPEATED else difference.subjects)
        }

    # Experiments --------------------------------------------------------------------------------

    def _investigate(self) -> Lesson:
        """Run further baselines to explain the differences between the first two baselines."""
        # Unless they know the generated columns, the next baselines wait in vain for equal rows.
        lesson = self._adopt_samples()
        outputs = lesson.promise.baseline.outputs if lesson.promise.baseline else ()
        has_totals = any(medium_of(o.name).is_stream and not o.is_per_record for o in outputs)
        needs_half = has_totals or bool(self.learned.samples[-1].details.unshifted)
        # Only two baselines with equal batches tell generated values from those of a race.
        self._add(repeats=1 if any(map(_has_new_ids, outputs)) else 0, needs_half=needs_half)
        lesson = self._adopt_samples()
        plain, *_, paced = self.learned.samples
        orders = Orders(Flow(lesson.promise, plain.details.history), self.task.input.topics)
        order, given = orders.likely()[0], self.learned.order
        if lesson.disputed and order != given and len(order) == len(given):
            # The application has chosen its own order among the partitions.
            self._learn(order=order, samples=(plain,), half=None)
            self._add(repeats=2, needs_half=True)
            samples = self.learned.samples
            self._learn(samples=samples[1:])
            self._adopt_samples()
            self.note_other_order(paced.details.history)
            self._learn(samples=samples)
            lesson = self._adopt_samples()
            lesson.conflicts = [c for c in lesson.conflicts if not self._depends_on_order(c.output)]
        return lesson

    def _depends_on_order(self, output: str) -> bool:
        return any(f"{name}.".startswith(f"{output}.") for name in self.learned.order_dependent)

    def _add(self, *, repeats: int, needs_half: bool) -> None:
        """Run baselines with the whole input, and possibly one with half of the input."""
        assert self.task.rules is not None
        order = self.learned.order
        half = self.task.input.second_half(order)
        has_half = needs_half and self.task.rules.has_fixed_input and half != order
        experiments = [self._paced(order) for _ in range(repeats)]
        if has_half:
            experiments.append(self._varied(half))
        runs = self._run_all(experiments)
        for run in runs[:repeats]:
            self._add_sample(run)
        if has_half:
            is_intact = self._is_intact(runs[-1])
            self._learn(half=runs[-1].details.history if is_intact else self.history_of(half) or ())
        elif needs_half:
            self._learn(half=())

    def _varied(self, order: Order) -> Experiment:
        """Return a baseline with other records than the samples, or in another order."""
        return self._paced(order)._replace(is_expected=self._is_intact)

    def _paced(self, order: Order) -> Experiment:
        """Return a baseline that gets the records of `order` one at a time."""
        task, usual = self.task, self.learned.order
        gaps = -(-IDS_PER_RECORD_MAX * len(usual) // SEQUENCE_GAP) or 1
        step = SEQUENCE_GAP * gaps * next(self._shifts) if order == usual else SEQUENCE_GAP
        step = 0 if self.learned.essential_inputs else step
        words = PACED.words if usual else "the same input"
        if order != usual:
            words = "fewer records" if len(order) < len(usual) else "another order of records"
        role = self._role(PACED._replace(words=words, order=order, sequence_step=step))
        if order != usual:
            has_stages = (self.promise.baseline or Baseline()).has_stages
            task, role = (
                dataclasses.replace(task, check=""),
                role._replace(is_complete=lambda _: not has_stages),
            )
        experiment = self._experiment(task, BASELINE, role)
        return experiment._replace(description=f"Running a baseline with {words}.")

    def _role(self, variation: Variation | None) -> Role:
        return Role(
            variation,
            learns_sinks=not self.learned.knows_sinks,
            is_complete=partial(_has_all_rows, self.learned.promise),
            guards_databases=not self.learned.samples,
        )

    def _experiment(self, task: Task, plan: Plan, role: Role) -> Experiment:
        """Return a run whose results are not compared with a baseline."""
        promise = self.learned.stated
        if self.learned.samples:
            # An application that never commits everything need not be awaited again.
            promise = replace(self.stated, commits=self.promise.commits)
        if promise and role.learns_sinks:
            # Until the sinks are known, outputs in two of them would look like repeats.
            promise = replace(promise, once=False)
        return Experiment(task, self.learned._replace(promise=promise), plan, role)

    def _run(self, experiment: Experiment) -> Run[Result]:
        return self._run_all([experiment])[0]

    def _run_all(self, experiments: Sequence[Experiment]) -> list[Run[Result]]:
        return list(map(_interpreted, experiments, self._run_experiments(experiments)))

    # Inference ----------------------------------------------------------------------------------

    def _learn(self, **changes: Any) -> None:  # noqa: ANN401 -- the fields of Learned
        self.learned = self.learned._replace(**changes)

    def _add_sample(self, run: Run[Result]) -> None:
        self._learn(samples=(*self.learned.samples, require_usable(run)))

    def _lesson(self) -> Lesson:
        assert self.task.rules is not None
        return learn(self.stated, self.task.rules, self.learned.evidence)

    def _adopt_samples(self) -> Lesson:
        """Infer the promise from the baselines so far, and judge later runs by that promise."""
        lesson = self._lesson()
        self._learn(promise=lesson.promise, doubts=lesson.doubts)
        return lesson


def _interpreted(experiment: Experiment, run: Run[Result]) -> Run[Result]:
    """Name a run's variation in its hints, and judge the run by any sinks that it has revealed."""
    variation, stated = experiment.role.variation, experiment.learned.stated
    if experiment.role.learns_sinks and stated is not None:
        run = rejudged(run, stated.requiring(find_parallel_sinks(stated, run.details.history)))
    if variation is None or not variation.is_paced:
        return run
    return amended(run, hints=[*run.details.hints, f"This was a baseline with {variation.words}."])


def _refuse(experiments: Sequence[Experiment]) -> list[Run[Result]]:
    if experiments:
        raise NotRun
    return []


def _has_new_ids(output: Output) -> bool:
    return not output.precedes_input and not all(
        is_time([row[column] for row in output.rows if column in row])
        for column in output.generated
    )


def _has_results(baseline: Baseline, result: Result) -> bool:
    """Whether any output has something to compare: a stable column, or a row for each input."""
    input_count = min((verdict.inputs for verdict in result.verdicts), default=0)
    return any(
        set(output.columns) - {*output.generated, *output.unstable}
        or len(output.rows) >= input_count
        for output in baseline.outputs
        if not output.precedes_input and (output.link or output.name not in result.restless)
    )


def _has_all_rows(promise: Promise | None, history: Sequence[Event]) -> bool:
    """Whether a history has all rows of the promise's baseline.

    If the application works in stages, rows may still change, so their values must match too.
    """
    if promise is None or promise.baseline is None or not promise.baseline.outputs:
        return False
    kinds = {d.kind for part in promise.parts for d in Differences(Flow(part, history)).all}
    return not kinds if promise.baseline.has_stages else Breach.LOST not in kinds


def _is_usable(run: Run[Result]) -> bool:
    """Whether a baseline has results to learn from."""
    return not run.has_failed or run.details.has_only_repeats


def require_usable(run: Run[Result]) -> Run[Result]:
    """Return a baseline, or raise BaselineFailed if it has no results to learn from."""
    if not _is_usable(run):
        raise BaselineFailed(run)
    return run
