"""Keeps an application running for one run, stops it when it is done, and judges it.

The supervisor polls. In each turn it restarts the processes that have ended, and advances a
generator that describes the run from start to end: wait until the application is ready, write the
rest of its input, and wait until it has finished. Every wait is for something that the history
shows, and a restart in the middle only prolongs the current one.
"""

import threading
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from itertools import repeat
from math import inf
from pathlib import Path
from typing import IO

import msgspec

from tidings.embedded import EmbeddedLog
from tidings.errors import InvalidRequest
from tidings.inputs.addresses import write_address
from tidings.system.process import Process
from tidings.testing.broker_thread import BrokerThread
from tidings.testing.judging import judge_all
from tidings.testing.trouble.cluster.model import Interruption
from tidings.testing.trouble.cluster.moments import At
from tidings.testing.trouble.databases import RunDatabase
from tidings.testing.trouble.history import Event, What
from tidings.testing.trouble.history.listings import UnreadableListing
from tidings.testing.trouble.history.outputs import output_of
from tidings.testing.trouble.planning.plan import BASELINE
from tidings.testing.trouble.promises import Promise, Verdict
from tidings.testing.trouble.promises.flow import Flow
from tidings.testing.trouble.promises.parallel_sinks import find_parallel_sinks
from tidings.testing.trouble.promises.progress import Progress, progress_of
from tidings.testing.trouble.relays.relay import Relay
from tidings.testing.trouble.report.log_excerpts import mark_end, mark_trouble
from tidings.testing.trouble.runs.idle_detection import (
    COMMIT_TIMEOUT_S,
    PAUSES_PER_TIMEOUT,
    SETTLE_S,
    WORK_TIMEOUT_S,
    Waiter,
    longest_pause_s,
    restless_outputs,
)
from tidings.testing.trouble.supervision.application import INSTANCE_VARIABLE, Application
from tidings.testing.trouble.supervision.database_guard import DatabaseGuard
from tidings.testing.trouble.supervision.deployment import Deployment, Instance
from tidings.testing.trouble.supervision.fatal_errors import FatalErrors
from tidings.testing.trouble.supervision.feeder import READER_WAIT_S, Feeder
from tidings.testing.trouble.supervision.input_command import InputCommand
from tidings.testing.trouble.supervision.readiness import STARTS_PER_TIMEOUT, Readiness
from tidings.testing.trouble.supervision.result import End, Result, Timing
from tidings.testing.trouble.supervision.sources import SUBSCRIPTION_WAIT_S, has_skipped_stage
from tidings.testing.trouble.supervision.variations import Role

POLL_S = 0.04
"""How often a running application is checked."""

QUIET_S = 1.0
"""An application that has finished its work is stopped after it has been idle for this long, since
it may still repeat outputs, crash or exit."""

PAUSE_QUIET_S = 0.1
PAUSE_TIMEOUT_S = 2.0
"""The idle time that counts as a pause: the first if no work is left, otherwise the second.

A second member may visit during the application's first pause. Late input is written after it."""

SEQUENCE_STEP = 1000
"""How many generated ids a baseline skips, so that no column with such ids seems to be stable."""

FUTILE_EXITS_MAX = 3
"""Restarts end after this many consecutive exits of each instance without progress or trouble."""

RESTARTS_MAX = 100
"""An application that exits by itself is not restarted after this many restarts in a run."""

OUTPUT_BYTES_MAX = 1024 * 1024 * 1024
"""How much a command may print in one run."""

_STALLED = (
    "A member was told to rejoin its group, but kept repeating its commit instead. The group can "
    "assign no partitions until max.poll.interval.ms has passed."
)
_NOT_RESTARTED = (
    "After its restart, the application did not read its source again, so it had no chance to "
    "repeat its uncommitted records. If it needs longer, use {option}."
)
_PLAIN_ROLE = Role()

_WRITTEN_AT_STOP = "The application wrote these outputs only when it was stopped."


async def has_records(log: EmbeddedLog, topic: str) -> bool:
    """Whether a topic exists, and anything was written to it."""
    return topic in await log.topics() and any((await log.offsets(topic)).values())


class Supervisor:
    """Supervises an application that has made `promises`; without any, a command that exits."""

    def __init__(
        self,
        application: Application,
        thread: BrokerThread,
        promises: Sequence[Promise],
        *,
        host: str,
        idle_option: str,
        role: Role = _PLAIN_ROLE,
        databases: Sequence[RunDatabase] = (),
        cancelled: threading.Event | None = None,
    ) -> None:
        """Prepare a run on a broker that has a plan.

        Args:
            application: What to run.
            thread: The broker.
            promises: What the application has to do.
            host: The broker's host name.
            idle_option: How the user sets the idle timeout, for remarks.
            role: What the run has to show besides the verdicts.
            databases: The run's databases. Their servers must be among the dependencies.
            cancelled: Ends the run at once when it is set.
        """
        self._application = application
        self._thread = thread
        self._cluster = thread.trouble.cluster
        self._promises = promises
        self._role = role
        self._databases = databases
        self._host = host
        self._idle_option = idle_option
        self._cancelled = cancelled or threading.Event()
        self._started_s = time.perf_counter()
        self._feeder = Feeder(
            thread, application.inputs, role.variation, awaits_reader=application.awaits_reader
        )
        # The sources that are topics, and that exist before the application starts.
        topics = thread.with_log(lambda log: log.topics())
        self._topics = [name for promise in promises for name in promise.sources if name in topics]
        origins = [name for promise in promises for name in promise.origins if name in topics]
        fed = [source.topic for source in application.inputs if source.records]
        filled = [n for n in origins if n in fed or thread.with_log(partial(has_records, topic=n))]
        self._awaited_topics = filled or (origins if application.input_command else [])
        self._readiness = None
        if promises:
            self._readiness = Readiness(
                thread.record(),
                self._cluster.instances,
                self._awaited_topics,
                has_work=lambda: not self._has_committed_all(),
                needs_all=bool(filled),
                start_s=application.timing.start_s,
                idle_timeout_s=application.idle_timeout_s or application.work_timeout_s,
            )
        self._relays: list[Relay] = []
        self._input_command: InputCommand | None = None
        self._restarts = self._exits = self._futile_exits = 0
        self._progress_at_start: dict[int, tuple[int, int]] = {}
        self._status: int | None = None
        self._timed_out: Waiter | None = None
        self._verdicts_at_timeout: Sequence[Verdict] = ()
        self._history_at_timeout: Sequence[Event] = ()
        self._restless = dict.fromkeys(role.restless)
        self._next_restless_check_s = 0.0
        self._guard = DatabaseGuard(
            databases, self._relays, self._note_transaction, needs_use=role.guards_databases
        )
        self._has_begun_input = False
        self._stage_deadline_s = inf
        if any(promise.is_learned for promise in promises):
            thread.record().shows_progress = lambda event: output_of(event) not in self._restless
        self._deployment: Deployment

    def run(self, log: Path) -> Result:
        """Run the application, with its output in the file `log`.

        Raises:
            InvalidRequest: The command cannot be started, or a promise is invalid.
        """
        self._judge(reads_listings=False)
        with log.open("wb") as output, ExitStack() as stack:
            self._deploy(output, stack)
            fatal_errors = FatalErrors(log)
            end = self._watch(log, fatal_errors)
            if end is End.IDLE:
                self._judge_before_stop()
                if self._role.variation is not None:
                    self._feeder.finish()  # The verdict then shows which input was never read.
            # A test suite exits when it has seen the outputs, whether or not they are committed.
            has_exited = end is End.EXITED and not self._status and self._application.is_restarted
            if end in (End.FINISHED, End.IDLE) or has_exited:
                recorder = self._thread.record()
                recorder.note(Event(at=recorder.now(), what=What.STOPPED))
        self._guard.check()
        hints = self._relay_hints()
        if fatal_errors.latest:
            hints.append(f"The application reported a fatal error: {fatal_errors.latest}")
        result = Result(
            end,
            self._status if end is End.EXITED else None,
            time.perf_counter() - self._started_s,
            log,
            self._exits,
            self._deployment.was_killed,
            had_clients=self._thread.has_had_clients(),
            hints=hints,
            is_restarted=self._application.is_restarted,
            concurrent_requests=max((r.concurrent_requests for r in self._relays), default=0),
        )
        if self._promises:
            result = self._with_verdicts(result)
        elif self._role.until is not None:
            result = result._replace(history=self._thread.history())
        if not result.failure and end is not End.CANCELLED:
            self._guard.finish()
        for bug in self._cluster.libraries.known_bugs(result.history) if result.failure else ():
            hints.append(f"This may be a known bug of the client library: {bug}.")
        return result

    def _deploy(self, output: IO[bytes], stack: ExitStack) -> None:
        application, thread = self._application, self._thread
        for dependency in application.dependencies:
            relay = thread.trouble.new_relay(dependency, follows_delivery=bool(self._topics))
            stack.callback(thread.call, relay.close)
            self._relays.append(relay)
        variables = [self._variables_of(number) for number in range(application.instance_count)]
        if application.input_command:
            # Its ports follow those of the instances.
            direct = application.shell_variables(self._address_of(application.instance_count))
            self._input_command = InputCommand(application.input_command, direct, output)
            stack.callback(self._input_command.close)
        self._guard.prepare(application, stack)
        self._deployment = Deployment(
            application, thread, variables.__getitem__, output, self._guard.launch
        )
        stack.callback(self._deployment.kill_all)  # after a second Ctrl-C
        stack.callback(self._deployment.stop_all)
        if self._promises:  # Of a test suite, the summary at the end matters most.
            self._cluster.announce = partial(mark_trouble, output)
            stack.callback(mark_end, output)
            stack.callback(thread.call, partial(setattr, self._cluster, "announce", None))
        if application.is_restarted:
            self._cluster.interrupt = self._deployment.interrupt
            self._cluster.commits.may_be_early = any(
                promise.offsets and not promise.forbids_early_commits for promise in self._promises
            )
            # Trouble must not interrupt the stop, after which nothing restarts the process.
            stack.callback(setattr, self._cluster, "interrupt", None)
        if self._feeder.is_scaling:
            thread.call(self._cluster.instances.start_alone)
        self._start(range(1 if self._feeder.is_scaling else application.instance_count))

    def _start(self, numbers: range) -> None:
        for number in numbers:
            self._progress_at_start[number] = self._progress_counts()
            self._deployment.start(number)

    def _address_of(self, number: int) -> str:
        return write_address(self._host, self._cluster.nodes.ports_of(number)[0])

    def _variables_of(self, number: int) -> dict[str, str]:
        environment = self._application.environment
        variables = self._application.shell_variables(self._address_of(number))

        async def add_relays(_: object) -> None:
            # The first database has the last word on the variables of its command-line client.
            for relay in reversed(self._relays):
                port = await relay.listen(number)
                for database in self._databases:
                    if database.dependency is relay.dependency:
                        variables.update(database.relayed_variables(port))
                variables[relay.dependency.variable] = relay.dependency.value(port, environment)

        self._thread.with_log(add_relays)
        return variables | {INSTANCE_VARIABLE: str(number + 1)}

    def _note_transaction(self, variable: str, process_group: int) -> None:
        for number, instance in list(self._deployment.instances.items()):
            if isinstance(instance.process, Process) and instance.process.pid == process_group:
                self._thread.call(partial(self._thread.trouble.note_transaction, variable, number))

    def _relay_hints(self) -> list[str]:
        # In a compose file, every port of a dependency has a relay.
        may_be_unused = self._role.until or self._application.stack
        hints = [
            f"The relay for {relay.dependency.variable} {relay.error or 'got no connection'}."
            for relay in self._relays
            if relay.error or not (relay.connection_count or may_be_unused)
        ]
        return hints + [
            f"Not judged: requests to {relay.dependency.variable}, because {relay.unread_requests}."
            for relay in self._relays
            if relay.unread_requests and any(promise.is_learned for promise in self._promises)
        ]

    # Watching -----------------------------------------------------------------------------------

    def _watch(self, log: Path, fatal_errors: FatalErrors) -> End:
        steps = self._steps()
        while not self._is_overdue():
            if self._cancelled.wait(POLL_S):
                return End.CANCELLED
            self._guard.check()
            # Without trouble to blame, a restart would only fail in the same way.
            has_given_up = fatal_errors.poll() and bool(self._thread.trouble.events)
            has_given_up &= self._application.is_restarted
            for instance in list(self._deployment.instances.values()):
                if not self._keep_running(instance, has_given_up=has_given_up):
                    return End.EXITED
            if has_given_up:
                fatal_errors.skip()
            if log.stat().st_size > OUTPUT_BYTES_MAX:
                return End.OUTPUT_LIMIT
            if self._readiness is not None:
                self._readiness.update()
                if not self._readiness.is_starting and self._have_stages_started():
                    self._feed()
            if self._role.settles:
                self._find_restless_outputs()
            self._deployment.continue_interruptions(lambda: self._progress() is Progress.DONE)
            if end := next(steps):
                return end
        return End.TIME_LIMIT

    def _have_stages_started(self) -> bool:
        """Whether input may flow. A later consumer that starts at the end would miss it before."""
        now_s, instances = time.perf_counter(), self._cluster.instances
        if not self._deployment.is_starting:
            wait_s = READER_WAIT_S * (not all(map(instances.is_reading, self._application.stages)))
            self._stage_deadline_s = min(self._stage_deadline_s, now_s + wait_s)
        return now_s >= self._stage_deadline_s

    def _feed(self) -> None:
        """Pace the input of an application that is ready."""
        variation = self._role.variation
        if variation is not None and variation.is_paced and not self._has_begun_input:
            self._has_begun_input = True
            # Its migrations have run by now. What it has written so far is no result of its input.
            with suppress(InvalidRequest):
                self._thread.record().read_listings()
            for database in self._databases:
                database.advance_sequences(SEQUENCE_STEP * (1 + variation.is_reordered))
        if self._guard.allows_record(self._committed_count):
            self._feeder.pace(is_cautious=not self._guard.is_satisfied)

    def _find_restless_outputs(self) -> None:
        recorder = self._thread.record()
        if recorder.now() > self._next_restless_check_s:
            self._next_restless_check_s = recorder.now() + QUIET_S
            for promise in self._promises:
                names = restless_outputs(promise, recorder.events, recorder.now())
                self._restless |= dict.fromkeys(names)

    def _is_overdue(self) -> bool:
        """Whether the time limit has passed. Completed restarts do not count."""
        restarts_s = self._readiness.restarts_s if self._readiness else 0.0
        return time.perf_counter() - self._started_s - restarts_s >= self._application.time_limit_s

    def _keep_running(self, instance: Instance, *, has_given_up: bool) -> bool:
        """Restart an instance whose process has ended; return whether the run continues."""
        status = instance.process.wait(0)
        if status is None and not instance.is_interrupted and not has_given_up:
            return True
        self._deployment.stop(instance)
        if instance.is_interrupted:
            words = "was shut down"
        elif self._needs_restart(instance.number, 1 if status is None else status):
            words = "reported a fatal error" if status is None else f"exited with status {status}"
            self._exits += 1
        else:
            self._status = 1 if status is None else status
            return not self._status and bool(self._deployment.instances)
        self._restarts += 1
        self._progress_at_start[instance.number] = self._progress_counts()
        self._deployment.restart(instance.number, words)
        if self._readiness is not None:
            self._readiness.note_restart()
        return True

    def _needs_restart(self, number: int, status: int | None) -> bool:
        """Whether to restart an instance that exited by itself."""
        has_trouble = bool(self._thread.trouble.events)
        if not self._application.is_restarted or not (
            has_trouble or self._thread.has_had_clients()
        ):
            return False
        is_futile = self._progress_at_start[number] == self._progress_counts()
        self._futile_exits = self._futile_exits + 1 if is_futile else 0
        futile_exits_max = FUTILE_EXITS_MAX * self._application.instance_count
        if self._futile_exits >= futile_exits_max or self._restarts >= RESTARTS_MAX:
            return False
        # A job that exits for lack of input needs the rest now. After a crash, later faults do.
        has_crashed = status and has_trouble and not is_futile
        if self._guard.is_satisfied and not has_crashed:
            self._feeder.finish()
        if status:
            # With the work done and no trouble to blame, the failure is the command's own.
            return has_trouble or self._progress() is not Progress.DONE
        return self._progress() is Progress.WORKING

    def _progress_counts(self) -> tuple[int, int]:
        """Return the number of distinct commits and removals, and the number of trouble events."""
        events = self._thread.recorder.events if self._thread.recorder else ()
        commits = {
            (event.group, event.topic, event.partition, event.first)
            for event in events
            if event.what in (What.COMMITTED, What.DISAPPEARED)
        }
        return len(commits), len(self._thread.trouble.events)

    def _progress(self) -> Progress:
        recorder = self._thread.record()
        if not self._deployment.is_busy:  # Otherwise the waiter has just read them.
            with suppress(InvalidRequest):  # The final reading reports an error that lasts.
                recorder.read_listings()
        return min(progress_of(promise, recorder.events) for promise in self._due_promises())

    def _due_promises(self) -> Sequence[Promise]:
        """Return what the application can have done by now. A baseline's results need all input."""
        if not self._feeder.is_holding_back:
            return self._promises
        return [
            msgspec.structs.replace(
                promise, baseline=promise.baseline and promise.baseline.only(())
            )
            for promise in self._promises
        ]

    def _is_busy(self) -> bool:
        assert self._readiness is not None
        is_pacing = self._feeder.is_pacing and not self._readiness.is_starting
        is_silent = self._readiness.is_silent
        return is_pacing or is_silent or self._cluster.is_busy or self._deployment.is_busy

    def _steps(self) -> Iterator[End | None]:
        """Yield None for as long as the application must keep running, then the reason to stop."""
        if (until := self._role.until) is not None:
            yield from self._await_subscriptions(until)
            yield End.FINISHED
        if not self._promises:
            yield from repeat(None)
        if self._input_command is not None:
            yield from self._run_input_command(self._input_command)
        if self._awaited_topics:
            yield from self._use_first_pause()
        yield from self._await_work()
        if self._role.learns_sinks or self._role.settles:
            yield from self._await_further_outputs()
        recorder = self._thread.record()
        timeout_s = self._application.idle_timeout_s or self._application.work_timeout_s
        deadline_s = recorder.now() + (timeout_s or WORK_TIMEOUT_S)
        while self._thread.trouble.is_rejoin_overdue:
            yield None if recorder.now() < deadline_s else End.STALLED
        yield End.FINISHED

    def _await_subscriptions(
        self, until: Callable[[Sequence[Event], float], bool]
    ) -> Iterator[None]:
        recorder, earliest_s = self._thread.record(), 0.0
        while recorder.now() < earliest_s or not until(recorder.events, recorder.now()):
            if self._deployment.is_starting:
                earliest_s = recorder.now() + SUBSCRIPTION_WAIT_S
            yield None

    def _wait(
        self, quiet_s: float, idle_timeout_s: float | None, until: Callable[[], object] = bool
    ) -> Generator[End | None, None, Waiter]:
        """Wait until the application is done or idle. End the run if it never finished a start."""
        application, readiness = self._application, self._readiness
        assert readiness is not None
        waiter = Waiter(
            self._due_promises(),
            self._thread.record(),
            self._is_busy,
            idle_timeout_s=idle_timeout_s,
            quiet_s=quiet_s,
            is_running=True,
            allows_duplicates=application.allows_duplicates,
            pause_s=application.timing.pause_s,
            work_timeout_s=application.work_timeout_s,
            start_timeout_s=readiness.timeout_s,
        )
        while not waiter.is_over():
            if until():
                return waiter
            yield None
        if readiness.is_starting and self._awaited_topics:
            if waiter.progress is Progress.WORKING:
                self._timed_out = waiter
                yield End.IDLE
            if self._restarts and not self._has_committed_all():
                yield End.NOT_RESTARTED
        readiness.is_starting = False
        return waiter

    def _run_input_command(self, command: InputCommand) -> Iterator[End | None]:
        readiness = self._readiness
        assert readiness is not None
        if self._awaited_topics:
            yield from self._wait(0, None, until=lambda: not readiness.is_starting)
            while self._guard.withholds_input or not self._have_stages_started():
                yield None

        def is_finished() -> bool:
            command.poll(self._has_input, had_trouble=bool(self._thread.trouble.events))
            return command.is_finished

        # The waiter reads the listings meanwhile, since rows of an outbox come and go.
        yield from self._wait(inf, None, until=is_finished)

    def _has_input(self) -> bool:
        recorder = self._thread.record()
        with suppress(InvalidRequest):  # The application may have yet to create its table.
            recorder.read_listings()
        return any(Flow(promise, recorder.events).inputs for promise in self._promises)

    def _use_first_pause(self) -> Iterator[End | None]:
        """Let a second member visit when the application is first idle, then write late input."""
        yield from self._wait(PAUSE_QUIET_S, PAUSE_TIMEOUT_S)
        if self._role.watches_start and self._has_skipped_input():
            yield End.SKIPPED_INPUT
        yield from self._offer_pause(At.IDLE)
        if self._feeder.is_scaling:
            yield from self._scale_out_and_in()
            yield from self._wait(PAUSE_QUIET_S, PAUSE_TIMEOUT_S)
        yield from self._offer_pause(At.RECOVERED)
        if self._feeder.is_split_by_restart:
            yield from self._wait(COMMIT_TIMEOUT_S, None, until=self._has_committed_all)
            for number in list(self._deployment.instances):
                self._deployment.interrupt(Interruption.KILL, number)
        self._feeder.finish()

    def _offer_pause(self, at: At) -> Iterator[None]:
        self._thread.call(lambda: self._thread.trouble.note_idle(self._awaited_topics[0], at))
        while self._cluster.is_busy:
            yield None

    def _scale_out_and_in(self) -> Iterator[End | None]:
        instances, readiness = self._cluster.instances, self._readiness
        assert readiness is not None
        others = range(1, self._application.instance_count)
        self._start(others)
        # An instance that is on standby, or gets no partitions, never fetches.
        wait_s = max(COMMIT_TIMEOUT_S, STARTS_PER_TIMEOUT * readiness.start_s)
        yield from self._wait(wait_s, wait_s, until=lambda: all(map(instances.has_fetched, others)))
        self._feeder.scale_out()
        yield from self._wait(PAUSE_QUIET_S, PAUSE_TIMEOUT_S)
        for number, instance in list(self._deployment.instances.items()):
            if number in others:
                self._deployment.remove(instance)
        readiness.note_restart()

    def _await_work(self) -> Iterator[End | None]:
        application = self._application
        # A baseline must show whether the application exits by itself.
        is_baseline = self._thread.trouble.setup.plan == BASELINE
        is_certain = application.allows_duplicates and application.is_restarted and not is_baseline
        quiet_times_s = [PAUSE_QUIET_S, QUIET_S] if is_certain else [QUIET_S]
        for quiet_s in quiet_times_s:
            waiter = yield from self._wait(quiet_s, application.idle_timeout_s)
            if waiter.timed_out_after_s is not None:
                self._timed_out = waiter
                yield End.IDLE
            # With records uncommitted, it may be processing them again, and must not be cut short.
            if self._has_committed_all():
                return
        repeat_s = PAUSES_PER_TIMEOUT * self._timing().pause_s
        if not application.allows_duplicates and repeat_s > QUIET_S:
            yield from self._wait(repeat_s, repeat_s, until=self._has_committed_all)

    def _await_further_outputs(self) -> Iterator[End | None]:
        """Give outputs time to catch up, if it is unknown which ones a record has."""
        recorder, (promise,) = self._thread.record(), self._promises
        wait_s = max(SETTLE_S, PAUSES_PER_TIMEOUT * self._timing().pause_s)
        if self._role.settles:
            wait_s = self._application.idle_timeout_s or wait_s

        def are_all_parallel() -> bool:
            return find_parallel_sinks(promise, recorder.events) == promise.destinations

        yield from self._wait(wait_s, wait_s, bool if self._role.settles else are_all_parallel)

    def _timing(self) -> Timing:
        assert self._readiness is not None
        pause_s = longest_pause_s(self._promises, self._thread.record().events)
        return Timing(self._readiness.start_s, max(pause_s, self._application.timing.pause_s))

    def _has_committed_all(self) -> bool:
        flows = [Flow(promise, self._thread.record().events) for promise in self._promises]
        return all(flow.has_passed(r) or r.is_withdrawn for flow in flows for r in flow.inputs)

    def _committed_count(self) -> int:
        flows = [Flow(promise, self._thread.record().events) for promise in self._promises]
        return sum(flow.has_passed(record) for flow in flows for record in flow.inputs)

    def _has_skipped_input(self) -> bool:
        if self._role.settles and has_skipped_stage(self._thread.record().events):
            return True
        flows = [Flow(promise, self._thread.record().events) for promise in self._promises]
        return any(
            flow.positions[record.topic].has_skipped(record)
            for flow in flows
            for _, record in flow.missing()
        )

    # Judging ------------------------------------------------------------------------------------

    def _judge(self, *, reads_listings: bool = True) -> Sequence[Verdict]:
        if not self._promises:
            return ()
        return judge_all(self._promises, self._thread, reads_listings=reads_listings)[0]

    def _judge_before_stop(self) -> None:
        """Keep the verdicts of an idle application, which may write its outputs when it stops."""
        assert self._timed_out is not None
        baselines = [promise.baseline for promise in self._promises if promise.baseline]
        has_sinks = any(p.sinks for p in self._promises) or any(b.outputs for b in baselines)
        is_due = has_sinks or self._timed_out.progress is Progress.WORKING
        if is_due and not any(baseline.ends_at_stop for baseline in baselines):
            with suppress(InvalidRequest):  # The final verdict reports an error that lasts.
                self._verdicts_at_timeout = self._judge()
                self._history_at_timeout = self._thread.history()

    def _with_verdicts(self, result: Result) -> Result:
        result = result._replace(timing=self._timing(), restless=list(self._restless))
        try:
            verdicts, history = list(self._judge()), self._thread.history()
        except UnreadableListing as error:
            return result._replace(error=str(error), history=self._thread.history())
        for index, earlier in enumerate(self._verdicts_at_timeout):
            if verdicts[index].is_kept and earlier.has_missing_outputs:
                earlier.remarks.append(_WRITTEN_AT_STOP)
                verdicts[index] = earlier
                result = result._replace(judged_history=self._history_at_timeout)
        for verdict in verdicts:
            if self._timed_out is not None and self._timed_out.timed_out_after_s is not None:
                verdict.note_timeout(self._timed_out.timed_out_after_s, self._idle_option)
            if result.end is End.STALLED:
                verdict.remarks.append(_STALLED)
            if result.end is End.NOT_RESTARTED:
                verdict.remarks.append(_NOT_RESTARTED.format(option=self._idle_option))
        return result._replace(verdicts=verdicts, history=history, promises=self._promises)
