"""A smoke test of the scale benchmark, which depends on the request versions of our client."""

import subprocess
import sys
from pathlib import Path

import pytest

BENCHMARK = Path(__file__).parents[2] / "benchmarks" / "scale"

SIZES = {
    "topics": 4,
    "groups": 4,
    "members": 3,
    "connections": 5,
    "gigabytes": 0.5,
    "writes": 2_000,
}


@pytest.mark.extended
@pytest.mark.real
def test_every_part_runs_on_tidings(tmp_path) -> None:
    options = [f"--{name}={size}" for name, size in SIZES.items()]
    command = [sys.executable, BENCHMARK, "--brokers=tidings", f"--folder={tmp_path}", *options]
    process = subprocess.run(command, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr
    assert "failed" not in process.stdout
    assert "year took" in process.stdout
