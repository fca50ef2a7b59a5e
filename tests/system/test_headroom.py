"""A machine has room if a CPU is idle, or if our own processes need little."""

import os
import subprocess
import sys
from itertools import count
from pathlib import Path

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
        patch.setattr(headroom, "_available_bytes", lambda: available_bytes)
        patch.setattr(headroom, "_largest_child_bytes", lambda: GIB)
        assert headroom.Headroom().has_room(1, 1) == has_room


@pytest.mark.real
@pytest.mark.skipif(sys.platform != "linux", reason="it needs Linux")
def test_demand_includes_descendants_and_no_other_process() -> None:
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as child:
        ids = dict(headroom._demands_s())
        child.communicate(b"\n")
    assert child.pid in ids
    assert os.getppid() not in ids


@pytest.mark.skipif(sys.platform != "linux", reason="it needs Linux")
def test_demand_is_user_time_and_system_time(monkeypatch, tmp_path: Path) -> None:
    process, ticks = tmp_path / str(os.getpid()), os.sysconf("SC_CLK_TCK")
    process.mkdir()
    (process / "stat").write_text(f"5 (a) b) R 1 5 5 0 -1 0 9 9 9 9 {2 * ticks} {ticks} 7 7 20")
    monkeypatch.setattr(headroom, "Path", lambda _proc: tmp_path)
    assert list(headroom._demands_s()) == [(os.getpid(), 3.0)]
