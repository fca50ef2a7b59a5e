from random import Random

import pytest

from tidings.challenge.workbench.partitions import (
    NODES_MIN,
    PARTITIONS,
    BlockedSenders,
    bridge,
    cut_off_third,
    deafen,
    halve,
    isolate_one,
    ring_of_majorities,
)
from tidings.challenge.workbench.settings import PartitionKind

NODES = ["n0", "n1", "n2", "n3", "n4"]
SEEDS = range(30)


def is_symmetric(blocked: BlockedSenders) -> bool:
    return all(node in blocked[sender] for node in blocked for sender in blocked[node])


@pytest.mark.parametrize("seed", SEEDS)
def test_isolate_one_blocks_both_directions(seed: int) -> None:
    blocked = isolate_one(NODES, Random(seed))
    sizes = sorted(len(senders) for senders in blocked.values())
    assert sizes == [1, 1, 1, 1, 4]
    assert is_symmetric(blocked)


@pytest.mark.parametrize("seed", SEEDS)
def test_halve_splits_into_majority_and_minority(seed: int) -> None:
    blocked = halve(NODES, Random(seed))
    sizes = sorted(len(senders) for senders in blocked.values())
    assert sizes == [2, 2, 2, 3, 3]
    assert is_symmetric(blocked)


@pytest.mark.parametrize("seed", SEEDS)
def test_ring_gives_each_node_a_different_majority(seed: int) -> None:
    blocked = ring_of_majorities(NODES, Random(seed))
    reachable = {node: tuple(sorted(set(NODES) - set(blocked[node]))) for node in NODES}
    assert all(len(majority) == 3 for majority in reachable.values())
    assert all(node in reachable[node] for node in NODES)
    assert len(set(reachable.values())) == len(NODES)
    assert is_symmetric(blocked)


@pytest.mark.parametrize("seed", SEEDS)
def test_bridge_node_reaches_both_sides(seed: int) -> None:
    blocked = bridge(NODES, Random(seed))
    sizes = sorted(len(senders) for senders in blocked.values())
    assert sizes == [0, 2, 2, 2, 2]
    assert is_symmetric(blocked)


@pytest.mark.parametrize("seed", SEEDS)
def test_one_way_partition_is_asymmetric(seed: int) -> None:
    blocked = deafen(NODES, Random(seed))
    deaf = [node for node in NODES if blocked[node]]
    assert 1 <= len(deaf) <= 2
    for node in deaf:
        assert sorted(blocked[node]) == [other for other in NODES if other not in deaf]


@pytest.mark.parametrize("kind", PartitionKind)
@pytest.mark.parametrize("count", [1, 2, 3, 4, 7])
def test_node_is_never_partitioned_from_itself(kind: PartitionKind, count: int) -> None:
    nodes = [f"n{index}" for index in range(count)]
    blocked = PARTITIONS[kind](nodes, Random(count))
    assert all(node not in senders for node, senders in blocked.items())


@pytest.mark.parametrize("kind", PartitionKind)
def test_every_partition_kind_works_at_minimum_node_count(kind: PartitionKind) -> None:
    assert any(PARTITIONS[kind](NODES[: NODES_MIN.get(kind, 2)], Random(0)).values())


@pytest.mark.parametrize(("count", "minority"), [(4, 1), (6, 1), (7, 2), (9, 2), (10, 3)])
def test_cut_off_third_isolates_less_than_a_third(count: int, minority: int) -> None:
    nodes = [f"n{index}" for index in range(count)]
    blocked = cut_off_third(nodes, Random(1))
    assert (
        sorted(map(len, blocked.values()))
        == [minority] * (count - minority) + [count - minority] * minority
    )
