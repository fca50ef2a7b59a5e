"""Each kind of focused run passes on a few seeds and covers its target events."""

from collections import Counter

import pytest

from tests.support.sweeps import seeds
from tidings.simulator.batch import run_seeds
from tidings.simulator.delivery_simulation import DELIVERY
from tidings.simulator.focused_plans import ERASURE, PUBLISHING, UPKEEP
from tidings.simulator.liveness_simulation import LIVENESS
from tidings.simulator.slowness_simulation import SLOWNESS, SLOWNESS_EXPECTED

EVENTS = {
    DELIVERY: (
        "consumer judged",
        "fetch in a session",
        "produce error kafka_storage_error",
        "transaction committed",
    ),
    ERASURE: ("erasure judged", "section purged", "disk filled", "pass waited"),
    LIVENESS: ("call-rejected", "connection vanished", "garbage deleted", "requests compared"),
    PUBLISHING: ("append-rejected", "append unsettled", "send fail", "submission dropped"),
    SLOWNESS: SLOWNESS_EXPECTED,
    UPKEEP: ("backup resumed", "orphan deleted", "page rewritten", "read beside a delete"),
}
SEEDS = {DELIVERY: 10, ERASURE: 4, LIVENESS: 1, PUBLISHING: 5, SLOWNESS: 8, UPKEEP: 4}


@pytest.mark.parametrize(
    "kind",
    [pytest.param(kind, marks=pytest.mark.extended if kind == SLOWNESS else ()) for kind in EVENTS],
)
def test_focused_runs_are_valid(kind: str) -> None:
    counts: Counter[str] = Counter()
    for seed in seeds(SEEDS[kind], until=lambda: all(map(counts.get, EVENTS[kind]))):
        batch = run_seeds(kind, [seed])
        assert not batch.failures, f"{kind} {seed}\n{batch.failures[seed]}"
        assert batch.counts["backup compared"] == 1
        counts.update(batch.counts)
    assert [event for event in EVENTS[kind] if not counts[event]] == []
