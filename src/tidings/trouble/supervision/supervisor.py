"""Keeps an application running for one run, stops it when it is done, and judges it.

The supervisor polls. In each turn it restarts the processes that have ended, and advances the
phases of the run.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import IO

from tidings.errors import InvalidRequest
from tidings.system.real_time import time
from tidings.trouble.history import Event, What, commit_checks
from tidings.trouble.history.listings import UnreadableListing
from tidings.trouble.promises import Verdict
from tidings.trouble.promises.progress import Progress
from tidings.trouble.report.log_excerpts import mark_end, mark_trouble
from tidings.trouble.runs.idle_detection import (
    Waiter,
)
from tidings.trouble.runs.judging import judge_all
from tidings.trouble.supervision.fatal_errors import FatalErrors
from tidings.trouble.supervision.feeder import Feeder
from tidings.trouble.supervision.learning.sources import SUBSCRIPTION_WAIT_S
from tidings.trouble.supervision.phases import Phases
from tidings.trouble.supervision.restarts import Restarts
from tidings.trouble.supervision.result import End, Result
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.task import INSTANCE_VARIABLE
from tidings.trouble.supervision.wiring import Wiring
from tidings.trouble.supervision.work import Work

POLL_S = 0.04
"""How often a running application is checked."""

OUTPUT_BYTES_MAX = 1024 * 1024 * 1024
"""How much a command may print in one run."""

LOG_SIZES_MAX = 100_000
"""How often the growth of the log is noted, to find the lines of a period later."""

_STALLED = (
    "A member was told to rejoin its group, but kept repeating its commit instead. It reads no "
    "further records, and can block the group until max.poll.interval.ms has passed."
)
_NEEDS_PLAINTEXT = (
    "A client connected to the broker, but never asked for a topic. The broker has neither SASL "
    "nor TLS, so set the application's security protocol to PLAINTEXT."
)
_ADDRESS_IN_USE = re.compile(
    r"(?i)address (?:already )?in use|EADDRINUSE|port \d+ .*already in use"
)
_SHARED_PORT = (
    "An instance could not listen, because its address was in use: see {log}. Only the fence can "
    "give each instance a TCP port of its own. Let the service derive its port from "
    f"{INSTANCE_VARIABLE}, or stop any other program that has the port."
)
_WRITTEN_AT_STOP = "The application wrote these outputs only when it was stopped."


class Supervisor:
    """Supervises an application that has made `promises`; without any, a command that exits."""

    def __init__(
        self,
        run: RunContext,
        *,
        host: str,
        idle_option: str,
        is_cancelled: Callable[[], bool] = lambda: False,
    ) -> None:
        """Prepare a run.

        Args:
            run: What to run.
            host: The broker's host name.
            idle_option: How the user sets the idle timeout, for remarks.
            is_cancelled: Tells whether the run has to end at once.
        """
        self._run = run
        self._application = run.application
        self._thread = run.broker
        self._role = run.role
        self._idle_option = idle_option
        self._is_cancelled = is_cancelled
        self._started_s = time.perf_counter()
        self._wiring = Wiring(run, host)
        self._work: Work
        self._log_sizes: list[tuple[float, int]] = []
        self._verdicts_at_timeout: Sequence[Verdict] = ()
        self._history_at_timeout: Sequence[Event] = ()

    def run(self, log: Path) -> Result:
        """Run the application, with its output in the file `log`.

        Raises:
            InvalidRequest: The command cannot be started, or a promise is invalid.
        """
        run, application, thread, wiring = self._run, self._application, self._thread, self._wiring
        feeder = Feeder(
            thread, run.input.topics, run.role.variation, awaits_reader=run.learned.awaits_reader
        )
        self._judge(reads_listings=False)
        with log.open("wb") as output, ExitStack() as stack:
            # A delivery lasts until the application has stopped, which may wait for it.
            after_stop = stack.enter_context(ExitStack())
            wiring.deploy(output, stack)
            delivery = run.input.delivery(wiring.recipient(output))
            after_stop.callback(delivery.close)
            work = self._work = Work(run, feeder, delivery)
            restarts = self._start(output, stack)
            phases = Phases(run, wiring, work, restarts) if run.promises else None
            fatal_errors = FatalErrors(log)
            end = self._watch(
                log, fatal_errors, restarts, phases.steps() if phases else self._idle_steps()
            )
            if phases is not None and phases.timed_out is not None:
                self._judge_before_stop(phases.timed_out)
                if self._role.variation is not None:
                    work.feeder.finish()  # The verdict then shows which input was never read.
            # A test suite exits when it has seen the outputs, whether or not they are committed.
            has_exited = end is End.EXITED and not restarts.status and application.is_restarted
            if end in (End.FINISHED, End.IDLE) or has_exited:
                thread.record().note(Event(at=thread.record().now(), what=What.STOPPED))
        wiring.guard.check()
        hints = wiring.hints(had_input=self._role.until is None)
        hints += delivery.notes
        needs_checks = any(promise.forbids_early_commits for promise in run.promises)
        if needs_checks and thread.record().commit_checks.have_all_failed:
            hints.append(commit_checks.NOT_JUDGED)
        if fatal_errors.latest:
            hints.append(f"The application reported a fatal error: {fatal_errors.latest}")
        result = Result(
            end,
            restarts.status if end is End.EXITED else None,
            time.perf_counter() - self._started_s,
            log,
            restarts.exits,
            wiring.deployment.was_killed,
            had_clients=thread.has_had_clients(),
            hints=hints,
            log_sizes=self._log_sizes,
            unread_stores=wiring.unread_stores(),
            is_restarted=application.is_restarted,
            concurrent_requests=max((r.concurrent_requests for r in wiring.relays), default=0),
        )
        if phases is not None:
            result = self._with_verdicts(result, phases)
        elif self._role.until is not None:
            result = result._replace(history=thread.history())
        self._check_ports(result)
        if not result.failure and end is not End.CANCELLED:
            wiring.guard.finish()
        is_watched = self._role.variation is not None and result.failure and result.had_clients
        if is_watched and thread.trouble.cluster.topic_requests.has_only_handshakes:
            hints.append(_NEEDS_PLAINTEXT)
        libraries = thread.trouble.cluster.libraries
        bugs = libraries.known_bugs(result.history) if result.failure else []
        hints += [f"This may be a known bug of the client library: {bug}." for bug in bugs]
        return result._replace(known_bugs=bugs)

    def _check_ports(self, result: Result) -> None:
        """Raise InvalidRequest if instances have crashed because they share a port."""
        is_local = self._application.instance_count > 1 and self._run.resources.stack is None
        has_crashed = result.status and not self._thread.trouble.events
        if is_local and has_crashed and _ADDRESS_IN_USE.search(result.describe()):
            raise InvalidRequest(_SHARED_PORT.format(log=result.output))

    def _start(self, output: IO[bytes], stack: ExitStack) -> Restarts:
        """Start the application, and expose it to trouble."""
        run, application, thread = self._run, self._application, self._thread
        cluster = thread.trouble.cluster
        restarts = Restarts(run, self._wiring, self._work)
        if run.promises:
            stack.callback(mark_end, output)
        cluster.begin_supervision(
            self._wiring.deployment.interrupt if application.is_restarted else None,
            # In the log of a test suite, the summary at the end matters most.
            partial(mark_trouble, output) if run.promises else None,
            may_commit_early=application.is_restarted
            and any(p.offsets and not p.forbids_early_commits for p in run.promises),
        )
        # Trouble must not interrupt the stop, after which nothing restarts the process.
        stack.callback(thread.call, cluster.end_supervision)
        if self._work.feeder.is_scaling:
            thread.call(cluster.instances.start_alone)
        restarts.start(range(1 if self._work.feeder.is_scaling else application.instance_count))
        return restarts

    def _watch(
        self, log: Path, fatal_errors: FatalErrors, restarts: Restarts, steps: Iterator[End | None]
    ) -> End:
        deployment = self._wiring.deployment
        while not self._is_overdue():
            time.sleep(POLL_S)
            if self._is_cancelled():
                return End.CANCELLED
            self._wiring.guard.check()
            # Without trouble to blame, a restart would only fail in the same way.
            has_given_up = fatal_errors.poll() and bool(self._thread.trouble.events)
            has_given_up &= self._application.is_restarted
            for instance in list(deployment.instances.values()):
                if not restarts.keep_running(instance, has_given_up=has_given_up):
                    return End.EXITED
            if has_given_up:
                fatal_errors.skip()
            if self._note_log_size(log) > OUTPUT_BYTES_MAX:
                return End.OUTPUT_LIMIT
            deployment.continue_interruptions(lambda: self._work.progress() is Progress.DONE)
            if end := next(steps):
                return end
        return End.TIME_LIMIT

    def _note_log_size(self, log: Path) -> int:
        """Return the size of the log, and remember when it has grown."""
        size_bytes, sizes, recorder = log.stat().st_size, self._log_sizes, self._thread.recorder
        if recorder and len(sizes) < LOG_SIZES_MAX and size_bytes > (sizes[-1][1] if sizes else 0):
            sizes.append((recorder.now(), size_bytes))
        return size_bytes

    def _is_overdue(self) -> bool:
        """Whether the time limit has passed. Restarts and waits for a CPU do not count."""
        restarts_s = self._work.readiness.restarts_s if self._work.readiness else 0.0
        elapsed_s = self._wiring.deployment.now_s() - self._started_s
        if self._run.resources.stack:  # Nothing shows how long a container has waited for a CPU.
            elapsed_s -= max(service.start_s for service in self._run.resources.services)
        return elapsed_s - restarts_s >= self._application.time_limit_s

    def _idle_steps(self) -> Iterator[End | None]:
        """Keep a command without promises running until it exits, or until `Role.until` holds."""
        until, earliest_s = self._role.until, 0.0
        while until is None:
            yield None
        recorder = self._thread.record()
        while True:
            if self._wiring.deployment.is_starting:
                earliest_s = recorder.now() + SUBSCRIPTION_WAIT_S
            elif recorder.now() >= earliest_s and until(recorder.events, recorder.now()):
                break
            yield None
        yield End.FINISHED

    def _judge(self, *, reads_listings: bool = True) -> Sequence[Verdict]:
        if not self._run.promises:
            return ()
        return judge_all(self._run.promises, self._thread, reads_listings=reads_listings)[0]

    def _judge_before_stop(self, timed_out: Waiter) -> None:
        """Judge an idle application before it is stopped, since stopping may flush its outputs."""
        baselines = [promise.baseline for promise in self._run.promises if promise.baseline]
        has_sinks = any(p.sinks for p in self._run.promises) or any(b.outputs for b in baselines)
        is_due = has_sinks or timed_out.progress is Progress.WORKING
        if is_due and not any(baseline.ends_at_stop for baseline in baselines):
            with suppress(InvalidRequest):  # The final verdict reports an error that lasts.
                self._verdicts_at_timeout = self._judge()
                self._history_at_timeout = self._thread.history()

    def _with_verdicts(self, result: Result, phases: Phases) -> Result:
        result = result._replace(
            timing=self._work.timing(), restless=list(phases.restless), unshifted=phases.unshifted
        )
        try:
            verdicts, history = list(self._judge()), self._thread.history()
        except UnreadableListing as error:
            return result._replace(error=str(error), history=self._thread.history())
        for index, earlier in enumerate(self._verdicts_at_timeout):
            if verdicts[index].is_kept and earlier.has_missing_outputs:
                earlier.remarks.append(_WRITTEN_AT_STOP)
                verdicts[index] = earlier
                result = result._replace(judged_history=self._history_at_timeout)
        if phases.timed_out is not None:
            result = result._replace(waited_s=phases.timed_out.timed_out_after_s or 0.0)
        for verdict in verdicts:
            if result.waited_s:
                verdict.note_timeout(result.waited_s, self._idle_option)
            if result.end is End.STALLED:
                verdict.remarks.append(_STALLED)
            if result.end is End.NOT_RESTARTED and (
                remark := self._run.input.remark_on_failed_restart
            ):
                verdict.remarks.append(remark.format(option=self._idle_option))
        return result._replace(verdicts=verdicts, history=history, promises=self._run.promises)
