"""Runs the experiments without trouble from which an application's specification is learned."""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from typing import Any

from msgspec.structs import replace

from tidings.trouble.databases.engine import SEQUENCE_GAP
from tidings.trouble.history import Event, What
from tidings.trouble.history.outputs import medium_of
from tidings.trouble.planning.plan import BASELINE, Plan
from tidings.trouble.promises import Promise
from tidings.trouble.promises.baseline import Baseline, Output
from tidings.trouble.promises.differences import Differences
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.generated import is_time
from tidings.trouble.promises.habits import Lesson
from tidings.trouble.promises.learning import Evidence, learn
from tidings.trouble.promises.parallel_sinks import find_parallel_sinks
from tidings.trouble.promises.verdict import Breach, Doubts, ignoring
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision import sources
from tidings.trouble.supervision.inputs.records import NO_INPUT
from tidings.trouble.supervision.learned import Learned
from tidings.trouble.supervision.orders import Orders, order_of_files
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.result import End, Result, amended, rejudged
from tidings.trouble.supervision.task import Task
from tidings.trouble.supervision.variations import PACED, PLAIN, Order, Role, Variation

IDS_PER_RECORD_MAX = 50
"""How many generated ids a record may use before those of two baselines overlap."""

NOTHING_STABLE = (
    "Nothing is left to compare: the application has no output that is the same in all baselines. "
    "If its outputs are outside Kafka, add {}--sink-command or --check."
)
_OTHER_INPUT = (
    "Nothing can be compared, because the input differs between runs. Give each record a "
    "fixed value of its own, use --input, or state a promise with --source, --key and --sink."
)

Execute = Callable[[Task, Learned, Plan, Role], Run[Result]]
"""Runs a task once. Several threads may call it."""


class BaselineFailed(Exception):
    """The application fails without trouble."""

    def __init__(self, run: Run[Result]) -> None:
        self.run = run


class Baselines:
    """Learns about an application from its runs without trouble. It is not thread-safe."""

    def __init__(self, task: Task, resources: Resources, execute: Execute, job_count: int) -> None:
        """Up to `job_count` independent baselines run side by side."""
        self.task = task
        """The task. If it has unknown sources, `prepare` names them."""
        self.learned = Learned(task.promise, knows_sinks=not task.learns_sinks)
        self._resources = resources
        self.announce: Callable[[str], object] = str
        """Is told about each additional run."""
        self.samples: list[Run[Result]] = []
        """The baselines with the whole input in `order`: at once, then one record at a time."""
        self.order: Order = ()
        self.order_dependent: set[str] = set()
        """The subjects that have other results with another order of records."""
        self.doubts: Doubts = {}
        self.stated: Promise
        self._execute = execute
        self._job_count = job_count
        self._partial: Sequence[Event] | None = None
        self._shifts = count(1)

    @property
    def promise(self) -> Promise:
        """The stated promise, with what has been learned."""
        assert self.learned.promise is not None
        return self.learned.promise

    @property
    def evidence(self) -> Evidence:
        """What the baselines so far have left."""
        histories, last = [run.details.history for run in self.samples], self.samples[-1].details
        return Evidence(histories, self._partial or (), last.unshifted, list(self.learned.restless))

    # Before the first run -----------------------------------------------------------------------

    def prepare(self, plan: Plan) -> Run[Result]:
        """Learn what precedes a plan; return the plain baseline, or the plan's own run.

        Raises:
            BaselineFailed: No plan can be judged.
        """
        others = self._find_sources() if self.task.unknown_sources else []
        is_required = self.task.learns_sinks
        if self.task.rules is None and not is_required:
            return self._first_run(plan, None)
        self.stated, self.order = self.promise, order_of_files(self.task.input.selectable)
        variation = None if plan == BASELINE else PLAIN
        if self.task.is_short_form:
            return self._learn_first(variation, others)
        run = self._first_run(BASELINE, variation)
        given = self.task.input
        is_service = run.details.is_restarted or given.topics or given.shell_command
        # A test suite may exit as soon as it has seen enough, whatever else is under way.
        if self.task.rules is not None and is_service and _is_usable(run):
            self.samples.append(run)
            self._adopt(self._lesson())
            if run.has_failed:  # Only further baselines tell repeats from several outputs.
                self.complete()
            run = rejudged(run, self.promise)
        if run.has_failed and is_required:
            raise BaselineFailed(run)
        return run

    def _learn_first(self, variation: Variation | None, others: Sequence[str]) -> Run[Result]:
        # This one comes first, since it gives a database's guard the time to act.
        paced = self._paced(self.order)
        self._note(paced.details)
        written = {event.topic for event in paced.details.history if event.what is What.PRODUCED}
        if not written.issuperset(others):
            raise sources.ambiguity([*self.promise.origins, *others])
        self.samples.append(_usable(paced))
        self._adopt(self._lesson())
        self.samples.insert(0, _usable(self._first_run(BASELINE, variation)))
        if self._resources.databases:
            self._allow_literal_ids()
        lesson, plain = self._investigate(needs_partial=False), self.samples[0]
        if lesson.conflicts:
            conflicts = [
                f"With {(PACED if c.sample else PLAIN).words}, {c.sentence}."
                for c in lesson.conflicts
            ]
            wrong = self.samples[lesson.conflicts[0].sample]
            raise BaselineFailed(amended(wrong, conflicts=conflicts, verdicts=()))
        baseline = lesson.promise.baseline
        if not (
            (baseline and _has_results(baseline, plain.details))
            or lesson.promise.sinks
            or self.task.check
        ):
            options = "" if self._resources.stack else "--database, --relay, "
            error = NOTHING_STABLE.format(options) if baseline else _OTHER_INPUT
            raise BaselineFailed(amended(plain, error=error, verdicts=()))
        if (run := rejudged(plain, self.promise)).has_failed:
            raise BaselineFailed(run)
        return run

    def _allow_literal_ids(self) -> None:
        """Stop skipping generated ids if the input counts on them."""
        plain, shifted = (run.details.history for run in self.samples)
        are_disputed = bool(self._lesson().disputed)
        essential = self.task.input.essential_inputs(plain, shifted, are_disputed=are_disputed)
        if essential is not None:
            self._learn(essential_inputs=essential)
            self.samples.pop()
            self._adopt(self._lesson())
            self.samples.append(_usable(self._paced(self.order)))

    def _find_sources(self) -> list[str]:
        """Start the application without input; return the topics that it reads besides its own."""
        task, unknown = self.task, self.task.unknown_sources
        assert unknown is not None
        self.announce("Starting the application without input, to see which topics it reads.")
        idle = task.with_application(is_restarted=False)
        idle = idle._replace(input=NO_INPUT, listings={}, check="")
        run = self._execute(idle, Learned(), BASELINE, Role(PLAIN, until=sources.has_subscribed))
        topics = sources.topics_read(run.details.history)
        if not topics and run.has_failed:
            raise BaselineFailed(run)
        chosen = sources.choose_sources(topics, unknown.file_names)
        others = [topic for topic in topics if topic not in chosen]
        self.task = task.with_sources(chosen)
        self._learn(promise=self.task.promise, stages=others)
        return others

    def _first_run(self, plan: Plan, variation: Variation | None) -> Run[Result]:
        """Run with the whole input at the start, which shows where the application begins."""
        role = self._role(variation)._replace(watches_start=True)
        run = self._run(self.task, plan, role)
        if run.details.end is End.SKIPPED_INPUT:
            self._learn(starts_at_end=True)
            has_files = bool(self.task.input.topics)
            run = self._run(self.task, plan, role._replace(watches_start=has_files))
        if run.details.end is End.SKIPPED_INPUT:  # It does not ask for committed offsets.
            self._learn(awaits_reader=True)
            run = self._run(self.task, plan, role._replace(watches_start=False))
        self._note(run.details)
        return run

    def _note(self, result: Result) -> None:
        """Keep what a run without trouble shows about the application's pace and its sinks."""
        learned = self.learned
        if self.task.is_short_form and not learned.stages:
            self._learn(stages=sources.stages_of(result.history))
        if result.promises and not learned.knows_sinks:
            self.stated = result.promises[0]
            self._learn(promise=self.stated)
        restless = tuple(dict.fromkeys((*learned.restless, *result.restless)))
        self._learn(timing=result.timing, knows_sinks=True, restless=restless)

    def _learn(self, **changes: Any) -> None:  # noqa: ANN401 -- the fields of Learned
        self.learned = self.learned._replace(**changes)

    # Experiments --------------------------------------------------------------------------------

    def complete(self) -> None:
        """Run the experiments that only a difference makes necessary."""
        if self.promise.baseline is None or self._partial is not None:
            return
        try:
            if len(self.samples) == 1:
                self.samples.append(_usable(self._paced(self.order)))
                self._investigate(needs_partial=True)
            else:
                self._add(repeats=0, needs_partial=True)
                self._adopt(self._lesson())
        except BaselineFailed as failure:
            self._adopt(Lesson(self.stated))
            result = failure.run.details
            self.doubts[ignoring("*")] = (
                f"results were not compared, since a baseline {result.failure}: see {result.output}"
            )

    def confirm(self) -> None:
        """Learn from a fresh baseline what varies slowly or rarely, such as a date."""
        if _is_usable(run := self._paced(self.order)):
            self.samples.append(run)
            lesson = self._lesson()
            baseline = lesson.promise.baseline
            is_complete = lesson.promise.commits is self.promise.commits and not lesson.conflicts
            if is_complete and baseline and _has_results(baseline, run.details):
                self._adopt(lesson)
            else:
                self.samples.pop()  # It shows the bug again, rather than excusing it.

    def history_of(self, order: Order) -> Sequence[Event] | None:
        """Run a baseline with some records in some order; None if its results are incomplete."""
        run = self._paced(order)
        return run.details.history if _is_usable(run) else None

    def subjects_differing_in(self, history: Sequence[Event]) -> set[str]:
        """Return the subjects in which a run differs from the baselines, apart from repeats."""
        return {
            subject
            for part in self.promise.parts
            for difference in Differences(Flow(part, history)).all
            for subject in (() if difference.kind is Breach.REPEATED else difference.subjects)
        }

    def _investigate(self, *, needs_partial: bool) -> Lesson:
        """Add to the first two baselines whatever their differences call for."""
        lesson = self._lesson()
        outputs = lesson.promise.baseline.outputs if lesson.promise.baseline else ()
        has_totals = any(medium_of(o.name).is_stream and not o.is_per_record for o in outputs)
        needs_partial |= has_totals or bool(self.samples[-1].details.unshifted)
        # Only two baselines with equal batches tell generated values from those of a race.
        self._add(repeats=1 if any(map(_has_new_ids, outputs)) else 0, needs_partial=needs_partial)
        self._adopt(lesson := self._lesson())
        plain, *_, paced = self.samples
        orders = Orders(Flow(lesson.promise, plain.details.history), self.task.input.topics)
        order = orders.likely()[0]
        if lesson.disputed and order != self.order and len(order) == len(self.order):
            # The application has chosen its own order among the partitions.
            self.order, self.samples, self._partial = order, [plain], None
            self._add(repeats=2, needs_partial=True)
            self.samples.pop(0)
            self._adopt(self._lesson())
            self.samples.insert(0, plain)
            self.order_dependent = self.subjects_differing_in(paced.details.history)
            self._adopt(lesson := self._lesson())
            lesson.conflicts = [c for c in lesson.conflicts if not self._depends_on_order(c.output)]
        return lesson

    def _depends_on_order(self, output: str) -> bool:
        return any(f"{name}.".startswith(f"{output}.") for name in self.order_dependent)

    def _add(self, *, repeats: int, needs_partial: bool) -> None:
        assert self.task.rules is not None
        half = self.task.input.second_half(self.order)
        has_partial = needs_partial and self.task.rules.has_fixed_input and half != self.order
        orders = [self.order] * repeats
        if has_partial:
            orders.append(half)
        with ThreadPoolExecutor(self._job_count, "tidings baseline") as pool:
            # Only the main thread notices Ctrl-C.
            runs = list((pool.map if self._job_count > 1 else map)(self._paced, orders))
        self.samples += map(_usable, runs[:repeats])
        if needs_partial:
            self._partial = runs[-1].details.history if has_partial and _is_usable(runs[-1]) else ()

    def _paced(self, order: Order) -> Run[Result]:
        task, words = self.task, PACED.words if self.order else "the same input"
        gaps = -(-IDS_PER_RECORD_MAX * len(self.order) // SEQUENCE_GAP) or 1
        step = SEQUENCE_GAP * gaps * next(self._shifts) if order == self.order else 0
        step = 0 if self.learned.essential_inputs else step or SEQUENCE_GAP
        role = self._role(PACED._replace(order=order, sequence_step=step))
        if order != self.order:
            words = "fewer records" if len(order) < len(self.order) else "another order of records"
            has_stages = (self.promise.baseline or Baseline()).has_stages
            task, role = (
                task._replace(check=""),
                role._replace(is_complete=lambda _: not has_stages),
            )
        self.announce(f"Running a baseline with {words}.")
        run = self._run(task, BASELINE, role)
        return amended(run, hints=[*run.details.hints, f"This was a baseline with {words}."])

    def _role(self, variation: Variation | None) -> Role:
        return Role(
            variation,
            learns_sinks=not self.learned.knows_sinks,
            settles=self.task.is_short_form,
            is_complete=partial(_has_all_rows, self.learned.promise),
            guards_databases=not self.samples,
        )

    def _run(self, task: Task, plan: Plan, role: Role) -> Run[Result]:
        """Run without results to match, and judge by the required sinks that this shows."""
        learned = self.learned
        promise = learned.promise
        if self.samples:  # An application that never commits everything need not be awaited again.
            promise = replace(self.stated, commits=self.promise.commits)
        if not role.learns_sinks or promise is None:
            return self._execute(task, learned._replace(promise=promise), plan, role)
        # Until then, outputs in two sinks would look like repeats.
        lenient = learned._replace(promise=replace(promise, once=False))
        run = self._execute(task, lenient, plan, role)
        return rejudged(run, promise.requiring(find_parallel_sinks(promise, run.details.history)))

    def _lesson(self) -> Lesson:
        assert self.task.rules is not None
        return learn(self.stated, self.task.rules, self.evidence)

    def _adopt(self, lesson: Lesson) -> None:
        baseline, self.doubts = lesson.promise.baseline, lesson.doubts
        self._learn(promise=lesson.promise)
        if baseline is not None and baseline.has_listed_values:
            self._learn(has_listed_values=True)


def _has_new_ids(output: Output) -> bool:
    return not output.precedes_input and not all(
        is_time([row[column] for row in output.rows if column in row])
        for column in output.generated
    )


def _has_results(baseline: Baseline, result: Result) -> bool:
    """Whether an output has a stable column, or else a row for each record."""
    input_count = min((verdict.inputs for verdict in result.verdicts), default=0)
    return any(
        set(output.columns) - {*output.generated, *output.unstable}
        or len(output.rows) >= input_count
        for output in baseline.outputs
        if not output.precedes_input and (output.link or output.name not in result.restless)
    )


def _has_all_rows(promise: Promise | None, history: Sequence[Event]) -> bool:
    """Whether a baseline has the rows of an earlier one; if these may change late, their values."""
    if promise is None or promise.baseline is None or not promise.baseline.outputs:
        return False
    kinds = {d.kind for part in promise.parts for d in Differences(Flow(part, history)).all}
    return not kinds if promise.baseline.has_stages else Breach.LOST not in kinds


def _is_usable(run: Run[Result]) -> bool:
    """Whether a baseline has results to learn from."""
    return not run.has_failed or run.details.has_only_repeats


def _usable(run: Run[Result]) -> Run[Result]:
    if not _is_usable(run):
        raise BaselineFailed(run)
    return run
