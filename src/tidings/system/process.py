"""Starts and stops the process of a command, as a supervisor does.

A graceful stop sends one SIGTERM to the main process, as Docker and Kubernetes do. Once that has
exited, whatever it left running gets SIGTERM too, since shells do not forward the signal. After
the grace period, all remaining processes get SIGKILL.
"""

import os
import signal
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import IO

from tidings.errors import InvalidRequest
from tidings.system.process_group import ProcessGroup
from tidings.system.real_time import time

STOP_TIMEOUT_S = 30.0
"""The default grace period, as in Kubernetes."""

KILL_TIMEOUT_S = 5.0
"""How long to wait for a killed process. One that runs as another user ignores the signal."""

_POLL_S = 0.02


class CannotStart(InvalidRequest):
    """A command cannot be started. The cause is the system's error."""


class Process:
    """A running command, and the processes that it starts."""

    def __init__(
        self,
        command: Sequence[str],
        variables: Mapping[str, str],
        output: IO[bytes] | None,
        errors: IO[bytes] | None = None,
    ) -> None:
        """Start a command with additional environment variables. `errors` defaults to `output`.

        Without `output`, the command inherits our open files and can use our terminal. Call `stop`
        or `release` in the end, even if the command has exited.

        Raises:
            CannotStart: The program is missing or not executable.
        """
        is_attached = output is None
        self.group = ProcessGroup()
        try:
            with _interrupts_postponed():
                self._main = subprocess.Popen(  # noqa: S603 -- the user asked to run it
                    command,
                    stdin=None if is_attached else subprocess.DEVNULL,
                    stdout=output,
                    stderr=None if is_attached else errors or subprocess.STDOUT,
                    close_fds=not is_attached,
                    env={**os.environ, **variables},
                    start_new_session=not is_attached,
                    process_group=0 if is_attached else None,
                    preexec_fn=self.group.registration(),  # noqa: PLW1509 -- see there
                )
        except OSError as error:
            self.group.release()
            raise CannotStart(f"cannot run {command[0]}: {error.strerror}") from error
        self.pid = self.group.id = self._main.pid
        """The id of the main process, and of its group."""
        # Many applications treat a second SIGTERM as a request to exit at once.
        self._sigterm = threading.Lock()

    def wait(self, timeout_s: float) -> int | None:
        """Return the exit status; None if the main process still runs after the timeout."""
        with suppress(subprocess.TimeoutExpired):
            return self._main.wait(timeout_s)
        return None

    def terminate(self) -> None:
        """Send SIGTERM to the main process, unless that was done before. Thread-safe."""
        if self._sigterm.acquire(blocking=False):
            with suppress(PermissionError):  # as after sudo
                self._main.terminate()

    def pause(self, *, is_paused: bool) -> None:
        """Freeze all processes, or let them continue. Thread-safe. Windows cannot do this."""
        self.group.pause(is_paused=is_paused)

    def kill(self) -> None:
        """Kill all processes. Thread-safe."""
        self.group.kill()

    def stop(self, timeout_s: float) -> bool:
        """Stop all processes; return whether they exited within the grace period."""
        deadline_s = time.perf_counter() + timeout_s
        is_graceful = False
        try:
            self.terminate()
            self.pause(is_paused=False)
            if self.wait(timeout_s) is not None:
                self.group.terminate_orphans()
                while self.group.has_orphans() and time.perf_counter() < deadline_s:
                    time.sleep(_POLL_S)
                is_graceful = not self.group.has_orphans()
        finally:  # also after Ctrl-C
            if not is_graceful:
                self.kill()
                self.wait(KILL_TIMEOUT_S)
            self.release()
        return is_graceful

    def release(self) -> None:
        """Stop supervising a command that has exited, and leave its remaining children running."""
        self.group.release()


@contextmanager
def _interrupts_postponed() -> Iterator[None]:
    """Raise KeyboardInterrupt only after a block. Python discards one in the hooks of a fork."""
    interrupt = signal.default_int_handler
    numbers = (
        signal.valid_signals() if threading.current_thread() is threading.main_thread() else ()
    )
    postponed = [number for number in numbers if signal.getsignal(number) is interrupt]
    received: list[int] = []
    try:
        for number in postponed:
            signal.signal(number, lambda number, _frame: received.append(number))
        yield
    finally:
        for number in postponed:
            signal.signal(number, interrupt)
        if received:
            raise KeyboardInterrupt
