"""Simulated runs that focus on transactions and on compaction."""

from collections import Counter

import pytest

from tests.support.sweeps import sample, seeds
from tidings.simulator.clients.compaction_churn import COMPACTION
from tidings.simulator.clients.transaction_churn import TRANSACTIONS
from tidings.simulator.runs import draw_plan, simulate

SEEDS = 12

TRANSACTION_EVENTS = (
    "transaction committed",
    "transaction aborted",
    "zombie fenced",
    "steady transaction",
    "outage longer than a time-out",
)
COMPACTION_EVENTS = ("compacted", "compacted topic judged")


def assert_valid(design: str, seed_count: int, events: tuple[str, ...], times: int) -> None:
    """Run seeds, and assert that each event occurred more often than `times`."""
    counts: Counter[str] = Counter()

    def is_covered() -> bool:
        return all(counts[event] > times for event in events)

    for seed in seeds(seed_count, until=is_covered):
        outcome = simulate(draw_plan(design, seed))
        assert outcome.failure is None, f"seed {seed}\n{outcome.failure}"
        counts += outcome.counts
    assert is_covered(), counts


@pytest.mark.extended
def test_transactions_are_atomic_and_applied_once() -> None:
    assert_valid(TRANSACTIONS, SEEDS, TRANSACTION_EVENTS, sample(1, sweep=5))


@pytest.mark.extended
def test_readers_of_compacted_topic_see_latest_values() -> None:
    assert_valid(COMPACTION, SEEDS // 2, COMPACTION_EVENTS, sample(20, sweep=100))
