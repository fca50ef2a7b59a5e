"""A seed gives the same trace in another process with a different hash seed."""

import os
import subprocess
import sys

import pytest

from tidings.simulator.cluster_plan import CLUSTER
from tidings.simulator.plan import CORRECT_DESIGNS
from tidings.simulator.runs import draw_plan, simulate

DESIGNS = (*CORRECT_DESIGNS, CLUSTER)
SEEDS = range(1, 2)
PROGRAM = """
import sys
from tidings.simulator.runs import draw_plan, simulate
for design in sys.argv[3:]:
    for seed in range(int(sys.argv[1]), int(sys.argv[2])):
        print(design, simulate(draw_plan(design, seed), keep_trace=True).trace.digest())
"""


def digests_in_subprocess(hash_seed: int) -> list[str]:
    result = subprocess.run(
        [sys.executable, "-c", PROGRAM, str(SEEDS.start), str(SEEDS.stop), *DESIGNS],
        env={**os.environ, "PYTHONHASHSEED": str(hash_seed)},
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    )
    return result.stdout.splitlines()


@pytest.mark.extended
def test_trace_is_independent_of_the_hash_seed() -> None:
    first = digests_in_subprocess(1)
    assert len(dict.fromkeys(first)) == len(SEEDS) * len(DESIGNS)
    assert digests_in_subprocess(2) == first


def test_tracing_does_not_change_the_run() -> None:
    plan = draw_plan("journal", 1)
    assert simulate(plan).counts == simulate(plan, keep_trace=True).counts
