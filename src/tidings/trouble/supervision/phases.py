"""The course of one run: the start, the input, a first pause, and the rest of the work.

A generator describes the run from start to end. Every wait is for something that the history shows,
and a restart in the middle only prolongs the current wait.
"""

from collections.abc import Callable, Generator, Iterator
from functools import lru_cache, partial
from math import inf

from tidings.trouble.cluster.model import Interruption
from tidings.trouble.cluster.moments import At
from tidings.trouble.databases.database import advance_sequences_of
from tidings.trouble.history.outputs import TABLE_PREFIX, output_of
from tidings.trouble.planning.plan import BASELINE
from tidings.trouble.promises.baseline import Column
from tidings.trouble.promises.parallel_sinks import find_parallel_sinks
from tidings.trouble.promises.progress import Progress
from tidings.trouble.promises.promise import Commits
from tidings.trouble.runs.idle_detection import (
    COMMIT_TIMEOUT_S,
    PAUSES_PER_TIMEOUT,
    SETTLE_S,
    WORK_TIMEOUT_S,
    Waiter,
    keeps_repeating_commit,
    restless_outputs,
)
from tidings.trouble.supervision.feeder import READER_WAIT_S
from tidings.trouble.supervision.inputs.source import Steps
from tidings.trouble.supervision.learning.sources import has_skipped_stage
from tidings.trouble.supervision.readiness import STARTS_PER_TIMEOUT
from tidings.trouble.supervision.restarts import Restarts
from tidings.trouble.supervision.result import End
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.wiring import Wiring
from tidings.trouble.supervision.work import Work

QUIET_S = 1.0
"""An application that has finished its work is stopped after it has been idle for this long, since
it may still repeat outputs, crash or exit."""

PAUSE_QUIET_S = 0.1
PAUSE_TIMEOUT_S = 2.0
"""The idle time that counts as a pause: the first if no work is left, otherwise the second.

A second member may visit during the application's first pause. Late input is written after it."""


class Phases:
    """Decides when an application with promises gets its input, and when it is stopped."""

    def __init__(self, run: RunContext, wiring: Wiring, work: Work, restarts: Restarts) -> None:
        assert work.readiness is not None
        self._run = run
        self._application = run.application
        self._thread = thread = run.broker
        self._cluster = thread.trouble.cluster
        self._role = run.role
        self._wiring = wiring
        self._deployment = wiring.deployment
        self._work = work
        self._readiness = work.readiness
        self._restarts = restarts
        self._has_begun_input = False
        self._stage_deadline_s = inf
        self._next_restless_check_s = 0.0
        self.restless = dict.fromkeys(run.learned.restless)
        """The outputs that keep changing without input."""
        self.timed_out: Waiter | None = None
        """The wait that has ended the run, if any."""
        self.unshifted: list[Column] = []
        """The generated ids that a baseline could not skip."""
        self._now_s = wiring.deployment.now_s
        if any(promise.commits is not Commits.REQUIRED for promise in work.promises):
            thread.record().shows_progress = lambda event: output_of(event) not in self.restless

    def steps(self) -> Steps:
        """Yield None for as long as the application must keep running, then the reason to stop."""
        course = self._course()
        while True:
            self._readiness.update()
            if not self._readiness.is_starting and self._have_stages_started():
                self._feed()
            if self._role.settles:
                self._find_restless_outputs()
            yield next(course)

    def _course(self) -> Steps:
        yield from self._work.delivery.steps(self)
        if self._work.awaited_topics:
            yield from self._use_first_pause()
        yield from self._await_work()
        if self._role.learns_sinks or self._role.settles:
            yield from self._await_further_outputs()
        if self._role.watches_start and self._has_skipped_input():
            yield End.SKIPPED_INPUT  # A later stage may have begun to read only now.
        timeout_s = self._application.idle_timeout_s or self._run.work_timeout_s
        deadline_s = self._now_s() + (timeout_s or WORK_TIMEOUT_S)
        trouble, recorder = self._thread.trouble, self._thread.record()
        while trouble.is_rejoin_overdue or keeps_repeating_commit(recorder.events, recorder.now()):
            yield None if self._now_s() < deadline_s else End.STALLED
        yield End.FINISHED

    def _have_stages_started(self) -> bool:
        """Whether all later consumers have started, since they could skip earlier input."""
        now_s, instances = self._now_s(), self._cluster.instances
        if not self._deployment.is_starting:
            are_ready = all(map(instances.is_stage_ready, self._run.learned.stages))
            wait_s = 0.0 if are_ready else READER_WAIT_S
            self._stage_deadline_s = min(self._stage_deadline_s, now_s + wait_s)
        return now_s >= self._stage_deadline_s

    def _feed(self) -> None:
        """Pace the input of an application that is ready."""
        variation = self._role.variation
        if variation is not None and variation.is_paced and not self._has_begun_input:
            self._work.read_listings()  # Its migrations have run by now.
            columns = advance_sequences_of(self._wiring.databases, variation.sequence_step)
            self.unshifted = [(TABLE_PREFIX + table, column) for table, column in columns]
        if not self._has_begun_input:
            self._work.delivery.begin()
        self._has_begun_input = True
        if self._wiring.guard.allows_record(partial(self._work.delivery.processed_count, self)):
            self._work.feeder.pace(
                self._now_s(),
                self._work.has_committed_all,
                is_cautious=not self._wiring.guard.is_satisfied,
            )

    def _find_restless_outputs(self) -> None:
        recorder = self._thread.record()
        if recorder.now() > self._next_restless_check_s:
            self._next_restless_check_s = recorder.now() + QUIET_S
            for promise in self._work.promises:
                names = restless_outputs(promise, recorder.events, recorder.now())
                self.restless |= dict.fromkeys(names)

    def _is_busy(self) -> bool:
        is_pacing = self._work.feeder.is_pacing and not self._readiness.is_starting
        is_silent = self._readiness.is_silent
        return is_pacing or is_silent or self._cluster.is_busy or self._deployment.is_busy

    def _wait(
        self, quiet_s: float, idle_timeout_s: float | None, until: Callable[[], object] = bool
    ) -> Generator[End | None, None, Waiter]:
        """Wait until the application is done or idle.

        End the run if the application has never finished starting.
        """
        readiness = self._readiness
        waiter = Waiter(
            self._work.due_promises(),
            self._thread.record(),
            self._is_busy,
            idle_timeout_s=idle_timeout_s,
            quiet_s=quiet_s,
            is_running=True,
            pause_s=self._run.learned.timing.pause_s,
            work_timeout_s=self._run.work_timeout_s,
            now_s=self._now_s,
            start_timeout_s=readiness.timeout_s,
        )
        while not waiter.is_over():
            if until():
                return waiter
            yield None
        if readiness.is_starting and self._work.awaited_topics:
            if waiter.progress is Progress.WORKING:
                self.timed_out = waiter
                yield End.IDLE
            if self._restarts.count and not self._work.has_committed_all():
                yield End.NOT_RESTARTED
        readiness.is_starting = False
        return waiter

    def await_reader(self) -> Steps:
        """See `Course`."""
        if self._work.awaited_topics:
            yield from self._wait(0, None, until=lambda: not self._readiness.is_starting)
            while self._wiring.guard.withholds_input or not self._have_stages_started():
                yield None

    def await_turn(self) -> Generator[End | None, None, End | None]:
        """See `Course`."""
        readiness, since_s = self._readiness, self._now_s()
        while (
            readiness.is_starting
            or self._is_busy()
            or self._wiring.guard.withholds_input
            or not self._has_begun_input
        ):
            if self._is_busy() or not readiness.is_starting:
                since_s = self._now_s()
            if self._now_s() > since_s + max(readiness.timeout_s(), WORK_TIMEOUT_S):
                return End.NOT_RESTARTED if self._restarts.count else End.FINISHED
            yield None
        # Trouble spares only the start of an instance.
        self._cluster.instances.working.update(self._deployment.instances)
        return None

    def await_condition(self, is_met: Callable[[], bool]) -> Steps:
        """See `Course`. Rows of an outbox come and go meanwhile."""
        yield from self._wait(inf, None, until=is_met)

    def read_listings(self) -> None:
        """See `Course`."""
        self._work.read_listings()

    def has_input(self) -> bool:
        """See `Course`."""
        return self._work.has_input()

    def committed_count(self) -> int:
        """See `Course`."""
        return self._work.committed_count()

    def _use_first_pause(self) -> Steps:
        """When the application is first idle, add a second member, and then write late input."""
        yield from self._wait(PAUSE_QUIET_S, PAUSE_TIMEOUT_S)
        if self._role.watches_start and self._has_skipped_input():
            yield End.SKIPPED_INPUT
        if self._work.feeder.has_late_backlog:  # A fault may be waiting for an automatic commit.
            yield from self._wait(
                COMMIT_TIMEOUT_S, COMMIT_TIMEOUT_S, until=self._work.has_committed_all
            )
        yield from self._offer_pause(At.IDLE)
        if self._work.feeder.is_scaling:
            yield from self._scale_out_and_in()
            yield from self._wait(PAUSE_QUIET_S, PAUSE_TIMEOUT_S)
        yield from self._offer_pause(At.RECOVERED)
        if self._work.feeder.is_split_by_restart:
            yield from self._wait(COMMIT_TIMEOUT_S, None, until=self._work.has_committed_all)
            for number in list(self._deployment.instances):
                self._deployment.interrupt(Interruption.KILL, number)
        self._work.feeder.finish()

    def _offer_pause(self, at: At) -> Iterator[None]:
        self._thread.call(lambda: self._thread.trouble.note_idle(self._work.awaited_topics[0], at))
        while self._cluster.is_busy:
            yield None

    def _scale_out_and_in(self) -> Steps:
        instances, readiness = self._cluster.instances, self._readiness
        others = range(1, self._application.instance_count)
        self._restarts.start(others)
        # An instance that is on standby, or gets no partitions, never fetches.
        wait_s = max(COMMIT_TIMEOUT_S, STARTS_PER_TIMEOUT * readiness.start_s)
        yield from self._wait(wait_s, wait_s, until=lambda: all(map(instances.has_fetched, others)))
        self._work.feeder.scale_out()
        yield from self._wait(PAUSE_QUIET_S, PAUSE_TIMEOUT_S)
        for number, instance in list(self._deployment.instances.items()):
            if number in others:
                self._deployment.remove(instance)
        readiness.note_restart()

    def _await_work(self) -> Steps:
        application = self._application
        # A baseline must show whether the application exits by itself.
        is_baseline = self._thread.trouble.setup.plan == BASELINE
        # If every output precedes its commit, nothing can be repeated after the last commit.
        is_prompt = all(
            p.baseline
            and p.baseline.key
            and p.forbids_early_commits
            and not (p.baseline.has_stages or p.once)
            for p in self._work.promises
        )
        has_no_zombies = application.instance_count == 1
        is_certain = is_prompt and has_no_zombies and application.is_restarted and not is_baseline
        quiet_times_s = [PAUSE_QUIET_S, QUIET_S] if is_certain else [QUIET_S]
        for quiet_s in quiet_times_s:
            waiter = yield from self._wait(quiet_s, application.idle_timeout_s)
            if waiter.timed_out_after_s is not None:
                self.timed_out = waiter
                yield End.IDLE
            # With records uncommitted, it may be processing them again, and must not be cut short.
            if self._work.has_committed_all():
                return
        repeat_s = PAUSES_PER_TIMEOUT * self._work.timing().pause_s
        if repeat_s > QUIET_S:
            yield from self._wait(repeat_s, repeat_s, until=self._work.has_committed_all)

    def _await_further_outputs(self) -> Steps:
        """Wait for further outputs if the number of outputs of each record is unknown."""
        recorder, (promise,) = self._thread.record(), self._work.promises
        settle_s = SETTLE_S * self._run.input.settle_factor
        wait_s = max(settle_s, PAUSES_PER_TIMEOUT * self._work.timing().pause_s)
        if self._role.settles:
            wait_s = self._application.idle_timeout_s or wait_s

        @lru_cache(1)
        def is_complete(_steps: int) -> bool:
            if self._role.settles:
                return self._work.has_committed_all() and self._role.is_complete(recorder.events)
            return find_parallel_sinks(promise, recorder.events) == promise.destinations

        yield from self._wait(wait_s, wait_s, lambda: is_complete(recorder.steps))

    def _has_skipped_input(self) -> bool:
        has_stages = self._role.settles and has_skipped_stage(self._thread.record().events)
        return has_stages or self._work.has_skipped_input()
