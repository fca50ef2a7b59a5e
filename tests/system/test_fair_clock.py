"""The clock of timeouts stands still while a watched process waits for a CPU."""

import os
import sys
from types import SimpleNamespace

import pytest

from tidings.system import fair_clock


def test_longest_wait_of_any_thread_is_deducted_once(monkeypatch) -> None:
    readings = iter([{"a": 2e9, "b": 1e9}, {"a": 2e9, "b": 4e9}, {}])
    monkeypatch.setattr(fair_clock, "UPDATE_INTERVAL_S", 0)
    monkeypatch.setattr(fair_clock, "time", SimpleNamespace(perf_counter=lambda: 100))
    monkeypatch.setattr(fair_clock, "_waits_ns", lambda _: next(readings))
    clock = fair_clock.FairClock()
    assert [clock.update([1]) or clock.now_s() for _ in range(3)] == [98, 95, 95]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports such waits")
def test_threads_of_a_process_group_are_found() -> None:
    threads = dict(fair_clock._waits_ns([os.getpgrp()]))
    assert str(os.getpid()) in {path.name for path in threads}
