"""A clock for timeouts, which a busy machine does not shorten."""

from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from tidings.system.process_group import members_of
from tidings.system.real_time import time

UPDATE_INTERVAL_S = 0.5


class FairClock:
    """Leaves out the time for which some processes have waited for a CPU. Only Linux reports it."""

    def __init__(self) -> None:
        self._delay_s = self._next_update_s = 0.0
        self._waits_ns: dict[Path, int] = {}

    def now_s(self) -> float:
        """Return the time since an arbitrary moment. An update may set it back. Thread-safe."""
        return time.perf_counter() - self._delay_s

    def update(self, process_groups: Collection[int]) -> None:
        """Deduct the longest recent wait of any thread in some process groups. Call this often."""
        if time.perf_counter() >= self._next_update_s:
            self._next_update_s = time.perf_counter() + UPDATE_INTERVAL_S
            earlier_ns, self._waits_ns = self._waits_ns, dict(_waits_ns(process_groups))
            waits_ns = [
                wait_ns - earlier_ns.get(path, 0) for path, wait_ns in self._waits_ns.items()
            ]
            self._delay_s += max([0, *waits_ns]) / 1e9


def _waits_ns(process_groups: Collection[int]) -> Iterator[tuple[Path, int]]:
    for process_id in members_of(process_groups):
        with suppress(OSError, IndexError):  # It has ended.
            for thread in Path(f"/proc/{process_id}/task").iterdir():
                yield thread, int((thread / "schedstat").read_bytes().split()[1])
