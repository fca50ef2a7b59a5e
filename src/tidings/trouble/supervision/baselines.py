"""Runs the experiments without trouble from which an application's specification is learned."""

import copy
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from itertools import count
from typing import Any, NamedTuple, NoReturn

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
from tidings.trouble.supervision.neighbors import Neighbors, Priority, Ticket
from tidings.trouble.supervision.orders import Orders, order_of_files
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.result import ONE_JOB, End, Result, amended, rejudged
from tidings.trouble.supervision.task import Task
from tidings.trouble.supervision.variations import PACED, PLAIN, Order, Role, Variation

IDS_PER_RECORD_MAX = 50
"""How many generated ids a record may use before the ids of two baselines overlap."""

JOBS_MAX = 5
"""The most baselines that run or wait in other threads: two in advance, and three at once."""

NOTHING_STABLE = (
    "Nothing is left to compare: the application has no output that is the same in all baselines. "
    "If its outputs are outside Kafka, add {}--sink-command or --check."
)
_OTHER_INPUT = (
    "Nothing can be compared, because the input differs between runs. Give each record a "
    "fixed value of its own, use --input, or state a promise with --source, --key and --sink."
)

Execute = Callable[[Task, Learned, Plan, Role, Ticket], Run[Result]]
"""Runs a task once. Several threads may call it."""


class BaselineFailed(Exception):
    """The application fails without trouble."""

    def __init__(self, run: Run[Result]) -> None:
        self.run = run


class NotRun(Exception):
    """Raised if judging a run with other options would need a baseline that was never run."""


class _Job(NamedTuple):
    """A baseline with one record at a time, which runs in another thread."""

    order: Order
    learned: Learned
    ticket: Ticket
    future: Future[Run[Result]]


class Baselines:
    """Learns about an application from its runs without trouble. It is not thread-safe."""

    def __init__(
        self, task: Task, resources: Resources, execute: Execute, neighbors: Neighbors
    ) -> None:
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
        self.neighbor_doubts: Doubts = {}
        """Says that baselines have failed or disagreed beside each other, but not alone."""
        self.execute = execute
        self._neighbors = neighbors
        self._priority = Priority.BASELINE
        self._has_overlapped = False
        self._pool = ThreadPoolExecutor(JOBS_MAX, "tidings baseline")
        self._spares: list[_Job] = []
        self._partial: Sequence[Event] | None = None
        self._shifts = count(1)

    @property
    def promise(self) -> Promise:
        """The stated promise, with what has been learned."""
        assert self.learned.promise is not None
        return self.learned.promise

    @property
    def evidence(self) -> Evidence:
        """The histories of the baselines so far."""
        histories, last = [run.details.history for run in self.samples], self.samples[-1].details
        return Evidence(histories, self._partial or (), last.unshifted, list(self.learned.restless))

    def close(self) -> None:
        """Wait for the baselines in other threads, which must have been cancelled."""
        self._pool.shutdown()

    def ignoring(self, names: Sequence[str]) -> "Baselines | None":
        """Return a copy of these baselines, relearned with additional `--ignore` options.

        The copy raises NotRun instead of running a new baseline. The result is None if the options
        leave nothing to compare.
        """
        assert self.task.rules is not None
        other = copy.copy(self)
        rules = replace(self.task.rules, ignored=(*self.task.rules.ignored, *names))
        other.task, other.execute, other.announce = self.task._replace(rules=rules), _refuse, str
        other.samples, other.order_dependent = list(self.samples), set(self.order_dependent)
        return other if other._relearn() else None  # noqa: SLF001 -- the same class

    def _relearn(self) -> bool:
        """Learn from the same baselines again; return whether anything is left to compare."""
        self._spares = []
        if not self.samples:
            return True
        self._adopt(lesson := self._lesson())
        conflicts = [c for c in lesson.conflicts if not self._depends_on_order(c.output)]
        if conflicts and self.task.is_short_form:
            raise NotRun
        return self._can_judge(lesson, self.samples[0].details)

    def _can_judge(self, lesson: Lesson, plain: Result) -> bool:
        baseline = lesson.promise.baseline
        has_results = baseline is not None and _has_results(baseline, plain)
        return has_results or bool(lesson.promise.sinks or self.task.check)

    # Before the first run -----------------------------------------------------------------------

    def prepare(self, plan: Plan) -> Run[Result]:
        """Run the baselines that are needed to judge a plan.

        Return the plain baseline. If no baselines are needed, run the plan itself and return that
        run.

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
        self._neighbors.open()
        if self._neighbors.is_open:
            self._begin_spares()
        return self._learn_beside(variation)

    def _learn_beside(self, variation: Variation | None) -> Run[Result]:
        """Run the remaining baselines, possibly at the same time.

        If overlapping may have spoiled their results, run the baselines again one at a time.
        """
        first, learned, order = self.samples[0], self.learned, self.order
        try:
            run = self._learn_rest(variation)
            if not (self.doubts and self._has_overlapped):
                return run
            beside = self.doubts
        except BaselineFailed as failure:
            if not self._has_overlapped:
                raise
            result = failure.run.details
            beside = {ONE_JOB: f"a baseline {result.failure}: see {result.output}"}
        self.announce("Repeating the baselines one at a time, since they have overlapped.")
        self._cancel_spares()
        self.samples, self.learned, self.order = [first], learned, order
        self._partial, self.order_dependent = None, set()
        self._priority = Priority.ALONE
        run = self._learn_rest(variation)
        self._priority = Priority.BASELINE
        for option in [option for option in beside if option not in self.doubts][:1]:
            self._neighbors.close("baselines had other results beside each other than alone")
            self.neighbor_doubts[ONE_JOB] = f"only beside other runs, {beside[option]}"
        return run

    def _learn_rest(self, variation: Variation | None) -> Run[Result]:
        self.samples.insert(0, _usable(self._first_run(BASELINE, variation)))
        if self._resources.databases:
            self._allow_literal_ids()
        lesson, plain = self._investigate(needs_partial=False), self.samples[0]
        self._cancel_spares(but=self._half() if self._partial is None else None)
        if lesson.conflicts:
            conflicts = [
                f"With {(PACED if c.sample else PLAIN).words}, {c.sentence}."
                for c in lesson.conflicts
            ]
            wrong = self.samples[lesson.conflicts[0].sample]
            raise BaselineFailed(amended(wrong, conflicts=conflicts, verdicts=()))
        if not self._can_judge(lesson, plain.details):
            options = "" if self._resources.stack else "--database, --relay, "
            error = NOTHING_STABLE.format(options) if lesson.promise.baseline else _OTHER_INPUT
            raise BaselineFailed(amended(plain, error=error, verdicts=()))
        if (run := rejudged(plain, self.promise)).has_failed:
            raise BaselineFailed(run)
        return run

    def _allow_literal_ids(self) -> None:
        """Stop skipping generated ids if the input refers to particular ids."""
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
        role = Role(PLAIN, until=sources.has_subscribed)
        run = self.execute(idle, Learned(), BASELINE, role, Ticket(self._priority))
        topics = sources.topics_read(run.details.history)
        if not topics and run.has_failed:
            raise BaselineFailed(run)
        chosen = sources.choose_sources(topics, unknown.file_names)
        others = [topic for topic in topics if topic not in chosen]
        self.task = task.with_sources(chosen)
        self._learn(promise=self.task.promise, stages=others)
        return others

    def _first_run(self, plan: Plan, variation: Variation | None) -> Run[Result]:
        """Perform the first run, with the whole input written in advance.

        This run shows at which offset the application starts reading.
        """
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
        """Note what a run without trouble shows about the application's pace and its sinks."""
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
        """Run the baselines that are needed only after a run has shown a difference."""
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
        """Run a fresh baseline, to learn which values change slowly or rarely, such as a date."""
        run = self._paced(self.order)
        is_equal = not (run.has_failed or self.subjects_differing_in(run.details.history))
        if run.details.has_overlapped and not is_equal:
            run = self._paced_alone(self.order)
        if _is_usable(run):
            self.samples.append(run)
            lesson = self._lesson()
            baseline = lesson.promise.baseline
            is_complete = lesson.promise.commits is self.promise.commits and not lesson.conflicts
            if is_complete and baseline and _has_results(baseline, run.details):
                self._adopt(lesson)
            else:
                self.samples.pop()  # It shows the bug again, rather than excusing it.

    def history_of(self, order: Order) -> Sequence[Event] | None:
        """Run a baseline with the records of `order`, and return its history.

        The result is None if the baseline is incomplete. This is the only thread-safe method.
        """
        run = self._paced(order, Ticket(Priority.BASELINE))
        if run.details.has_overlapped and not _is_usable(run):
            run = self._paced_alone(order)
        return run.details.history if _is_usable(run) else None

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

    def _investigate(self, *, needs_partial: bool) -> Lesson:
        """Run further baselines to explain the differences between the first two baselines."""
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

    def _half(self) -> Order | None:
        """Return the order for a baseline with half of the input; None if there is none."""
        assert self.task.rules is not None
        half = self.task.input.second_half(self.order)
        return half if self.task.rules.has_fixed_input and half != self.order else None

    def _add(self, *, repeats: int, needs_partial: bool) -> None:
        half = self._half() if needs_partial else None
        orders = [self.order] * repeats + ([] if half is None else [half])
        if self._neighbors.capacity > 1 and self._priority is not Priority.ALONE:
            jobs = [self._job_for(order) for order in orders]
            runs = [job.future.result() for job in jobs]
            self._has_overlapped |= any(run.details.has_overlapped for run in runs)
        else:
            runs = list(map(self._paced, orders))
        self.samples += map(_usable, runs[:repeats])
        if needs_partial:
            self._partial = ()
        if half is not None:
            if runs[-1].details.has_overlapped and not _is_usable(runs[-1]):
                runs[-1] = self._paced_alone(half)
            self._partial = runs[-1].details.history if _is_usable(runs[-1]) else ()

    def _begin_spares(self) -> None:
        """Start two baselines that most services turn out to need, at the lowest priority."""
        orders = filter(None, (self.order, self._half()))
        self._spares = [self._begin(order, Priority.SPARE) for order in orders]

    def _cancel_spares(self, *, but: Order | None = None) -> None:
        for job in self._spares:
            job.ticket.is_cancelled = job.order != but
        self._spares = [job for job in self._spares if job.order == but]

    def _job_for(self, order: Order) -> _Job:
        """Return the job that runs a baseline with this order.

        A job that was started in advance is reused, unless what has been learned since makes it
        invalid.
        """
        for job in [job for job in self._spares if job.order == order]:
            self._spares.remove(job)
            then, now = job.learned, self.learned
            if (then.essential_inputs, then.awaits_reader) == (
                now.essential_inputs,
                now.awaits_reader,
            ):
                job.ticket.priority = min(job.ticket.priority, self._priority)
                return job
            job.ticket.is_cancelled = True
        return self._begin(order, self._priority)

    def _begin(self, order: Order, priority: Priority) -> _Job:
        ticket = Ticket(priority)
        return _Job(order, self.learned, ticket, self._pool.submit(self._paced, order, ticket))

    def _paced_alone(self, order: Order) -> Run[Result]:
        return self._paced(order, Ticket(Priority.ALONE))

    def _paced(self, order: Order, ticket: Ticket | None = None) -> Run[Result]:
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
        if ticket is None or ticket.priority is not Priority.SPARE:
            self.announce(f"Running a baseline with {words}.")
        run = self._run(task, BASELINE, role, ticket)
        return amended(run, hints=[*run.details.hints, f"This was a baseline with {words}."])

    def _role(self, variation: Variation | None) -> Role:
        return Role(
            variation,
            learns_sinks=not self.learned.knows_sinks,
            settles=self.task.is_short_form,
            is_complete=partial(_has_all_rows, self.learned.promise),
            guards_databases=not self.samples,
        )

    def _run(self, task: Task, plan: Plan, role: Role, ticket: Ticket | None = None) -> Run[Result]:
        """Run a task without comparing its results with a baseline.

        If the run's role is to learn the sinks, the run is judged by the sinks that it has
        revealed.
        """
        learned, promise = self.learned, self.learned.promise
        if self.samples:  # An application that never commits everything need not be awaited again.
            promise = replace(self.stated, commits=self.promise.commits)
        # Until the sinks are known, outputs in two of them would look like repeats.
        lenient = replace(promise, once=False) if promise and role.learns_sinks else promise
        learned = learned._replace(promise=lenient)
        run = self.execute(task, learned, plan, role, ticket or Ticket(self._priority))
        if ticket is None:  # Otherwise this is another thread.
            self._has_overlapped |= run.details.has_overlapped
        if not role.learns_sinks or promise is None:
            return run
        return rejudged(run, promise.requiring(find_parallel_sinks(promise, run.details.history)))

    def _lesson(self) -> Lesson:
        assert self.task.rules is not None
        return learn(self.stated, self.task.rules, self.evidence)

    def _adopt(self, lesson: Lesson) -> None:
        baseline, self.doubts = lesson.promise.baseline, lesson.doubts
        self._learn(promise=lesson.promise)
        if baseline is not None and baseline.has_listed_values:
            self._learn(has_listed_values=True)


def _refuse(*_: object) -> NoReturn:
    raise NotRun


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


def _usable(run: Run[Result]) -> Run[Result]:
    if not _is_usable(run):
        raise BaselineFailed(run)
    return run
