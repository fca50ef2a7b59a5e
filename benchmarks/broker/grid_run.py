"""Measures one round of a row of the grid."""

from backlogs import BACKLOGS
from grid import RATE, Produce, Row
from grid_clients import PARTITIONS, Client, Java
from harness import processes
from measures import Figures, Load, RunningBroker

ROUND_S_MIN = 1.5
"""A row's records are written or read again until this time has passed."""


def measure(row: Row, client: Client, broker: RunningBroker, load: Load) -> Figures:
    """Run one round of a row. All rounds use the same topic."""
    if isinstance(row, Produce):
        topic = broker.topic(row.name, PARTITIONS, row.topic_configs)
        run_pass, pass_count = client.produce, int(row.count * load.grid_scale)
    else:
        assert isinstance(client, Java), "Python would limit the rate of a consumer"
        topic = f"benchmark-{row.backlog}"
        if topic not in broker.backlog_counts:
            fill = BACKLOGS[row.backlog]
            broker.backlog_counts[topic] = fill(broker.address, topic, load.grid_scale)
        run_pass, pass_count = client.consume, broker.backlog_counts[topic]
    count, elapsed_s = 0, 0.0
    with processes.measuring(broker.process_id) as usage:
        while elapsed_s < ROUND_S_MIN * load.grid_scale:
            elapsed_s += run_pass(broker.address, topic, pass_count, row.settings)
            count += pass_count
    figures = {
        RATE: count / elapsed_s / 1000,
        "broker CPU µs per record": usage.cpu_s / count * 1e6,
    }
    if isinstance(row, Produce):
        figures["bytes written per record"] = usage.written_bytes / count
    return figures
