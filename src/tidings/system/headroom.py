"""Tells whether the machine has room for more work.

There is room if a CPU is idle. On a busy machine there is room too while this process and its
descendants use less than half of the CPUs. Time spent waiting for a CPU is not use: other programs
cause that wait, and a search that gave way to them would get one run at a time.
"""

import os
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from math import inf
from pathlib import Path

import psutil

from tidings.system.memory_limit import read_memory_limit

INTERVAL_S = 0.5
"""The shortest time over which the use of the CPUs is measured."""

IDLE_CPUS_MIN = 0.5

DEMAND_PER_CPU_MAX = 0.5
"""The share of each CPU of a busy machine that we may use on average."""

DEMAND_HALF_LIFE_S = 15.0
"""How long a burst of that demand counts. A service that is idle now may soon start again."""

OWN_CPU_SHARE_MAX = 0.7
"""All threads of this process share one interpreter, however many CPUs are idle."""

MEMORY_MARGIN = 2
"""A further process needs this many times the memory of the largest so far."""

_CPU_QUOTA = Path("/sys/fs/cgroup/cpu.max")


def cpu_count() -> float:
    """Return the number of CPUs that this process may use, within its container's quota."""
    quota = inf
    with suppress(OSError, ValueError):  # The file has "max" if there is no quota.
        allowed_us, period_us = map(int, _CPU_QUOTA.read_text("utf-8").split())
        quota = allowed_us / period_us
    return min(quota, len(_cpus()))


def _cpus() -> set[int]:
    cpus = set(range(os.cpu_count() or 1))
    if sys.platform == "linux":
        cpus = os.sched_getaffinity(0)
    return cpus


class Headroom:
    """Measures the spare CPU time and memory. It is not thread-safe."""

    def __init__(self) -> None:
        self._limit_bytes = read_memory_limit() or inf
        self._mean_demand = 0.0
        self.restart()

    def restart(self) -> None:
        """Begin a new measurement, because further work has just been started."""
        self._since_s, self._own_s = time.perf_counter(), time.process_time()
        self._idle_s, self._demands_s = _idle_s(), dict(_demands_s())

    def has_room(self, process_count: int, further_count: int) -> bool:
        """Whether further child processes fit beside those that run. Poll this."""
        elapsed_s = time.perf_counter() - self._since_s
        if elapsed_s < INTERVAL_S:
            return False
        own_s, idle_s, earlier_s = self._own_s, self._idle_s, self._demands_s
        self.restart()
        demand_s = sum(now_s - earlier_s.get(id_, 0) for id_, now_s in self._demands_s.items())
        demand, weight = demand_s / elapsed_s, 0.5 ** (elapsed_s / DEMAND_HALF_LIFE_S)
        self._mean_demand = weight * self._mean_demand + (1 - weight) * demand
        is_light = 0 < max(demand, self._mean_demand) <= DEMAND_PER_CPU_MAX * cpu_count()
        size_bytes = _largest_child_bytes()
        allowed_bytes = self._limit_bytes - (process_count + 1) * size_bytes
        spare_bytes = min(psutil.virtual_memory().available, allowed_bytes)
        return (
            (is_light or self._idle_s - idle_s >= IDLE_CPUS_MIN * elapsed_s)
            and self._own_s - own_s <= OWN_CPU_SHARE_MAX * elapsed_s
            and spare_bytes >= MEMORY_MARGIN * further_count * size_bytes
        )


def _idle_s() -> float:
    """Return the total idle time of the CPUs that this process may use."""
    cpus, times = _cpus(), psutil.cpu_times(percpu=True)
    return sum(cpu.idle for number, cpu in enumerate(times) if number in cpus)


def _demands_s() -> Iterator[tuple[int, float]]:
    """Yield the id of this process and of each descendant, and how long it has used the CPUs."""
    own = psutil.Process()
    for process in (own, *own.children(recursive=True)):
        with suppress(psutil.Error):  # It has ended.
            times = process.cpu_times()
            yield process.pid, times.user + times.system


def _largest_child_bytes() -> int:
    size_bytes = 0
    if sys.platform == "linux":
        import resource  # noqa: PLC0415 -- Windows lacks it

        size_bytes = 1024 * resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss
    return size_bytes
