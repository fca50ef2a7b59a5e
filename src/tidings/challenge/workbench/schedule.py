"""Plans the faults of a run in advance, from the seed alone.

Each fault starts and stops independently, every `nemesis_interval_s` on average. Nothing here
depends on the nodes' behavior, so the same settings produce the same schedule.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random
from typing import Final

from tidings.challenge.workbench.partitions import NODES_MIN, PARTITIONS
from tidings.challenge.workbench.settings import Fault, PartitionKind, Settings
from tidings.types import Json

LOSSES: Final = (0.05, 0.2, 0.5)
"""The possible message loss rates."""

SLOWDOWNS: Final = (3.0, 10.0, 30.0)
"""The possible latency multipliers."""

DUPLICATIONS: Final = (0.1, 0.5, 1.0)
"""The possible duplication rates for messages between nodes."""


@dataclass(frozen=True, slots=True)
class PlannedFault:
    """One scheduled period of a fault."""

    begin_s: float
    """Seconds since the start of the operations."""
    end_s: float
    """The planned end time. The fault ends earlier if the operations finish first."""
    target: Json
    """The blocked senders by node (partition), the affected nodes (kill, pause), or a number."""


def plan_fault(fault: Fault, settings: Settings) -> list[PlannedFault]:
    """Return the periods of one fault, in chronological order."""
    rng = Random(f"{settings.seed}/{fault}")
    draw_target = _targets(fault, settings, rng)
    longest_gap_s = 2 * settings.nemesis_interval_s
    periods: list[PlannedFault] = []
    begin_s = rng.uniform(0, longest_gap_s)
    while begin_s < settings.time_limit_s:
        end_s = begin_s + rng.uniform(0, longest_gap_s)
        periods.append(PlannedFault(begin_s, end_s, draw_target()))
        begin_s = end_s + rng.uniform(0, longest_gap_s)
    return periods


def _targets(fault: Fault, settings: Settings, rng: Random) -> Callable[[], Json]:
    node_ids = settings.node_ids
    match fault:
        case Fault.PARTITION:
            kinds = _kinds(settings)
            return lambda: PARTITIONS[rng.choice(kinds)](node_ids, rng)
        case Fault.KILL | Fault.PAUSE:
            return lambda: some_nodes(node_ids, rng)
        case Fault.LOSS:
            return lambda: rng.choice(LOSSES)
        case Fault.SLOW:
            return lambda: rng.choice(SLOWDOWNS)
        case Fault.DUPLICATE:
            return lambda: rng.choice(DUPLICATIONS)


def _kinds(settings: Settings) -> Sequence[PartitionKind]:
    """Return the partition kinds that affect a cluster of this size, or all kinds if none does."""
    count = settings.node_count
    effective = [kind for kind in settings.partition_kinds if count >= NODES_MIN.get(kind, 2)]
    return effective or settings.partition_kinds


def some_nodes(nodes: Sequence[str], rng: Random) -> list[str]:
    """Choose one node, a minority, a majority or all of `nodes`."""
    majority = len(nodes) // 2 + 1
    count = rng.choice((1, majority - 1, majority, len(nodes), rng.randint(1, len(nodes))))
    return sorted(rng.sample(nodes, max(1, count)))
