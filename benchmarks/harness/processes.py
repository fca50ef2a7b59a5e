"""Reads process and machine statistics from /proc."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_KIB_PER_MB = 1000 / 1.024
_RESET_PEAK_MEMORY = "5"


def cpu_s(process_id: int) -> float:
    """Return the user and system CPU time of a process, in seconds."""
    # The command name in the second field can contain spaces; the fields after it cannot.
    fields = Path(f"/proc/{process_id}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / _TICKS_PER_S


@dataclass(slots=True)
class Usage:
    """The resources that a process used during a measurement."""

    cpu_s: float = 0.0
    read_bytes: int = 0
    """Bytes from `read`, `sendfile` and their variants, including hits in the page cache."""
    disk_read_bytes: int = 0
    written_bytes: int = 0
    """Bytes that were written to disks, or that wait for it in the page cache."""
    peak_resident_mb: float = 0.0


@contextmanager
def measuring(process_id: int) -> Iterator[Usage]:
    """Yield a `Usage` that is filled in when the block ends. This resets the peak memory."""

    def io_counters() -> list[int]:
        path = Path(f"/proc/{process_id}/io")
        return [_counter(path, name) for name in ("rchar:", "read_bytes:", "write_bytes:")]

    Path(f"/proc/{process_id}/clear_refs").write_text(_RESET_PEAK_MEMORY)
    usage, cpu_before_s, io_before = Usage(), cpu_s(process_id), io_counters()
    yield usage
    usage.cpu_s = cpu_s(process_id) - cpu_before_s
    usage.read_bytes, usage.disk_read_bytes, usage.written_bytes = (
        after - before for before, after in zip(io_before, io_counters(), strict=True)
    )
    usage.peak_resident_mb = peak_resident_mb(process_id)


def resident_mb(process_id: int) -> float:
    """Return the resident memory of a process in megabytes."""
    return _memory_mb(process_id, "VmRSS:")


def peak_resident_mb(process_id: int) -> float:
    """Return the peak resident memory of a process in megabytes."""
    return _memory_mb(process_id, "VmHWM:")


def _memory_mb(process_id: int, field: str) -> float:
    for line in Path(f"/proc/{process_id}/status").read_text().splitlines():
        if line.startswith(field):
            return int(line.split()[1]) / _KIB_PER_MB
    raise AssertionError("/proc reports no memory use: the process has exited")


def written_mb(process_id: int | None = None) -> float:
    """Return the megabytes that a process, or else the whole machine, has written to disks."""
    if process_id is None:
        return _counter(Path("/proc/vmstat"), "pgpgout") / _KIB_PER_MB
    return _counter(Path(f"/proc/{process_id}/io"), "write_bytes:") / 1e6


def _counter(path: Path, name: str) -> int:
    words = path.read_text().split()
    return int(words[words.index(name) + 1])


def idle_s() -> float:
    """Return the total idle time of all cores since boot, in seconds."""
    fields = Path("/proc/stat").read_text().splitlines()[0].split()
    # The fields are idle and iowait.
    return (int(fields[4]) + int(fields[5])) / _TICKS_PER_S


def load_average() -> float:
    """Return the one-minute load average."""
    return os.getloadavg()[0]
