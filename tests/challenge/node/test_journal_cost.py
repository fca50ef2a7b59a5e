"""The message cost of the `journal` design with the challenge's parameters, in virtual time."""

import pytest

from tests.support.challenge.simulated_cluster import simulate

HANDLING_S = 0.001
"""The approximate latency of a message in Maelstrom, including the node's processing."""


@pytest.mark.extended
@pytest.mark.parametrize(
    ("node_count", "workers_per_node"), [(2, 2), pytest.param(5, 4, marks=pytest.mark.sweep)]
)
def test_journal_costs_at_most_one_message_per_operation(
    node_count: int, workers_per_node: int
) -> None:
    verdict, outcome = simulate(
        "journal",
        1,
        node_count=node_count,
        workers_per_node=workers_per_node,
        rate=1000,
        time_limit_s=4,
        handling_s=HANDLING_S,
    )
    assert verdict.valid, verdict.bad
    assert outcome.main_phase_operations > 2000
    assert outcome.traffic.servers <= outcome.main_phase_operations
