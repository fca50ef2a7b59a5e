"""Simulations of the engine under individual and combined faults, with many seeds.

Each run ends by checking that all nodes serve every acknowledged record within a time limit.
"""

from collections import Counter
from typing import Any

import pytest

from tests.support.sweeps import seeds
from tidings.core.pages import PAGE_SLOTS
from tidings.engine.settings import Settings
from tidings.simulator.plan import CHANCES, TROUBLES, Plan
from tidings.simulator.runs import simulate

TINY = Settings(
    submission_operations_max=2,
    entry_cache_bytes=1,
    page_cache_bytes=1,
    blob_cache_bytes=1,
    index_entries_max=0,
    ahead_slots_max=2,
    submission_window_slots=2,
    fetch_batches_max=20,
    checkpoint_pages=1,
    linger_s=0.0,
)
"""Settings small enough that every limit is reached."""

ALMOST_FULL_PAGE = PAGE_SLOTS - 5

UNRELIABLE_NETWORK: dict[str, Any] = {
    "latency": "exponential",
    "latency_s": 0.01,
    "chances": {
        name: {"append": 0.1, "call": 0.01, "message": 0.1, "crash": 0.002}[name.split("-")[0]]
        for name in CHANCES
    },
}
ALL_FAULT_INTERVALS_S = dict.fromkeys(TROUBLES, 3.0)


def run_seeds(count: int, expected: tuple[str, ...] = (), **conditions: Any) -> None:
    """Run up to `count` seeds, and assert that each expected kind of fault occurred."""
    counts: Counter[str] = Counter()
    defaults = {"on_services": False, "client_count": 6, "call_timeout_s": 0.5}
    expected = (*expected, "send ok", "poll ok")
    for seed in seeds(count, until=lambda: all(map(counts.get, expected))):
        plan = Plan(design="journal", seed=seed, **(defaults | conditions))
        outcome = simulate(plan)
        assert outcome.failure is None, f"{plan}\n{outcome.failure}"
        counts.update(outcome.counts)
    assert not [trouble for trouble in expected if not counts[trouble]]


def test_world_without_faults_is_valid() -> None:
    run_seeds(8)


def test_world_with_a_single_node_is_valid() -> None:
    run_seeds(8, node_count=1)


def test_world_with_high_store_latency_is_valid() -> None:
    run_seeds(10, node_count=5, latency="exponential", latency_s=0.1)


def test_world_with_constant_latency_is_valid() -> None:
    run_seeds(10, node_count=5, latency="constant", latency_s=0.1)


@pytest.mark.guarantee(name="node-applied-once")
def test_world_with_mostly_indeterminate_appends_is_valid() -> None:
    chances = {"append-dropped": 0.2, "append-unanswered": 0.3, "append-late": 0.2}
    run_seeds(12, tuple(chances), latency="exponential", latency_s=0.01, chances=chances)


@pytest.mark.guarantee(name="node-listed-commits")
def test_world_with_network_partitions_is_valid() -> None:
    kinds = dict.fromkeys(("halves", "one-way", "bridge", "alone"), 2.0)
    run_seeds(12, (*kinds, "message-cut-off"), node_count=5, intervals_s=kinds)


@pytest.mark.guarantee(name="node-no-loss")
def test_world_with_node_crashes_is_valid() -> None:
    run_seeds(12, ("crash", "crash-all"), intervals_s={"crash": 1.0, "crash-all": 2.0})


def test_world_with_crashes_around_store_calls_is_valid() -> None:
    chances = {"crash-before-call": 0.02, "crash-after-call": 0.02}
    run_seeds(12, tuple(chances), chances=chances, inline_bytes_max=-1)


def test_world_with_node_pauses_is_valid() -> None:
    run_seeds(12, ("pause",), intervals_s={"pause": 1.0}, trouble_s=3.0)


def test_world_with_lost_duplicated_and_delayed_gossip_is_valid() -> None:
    chances = {"message-lost": 0.3, "message-doubled": 0.3, "message-slow": 0.3}
    run_seeds(12, tuple(chances), latency="exponential", latency_s=0.05, chances=chances)


@pytest.mark.guarantee(name="node-eventual-reads")
def test_world_without_gossip_is_valid() -> None:
    run_seeds(12, latency="exponential", latency_s=0.01, settings=Settings(gossip=False))


@pytest.mark.guarantee(name="node-no-loss")
def test_world_with_all_faults_is_valid() -> None:
    run_seeds(20, tuple(TROUBLES), intervals_s=ALL_FAULT_INTERVALS_S, **UNRELIABLE_NETWORK)


def test_world_with_all_faults_and_no_gossip_is_valid() -> None:
    settings = Settings(gossip=False)
    run_seeds(
        12,
        tuple(TROUBLES),
        intervals_s=ALL_FAULT_INTERVALS_S,
        settings=settings,
        **UNRELIABLE_NETWORK,
    )


@pytest.mark.guarantee(name="node-commits-delete-nothing")
def test_world_with_tiny_limits_is_valid() -> None:
    run_seeds(
        5, ("page durable",), settings=TINY, inline_bytes_max=2, filled_slots=ALMOST_FULL_PAGE
    )


def test_world_with_journal_trimming_is_valid() -> None:
    run_seeds(
        8,
        ("trimmed", "jumped to a checkpoint", "pause", "crash-all"),
        intervals_s={"pause": 2.0, "crash-all": 3.0},
        settings=TINY,
        inline_bytes_max=-1,
        filled_slots=ALMOST_FULL_PAGE,
        trims=True,
        **UNRELIABLE_NETWORK,
    )


def test_world_with_tiny_limits_and_all_faults_is_valid() -> None:
    run_seeds(
        12,
        tuple(TROUBLES),
        intervals_s=ALL_FAULT_INTERVALS_S,
        settings=TINY,
        inline_bytes_max=2,
        filled_slots=ALMOST_FULL_PAGE,
        **UNRELIABLE_NETWORK,
    )
