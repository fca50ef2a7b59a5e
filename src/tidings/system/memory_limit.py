"""Reads the memory limit that a container, Kubernetes or systemd has set for this process."""

import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

_PROCESS = Path("/proc/self")

_LIMIT_FILES = {"cgroup": ("memory.limit_in_bytes",), "cgroup2": ("memory.max", "memory.high")}
"""The files with limits, by file system type. Above `memory.high`, a process is throttled."""

RETURNED_BYTES_MIN = 96 * 1024
"""The size from which `return_freed_buffers` applies."""

REUSED_BLOCK_BYTES = 31 * 1024 * 1024
"""Just below the largest block to which glibc adapts. Its pages are never touched."""

_M_MMAP_THRESHOLD = -3

_UNLIMITED = 2**60
"""Version 1 of cgroups shows a larger number if there is no limit."""


def read_memory_limit() -> int | None:
    """Return the lowest limit of this process's cgroup and its parents, in bytes, or None."""
    try:
        limits = [limit for file in _limit_files() if (limit := _read_limit(file)) is not None]
    except OSError, ValueError:
        return None  # This is not Linux, or a sandbox hides the files.
    return min(limits, default=None)


def reuse_freed_buffers() -> None:
    """Make glibc keep the buffers of a large response for the next one.

    Otherwise it returns them to the system, and faulting them in again costs more than filling
    them. glibc keeps up to twice the size of the largest block that was ever freed; see mallopt(3).
    This has no effect after `return_freed_buffers`, or with other C libraries.
    """
    bytes(REUSED_BLOCK_BYTES)


def return_freed_buffers() -> None:
    """Make glibc return large buffers to the system when they are freed, at some cost in CPU time.

    By default it keeps them for reuse, in a pool for each thread, so the peaks of all threads add
    up. Other C libraries return them anyway.
    """
    import ctypes  # noqa: PLC0415 -- slow to import, and rarely needed

    if mallopt := getattr(ctypes.CDLL(None), "mallopt", None):
        mallopt(_M_MMAP_THRESHOLD, RETURNED_BYTES_MIN)


def _limit_files() -> Iterator[Path]:
    groups = {}
    for line in _lines("cgroup"):
        _, controllers, group = line.split(":", 2)
        if not controllers or "memory" in controllers.split(","):
            groups["cgroup" if controllers else "cgroup2"] = PurePosixPath(group)
    for line in _lines("mountinfo"):
        _, _, _, root, mount_point, *_, kind, _, options = line.split(" ")
        if kind not in groups or (kind == "cgroup" and "memory" not in options.split(",")):
            continue
        # A container sees only a part of the hierarchy, which begins at `root`.
        is_visible = groups[kind].is_relative_to(root) and ".." not in groups[kind].parts
        relative = groups[kind].relative_to(root) if is_visible else PurePosixPath()
        for folder in (relative, *relative.parents):
            yield from (Path(mount_point, folder, name) for name in _LIMIT_FILES[kind])


def _lines(name: str) -> list[str]:
    return os.fsdecode((_PROCESS / name).read_bytes()).rstrip("\n").split("\n")


def _read_limit(file: Path) -> int | None:
    try:
        limit = int(file.read_bytes())
    except OSError, ValueError:
        return None  # The root has no such file, and version 2 shows `max` if there is no limit.
    return limit if limit < _UNLIMITED else None
