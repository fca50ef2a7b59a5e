from itertools import pairwise
from random import Random

import pytest

from tests.support.challenge.in_process import make_settings
from tidings.challenge.workbench.schedule import plan_fault, some_nodes
from tidings.challenge.workbench.settings import Fault, PartitionKind

NODES = ["n0", "n1", "n2", "n3", "n4"]


def test_fault_targets_range_from_one_node_to_all() -> None:
    sizes = {len(some_nodes(NODES, Random(seed))) for seed in range(100)}
    assert sizes == {1, 2, 3, 4, 5}
    assert some_nodes(["n0"], Random(0)) == ["n0"]


@pytest.mark.parametrize("fault", Fault)
def test_schedule_is_determined_by_seed(fault: Fault) -> None:
    def plan(seed: int) -> object:
        return plan_fault(fault, make_settings(seed=seed, time_limit_s=200.0))

    assert plan(1) == plan(1)
    assert plan(1) != plan(2)


@pytest.mark.parametrize("fault", Fault)
def test_faults_do_not_overlap_and_start_before_time_limit(fault: Fault) -> None:
    periods = plan_fault(fault, make_settings(time_limit_s=200.0, nemesis_interval_s=2.0))
    times_s = [time_s for period in periods for time_s in (period.begin_s, period.end_s)]
    assert all(before <= after for before, after in pairwise(times_s))
    assert periods[-1].begin_s < 200.0


def test_schedule_averages_the_requested_interval() -> None:
    settings = make_settings(time_limit_s=10_000.0, nemesis_interval_s=10.0)
    assert len(plan_fault(Fault.LOSS, settings)) == pytest.approx(500, rel=0.1)


def test_schedule_uses_only_the_requested_partition_kinds() -> None:
    settings = make_settings(
        time_limit_s=1000.0, partition_kinds=(PartitionKind.ONE,), node_count=5
    )
    periods = plan_fault(Fault.PARTITION, settings)
    assert periods
    for period in periods:
        assert sorted(len(senders) for senders in period.target.values()) == [1, 1, 1, 1, 4]


def test_schedule_mixes_partition_kinds_by_default() -> None:
    periods = plan_fault(Fault.PARTITION, make_settings(time_limit_s=2000.0, node_count=5))
    shapes = {
        tuple(sorted(len(senders) for senders in period.target.values())) for period in periods
    }
    assert {(1, 1, 1, 1, 4), (2, 2, 2, 3, 3), (0, 2, 2, 2, 2), (2, 2, 2, 2, 2)} <= shapes


def test_two_node_schedule_has_only_effective_partitions() -> None:
    settings = make_settings(time_limit_s=1000.0, node_count=2)
    periods = plan_fault(Fault.PARTITION, settings)
    assert periods
    assert all(any(period.target.values()) for period in periods)
