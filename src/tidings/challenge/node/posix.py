"""POSIX functions that nodes and the workbench need: on Windows, use WSL.

The module can be imported everywhere, so that the other commands work.
"""

import contextlib
import os
import signal
import sys

from tidings.errors import InvalidRequest


def require_posix(what: str) -> None:
    """Refuse to go on where there are no process groups and no pipes that an event loop can read.

    Raises:
        InvalidRequest: This is Windows.
    """
    if os.name == "nt":
        raise InvalidRequest(
            f"{what} does not run on Windows. Install Tidings in WSL (`wsl --install`), and start "
            "it there."
        )


# The first half is for the type checker, which recognises a platform only this way.
if sys.platform == "win32" or os.name == "nt":
    KILL = STOP = CONTINUE = signal.SIGTERM

    def signal_group(group: int, number: signal.Signals) -> None:
        """Refuse."""
        raise NotImplementedError(group, number)

    def set_blocking(descriptor: int, *, is_blocking: bool) -> None:
        """Refuse."""
        raise NotImplementedError(descriptor, is_blocking)

    def enlarge_pipe(descriptor: int, size_bytes: int) -> None:
        """Refuse."""
        raise NotImplementedError(descriptor, size_bytes)

    def read_into(descriptor: int, buffer: memoryview) -> int:
        """Refuse."""
        raise NotImplementedError(descriptor, buffer)

else:
    import fcntl

    KILL, STOP, CONTINUE = signal.SIGKILL, signal.SIGSTOP, signal.SIGCONT

    def signal_group(group: int, number: signal.Signals) -> None:
        """Send a signal to a process and all that it started, unless they have ended."""
        try:
            os.killpg(group, number)
        except ProcessLookupError:
            return
        except PermissionError:
            # What macOS says of a group whose processes have ended and were not waited for.
            if sys.platform != "darwin":
                raise

    def set_blocking(descriptor: int, *, is_blocking: bool) -> None:
        """Have reads and writes wait, or not."""
        os.set_blocking(descriptor, is_blocking)

    def enlarge_pipe(descriptor: int, size_bytes: int) -> None:
        """Let a pipe hold that much, if it is one and the system has a call for it."""
        if sys.platform == "linux":
            with contextlib.suppress(OSError):
                fcntl.fcntl(descriptor, fcntl.F_SETPIPE_SZ, size_bytes)

    def read_into(descriptor: int, buffer: memoryview) -> int:
        """Read what is there into a buffer, and return its size."""
        return os.readv(descriptor, [buffer])
