"""POSIX functions for nodes and the workbench. On Windows, use WSL.

The module can be imported on every platform, so that the other commands work.
"""

import contextlib
import os
import sys
import time
from pathlib import Path

from tidings.errors import InvalidRequest


def require_posix(feature: str) -> None:
    """Check that the platform has process groups and pipes that an event loop can read.

    Raises:
        InvalidRequest: The platform is Windows.
    """
    if os.name == "nt":
        raise InvalidRequest(
            f"{feature} does not run on Windows. Install Tidings in WSL (`wsl --install`), and "
            "start it there."
        )


def process_age_s() -> float:
    """Return how long ago this process was created, or 0 if the system does not say."""
    if sys.platform == "linux":
        with contextlib.suppress(OSError):
            # Field 22 is the start time. The program's name before it may contain spaces.
            fields = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
            if ticks := int(fields[19]):
                return time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / os.sysconf("SC_CLK_TCK")
    return 0.0


# The type checker recognizes a platform only by `sys.platform`.
if sys.platform == "win32" or os.name == "nt":

    def set_blocking(descriptor: int, *, is_blocking: bool) -> None:
        """Raise NotImplementedError."""
        raise NotImplementedError(descriptor, is_blocking)

    def enlarge_pipe(descriptor: int, size_bytes: int) -> None:
        """Raise NotImplementedError."""
        raise NotImplementedError(descriptor, size_bytes)

    def read_into(descriptor: int, buffer: memoryview) -> int:
        """Raise NotImplementedError."""
        raise NotImplementedError(descriptor, buffer)

else:
    import fcntl

    def set_blocking(descriptor: int, *, is_blocking: bool) -> None:
        """Set the blocking mode of a file descriptor."""
        os.set_blocking(descriptor, is_blocking)

    def enlarge_pipe(descriptor: int, size_bytes: int) -> None:
        """Set the capacity of a pipe. Does nothing for other files, or outside Linux."""
        if sys.platform == "linux":
            with contextlib.suppress(OSError):
                fcntl.fcntl(descriptor, fcntl.F_SETPIPE_SZ, size_bytes)

    def read_into(descriptor: int, buffer: memoryview) -> int:
        """Read the available bytes into a buffer, and return the number of bytes read."""
        return os.readv(descriptor, [buffer])
