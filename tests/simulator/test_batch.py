"""Batches of simulation runs: event coverage, failure reports, shrinking and replay."""

from functools import cache

import pytest

from tidings.simulator import batch as batch_module
from tidings.simulator.batch import EXPECTED, VACUOUS_RUNS_MIN, Batch, run_batch
from tidings.simulator.clients import clients
from tidings.simulator.clone_simulation import CLONES
from tidings.simulator.cluster_plan import CLUSTER, CLUSTER_FAULTS
from tidings.simulator.command import INTERRUPTED, change, command_for, replay, run_many, shrink
from tidings.simulator.delivery_simulation import DELIVERY
from tidings.simulator.group_simulation import GROUPS
from tidings.simulator.liveness_simulation import LIVENESS
from tidings.simulator.mistake_simulation import MISTAKES
from tidings.simulator.plan import (
    CHANCES,
    CORRECT_DESIGNS,
    FAULTS,
    JOURNAL_TROUBLES,
    TROUBLES,
    Plan,
)
from tidings.simulator.resend_simulation import RESENDS
from tidings.simulator.rollback_simulation import FAILOVER
from tidings.simulator.runs import KINDS, draw_plan, simulate
from tidings.simulator.slowness_simulation import SLOWNESS
from tidings.simulator.zone_simulation import ZONES

READ_S = 3.0
CHUNK_SEEDS = 2


@pytest.fixture(autouse=True)
def _quick_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten failing runs, and report coverage after two runs."""
    monkeypatch.setattr(clients, "READ_S", READ_S)
    monkeypatch.setattr(batch_module, "CHUNK_SEEDS", CHUNK_SEEDS)


def test_batch_reports_expected_events_that_never_occurred() -> None:
    batch = Batch("journal", run_count=VACUOUS_RUNS_MIN)
    batch.counts.update(dict.fromkeys(EXPECTED["journal"], 1))
    assert batch.missing() == []
    batch.counts["pause"] = 0
    assert batch.missing() == ["pause"]


def test_small_batch_does_not_require_all_events() -> None:
    assert Batch("journal", run_count=VACUOUS_RUNS_MIN - 1).missing() == []


@pytest.mark.extended
def test_batch_result_is_independent_of_the_process_count() -> None:
    serial = run_batch("naive", range(3), jobs=1)
    parallel = run_batch("naive", range(3), jobs=2)
    assert serial.counts == parallel.counts
    assert serial.run_count == parallel.run_count == 3


def test_interrupted_batch_summarizes_finished_runs() -> None:
    def interrupt(_progress: str) -> None:
        raise KeyboardInterrupt

    lines: list[str] = []
    status = run_many("naive", range(500), jobs=1, say=lines.append, progress=interrupt)
    assert status == INTERRUPTED
    assert lines[-1] == f"0 of {CHUNK_SEEDS} runs failed"


def test_batch_reports_a_failure_immediately_and_only_once() -> None:
    lines: list[str] = []
    failure_seen: list[bool] = []

    def on_progress(_progress: str) -> None:
        failure_seen.append(any("FAILED" in line for line in lines))

    seeds = range(failing_plan().seed, failing_plan().seed + 2 * CHUNK_SEEDS)
    assert run_many("local-index", seeds, jobs=1, say=lines.append, progress=on_progress) == 1
    assert failure_seen[0]
    commands = [line for line in lines if "--seed" in line]
    assert f"  tidings sim --design local-index --seed {seeds[0]}" in commands
    assert len(set(commands)) == len(commands)


def test_expected_events_are_defined_for_every_correct_design() -> None:
    assert sorted(EXPECTED) == sorted(
        [
            *CORRECT_DESIGNS,
            CLONES,
            CLUSTER,
            DELIVERY,
            FAILOVER,
            GROUPS,
            LIVENESS,
            MISTAKES,
            RESENDS,
            SLOWNESS,
            ZONES,
        ]
    )


def test_each_fault_is_enabled_in_some_plans_but_not_all() -> None:
    plans = [draw_plan("journal", seed) for seed in range(200)]
    for fault in FAULTS:
        share = sum(fault in plan.chances or fault in plan.intervals_s for plan in plans) / 200
        assert 0.1 < share < 0.9, fault
    assert sorted((*CHANCES, *TROUBLES, *JOURNAL_TROUBLES)) == sorted(FAULTS)


def test_each_cluster_fault_is_enabled_in_some_plans_but_not_all() -> None:
    plans = [draw_plan(CLUSTER, seed) for seed in range(200)]
    for fault in CLUSTER_FAULTS:
        share = sum(fault in plan.chances or fault in plan.intervals_s for plan in plans) / 200
        assert 0.1 < share < 0.9, fault


@cache
def failing_plan() -> Plan:
    """Return the first failing multi-node plan of a design that is known to be incorrect."""
    return next(
        plan
        for plan in (draw_plan("local-index", seed) for seed in range(100))
        if plan.node_count > 2 and simulate(plan).failure is not None
    )


@pytest.mark.extended
def test_shrink_finds_smaller_reproducible_failure() -> None:
    plan = failing_plan()
    smallest = shrink(simulate(plan), tries_max=12, show=lambda _: None).plan
    assert simulate(smallest).failure is not None
    assert len(smallest.chances) + len(smallest.intervals_s) < len(plan.chances) + len(
        plan.intervals_s
    )
    words = command_for(smallest).split()
    options = dict(zip(words[2::2], words[3::2], strict=True))
    limit = options.get("--time-limit")
    repeated = change(
        draw_plan(options["--design"], int(options["--seed"])),
        spared=tuple(options["--without"].split(",")),
        node_count=int(options.get("--node-count", 0)) or None,
        client_count=int(options.get("--clients", 0)) or None,
        time_limit_s=None if limit is None else float(limit),
    )
    assert repeated == smallest


@pytest.mark.parametrize("kind", KINDS)
def test_printed_command_reproduces_the_plan(kind: str) -> None:
    for plan in [draw_plan(kind, seed) for seed in range(10)]:
        _, _, _, design, _, seed = command_for(plan).split()
        assert draw_plan(design, int(seed)) == plan


def test_failure_in_a_task_group_reports_its_cause() -> None:
    failure = simulate(draw_plan("local-index", 1)).failure
    assert failure is not None
    assert failure.splitlines()[-1].startswith(
        f"AssertionError: no progress within {READ_S:g} s: n"
    )


@pytest.mark.parametrize("traces", [False, True])
def test_failed_replay_prints_command_to_reproduce_it(*, traces: bool) -> None:
    lines: list[str] = []
    plan = failing_plan()
    assert replay(plan, shrinks=False, traces=traces, say=lines.append) == 1
    assert lines[-1] == f"FAILED. To repeat it: {command_for(plan)}"
    assert any("poll ok" in line and line.startswith("   ") for line in lines)
