"""A machine has room if a CPU is idle, or if our own processes need little."""

import os
import subprocess
import sys
from itertools import count
from types import SimpleNamespace

import psutil
import pytest

from tidings.system import headroom

GIB = 2**30


@pytest.mark.parametrize(
    ("idle_s", "demand_s", "own_s", "available_bytes", "has_room"),
    [
        pytest.param(0.6, 1.4, 0.1, 2 * GIB, True, id="idle CPU"),
        pytest.param(0.0, 0.3, 0.1, 2 * GIB, True, id="busy machine, waiting runs"),
        pytest.param(0.0, 1.4, 0.1, 2 * GIB, False, id="busy machine, busy runs"),
        pytest.param(1.0, 0.9, 0.9, 2 * GIB, False, id="busy interpreter"),
        pytest.param(1.0, 0.3, 0.1, GIB, False, id="no memory"),
    ],
)
def test_room(monkeypatch, *, idle_s, demand_s, own_s, available_bytes, has_room) -> None:
    demands_s = count(0, demand_s)
    with monkeypatch.context() as patch:
        patch.setattr(headroom.time, "perf_counter", iter([0, 1, 1]).__next__)
        patch.setattr(headroom.time, "process_time", count(0, own_s).__next__)
        patch.setattr(headroom, "_idle_s", count(0, idle_s).__next__)
        patch.setattr(headroom, "_demands_s", lambda: [(7, next(demands_s))])
        patch.setattr(headroom, "cpu_count", lambda: 2)
        patch.setattr(headroom, "read_memory_limit", lambda: None)
        patch.setattr(psutil, "virtual_memory", lambda: SimpleNamespace(available=available_bytes))
        patch.setattr(headroom, "_largest_child_bytes", lambda: GIB)
        assert headroom.Headroom().has_room(1, 1) == has_room


@pytest.mark.real
def test_demand_includes_descendants_and_no_other_process() -> None:
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as child:
        ids = dict(headroom._demands_s())
        child.communicate(b"\n")
    assert child.pid in ids
    assert os.getppid() not in ids


def test_demand_is_user_time_and_system_time(monkeypatch) -> None:
    times = SimpleNamespace(user=2.0, system=1.0, children_user=7.0, children_system=7.0)
    monkeypatch.setattr(psutil.Process, "cpu_times", lambda _: times)
    assert dict(headroom._demands_s())[os.getpid()] == 3.0


def test_idle_time_counts_only_the_cpus_of_this_process(monkeypatch) -> None:
    times = [SimpleNamespace(idle=idle_s) for idle_s in (1.0, 2.0, 4.0)]
    monkeypatch.setattr(psutil, "cpu_times", lambda **_: times)
    monkeypatch.setattr(headroom, "_cpus", lambda: {0, 2})
    assert headroom._idle_s() == 5.0
