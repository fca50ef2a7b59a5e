"""Runs a command as if the shell had started it: with our terminal, signals and exit status.

The command leads a process group of its own, so that whatever it starts can be stopped with it. A
terminal serves one group at a time, so this module does what a shell does for a job:

- Signals that we receive are passed on. Those of a terminal go to the whole group.
- A command that a person typed, outside a pipeline, gets the terminal at once. Otherwise the
  terminal stays with the script or the pager, until the kernel stops the command for using it.
- When Ctrl-Z stops the command, we stop too, so that the shell shows its prompt.
"""

import asyncio
import os
import shutil
import signal
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import NoReturn

from tidings.system.process import STOP_TIMEOUT_S, Process

LEFTOVER_TIMEOUT_S = 5.0
"""The time between SIGTERM and SIGKILL for processes that outlive the command."""

TERMINAL_RETRY_S = 0.1
"""How often a command tries again to get a terminal that another job has."""

_SIGNALED = 128
"""Shells report death by a signal as this number plus the signal's."""

Launch = Callable[[Callable[[], Process]], Process]
"""Calls the function that starts a process, perhaps on another thread."""


class _PortableJob:
    """A command without job control, as on Windows, where Ctrl-C reaches all of a console."""

    def __init__(
        self,
        command: Sequence[str],
        variables: Mapping[str, str],
        on_exit: Callable[[], None],
        launch: Launch,
    ) -> None:
        """Start a command from the main thread's event loop, which later calls `on_exit`.

        Raises:
            CannotStart: The program is missing or not executable.
        """
        self._loop = asyncio.get_running_loop()
        # The command may cause a signal as soon as it runs. The loop handles that after this call.
        self._catch_signals()
        self._process = launch(lambda: Process(self._resolved(command), variables, None))
        self.status = 1
        """The exit status, once the command has exited; negative for a signal."""
        self._hand_over_terminal()
        self._thread = threading.Thread(target=self._supervise, args=[on_exit], daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Stop the command, if it still runs."""
        if self._thread.is_alive():
            self._process.stop(STOP_TIMEOUT_S)
            self._thread.join()

    def exit(self) -> NoReturn:
        """End this process as the command ended."""
        sys.exit(_SIGNALED - self.status if self.status < 0 else self.status)

    def _supervise(self, on_exit: Callable[[], None]) -> None:
        self.status = self._wait()
        self._process.stop(LEFTOVER_TIMEOUT_S)
        with suppress(RuntimeError):  # The loop is closed if the broker has failed.
            self._loop.call_soon_threadsafe(on_exit)

    def _resolved(self, command: Sequence[str]) -> Sequence[str]:
        # Windows does not find npm.cmd or mvn.cmd by itself.
        return [shutil.which(command[0]) or command[0], *command[1:]]

    def _catch_signals(self) -> None:
        signal.signal(signal.SIGINT, lambda _number, _frame: None)

    def _hand_over_terminal(self) -> None:
        pass

    def _wait(self) -> int:
        while (status := self._process.wait(STOP_TIMEOUT_S)) is None:
            pass
        return status


# The first condition is for the type checker, which recognizes only `sys.platform`.
if sys.platform == "win32" or os.name == "nt":
    Job = _PortableJob
else:
    _FOR_GROUP = (signal.SIGINT, signal.SIGQUIT, signal.SIGHUP, signal.SIGTSTP, signal.SIGWINCH)
    _FOR_MAIN_PROCESS = (signal.SIGTERM, signal.SIGUSR1, signal.SIGUSR2)

    class Job(_PortableJob):  # type: ignore[no-redef]
        """A command that gets our signals, and our terminal when it needs it."""

        _had_terminal = False

        def exit(self) -> NoReturn:
            """End this process as the command ended."""
            if self.status == -signal.SIGINT:
                # A shell leaves a loop only if Ctrl-C reached it, and killed its child too.
                signal.signal(signal.SIGINT, signal.SIG_DFL)
                os.kill(0 if self._had_terminal else os.getpid(), signal.SIGINT)
            super().exit()

        def _resolved(self, command: Sequence[str]) -> Sequence[str]:
            return command

        def _hand_over_terminal(self) -> None:
            if _leads_group() and sys.stdout.isatty():
                _move_terminal(os.getpgrp(), self._process.pid)

        def _catch_signals(self) -> None:
            for number in (*_FOR_GROUP, *_FOR_MAIN_PROCESS):
                if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
                    self._loop.add_signal_handler(number, self._send, number)

        def _send(self, number: int) -> None:
            if number in _FOR_GROUP or number == signal.SIGCONT:
                self._process.group.send(number)
                return
            with suppress(ProcessLookupError, PermissionError):
                os.kill(self._process.pid, number)

        def _wait(self) -> int:
            pid = self._process.pid
            try:
                while os.WIFSTOPPED(status := os.waitpid(pid, os.WUNTRACED)[1]):
                    if os.WSTOPSIG(status) != signal.SIGSTOP:  # Its sender will continue it.
                        self._loop.call_soon_threadsafe(self._handle_stop, os.WSTOPSIG(status))
                        time.sleep(TERMINAL_RETRY_S)
            except ChildProcessError, RuntimeError:  # `stop` has taken over.
                return 1
            finally:
                self._had_terminal = _move_terminal(pid, os.getpgrp())
            return os.waitstatus_to_exitcode(status)

        def _handle_stop(self, number: int) -> None:
            """Continue a command that Ctrl-Z, or its use of the terminal, has stopped."""
            ours, theirs = os.getpgrp(), self._process.pid
            had_terminal = _move_terminal(theirs, ours)
            if number == signal.SIGTSTP:
                _suspend(number, with_group=had_terminal)
                if had_terminal:
                    _move_terminal(ours, theirs)
            elif not _move_terminal(ours, theirs) and _leads_group():
                _suspend(number, with_group=True)
            self._send(signal.SIGCONT)

    def _leads_group() -> bool:
        return os.getpgrp() == os.getpid()

    def _move_terminal(owner: int, group: int) -> bool:
        """Give the terminal to a process group if `owner` has it; return whether it had."""
        # Otherwise the kernel stops a background process that does this.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTTOU])
        try:
            with open("/dev/tty", "rb", buffering=0) as terminal:  # noqa: PTH123
                if os.tcgetpgrp(terminal.fileno()) != owner:
                    return False
                os.tcsetpgrp(terminal.fileno(), group)
                return True
        except OSError:  # There is no terminal, or it was closed.
            return False
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def _suspend(number: int, *, with_group: bool) -> None:
        """Stop until the shell continues us. Without such a shell, the kernel ignores this."""
        handler = signal.signal(number, signal.SIG_DFL)
        os.kill(0 if with_group else os.getpid(), number)
        signal.signal(number, handler)
