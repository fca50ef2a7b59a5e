"""Runs the baselines from which an application's specification is learned, and applies it.

The short form learns before its first run. A command line with a stated promise learns from its
one baseline, and runs further ones only when a run differs from that. Either way, a difference
counts only if it survives a fresh baseline, and one without the run's dead letters.
"""

import threading
from collections.abc import Callable, Sequence
from functools import partial

import msgspec

from tidings.testing.trouble.history import Event, What
from tidings.testing.trouble.history.events import Content, content_of
from tidings.testing.trouble.kinds.inputs import MorePartitions
from tidings.testing.trouble.planning.plan import BASELINE, Plan
from tidings.testing.trouble.planning.seeds import avoid
from tidings.testing.trouble.promises import Promise
from tidings.testing.trouble.promises.baseline import Baseline
from tidings.testing.trouble.promises.dead_letters import new_dead_letters
from tidings.testing.trouble.promises.flow import Flow
from tidings.testing.trouble.promises.learning import (
    Lesson,
    compared_columns,
    in_order_of_processing,
    learn,
    widen,
)
from tidings.testing.trouble.promises.parallel_sinks import find_parallel_sinks
from tidings.testing.trouble.runs.search import Run
from tidings.testing.trouble.supervision import sources
from tidings.testing.trouble.supervision.result import End, Result
from tidings.testing.trouble.supervision.task import Task
from tidings.testing.trouble.supervision.variations import (
    INTERLEAVED,
    PACED,
    PLAIN,
    WITH_GAPS,
    Role,
    Variation,
)

CONFIRMATIONS_MAX = 4
"""How often fresh baselines may explain a difference away."""

PARTIAL_BASELINES_MAX = 64
"""How many histories of baselines without dead letters are kept for later runs."""

NOTHING_STABLE = (
    "Nothing is left to compare: the application has no output that is the same in all baselines. "
    "If its outputs are outside Kafka, add {}--sink-command or --check."
)
_OTHER_INPUT = (
    "Nothing can be compared, because the input differs between runs. Give each record a "
    "fixed value of its own, use --input, or state a promise with --source, --key and --sink."
)

_ONE_PARTITION = "the same order in one partition"

Execute = Callable[[Task, Plan, Role], Run[Result]]
"""Runs a task once."""


class _BaselineFailed(Exception):
    """The application fails without trouble."""

    def __init__(self, run: Run[Result]) -> None:
        self.run = run


class Learner:
    """Completes a task with what its runs show. Several threads may call `run`."""

    def __init__(self, task: Task) -> None:
        self.task = task
        self.announce: Callable[[str], object] = str
        """Is told about each additional run."""
        self.starts_at_end = False
        """Whether the application's groups need committed offsets to see their input."""
        self.needs_one_partition = False
        """Whether the input has no keys, although the results depend on its order."""
        self.samples: list[tuple[Variation, Run[Result]]] = []
        """The baselines from which the promise was learned."""
        self._stated: Promise
        self._lock = threading.Lock()
        self._is_prepared = False
        self._restless: tuple[str, ...] = ()
        self._confirmations_left = CONFIRMATIONS_MAX
        self._partial: dict[frozenset[Content], Sequence[Event]] = {}

    def run(self, plan: Plan, execute: Execute) -> Run[Result]:
        """Run a plan and judge it, after the baselines that this needs."""
        with self._lock:
            if not self._is_prepared:
                self._is_prepared = True
                try:
                    first = self._prepare(plan, execute)
                except _BaselineFailed as failure:
                    return failure.run
                if first.plan == plan:
                    return first
        run = self._execute(plan, execute)
        if any(verdict.difference_count for verdict in run.details.verdicts):
            with self._lock:
                return self._examine(run, execute)
        return run

    @property
    def _promise(self) -> Promise:
        assert self.task.promise is not None
        return self.task.promise

    def _execute(self, plan: Plan, execute: Execute) -> Run[Result]:
        baseline = self.task.promise.baseline if self.task.promise else None
        settles = baseline is not None and baseline.ends_at_stop
        return execute(self.task, plan, Role(restless=self._restless, settles=settles))

    # Before the first run -----------------------------------------------------------------------

    def _prepare(self, plan: Plan, execute: Execute) -> Run[Result]:
        """Learn what precedes a plan; return the plain baseline, or the plan's own run."""
        if self.task.is_short_form:
            return self._learn_everything(execute, is_extra=plan != BASELINE)
        is_required = self.task.learns_sinks
        if self.task.rules is None and not is_required:
            return self._first_run(plan, execute, None)
        self._stated = self._promise
        run = self._first_run(BASELINE, execute, None if plan == BASELINE else PLAIN)
        result, application = run.details, self.task.application
        is_service = result.is_restarted or application.inputs or application.input_command
        # A test suite may exit as soon as it has seen enough, whatever else is under way.
        if self.task.rules is not None and is_service and _is_usable(run):
            self.samples.append((PLAIN, run))
            self._adopt(self._lesson())
            if run.has_failed:  # Only further baselines tell repeats from several outputs.
                self._vary(execute)
            run = _rejudged(run, self._promise)
        if run.has_failed and is_required:
            raise _BaselineFailed(run)
        return run

    def _first_run(self, plan: Plan, execute: Execute, variation: Variation | None) -> Run[Result]:
        """Run with the whole input at the start, which shows where the application begins."""
        role = self._role(variation)._replace(watches_start=True)
        execute = partial(_learn_sinks, execute)
        run = execute(self.task, plan, role)
        if run.details.end is End.SKIPPED_INPUT:
            self.starts_at_end = True
            has_files = bool(self.task.application.inputs)
            run = execute(self.task, plan, role._replace(watches_start=has_files))
        if run.details.end is End.SKIPPED_INPUT:  # It does not ask for committed offsets.
            application = self.task.application._replace(awaits_reader=True)
            self.task = self.task._replace(application=application)
            run = execute(self.task, plan, role._replace(watches_start=False))
        self._note(run.details)
        return run

    def _role(self, variation: Variation | None) -> Role:
        task = self.task
        return Role(
            variation,
            learns_sinks=task.learns_sinks,
            settles=task.is_short_form,
            guards_databases=not self.samples,
            restless=self._restless,
        )

    def _note(self, result: Result) -> None:
        """Keep what a run without trouble shows about the application's pace and its sinks."""
        task = self.task
        promise = result.promises[0] if result.promises and task.learns_sinks else task.promise
        application = task.application._replace(timing=result.timing)
        if task.is_short_form and not application.stages:
            application = application._replace(stages=sources.stages_of(result.history))
        self.task = task._replace(application=application, promise=promise, learns_sinks=False)
        self._restless = tuple(dict.fromkeys((*self._restless, *result.restless)))
        if promise is not None and promise.baseline is None:
            self._stated = promise

    def _learn_everything(self, execute: Execute, *, is_extra: bool) -> Run[Result]:
        others = self._find_sources(execute) if self.task.unknown_sources else []
        self._stated = self._promise
        # This one comes first, since it gives a database's guard the time to act.
        paced = self._sample(PACED, execute)
        written = {event.topic for event in paced.details.history if event.what is What.PRODUCED}
        if not written.issuperset(others):
            raise sources.ambiguity([*self._promise.origins, *others])
        self._require_usable(paced)
        self.samples.append((PACED, paced))
        # An application that never commits everything need not be awaited again.
        self.task = self.task._replace(promise=self._for_baselines(self._lesson().promise))
        plain = self._first_run(BASELINE, execute, PLAIN if is_extra else None)
        self._require_usable(plain)
        self.samples.insert(0, (PLAIN, plain))
        lesson = self._vary(execute)
        self._require_agreement(lesson)
        run = _rejudged(plain, self._promise)
        if run.has_failed:
            raise _BaselineFailed(run)
        if self.needs_one_partition:
            return run._replace(opportunities=avoid(run.opportunities, MorePartitions))
        return run

    def _find_sources(self, execute: Execute) -> list[str]:
        """Start the application without input; return the topics that it reads besides its own."""
        task, unknown = self.task, self.task.unknown_sources
        assert unknown is not None
        self.announce("Starting the application without input, to see which topics it reads.")
        application = task.application._replace(inputs=(), input_command="", is_restarted=False)
        idle = task._replace(application=application, promise=None, listings={}, check="")
        run = execute(idle, BASELINE, Role(PLAIN, until=sources.has_subscribed))
        topics = sources.topics_read(run.details.history)
        if not topics and run.has_failed:
            raise _BaselineFailed(run)
        chosen = sources.choose_sources(topics, unknown.file_names)
        others = [topic for topic in topics if topic not in chosen]
        task = task._replace(application=task.application._replace(stages=others))
        self.task = unknown.bind(task, chosen)._replace(unknown_sources=None)
        return others

    def _require_usable(self, run: Run[Result]) -> None:
        if not _is_usable(run):
            raise _BaselineFailed(run)

    def _require_agreement(self, lesson: Lesson) -> None:
        """Fail unless the baselines agree, and leave something to compare."""
        baseline, (_, plain) = lesson.promise.baseline or Baseline(), self.samples[0]
        if lesson.conflicts:
            _, run = self.samples[lesson.conflicts[0].sample]
            conflicts = [
                f"With {self.samples[index][0].words}, {sentence}."
                for index, sentence in lesson.conflicts
            ]
            raise _BaselineFailed(_with_result(run, conflicts=conflicts, verdicts=()))
        if not (baseline.outputs or lesson.promise.sinks or self.task.check):
            error = (
                NOTHING_STABLE.format(
                    "" if self.task.application.stack else "--database, --relay, "
                )
                if lesson.has_one_input
                else _OTHER_INPUT
            )
            raise _BaselineFailed(_with_result(plain, error=error, verdicts=()))

    # Learning -----------------------------------------------------------------------------------

    def _for_baselines(self, learned: Promise) -> Promise:
        """Return the promise of a baseline, which has no results to match yet."""
        commits_all = learned.baseline is None or learned.baseline.commits_all
        baseline = None if commits_all else Baseline(commits_all=False)
        return msgspec.structs.replace(self._stated, baseline=baseline)

    def _sample(
        self, variation: Variation, execute: Execute, task: Task | None = None
    ) -> Run[Result]:
        """Run an additional baseline."""
        words = variation.words if self.task.application.inputs else "the same input"
        self.announce(f"Running a baseline with {words if task is None else 'fewer records'}.")
        promise = self._for_baselines(self._promise)
        run = _learn_sinks(
            execute, (task or self.task)._replace(promise=promise), BASELINE, self._role(variation)
        )
        if self.task.is_short_form and task is None:
            self._note(run.details)
        hints = [*run.details.hints, f"This was a baseline with {words}."]
        return _with_result(run, hints=hints)

    def _lesson(self, samples: Sequence[tuple[Variation, Run[Result]]] = ()) -> Lesson:
        assert self.task.rules is not None
        histories = [run.details.history for _, run in samples or self.samples]
        return learn(self._stated, histories, self.task.rules, self._restless)

    def _adopt(self, lesson: Lesson) -> None:
        promise, application = lesson.promise, self.task.application
        if promise.baseline is not None and promise.baseline.has_listed_values:
            application = application._replace(allows_duplicates=False)
        self.task = self.task._replace(promise=promise, application=application)

    def _add_sample(self, variation: Variation, execute: Execute) -> bool:
        """Run a further baseline to learn from; return whether it has passed."""
        run = self._sample(variation, execute)
        if self.task.is_short_form:
            self._require_usable(run)
        if _is_usable(run):
            self.samples.append((variation, run))
        return _is_usable(run)

    def _vary(self, execute: Execute) -> Lesson:
        """Learn from all variations that apply. If one fails, nothing is compared."""
        is_complete = len(self.samples) > 1 or self._add_sample(PACED, execute)
        in_order = self._lesson()
        lesson, variation = in_order, self._reordering()
        if variation is not None and is_complete and not in_order.conflicts:
            is_complete = self._add_sample(variation, execute)
            lesson = self._lesson()
            if is_complete and self._depends_on_order(in_order, lesson, execute):
                self._keep_one_partition()
                lesson = in_order
        if not is_complete:
            self.announce("That baseline failed, so only the stated promise is judged.")
        self._adopt(lesson if is_complete else Lesson(self._stated))
        return lesson

    def _reordering(self) -> Variation | None:
        """Return the variation that changes the order of records, if any order may change."""
        inputs, history = self.task.application.inputs, self.samples[0][1].details.history
        # An application that assigns its own partitions may know of only one.
        may_add = (
            any(source.may_add_partitions for source in inputs)
            and any(event.what is What.JOINED for event in history)
            and MorePartitions.name not in self.task.scope.excluded_kinds
        )
        if may_add or sum(source.partition_count for source in inputs) > 1:
            return INTERLEAVED._replace(has_more_partitions=may_add)
        return None

    def _depends_on_order(self, in_order: Lesson, reordered: Lesson, execute: Execute) -> bool:
        """Whether more partitions change the results only because the input has no keys."""
        inputs, (variation, _) = self.task.application.inputs, self.samples[-1]
        is_keyless = any(not s.has_keys and s.partition_count == 1 for s in inputs)
        if not is_keyless or not variation.has_more_partitions:
            return False
        if not reordered.conflicts:
            return not compared_columns(in_order) <= compared_columns(reordered)
        # If the same order does no harm in one partition, the application mishandles partitions.
        variation = variation._replace(words=_ONE_PARTITION, has_more_partitions=False)
        run = self._sample(variation, execute)
        samples = [*self.samples[:-1], (variation, run)]
        return not _is_usable(run) or bool(self._lesson(samples).conflicts)

    def _keep_one_partition(self) -> None:
        self.needs_one_partition = True
        self.samples.pop()
        application = self.task.application
        inputs = [source._replace(may_add_partitions=False) for source in application.inputs]
        self.task = self.task._replace(application=application._replace(inputs=inputs))

    # After a run that differs -------------------------------------------------------------------

    def _examine(self, run: Run[Result], execute: Execute) -> Run[Result]:
        """Return the run with only those differences that further baselines confirm."""
        (judged_by,) = run.details.promises
        was_confirmed = judged_by.baseline is not None and judged_by.baseline.is_confirmed
        if not run.details.has_only_differences:
            return run if was_confirmed else _rejudged(run, self._stated)
        if not was_confirmed:
            if len(self.samples) == 1 and self._promise.baseline is not None:
                self._vary(execute)
            run = _rejudged(run, self._promise)
            # Nothing has waited for these differences to go away, or the layout was not legal.
            if run.has_failed and (run.details.end is not End.IDLE or self.needs_one_partition):
                run = self._execute(run.plan, execute)
        if run.details.has_only_differences:
            run = self._excuse_dead_letters(run, execute)
        if run.details.has_only_differences and self._confirmations_left:
            had_partitions = not self.needs_one_partition
            self._confirm(run, execute)
            if had_partitions and self.needs_one_partition:
                run = self._execute(run.plan, execute)
            run = self._excuse_dead_letters(_rejudged(run, self._promise), execute)
            self._confirmations_left = 0 if run.has_failed else self._confirmations_left - 1
        return run

    def _confirm(self, run: Run[Result], execute: Execute) -> None:
        """Learn from a fresh baseline that is as much like a run as it can be without trouble."""
        variation = self._variation_like(Flow(self._stated, run.details.history))
        fresh = self._sample(variation, execute)
        if not _is_usable(fresh):
            return
        self.samples.append((variation, fresh))
        lesson = self._lesson()
        if self._depends_on_order(Lesson(self._promise), lesson, execute):
            self._keep_one_partition()
        elif self.task.is_short_form and not _may_replace(lesson, self._promise):
            self.samples.pop()  # It confirms the bug, rather than excusing it.
        else:
            self._adopt(lesson)

    def _variation_like(self, flow: Flow) -> Variation:
        records = [record for record in flow.inputs if not record.is_withdrawn]
        locations = {record.location for record in records}
        counts = {source.topic: source.partition_count for source in self.task.application.inputs}
        if len({location[:2] for location in locations}) > 1 and counts:
            return INTERLEAVED._replace(
                words="the records in the order of that run",
                has_more_partitions=any(n >= counts.get(t, n + 1) for t, n, _ in locations),
                turns=[record.location[:2] for record in in_order_of_processing(flow, records)],
            )
        has_gaps = any(
            n and (topic, index, n - 1) not in locations for topic, index, n in locations
        )
        return WITH_GAPS if has_gaps else PLAIN

    def _excuse_dead_letters(self, run: Run[Result], execute: Execute) -> Run[Result]:
        """Judge a run by baselines without its dead letters, which may have had some effect."""
        history = run.details.history
        letters = [
            _content_of(record.content)
            for part in self._promise.parts
            for record, _ in new_dead_letters(Flow(part, history))
        ]
        if not letters or not run.has_failed:
            return run
        if not self.task.application.inputs:  # No record can be left out of this input.
            return _rejudged(run, self._stated)
        histories = [sample.details.history for _, sample in self.samples]
        # The first may have been given up only because the response to its last write was lost.
        for omitted in dict.fromkeys((frozenset(letters), frozenset(letters) - {letters[0]})):
            if omitted and run.has_failed:
                histories.append(self._history_without(omitted, execute))
                run = _rejudged(run, widen(self._promise, histories))
        return run

    def _history_without(self, omitted: frozenset[Content], execute: Execute) -> Sequence[Event]:
        if omitted not in self._partial:
            application = self.task.application
            inputs = [
                source._replace(
                    records=[
                        record
                        for record in source.records
                        if content_of(record.key, record.value, ()) not in omitted
                    ]
                )
                for source in application.inputs
            ]
            task = self.task._replace(application=application._replace(inputs=inputs), check="")
            has_records = any(source.records for source in inputs)
            if len(self._partial) >= PARTIAL_BASELINES_MAX:
                self._partial.clear()
            run = self._sample(PLAIN, execute, task) if has_records else None
            if run is not None and not _is_usable(run):
                run = self.samples[0][1]  # Its incomplete results must not excuse anything.
            self._partial[omitted] = run.details.history if run else ()
        return self._partial[omitted]


def _learn_sinks(execute: Execute, task: Task, plan: Plan, role: Role) -> Run[Result]:
    """Run a task, and judge it with the required sinks that it shows, unless they are known."""
    if not role.learns_sinks or task.promise is None:
        return execute(task, plan, role)
    # Until then, outputs in two sinks would look like repeats.
    lenient = msgspec.structs.replace(task.promise, once=False)
    run = execute(task._replace(promise=lenient), plan, role)
    required = find_parallel_sinks(task.promise, run.details.history)
    return _rejudged(run, task.promise.requiring(required))


def _may_replace(lesson: Lesson, promise: Promise) -> bool:
    """Whether a further baseline was as complete as the others, and leaves something to compare."""
    before, after = promise.baseline or Baseline(), lesson.promise.baseline or Baseline()
    return not lesson.conflicts and bool(after.outputs) and after.commits_all == before.commits_all


def _content_of(content: Content) -> Content:
    return Content(content.key, content.value)


def _is_usable(run: Run[Result]) -> bool:
    """Whether a baseline has results to learn from."""
    return not run.has_failed or run.details.has_only_repeats


def _with_result(run: Run[Result], **changes: object) -> Run[Result]:
    result = run.details._replace(**changes)  # type: ignore[arg-type]
    return run._replace(details=result, has_failed=bool(result.failure), symptoms=result.symptoms)


def _rejudged(run: Run[Result], promise: Promise) -> Run[Result]:
    if not run.details.verdicts:
        return run
    return _with_result(run, verdicts=run.details.verdicts_by(promise), promises=[promise])
