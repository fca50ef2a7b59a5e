"""Simulations of operator mistakes: restored, swapped, copied and damaged stores."""

from collections import Counter

import pytest

from tests.support.sweeps import seeds
from tidings.simulator.clone_simulation import CLONES, CLONES_EXPECTED
from tidings.simulator.mistake_simulation import MISTAKES, MISTAKES_EXPECTED
from tidings.simulator.runs import draw_plan, simulate


@pytest.mark.guarantee(name="verified-reads")
@pytest.mark.extended
@pytest.mark.parametrize(
    ("design", "candidates", "expected"),
    [(MISTAKES, range(60), MISTAKES_EXPECTED), (CLONES, (1, 5, 16), CLONES_EXPECTED)],
    ids=[MISTAKES, CLONES],
)
def test_reads_return_the_acknowledged_bytes_or_an_error(design, candidates, expected) -> None:
    counts: Counter[str] = Counter()
    for index in seeds(len(candidates), until=lambda: all(map(counts.get, expected))):
        seed = candidates[index]
        outcome = simulate(draw_plan(design, seed))
        assert outcome.failure is None, f"seed {seed}\n{outcome.failure}"
        counts.update(outcome.counts)
    assert [event for event in expected if not counts[event]] == []
