"""Judges each run by the baselines, and runs more baselines to explain a difference.

A run is correct if its results equal those of any matching baseline. A baseline matches if it
processes the records in the same order as the run, and omits the dead letters that have no results.
"""

import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import combinations, islice, product, starmap

from tidings.trouble.history.events import Content, Event
from tidings.trouble.history.outputs import CHANNELS, NO_EFFECT, medium_of
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises import Promise
from tidings.trouble.promises.baseline import Baseline
from tidings.trouble.promises.differences import Differences
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.learning import expecting
from tidings.trouble.promises.rows import leaf_of
from tidings.trouble.promises.verdict import Breach, Doubts, ignoring
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision.learning.baselines import BaselineFailed, Baselines, NotRun
from tidings.trouble.supervision.learning.orders import Orders
from tidings.trouble.supervision.learning.variations import Order, Role
from tidings.trouble.supervision.result import Result, rejudged
from tidings.trouble.supervision.scheduling.experiment import Experiment
from tidings.trouble.supervision.scheduling.neighbors import Priority, Ticket
from tidings.trouble.supervision.scheduling.scheduler import Scheduler
from tidings.trouble.supervision.task import Task

CONFIRMATIONS_MAX = 4
"""How many fresh baselines may confirm differences, or explain them away."""

HISTORIES_MAX = 64
"""How many baselines with other orders are kept for later runs."""

OMISSIONS_MAX = 8
"""How many subsets of a run's failed inputs may be tried to explain its results."""

_UNKNOWN_EFFECTS = "too many inputs failed to find out which of them took effect"
_BROKEN_BASELINE = "a baseline that could explain this has failed repeatedly: see search.log"
_UNKNOWN_ORDER = "that depends on the order of records, which the run does not show"

_Histories = Mapping[Order, Sequence[Event] | None]


class Examiner:
    """Runs plans, and judges them. Several threads may call `run`."""

    def __init__(
        self, baselines: Baselines, scheduler: Scheduler, histories: _Histories | None = None
    ) -> None:
        """Create an examiner.

        If it reuses the `histories` of another examiner, it runs nothing, and raises NotRun
        where it would need a run.
        """
        self.baselines = baselines
        self._scheduler = scheduler
        self._may_run = histories is None
        self._doubts: Doubts = {}
        self._lock = threading.Condition(threading.Lock())
        self._running_orders: set[Order] = set()
        self._is_prepared = self._has_excused_failure = False
        self._confirmations_left = CONFIRMATIONS_MAX if self._may_run else 0
        self._wrong_subjects: set[str] = set()
        self._histories = dict(histories or {})

    @property
    def doubts(self) -> Doubts:
        """The differences that only the user can judge, in the baselines and the runs so far."""
        return {**self._doubts, **self.baselines.learned.doubts, **self._scheduler.doubts}

    def ignoring(self, names: Sequence[str]) -> Examiner | None:
        """Return an examiner with additional `--ignore` options; see `Baselines.ignoring`."""
        baselines = self.baselines.ignoring(names)
        return None if baselines is None else Examiner(baselines, self._scheduler, self._histories)

    def passes(self, run: Run[Result]) -> bool | None:
        """Whether a finished run passes without any doubt.

        The result is None if the answer needs a baseline that was never run.
        """
        earlier, self._doubts = self._doubts, {}
        try:
            run = rejudged(run, self.baselines.promise)
            with self._lock:
                run = self._noted(self._examine(run, Ticket(Priority.ALONE)))
        except NotRun:
            return None
        else:
            return not (run.has_failed or self.doubts)
        finally:
            self._doubts = self._doubts | earlier

    def run(self, plan: Plan, ticket: Ticket) -> Run[Result]:
        """Run a plan and judge the run. The baselines that the run needs come first."""
        with self._lock:
            if not self._is_prepared:
                self._is_prepared = True
                try:
                    first = self._scheduler.prepare(self.baselines, plan)
                except BaselineFailed as failure:
                    return failure.run
                if first.plan == plan:
                    return self._noted(first)
        run = self._execute(self.baselines.task, plan, ticket)
        ticket.is_likely_to_fail = run.has_failed and not self._has_excused_failure
        with self._lock:
            examined = self._noted(self._examine(run, ticket))
            self._has_excused_failure |= run.has_failed and not examined.has_failed
            return examined

    def _execute(self, task: Task, plan: Plan, ticket: Ticket) -> Run[Result]:
        if not self._may_run:
            raise NotRun
        learned, settles = self.baselines.learned, False
        if learned.promise is not None and (baseline := learned.promise.baseline) is not None:
            unawaited = [*self.doubts, *map(ignoring, learned.order_dependent)]
            promise = learned.promise.with_baseline(unawaited=tuple(unawaited))
            learned = learned._replace(promise=promise)
            settles = baseline.ends_at_stop or (
                baseline.has_stages and bool(learned.order_dependent)
            )
        return self._scheduler.run(Experiment(task, learned, plan, Role(settles=settles)), ticket)

    def _noted(self, run: Run[Result]) -> Run[Result]:
        """Add the doubts about a run to `doubts`, and return the run."""
        task, doubts = self.baselines.task, run.details.doubts
        if task.rules is not None and not task.check:
            promise = self.baselines.promise
            # A source or sink command reads the store that Tidings cannot read.
            for name, reason in () if task.listings else run.details.unread_stores.items():
                if not any(map(task.rules.ignores, (name, name.removesuffix(CHANNELS)))):
                    doubts[ignoring(name)] = (
                        f"the writes to {name} were not compared, because {reason}"
                    )
            is_explained = run.details.unread_stores or task.rules.topics or task.listings
            if not (doubts or is_explained):
                doubts = task.input.doubts(promise, self.baselines.learned.stages)
        self._doubts = doubts | self._doubts
        return run

    def _open_count(self, run: Run[Result]) -> tuple[int, int]:
        """Return the number of a run's differences, and the number of its new doubts."""
        differences = sum(verdict.difference_count for verdict in run.details.verdicts)
        return differences, len(run.details.doubts.keys() - self.doubts.keys())

    def _examine(self, run: Run[Result], ticket: Ticket) -> Run[Result]:
        baselines = self.baselines
        if not any(self._open_count(run)):
            return run
        if run.has_failed and not run.details.has_only_differences:
            return run
        is_loss = _has_only_losses(baselines.promise, run.details.history)
        if not is_loss or _may_have_totals(baselines.promise):
            baselines.complete()
        run = rejudged(run, baselines.promise)
        if not any(self._open_count(run)):
            return run
        subjects = baselines.subjects_differing_in(run.details.history)
        run = self._explained(run)
        if (
            any(self._open_count(run))
            and self._confirmations_left
            and not subjects <= self._wrong_subjects
            and not _has_only_losses(baselines.promise, run.details.history)
        ):
            self._confirmations_left -= 1
            baselines.confirm()
            run = self._explained(rejudged(run, baselines.promise))
        if run.has_failed:
            self._wrong_subjects |= subjects
        elif doubts := [text for text in run.details.doubts.values() if _UNKNOWN_ORDER in text]:
            return self._in_one_partition(run, ticket, doubts[0])
        return run

    def _explained(self, run: Run[Result]) -> Run[Result]:
        """Judge a run again, by the baseline whose order and omissions are closest to the run's."""
        baselines, history = self.baselines, run.details.history
        promise, inputs = baselines.promise, baselines.task.input.selectable
        if not (promise.baseline or Baseline()).rules.has_fixed_input or not any(
            self._open_count(run)
        ):
            return run
        orders = Orders(Flow(promise, history), inputs)
        likely, usual = orders.likely(), baselines.learned.order
        if len(likely[0]) < len(usual):  # The run ended before it had its whole input.
            return run
        subjects, broken = baselines.subjects_differing_in(history), list[Order]()
        run = self._compared(run, orders, subjects, broken)
        if broken and run.has_failed:
            return _doubting(run, subjects, _BROKEN_BASELINE)
        return run

    def _compared(
        self, run: Run[Result], orders: Orders, subjects: set[str], broken: list[Order]
    ) -> Run[Result]:
        """Compare a run that differs in `subjects` with each baseline that could explain it.

        The orders of the baselines that have failed are added to `broken`.
        """
        baselines, likely = self.baselines, orders.likely()
        usual = baselines.learned.order

        def depends_on_order() -> bool:
            return bool(subjects & baselines.learned.order_dependent)

        def closest(run: Run[Result], candidates: Iterable[Order]) -> Run[Result]:
            for order in candidates:
                if not any(self._open_count(run)):
                    break
                if (promise := self._promise_for(order)) is None:
                    broken.append(order)
                else:
                    run = min(run, rejudged(run, promise), key=self._open_count)
            return run

        omissions = list(islice(_omissions(baselines.promise, run.details), OMISSIONS_MAX + 1))
        may_differ = orders.has_several_partitions or likely != [usual]
        if not (may_differ and depends_on_order()):
            run = closest(run, (orders.without(usual, gone) for gone in omissions))
        if len(omissions) > OMISSIONS_MAX:
            run = _doubting(run, subjects, _UNKNOWN_EFFECTS)
        if not (may_differ and any(self._open_count(run))):
            return run
        for order in (likely[0], orders.contrary()):
            is_settled = subjects <= self._wrong_subjects or depends_on_order()
            # The contrary order only probes the application, and is not the order of this run.
            if not is_settled and self._promise_for(order) is None and order == likely[0]:
                broken.append(order)
        if not depends_on_order():
            return run
        run = closest(run, starmap(orders.without, product(likely, omissions)))
        return _doubting(run, baselines.learned.order_dependent, _UNKNOWN_ORDER)

    def _promise_for(self, order: Order) -> Promise | None:
        """Return a promise that expects the results of a baseline with `order`.

        The result is None if that baseline is broken.
        """
        baselines = self.baselines
        if order == baselines.learned.order:
            return baselines.promise
        history = self._history_of(order) if order else ()
        if history and len(order) == len(baselines.learned.order):
            baselines.note_other_order(history)
        return None if history is None else expecting(baselines.promise, history)

    def _history_of(self, order: Order) -> Sequence[Event] | None:
        """Return the history of a baseline. Other runs can be examined while it runs."""
        while order in self._running_orders:
            self._lock.wait()
        if order in self._histories:
            return self._histories[order]
        self._running_orders.add(order)
        self._lock.release()
        try:
            history = self.baselines.history_of(order)
        finally:
            self._lock.acquire()
            self._running_orders.remove(order)
            self._lock.notify_all()
        self._histories[order] = history
        if len(self._histories) > HISTORIES_MAX:
            del self._histories[next(iter(self._histories))]
        return history

    def _in_one_partition(self, run: Run[Result], ticket: Ticket, doubt: str) -> Run[Result]:
        """Repeat a run in one partition, so that its order is certain."""
        task = self.baselines.task
        inputs = task.input.topics
        if len(inputs) != 1 or not inputs[0].may_add_partitions:
            return run
        self._doubts.setdefault(("--partitions", "1"), doubt)
        source = inputs[0]._replace(partition_count=1, may_add_partitions=False)
        task = replace(task, input=task.input.with_topics([source]))
        return self._explained(self._execute(task, run.plan, ticket))


def _has_only_losses(promise: Promise, history: Sequence[Event]) -> bool:
    """Whether a run's only differences are missing rows of known inputs.

    A fresh baseline could not excuse such a difference, because a baseline that lacked the row
    would itself be a failure.
    """
    if promise.baseline is None:
        return False
    differences = [d for part in promise.parts for d in Differences(Flow(part, history)).all]
    return bool(differences) and all(
        d.kind is Breach.LOST and d.inputs and not d.doubt for d in differences
    )


def _may_have_totals(promise: Promise) -> bool:
    """Whether half of the input could show that a stream has totals, which may skip an update.

    A count can equal the ids of the input by chance, but it does not also have their name.
    """
    outputs = (promise.baseline or Baseline()).outputs
    links = [output.link for output in outputs if medium_of(output.name).is_stream]
    return any(link is None or leaf_of(link.column) != leaf_of(link.field) for link in links)


def _doubting(run: Run[Result], subjects: Iterable[str], reason: str) -> Run[Result]:
    """Judge a run again, treating its differences in `subjects` as doubts instead of violations."""
    (promise,) = run.details.promises
    uncertain = dict.fromkeys(subjects, reason) | (promise.baseline or Baseline()).uncertain
    return rejudged(run, promise.with_baseline(uncertain=uncertain))


def _omissions(promise: Promise, result: Result) -> Iterator[set[Content]]:
    """Yield each set of inputs that may have had no effect.

    The candidates are the inputs that became dead letters, and the requests that failed.
    """
    unhandled: dict[Content, None] = {}
    absent = set()
    for differences in (Differences(Flow(part, result.history)) for part in promise.parts):
        lost = [entry.inputs for entry in differences.all if entry.kind is Breach.LOST]
        for entry in differences.letters:
            if entry.input.content in differences.unhandled:
                unhandled[entry.input.content] = None
            if [entry.input] in lost or result.history[entry.letter.event].words.endswith(
                NO_EFFECT
            ):
                absent.add(entry.input.content)
    # The response to a last write may have been lost, so any of the others may have had its effect.
    unknown = [content for content in unhandled if content not in absent]
    for count in range(len(unknown) + 1):
        yield from map(set(unhandled).difference, combinations(unknown, count))
