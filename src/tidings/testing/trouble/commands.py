"""Runs a command, which is a test suite or an application, with the trouble of a plan."""

import time
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from functools import partial
from itertools import repeat
from pathlib import Path
from typing import IO, TYPE_CHECKING, NamedTuple

from tidings.testing.trouble.cluster import Shutdown
from tidings.testing.trouble.history import Event, Recorder, What
from tidings.testing.trouble.idle_detection import WORK_TIMEOUT_S, Waiter
from tidings.testing.trouble.input_writer import Input, LateInputs
from tidings.testing.trouble.kinds.inputs import LateInput
from tidings.testing.trouble.plan import Plan
from tidings.testing.trouble.process import STOP_TIMEOUT_S, Process
from tidings.testing.trouble.promises import Promise, Verdict, judge
from tidings.testing.trouble.promises.progress import Progress, progress_of
from tidings.testing.trouble.promises.verdict import Breach
from tidings.testing.trouble.scope import UNLIMITED, Scope
from tidings.testing.trouble.search import Run
from tidings.testing.trouble.seeds import avoid

if TYPE_CHECKING:
    from tidings.testing.real_broker import RunningBroker

VARIABLES = (
    "KAFKA_BOOTSTRAP_SERVERS",
    "SPRING_KAFKA_BOOTSTRAP_SERVERS",
    "SPRING_CLOUD_STREAM_KAFKA_BINDER_BROKERS",
    "KAFKA_BOOTSTRAP_SERVER",
    "KAFKA_BOOTSTRAP",
    "KAFKA_BROKERS",
    "KAFKA_BROKER",
    "BOOTSTRAP_SERVERS",
)
"""The environment variables that get the broker's address. Quarkus, Micronaut and many others read
the first, and Spring the next two. The rest are common in examples."""

POLL_S = 0.1
"""How often a running command is checked."""

QUIET_S = 1.0
"""An application that has finished its work is stopped after it has been idle for this long."""

PAUSE_QUIET_S = 0.3
PAUSE_TIMEOUT_S = 2.0
"""The idle time that counts as a pause: the first if no work is left, otherwise the second.

A second member may visit during the application's first pause. Late input is written after it."""

START_S = 10.0
"""How long to wait for the first fetch of a restarted application that has no work left."""

FUTILE_EXITS_MAX = 3
"""Restarts end after this many consecutive exits without a new commit or new trouble."""

RESTARTS_MAX = 100
"""An application that exits by itself is not restarted after this many restarts in a run."""

DISCONNECT_TIMEOUT_S = 5.0
"""How long the broker may take to finish the requests of a process that has ended."""

OUTPUT_BYTES_MAX = 1024 * 1024 * 1024
"""How much a command may print in one run."""

_STALLED = (
    "A member was told to rejoin its group, but kept repeating its commit instead. The group can "
    "assign no partitions until max.poll.interval.ms has passed."
)


class Task(NamedTuple):
    """A command, and how to run it."""

    command: Sequence[str]
    time_limit_s: float
    folder: Path
    """The directory for the log of each run."""
    variables: Sequence[str] = VARIABLES
    promise: Promise | None = None
    """The promise to check. If set, the command is stopped when it has finished its work."""
    input: Input | None = None
    """The input to write. Without it, the command writes its own and is never restarted."""
    scope: Scope = UNLIMITED
    idle_timeout_s: float | None = None
    stop_timeout_s: float = STOP_TIMEOUT_S
    may_restart: bool = True
    topics: Mapping[str, int] = {}
    """Topics to create before each run, with their partition counts."""


class End(Enum):
    """Why a process, or a run, ended."""

    EXITED = "exited"
    """The process exited on its own."""
    FINISHED = "finished"
    """The application finished its work."""
    IDLE = "idle"
    """The application made no progress within the idle timeout."""
    STALLED = "stalled"
    """The application finished its work, but blocked a rebalance of its group."""
    SHUT_DOWN = "shut down"
    """Trouble stopped or killed the process."""
    TIME_LIMIT = "the time limit"
    OUTPUT_LIMIT = "1 GiB of output"


class Result(NamedTuple):
    """The result of a run."""

    end: End
    status: int | None
    """The exit status, if the last process exited by itself."""
    seconds: float
    output: Path
    exits: int = 0
    """How often the application exited by itself and was restarted."""
    was_killed: bool = False
    """Whether a process outlasted the grace period after SIGTERM."""
    verdict: Verdict | None = None
    history: Sequence[Event] = ()
    """Recorded only if there is a promise."""
    had_clients: bool = True

    @property
    def failure(self) -> str:
        """How the application failed; empty if it did not."""
        breaches = set(self.verdict.counts) if self.verdict else set()
        if self.end in (End.TIME_LIMIT, End.OUTPUT_LIMIT):
            return f"stopped after {self.end.value}"
        if self.status:
            cause = f"signal {-self.status}" if self.status < 0 else f"exit status {self.status}"
            return f"crashed with {cause}" if self.verdict else f"failed with {cause}"
        if self.end is End.STALLED and not breaches:
            return "hung in a rebalance"
        if breaches == {Breach.UNPROCESSED}:
            return "hung" if self.end is End.IDLE else "exited with records unprocessed"
        return "broke its promise" if breaches else ""


class CommandRunner:
    """Runs a command against a broker, once for each plan."""

    def __init__(self, task: Task, broker: "RunningBroker") -> None:
        self._task = task
        self._broker = broker
        self._run_count = 0

    def run(self, plan: Plan) -> Run[Result]:
        """Run the command on an empty broker, with the trouble of a plan.

        Raises:
            InvalidRequest: The command cannot be started, or its promise cannot be judged.
        """
        task, broker = self._task, self._broker
        broker.begin_trouble(plan, scope=task.scope)
        broker.reset()
        recorder = broker.record() if task.promise else None
        for topic, partition_count in task.topics.items():
            broker.create_topic(topic, partition_count)
        late = {} if task.input is None else broker.write_input(task.input)
        self._run_count += 1
        output = task.folder / f"run-{self._run_count}.log"
        with output.open("wb") as file:
            supervisor = _Supervisor(task, broker, recorder, file, late)
            result = supervisor.run(output)
        if task.promise is not None:
            history = broker.history()
            verdict = judge(task.promise, history)
            if supervisor.timed_out_after_s is not None:
                verdict.note_timeout(supervisor.timed_out_after_s, "--idle-timeout")
            if result.end is End.STALLED:
                verdict.remarks.append(_STALLED)
            result = result._replace(verdict=verdict, history=history)
        opportunities = broker.opportunities()
        if result.end is End.EXITED:
            # A batch job need not wait for more input.
            opportunities = avoid(opportunities, LateInput)
        return Run(plan, bool(result.failure), broker.trouble(), result, opportunities)


class _Supervisor:
    """Keeps the application running for one run, as its deployment would."""

    def __init__(
        self,
        task: Task,
        broker: "RunningBroker",
        recorder: Recorder | None,
        output: IO[bytes],
        late_inputs: LateInputs,
    ) -> None:
        self._late_inputs = late_inputs
        self._is_pause_due = task.input is not None
        self._task = task
        self._broker = broker
        self._recorder = recorder
        self._output = output
        self._started_s = time.perf_counter()
        self._is_restarting = task.input is not None and task.may_restart
        self._interrupted: set[Process] = set()
        self.timed_out_after_s: float | None = None

    def run(self, path: Path) -> Result:
        """Run the command, and restart it as often as needed."""
        restarts = exits = futile_exits = 0
        was_killed = False
        while True:
            counts_before = self._progress_counts()
            end, status, is_graceful = self._run_once(path)
            was_killed |= not is_graceful
            if end is End.EXITED:
                futile_exits = futile_exits + 1 if counts_before == self._progress_counts() else 0
                is_futile = futile_exits >= FUTILE_EXITS_MAX or restarts >= RESTARTS_MAX
                if is_futile or not self._needs_restart(status):
                    break
                exits += 1
            elif end is not End.SHUT_DOWN:
                break
            restarts += 1
            self._note_exit(status)
            self._broker.expire_clients()
        seconds = time.perf_counter() - self._started_s
        had_clients = self._broker.has_had_clients()
        return Result(end, status, seconds, path, exits, was_killed, had_clients=had_clients)

    def _progress_counts(self) -> tuple[int, int]:
        """Return the number of distinct commits, and the number of trouble events."""
        events = self._recorder.events if self._recorder else ()
        commits = {
            (event.group, event.topic, event.partition, event.first)
            for event in events
            if event.what is What.COMMITTED
        }
        return len(commits), len(self._broker.trouble())

    def _needs_restart(self, status: int | None) -> bool:
        """Whether to restart an application that exited by itself."""
        promise, recorder = self._task.promise, self._recorder
        if not self._is_restarting or promise is None or recorder is None:
            return False
        if not self._broker.has_had_clients():
            return False
        progress = progress_of(promise, recorder.events)
        has_trouble = bool(self._broker.trouble())
        if status:
            # With the work done and no trouble to blame, the failure is the command's own.
            return has_trouble or progress is not Progress.DONE
        return progress is Progress.WORKING

    def _note_exit(self, status: int | None) -> None:
        words = "was shut down" if status is None else f"exited with status {status}"
        self._output.write(f"--- tidings: the application {words}; restarting it ---\n".encode())
        self._output.flush()
        if self._recorder is not None:
            self._recorder.note(Event(at=self._recorder.now(), what=What.RESTARTED, words=words))

    def _shut_down(self, process: Process, how: Shutdown) -> None:
        """End a process on behalf of trouble. Runs in the broker's thread."""
        self._interrupted.add(process)
        if how is Shutdown.KILL:
            process.kill()
        else:
            process.terminate()

    def _run_once(self, path: Path) -> tuple[End, int | None, bool]:
        """Run one process; return its end, its exit status, and whether it stopped gracefully."""
        address = self._broker.bootstrap_servers
        variables = dict.fromkeys(self._task.variables, address)
        process = Process(self._task.command, variables, self._output)
        try:
            if self._is_restarting:
                self._broker.allow_restarts(partial(self._shut_down, process))
            end, status = self._watch(process, path)
            # Trouble must not interrupt the stop: after the last one, nothing restarts the process.
            self._broker.allow_restarts(None)
        finally:
            is_graceful = process.stop(self._task.stop_timeout_s)
        deadline_s = time.perf_counter() + DISCONNECT_TIMEOUT_S
        while self._broker.has_clients() and time.perf_counter() < deadline_s:
            time.sleep(POLL_S / 5)
        return end, status, is_graceful

    def _watch(self, process: Process, path: Path) -> tuple[End, int | None]:
        """Wait until a process exits or has to be stopped; return why, and its exit status."""
        promise, recorder = self._task.promise, self._recorder
        checks: Iterator[End | None] = repeat(None)
        if promise is not None and recorder is not None:
            checks = self._check_work(promise, recorder, len(recorder.events))
        while time.perf_counter() - self._started_s < self._task.time_limit_s:
            status = process.wait(POLL_S)
            if process in self._interrupted:
                return End.SHUT_DOWN, None
            if status is not None:
                return End.EXITED, status
            if path.stat().st_size > OUTPUT_BYTES_MAX:
                return End.OUTPUT_LIMIT, None
            if end := next(checks):
                return end, None
        return End.TIME_LIMIT, None

    def _check_work(
        self, promise: Promise, recorder: Recorder, first_event: int
    ) -> Iterator[End | None]:
        """Yield None for as long as the application must keep running, then the reason to stop."""
        broker = self._broker
        # The idle timer starts with the first connection, since a start may take long.
        while not broker.has_clients():
            yield None
        connected_s = recorder.now()
        new_waiter = partial(Waiter, [promise], recorder, broker.is_rebalancing, is_running=True)

        def has_started() -> bool:
            # After a restart all outputs may exist already. It must get the chance to repeat them.
            has_fetched = any(event.what is What.FETCHED for event in recorder.events[first_event:])
            return has_fetched or recorder.now() > connected_s + START_S

        if self._is_pause_due:
            waiter = new_waiter(idle_timeout_s=PAUSE_TIMEOUT_S, quiet_s=PAUSE_QUIET_S)
            while not (waiter.is_over() and has_started()):
                yield None
            self._is_pause_due = False
            broker.note_idle(promise.source)
            while broker.is_rebalancing():
                yield None
        while self._late_inputs:
            partition, record = self._late_inputs.popitem()
            broker.append(promise.source, [record], partition=partition)

        waiter = new_waiter(idle_timeout_s=self._task.idle_timeout_s, quiet_s=QUIET_S)
        while not (waiter.is_over() and (waiter.timed_out_after_s or has_started())):
            yield None
        self.timed_out_after_s = waiter.timed_out_after_s
        if self.timed_out_after_s is not None:
            yield End.IDLE
        deadline_s = recorder.now() + (self._task.idle_timeout_s or WORK_TIMEOUT_S)
        while broker.is_rejoin_overdue():
            yield None if recorder.now() < deadline_s else End.STALLED
        yield End.FINISHED
