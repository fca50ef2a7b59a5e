"""The kinds of runs that `tidings sim --design` offers."""

from collections.abc import Callable
from typing import Final, NamedTuple

from tidings.simulator.brokers.process import new_process_loop
from tidings.simulator.clients.compaction_churn import COMPACTION, draw_compaction
from tidings.simulator.clients.transaction_churn import TRANSACTIONS, draw_transactions
from tidings.simulator.clone_simulation import CLONES, draw_clones, run_clones
from tidings.simulator.cluster_plan import CLUSTER, CLUSTER_FAULTS, draw_cluster
from tidings.simulator.cluster_simulation import run_cluster
from tidings.simulator.delivery_simulation import (
    DELIVERY,
    draw_delivery,
    run_delivery,
)
from tidings.simulator.focused_plans import (
    ERASURE,
    PUBLISHING,
    UPKEEP,
    draw_erasure,
    draw_publishing,
    draw_upkeep,
)
from tidings.simulator.group_simulation import GROUPS, draw_groups, run_groups
from tidings.simulator.liveness_simulation import LIVENESS, draw_liveness, run_liveness
from tidings.simulator.mistake_simulation import MISTAKES, draw_mistakes, run_mistakes
from tidings.simulator.node_simulation import run_nodes
from tidings.simulator.plan import FAULTS, REJECTIONS, Plan, draw_nodes
from tidings.simulator.resend_simulation import RESENDS, draw_resends, run_resends
from tidings.simulator.rollback_simulation import (
    FAILOVER,
    RESTORED,
    draw_failover,
    draw_restored,
    run_failover,
    run_restored,
)
from tidings.simulator.simulation import Outcome, RunFunction, execute
from tidings.simulator.slowness_simulation import SLOWNESS, draw_slowness, run_slowness
from tidings.simulator.zone_simulation import ZONES, draw_zones
from tidings.testing.loop import SimLoop, new_loop

ALL_FAULTS: Final = tuple(dict.fromkeys((*FAULTS, *CLUSTER_FAULTS, *REJECTIONS, "zone-crash")))


class RunKind(NamedTuple):
    """One kind of run."""

    draw: Callable[[int], Plan]
    """Returns the plan for a seed."""
    run: RunFunction
    make_loop: Callable[[], SimLoop] = new_loop


KINDS: Final[dict[str, RunKind]] = {
    CLUSTER: RunKind(draw_cluster, run_cluster, new_process_loop),
    DELIVERY: RunKind(draw_delivery, run_delivery, new_process_loop),
    RESENDS: RunKind(draw_resends, run_resends, new_process_loop),
    ZONES: RunKind(draw_zones, run_delivery, new_process_loop),
    LIVENESS: RunKind(draw_liveness, run_liveness, new_process_loop),
    SLOWNESS: RunKind(draw_slowness, run_slowness, new_process_loop),
    GROUPS: RunKind(draw_groups, run_groups),
    RESTORED: RunKind(draw_restored, run_restored),
    FAILOVER: RunKind(draw_failover, run_failover),
    MISTAKES: RunKind(draw_mistakes, run_mistakes),
    CLONES: RunKind(draw_clones, run_clones, new_process_loop),
    TRANSACTIONS: RunKind(draw_transactions, run_nodes),
    COMPACTION: RunKind(draw_compaction, run_nodes),
    UPKEEP: RunKind(draw_upkeep, run_nodes),
    ERASURE: RunKind(draw_erasure, run_nodes),
    PUBLISHING: RunKind(draw_publishing, run_nodes),
}
"""All kinds other than the Maelstrom designs."""


def draw_plan(kind: str, seed: int) -> Plan:
    """Return the plan for a seed. `kind` is one of `KINDS`, or a design."""
    return KINDS[kind].draw(seed) if kind in KINDS else draw_nodes(kind, seed)


def simulate(plan: Plan, *, keep_trace: bool = False) -> Outcome:
    """Execute and judge a run. Failures are reported in the outcome, not raised."""
    run: RunFunction = run_nodes
    make_loop: Callable[[], SimLoop] = new_loop
    if plan.kind in KINDS:
        _, run, make_loop = KINDS[plan.kind]
    return execute(plan, run, make_loop=make_loop, keep_trace=keep_trace)
