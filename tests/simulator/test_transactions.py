"""Simulated runs that focus on transactions and on compaction."""

from collections import Counter

from tidings.simulator.clients.compaction_churn import COMPACTION
from tidings.simulator.clients.transaction_churn import TRANSACTIONS
from tidings.simulator.runs import draw_plan, simulate

SEEDS = 12


def test_transactions_are_atomic_and_applied_once() -> None:
    counts: Counter[str] = Counter()
    for seed in range(SEEDS):
        outcome = simulate(draw_plan(TRANSACTIONS, seed))
        assert outcome.failure is None, f"seed {seed}\n{outcome.failure}"
        counts += outcome.counts
    for event in (
        "transaction committed",
        "transaction aborted",
        "zombie fenced",
        "steady transaction",
        "outage longer than a time-out",
    ):
        assert counts[event] > 5, counts


def test_readers_of_compacted_topic_see_latest_values() -> None:
    counts: Counter[str] = Counter()
    for seed in range(SEEDS // 2):
        outcome = simulate(draw_plan(COMPACTION, seed))
        assert outcome.failure is None, f"seed {seed}\n{outcome.failure}"
        counts += outcome.counts
    assert counts["compacted"] > 100, counts
    assert counts["compacted topic judged"] > 100, counts
