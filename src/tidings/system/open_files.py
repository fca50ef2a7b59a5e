"""The limit of open files, and the part of it that clients may not use.

At the limit, the event loop drops clients silently, and neither a store nor an import can open a
file. So a server refuses clients earlier. No counting is needed for that: the kernel assigns the
lowest free descriptor, so a new socket's number shows that all lower ones are in use.
"""

import os
import sys

OPEN_MAX = 10_240
"""The maximum number of open files on macOS, which reports no limit."""

RESERVE = 256
"""The descriptors that Kafka clients may not use, but at most a quarter of the limit.

HTTP clients may use half of them, so that health checks still work.
"""


def is_reserved(descriptor: int, *, is_http: bool = False) -> bool:
    """Whether a new client's socket uses a reserved descriptor, and must be closed."""
    limit = open_files_max()
    return limit is not None and descriptor >= limit - reserve_of(limit) // (2 if is_http else 1)


def reserve_of(limit: int) -> int:
    """Return the number of descriptors that Kafka clients may not use."""
    return min(RESERVE, limit // 4)


# The first condition is for the type checker, which recognizes only `sys.platform`.
if sys.platform == "win32" or os.name == "nt":

    def open_files_max() -> int | None:
        """Return None: Windows has no such limit for sockets."""
        return None

    def allow_open_files(count: int) -> None:
        """Do nothing."""

else:
    import resource

    def open_files_max() -> int | None:
        """Return the current limit, or None if there is none."""
        soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        return None if soft == resource.RLIM_INFINITY else soft

    def allow_open_files(count: int) -> None:
        """Raise the open file limit to `count`, or as far as the system allows."""
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        if soft == resource.RLIM_INFINITY:
            return
        allowed = count if hard == resource.RLIM_INFINITY else min(count, hard)
        for limit in (allowed, min(allowed, OPEN_MAX)):
            if limit <= soft:
                return
            try:
                resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
            except ValueError, OSError:
                continue
            return
