import pytest

from tidings.challenge.checker.components import components, shortest_cycle

GRAPH = {0: [1], 1: [2, 3], 2: [0], 3: [4], 4: [5], 5: [3, 6], 6: [6]}


def successors(node: int) -> list[int]:
    return GRAPH.get(node, [])


def test_components_are_sets_of_mutually_reachable_nodes() -> None:
    assert sorted(map(sorted, components(GRAPH, successors))) == [[0, 1, 2], [3, 4, 5]]


def test_acyclic_graph_has_no_components() -> None:
    assert components(range(10), lambda node: list(range(node + 1, 10))) == []


@pytest.mark.extended
def test_components_handle_long_chain_without_recursion() -> None:
    length = 200_000
    (ring,) = components([0], lambda node: [(node + 1) % length])
    assert len(ring) == length


@pytest.mark.parametrize("start", [0, 1, 2, 3])
def test_shortest_cycle_skips_longer_path(start: int) -> None:
    graph = {0: [1], 1: [2], 2: [3, 0], 3: [0]}
    cycle = shortest_cycle(start, [0, 1, 2, 3], graph.__getitem__)
    assert cycle[0] == start
    assert sorted(cycle) == ([0, 1, 2, 3] if start == 3 else [0, 1, 2])
    for node, successor in zip(cycle, [*cycle[1:], start], strict=True):
        assert successor in graph[node]


def test_shortest_cycle_stays_within_its_component() -> None:
    graph = {0: [1], 1: [9, 2], 2: [0]}
    assert shortest_cycle(0, [0, 1, 2], graph.__getitem__) == [0, 1, 2]
