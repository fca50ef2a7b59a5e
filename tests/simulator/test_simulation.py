"""Simulated runs of every correct design: fixed seeds, and seeds that once failed.

A failed run prints the command that repeats it. `make sim` tries fresh seeds.
"""

from pathlib import Path

import pytest

from tests.support.sweeps import sample
from tidings.simulator.batch import run_seeds
from tidings.simulator.cluster_plan import CLUSTER
from tidings.simulator.plan import CORRECT_DESIGNS

REGRESSION_SEEDS_FILE = Path(__file__).with_name("seeds.txt")
SEEDS_PER_TEST = sample(2, sweep=6)

PROGRESS_EVENTS = {
    "delivery": ("delivery acknowledged", "consumer judged"),
    "liveness": ("consumer judged", "garbage deleted"),
    "mistakes": ("append acknowledged",),
    "resends": ("closed without acks", "consumer judged"),
    "restored": ("append acknowledged", "store went back"),
}
"""The events that show that a run did its work, for the designs that have their own clients."""


def assert_valid(design: str, seeds: list[int]) -> None:
    batch = run_seeds(design, seeds)
    reports = [
        f"tidings sim --design {design} --seed {seed}\n{failure}"
        for seed, failure in batch.failures.items()
    ]
    assert not reports, "\n\n".join(reports)
    for event in PROGRESS_EVENTS.get(design, ("send ok", "poll ok")):
        assert batch.counts[event]


@pytest.mark.parametrize("first", sample([0], sweep=[0, SEEDS_PER_TEST]))
@pytest.mark.parametrize("design", [*CORRECT_DESIGNS, CLUSTER])
def test_fixed_seeds_are_valid(design: str, first: int) -> None:
    assert_valid(design, list(range(first, first + SEEDS_PER_TEST)))


@pytest.mark.parametrize(
    "line",
    [
        pytest.param(line, marks=[pytest.mark.sweep] if "simulator bug" in line else [])
        for line in REGRESSION_SEEDS_FILE.read_text().splitlines()
        if line[0] != "#"
    ],
)
def test_regression_seed_is_valid(line: str) -> None:
    design, seed, _reason = line.split(maxsplit=2)
    assert_valid(design, [int(seed)])
