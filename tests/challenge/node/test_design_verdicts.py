"""Run each design under the kafka workload in simulation, and check its history.

To reproduce a failure, call `simulate(design, seed, …)` with the same seed.
"""

import asyncio
from collections.abc import Callable
from random import Random
from typing import Any

import msgspec
import pytest

from tests.support.challenge.simulated_cluster import (
    FINAL_POLLS_S,
    RECOVERY_S,
    Intercept,
    SimulatedCluster,
    simulate,
)
from tests.support.sweeps import combinations, sample
from tidings.challenge.checker.commits import check_commits
from tidings.challenge.node.designs import gossip
from tidings.challenge.node.records import TOMBSTONE, Record
from tidings.challenge.workbench.network import Envelope
from tidings.challenge.workbench.runner import RunOutcome
from tidings.challenge.workbench.settings import Fault, LatencyDistribution

CORRECT = ["naive", "offset-list", "gossip"]
SEEDS = range(sample(1, sweep=3))
SEEDS_WITH_LIVE_NODE = sample((0,), sweep=(0, 1, 3))
"""Seeds in which kills and pauses always leave a node that can respond."""
EXPONENTIAL = LatencyDistribution.EXPONENTIAL


def assert_valid(design: str, seed: int, *, ok_share: float, **conditions: Any) -> RunOutcome:
    """Assert that the run is valid, is not empty, and finished its final reads in time."""
    verdict, outcome = simulate(design, seed, **conditions)
    descriptions = [anomalies[0].sentence for anomalies in verdict.anomalies.values()]
    assert verdict.valid, descriptions
    assert check_commits(outcome.commit_history).anomalies == {}
    sends, polls = verdict.tallies["send"], verdict.tallies["poll"]
    assert sends.ok > 20
    assert polls.ok > 20
    assert sends.ok >= ok_share * (sends.ok + sends.fail + sends.info)
    final_phase_s = outcome.history[-1].time / 1e9 - outcome.main_phase_s
    assert final_phase_s < RECOVERY_S + FINAL_POLLS_S
    return outcome


@pytest.mark.guarantee(name="other-designs")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("node_count", [1, 2, 5])
@pytest.mark.parametrize("design", CORRECT)
def test_design_without_latency_is_valid(design: str, node_count: int, seed: int) -> None:
    assert_valid(design, seed, ok_share=1, node_count=node_count)


@pytest.mark.guarantee(name="other-designs")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    ("latency_ms", "distribution"),
    combinations([10, 100], [LatencyDistribution.CONSTANT, EXPONENTIAL]),
)
@pytest.mark.parametrize("design", CORRECT)
def test_design_with_latency_and_partitions_is_valid(
    design: str, latency_ms: float, distribution: LatencyDistribution, seed: int
) -> None:
    outcome = assert_valid(
        design,
        seed,
        ok_share=0.9,
        node_count=5,
        latency_ms=latency_ms,
        distribution=distribution,
        faults=(Fault.PARTITION,),
        nemesis_interval_s=2,
    )
    assert any(event.f == "start-partition" for event in outcome.history)


@pytest.mark.guarantee(name="other-designs")
@pytest.mark.extended
@pytest.mark.parametrize("seed", SEEDS_WITH_LIVE_NODE)
@pytest.mark.parametrize("latency_ms", [0, 10, 100])
@pytest.mark.parametrize("design", CORRECT)
def test_design_with_kills_and_pauses_is_valid(design: str, latency_ms: float, seed: int) -> None:
    outcome = assert_valid(
        design,
        seed,
        ok_share=0.5,
        node_count=5,
        latency_ms=latency_ms,
        distribution=EXPONENTIAL,
        faults=(Fault.KILL, Fault.PAUSE, Fault.PARTITION),
    )
    assert any(event.f == "kill" and event.value for event in outcome.history)
    assert any(event.f == "pause" and event.value for event in outcome.history)


@pytest.mark.parametrize("design", [*CORRECT, "journal"])
def test_restarted_node_answers_no_client_that_has_gone(design: str, caplog) -> None:
    """The simulated network raises ClientClosed where Maelstrom would stop reading."""
    conditions = {"faults": (Fault.KILL,), "nemesis_interval_s": 6, "time_limit_s": 30}
    assert_valid(design, 0, ok_share=0.3, latency_ms=10, **conditions)
    assert "was sent before init" in caplog.text
    assert "ClientClosed" not in caplog.text


@pytest.mark.parametrize("design", CORRECT)
def test_design_under_contention_completes_most_sends(design: str) -> None:
    assert_valid(
        design,
        0,
        ok_share=0.9,
        node_count=5,
        workers_per_node=6,
        rate=50,
        time_limit_s=6,
        latency_ms=100,
        distribution=EXPONENTIAL,
        faults=(Fault.PARTITION,),
    )


def without_gossip(cluster: SimulatedCluster, message: Envelope) -> bool:
    del cluster
    return not message.dest.startswith("n")


@pytest.mark.parametrize("seed", SEEDS)
def test_gossip_design_is_valid_with_peer_messages_dropped(seed: int) -> None:
    assert_valid(
        "gossip", seed, ok_share=0.97, node_count=5, latency_ms=10, intercept=without_gossip
    )


def crash_before_write(seed: int, *, share: float = 0.05) -> tuple[Intercept, list[str]]:
    """Occasionally kill a node between allocating an offset and writing its record."""
    rng = Random(f"{seed}/deaths")
    crashes: list[str] = []

    def intercept(cluster: SimulatedCluster, message: Envelope) -> bool:
        body = msgspec.json.decode(message.body)
        if message.dest != "seq-kv" or body["type"] != "cas" or "msg" not in body["to"]:
            return True
        if asyncio.get_running_loop().time() < 8 and rng.random() < share:
            crashes.append(message.src)
            cluster.crash(message.src)
            return False
        return True

    return intercept, crashes


@pytest.mark.guarantee(name="other-designs")
@pytest.mark.parametrize("seed", range(sample(2, sweep=6)))
@pytest.mark.parametrize("design", ["offset-list", "gossip"])
def test_design_with_crashes_before_write_is_valid(design: str, seed: int) -> None:
    intercept, crashes = crash_before_write(seed)
    assert_valid(
        design,
        seed,
        ok_share=0.5,
        node_count=5,
        rate=40,
        latency_ms=10,
        distribution=EXPONENTIAL,
        faults=(Fault.KILL,),
        nemesis_interval_s=1,
        intercept=intercept,
    )
    assert crashes


@pytest.mark.parametrize("seed", SEEDS)
def test_local_index_on_one_node_is_valid(seed: int) -> None:
    assert_valid("local-index", seed, ok_share=1, node_count=1, latency_ms=10)


@pytest.mark.guarantee(name="other-designs")
@pytest.mark.parametrize("node_count", [2, 5])
def test_local_index_on_several_nodes_skips_records(node_count: int) -> None:
    verdict, _ = simulate("local-index", 0, node_count=node_count)
    assert not verdict.valid
    assert set(verdict.bad) & {"poll-skip", "int-poll-skip", "unseen"}
    assert set(verdict.bad) <= {"poll-skip", "int-poll-skip", "unseen", "lost-write"}


def plant_skip_holes(monkeypatch: pytest.MonkeyPatch) -> None:
    def skip_holes(offsets: range, records: dict[int, Record]) -> list[tuple[int, Record]]:
        return [(offset, records[offset]) for offset in offsets if offset in records]

    monkeypatch.setattr(gossip, "gapless", skip_holes)


def plant_fill_holes_unchecked(monkeypatch: pytest.MonkeyPatch) -> None:
    async def fill_holes(design: object, key: str, holes: list[int]) -> dict[int, Record]:
        del design, key
        return dict.fromkeys(holes, TOMBSTONE)

    monkeypatch.setattr(gossip.Gossip, "_fill_holes", fill_holes)
    monkeypatch.setattr("tidings.challenge.node.offset_index.HOLE_TIMEOUT_S", 0.0)


def plant_never_fill_holes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tidings.challenge.node.offset_index.HOLE_TIMEOUT_S", 1e9)


PLANTED: dict[str, tuple[str, Callable[[pytest.MonkeyPatch], None]]] = {
    "poll skips holes": ("gossip", plant_skip_holes),
    "holes are filled without checking the store": ("gossip", plant_fill_holes_unchecked),
    "holes are never filled": ("gossip", plant_never_fill_holes),
}


@pytest.mark.extended
@pytest.mark.parametrize("bug", PLANTED)
def test_simulation_detects_planted_bug(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    design, plant = PLANTED[bug]
    plant(monkeypatch)

    def is_detected(seed: int) -> bool:
        intercept, _ = crash_before_write(seed, share=0.1)
        verdict, _ = simulate(
            design,
            seed,
            node_count=5,
            rate=40,
            latency_ms=30,
            distribution=EXPONENTIAL,
            faults=(Fault.KILL,),
            nemesis_interval_s=1,
            intercept=intercept,
        )
        return not verdict.valid

    assert any(is_detected(seed) for seed in range(30))
