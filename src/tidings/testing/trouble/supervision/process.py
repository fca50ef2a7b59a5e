"""Starts and stops the process of a command, as a supervisor does.

A graceful stop sends one SIGTERM to the main process, as Docker and Kubernetes do. Once that has
exited, whatever it left running gets SIGTERM too, since shells do not forward the signal. After
the grace period, all remaining processes get SIGKILL.

The command leads a process group, which its children inherit. A process that leaves the group on
purpose, such as Gradle's daemon, is left alone.

No handler runs when Tidings itself gets SIGKILL. So each command has a *watchdog*: a shell that
waits on a pipe which only Tidings has open. If the pipe closes, it kills the group.
"""

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import IO

from tidings.errors import InvalidRequest

STOP_TIMEOUT_S = 30.0
"""The default grace period, as in Kubernetes."""

_POLL_S = 0.02

_WATCHDOG_SCRIPT = 'read -r group || exit; read -r _; kill -s KILL -- "-$group"'


class CannotStart(InvalidRequest):
    """A command cannot be started. The cause is the system's error."""


class _Watchdog:
    """Kills a process group if this process dies. On Windows, it does nothing."""

    def __init__(self) -> None:
        self._shell: subprocess.Popen[bytes] | None = None
        if sys.platform != "win32":
            self._shell = subprocess.Popen(  # noqa: S603 -- a constant script
                ["/bin/sh", "-c", _WATCHDOG_SCRIPT],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,  # so that it survives a signal to our own group
            )

    def registration(self) -> Callable[[], object] | None:
        """Return the function by which a group's leader reports its id, between fork and exec.

        This process could be killed before it has reported the id itself. The function takes no
        lock, so it is safe although other threads run.
        """
        if self._shell is None or self._shell.stdin is None:
            return None
        pipe = self._shell.stdin.fileno()
        return lambda: os.write(pipe, b"%d\n" % os.getpid())

    def dismiss(self) -> None:
        shell, self._shell = self._shell, None
        if shell is not None:
            with shell:
                shell.kill()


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
        self._watchdog = _Watchdog()
        try:
            self._main = subprocess.Popen(  # noqa: S603 -- the user asked to run it
                command,
                stdin=None if is_attached else subprocess.DEVNULL,
                stdout=output,
                stderr=None if is_attached else errors or subprocess.STDOUT,
                close_fds=not is_attached,
                env={**os.environ, **variables},
                start_new_session=not is_attached,
                process_group=0 if is_attached else None,
                preexec_fn=self._watchdog.registration(),  # noqa: PLW1509 -- see there
            )
        except OSError as error:
            self._watchdog.dismiss()
            raise CannotStart(f"cannot run {command[0]}: {error.strerror}") from error
        self.pid = self._main.pid
        """The id of the main process, and of its group."""
        # Many applications treat a second SIGTERM as a request to exit at once.
        self._sigterm = threading.Lock()
        self._is_stopped = False

    def wait(self, timeout_s: float) -> int | None:
        """Return the exit status; None if the main process still runs after the timeout."""
        with suppress(subprocess.TimeoutExpired):
            return self._main.wait(timeout_s)
        return None

    def terminate(self) -> None:
        """Send SIGTERM to the main process, unless that was done before. Thread-safe."""
        if self._sigterm.acquire(blocking=False):
            self._main.terminate()

    def pause(self, *, is_paused: bool) -> None:
        """Freeze all processes, or let them continue. Thread-safe. Windows cannot do this."""
        if sys.platform != "win32" and not self._is_stopped:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(self._main.pid, signal.SIGSTOP if is_paused else signal.SIGCONT)

    def kill(self) -> None:
        """Kill all processes. Thread-safe."""
        if not self._is_stopped:  # The system may reuse the id of a group that has ended.
            self._signal_group(is_forced=True)

    def stop(self, timeout_s: float) -> bool:
        """Stop all processes; return whether they exited within the grace period."""
        deadline_s = time.perf_counter() + timeout_s
        is_graceful = False
        try:
            self.terminate()
            self.pause(is_paused=False)
            if self.wait(timeout_s) is not None:
                self._signal_group(is_forced=False)
                while self._has_children() and time.perf_counter() < deadline_s:
                    time.sleep(_POLL_S)
                is_graceful = not self._has_children()
        finally:  # also after Ctrl-C
            if not is_graceful:
                self.kill()
                self._main.wait()
            self.release()
        return is_graceful

    def release(self) -> None:
        """Stop supervising a command that has exited, and leave its remaining children running."""
        self._is_stopped = True
        self._watchdog.dismiss()

    def _signal_group(self, *, is_forced: bool) -> None:
        with suppress(ProcessLookupError, PermissionError):
            if sys.platform == "win32":
                self._main.terminate()  # Windows has neither groups nor a graceful signal.
            else:
                os.killpg(self._main.pid, signal.SIGKILL if is_forced else signal.SIGTERM)

    def _has_children(self) -> bool:
        """Whether the group has processes left, after the main one has exited."""
        if sys.platform == "win32":
            return False
        else:  # noqa: RET505 -- so that both branches are type-checked
            with suppress(ChildProcessError):
                # In a container, orphans may become children of this process.
                while os.waitpid(-self._main.pid, os.WNOHANG)[0]:
                    pass
            try:
                os.killpg(self._main.pid, 0)
            except (ProcessLookupError, PermissionError):
                return False
            return True
