"""Signals a command together with the processes that it starts.

The command leads a process group, which its children inherit. A process that leaves the group on
purpose, such as Gradle's daemon, is left alone.

No handler runs when Tidings itself gets SIGKILL. So each group has a *watchdog*: a shell that waits
on a pipe which only Tidings has open. If the pipe closes, it kills the group.
"""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Collection
from contextlib import suppress

_WATCHDOG_SCRIPT = 'read -r group || exit; read -r _; kill -s KILL -- "-$group"'


class ProcessGroup:
    """The processes of one command. Its methods are thread-safe, except `release`.

    Start the command as the leader of a new group, with `registration` as its `preexec_fn`, and
    then set `id`. Windows has no groups: there, only the command itself can be ended.
    """

    def __init__(self) -> None:
        self.id: int | None = None
        """The leader's process id; None before the start and after `release`."""
        self._watchdog: subprocess.Popen[bytes] | None = None
        if sys.platform != "win32":
            self._watchdog = subprocess.Popen(  # noqa: S603 -- a constant script
                ["/bin/sh", "-c", _WATCHDOG_SCRIPT],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,  # so that it survives a signal to our own group
            )

    def registration(self) -> Callable[[], object] | None:
        """Return the function by which the leader reports its id, between fork and exec.

        This process could be killed before it has reported the id itself. The function takes no
        lock, so it is safe although other threads run.
        """
        if self._watchdog is None or self._watchdog.stdin is None:
            return None
        pipe = self._watchdog.stdin.fileno()
        return lambda: os.write(pipe, b"%d\n" % os.getpid())

    def send(self, number: int) -> bool:
        """Send a signal to all processes; return whether any got it."""
        if (group := self.id) is None:
            return False
        # The system refuses for another user's processes, and macOS also for zombies.
        with suppress(ProcessLookupError, PermissionError):
            if sys.platform == "win32":
                os.kill(group, number)
            else:
                os.killpg(group, number)
            return True
        return False

    def kill(self) -> None:
        """Kill all processes."""
        if sys.platform == "win32":
            with suppress(OSError):  # The command has exited.
                self.send(signal.SIGTERM)
        else:
            self.send(signal.SIGKILL)

    def pause(self, *, is_paused: bool) -> None:
        """Freeze all processes, or let them continue. Windows cannot do this."""
        if sys.platform != "win32":
            self.send(signal.SIGSTOP if is_paused else signal.SIGCONT)

    def terminate_orphans(self) -> None:
        """Send SIGTERM to the processes that have outlived the leader."""
        if sys.platform != "win32":
            self.send(signal.SIGTERM)

    def has_orphans(self) -> bool:
        """Whether any process is left. Call this only after the leader has been waited for."""
        if sys.platform == "win32" or self.id is None:
            return False
        else:  # noqa: RET505 -- so that both branches are type-checked
            with suppress(ChildProcessError):
                # In a container, orphans may become children of this process.
                while os.waitpid(-self.id, os.WNOHANG)[0]:
                    pass
            return self.send(0)

    def release(self) -> None:
        """Leave the remaining processes alone. The system may reuse the id of an empty group."""
        self.id = None
        watchdog, self._watchdog = self._watchdog, None
        if watchdog is not None:
            with watchdog:
                watchdog.kill()


def members_of(process_groups: Collection[int]) -> list[int]:
    """Return the id of each process in some groups. Windows has none."""
    import psutil  # noqa: PLC0415 -- a faster start

    members: list[int] = []
    if sys.platform != "win32" and process_groups:
        for process_id in psutil.pids():
            with suppress(OSError):  # It has ended.
                if os.getpgid(process_id) in process_groups:
                    members.append(process_id)
    return members
