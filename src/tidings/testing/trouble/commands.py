"""Runs a command, such as the tests of a project in any language, once for each seed."""

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, NamedTuple, Protocol

from tidings.errors import InvalidRequest
from tidings.testing.trouble.history import Event, Recorder
from tidings.testing.trouble.kinds import End, Ending
from tidings.testing.trouble.maker import Happened
from tidings.testing.trouble.plan import Plan
from tidings.testing.trouble.promises import PATIENCE_S, Promise, Verdict, is_done, judge
from tidings.testing.trouble.search import Run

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
"""The environment variables that get the broker's address: Quarkus, Micronaut and many others read
the first, Spring Boot and Spring Cloud Stream the next two, examples of KafkaJS, Sarama and
Confluent's clients the rest."""

LOOK_S = 0.2
"""How often a command is looked at."""

SETTLED_S = 1.0
"""How long an application with nothing left to do must have done nothing until it is stopped."""

END_PATIENCE_S = 5.0
"""How long a command that is stopped may take to end by itself."""

END_LOOK_S = 0.02
"""How often it is looked at meanwhile."""

OUTPUT_BYTES_MAX = 1024 * 1024 * 1024
"""How much a command may print in one run."""

_LATE = "the time limit"
_TALKATIVE = "1 GiB of output"


class CommandBroker(Protocol):
    """What is needed of a `tidings.testing.real_broker.RunningBroker`."""

    @property
    def bootstrap_servers(self) -> str:
        """Where clients connect."""

    def begin_trouble(self, plan: Plan | None) -> None:
        """Cause the trouble of a plan from the next reset on."""

    def add_restarts(self, end: End) -> None:
        """Let the trouble end the application as well, until the next reset."""

    def expire_clients(self) -> None:
        """Let the sessions and transactions of clients that have gone time out now."""

    def trouble(self) -> list[Happened]:
        """Return the trouble since then."""

    def reset(self) -> None:
        """Become a new, empty broker."""

    def record(self) -> Recorder:
        """Begin to record what clients do."""

    def history(self) -> Sequence[Event]:
        """Return what clients did since then."""

    def has_clients(self) -> bool:
        """Whether any client is connected."""

    def has_had_clients(self) -> bool:
        """Whether any client has connected since the last reset."""


class Task(NamedTuple):
    """What is run again and again."""

    command: Sequence[str]
    time_limit_s: float
    """A run that takes longer has failed."""
    folder: Path
    """For the output of each run."""
    variables: Sequence[str] = VARIABLES
    promise: Promise | None = None
    """What the application promises. It is stopped when it has nothing left to do."""
    prepare: Callable[[], object] = lambda: None
    """Writes what the application finds when it starts."""


class Ended(NamedTuple):
    """How a run ended."""

    status: int | None
    """The exit status; None if the command was stopped."""
    stopped_after: str
    """What the run did not get past; empty if it was not too much for us."""
    seconds: float
    output: Path
    verdict: Verdict | None = None
    events: Sequence[Event] = ()
    """The history, if something was promised."""
    has_connected: bool = True
    """Whether any client has used the broker."""

    @property
    def has_failed(self) -> bool:
        """Whether something is wrong with the application."""
        is_kept = self.verdict is None or self.verdict.is_kept
        return bool(self.stopped_after or self.status) or not is_kept


class CommandRuns:
    """Runs a command against a broker."""

    def __init__(
        self, task: Task, broker: CommandBroker, note: Callable[[Run[Ended]], None]
    ) -> None:
        """Tell `note` of each run."""
        self._task = task
        self._broker = broker
        self._note = note
        self._count = 0
        self._process: subprocess.Popen[bytes] | None = None
        # Set when trouble has ended the process.
        self._is_ended = threading.Event()

    def run(self, plan: Plan) -> Run[Ended]:
        """Run the command with the trouble of a plan.

        Raises:
            InvalidRequest: It cannot be run, or its promise cannot be judged.
        """
        promise = self._task.promise
        self._broker.begin_trouble(plan)
        self._broker.reset()
        recorder = self._broker.record() if promise else None
        self._task.prepare()
        if recorder is not None and recorder.moves:
            # It has its records. A test that writes them itself could not be started again.
            self._broker.add_restarts(self._end_by_trouble)
        self._count += 1
        ended = self._end_of(self._task.folder / f"run-{self._count}.log", recorder)
        ended = ended._replace(has_connected=self._broker.has_had_clients())
        if promise is not None:
            events = self._broker.history()
            ended = ended._replace(verdict=judge(promise, events), events=events)
        done = Run(plan, ended.has_failed, self._broker.trouble(), ended)
        self._note(done)
        return done

    def _end_by_trouble(self, how: Ending) -> None:
        """End the command if it still runs. The broker's thread calls this."""
        process = self._process
        if process is not None and process.poll() is None:
            self._is_ended.set()
            _end(process, is_forced=how is Ending.KILLED)

    def _end_of(self, output: Path, recorder: Recorder | None) -> Ended:
        """Run the command, again if trouble ends it, and return how it ended."""
        begun_s = time.perf_counter()
        has_clients = _never
        with output.open("wb") as file:
            while True:
                self._is_ended.clear()
                process = self._process = self._begin(file)
                watched = None
                if self._task.promise is not None and recorder is not None:
                    watched = _Watched(self._task.promise, recorder, has_clients)
                try:
                    status, stopped_after = self._wait(process, begun_s, watched, output)
                finally:
                    _stop(process, self._broker.has_clients)
                if stopped_after or not self._is_ended.is_set():
                    break
                self._broker.expire_clients()
                has_clients = self._broker.has_clients
        return Ended(status, stopped_after, time.perf_counter() - begun_s, output)

    def _begin(self, output: IO[bytes]) -> "subprocess.Popen[bytes]":
        command, address = self._task.command, self._broker.bootstrap_servers
        try:
            return subprocess.Popen(  # noqa: S603 -- to run it is the purpose
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                env={**os.environ, **dict.fromkeys(self._task.variables, address)},
                # So that whatever it starts can be stopped with it.
                start_new_session=True,
            )
        except OSError as error:
            raise InvalidRequest(f"{command[0]} cannot be run: {error.strerror}") from error

    def _wait(
        self,
        process: "subprocess.Popen[bytes]",
        begun_s: float,
        watched: "_Watched | None",
        output: Path,
    ) -> tuple[int | None, str]:
        """Wait for the end; return the exit status, if any, and the limit that was reached."""
        while time.perf_counter() - begun_s < self._task.time_limit_s:
            with suppress(subprocess.TimeoutExpired):
                return process.wait(LOOK_S), ""
            if output.stat().st_size > OUTPUT_BYTES_MAX:
                return None, _TALKATIVE
            if self._is_ended.is_set() or (watched is not None and watched.is_over()):
                return None, ""
        return None, _LATE


def _never() -> bool:
    return False


class _Watched:
    """An application that made a promise, and does not end by itself."""

    def __init__(
        self, promise: Promise, recorder: Recorder, has_clients: Callable[[], bool]
    ) -> None:
        """`has_clients` tells when an application has begun that may have nothing left to do."""
        self._has_clients = has_clients
        self._promise = promise
        self._recorder = recorder
        self._moves = recorder.moves
        # Since when it has done nothing, from its first move on; it may take long to start.
        self._idle_since_s: float | None = None
        self._is_judged = False

    def is_over(self) -> bool:
        """Whether it has done all that it had to do, or nothing for too long."""
        moves, now_s = self._recorder.moves, self._recorder.now()
        if moves != self._moves:
            self._moves, self._idle_since_s, self._is_judged = moves, now_s, False
        if self._idle_since_s is None:
            self._idle_since_s = now_s if self._has_clients() else None
            return False
        idle_s = now_s - self._idle_since_s
        if idle_s > SETTLED_S and not self._is_judged:
            self._is_judged = True
            return is_done(self._promise, self._recorder.events)
        return idle_s > PATIENCE_S


def _stop(process: "subprocess.Popen[bytes]", has_clients: Callable[[], bool]) -> None:
    """End a command, and what it has left running: the next run must not meet its clients."""
    _end(process, is_forced=False)
    until_s = time.perf_counter() + END_PATIENCE_S
    while process.poll() is None or has_clients() or _has_processes(process.pid):
        if time.perf_counter() > until_s:
            _end(process, is_forced=True)
            process.wait()
            return
        time.sleep(END_LOOK_S)


def _has_processes(group: int) -> bool:
    """Whether a process group has any left, once its first process has ended."""
    if sys.platform == "win32":
        return False  # Windows has no process groups.
    else:  # noqa: RET505 -- so that types are checked for both
        with suppress(ChildProcessError):
            # In a container, what a command leaves behind may become our child.
            while os.waitpid(-group, os.WNOHANG)[0]:
                pass
        try:
            os.killpg(group, 0)
        except ProcessLookupError:
            return False
        return True


def _end(process: "subprocess.Popen[bytes]", *, is_forced: bool) -> None:
    with suppress(ProcessLookupError, PermissionError):
        if sys.platform == "win32":
            process.terminate()  # Windows has no gentler way
        else:
            os.killpg(process.pid, signal.SIGKILL if is_forced else signal.SIGTERM)
