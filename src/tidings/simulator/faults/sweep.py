"""Fails the Nth call of a run, for N = 1, 2, 3 … until a run makes fewer than N calls.

Random seeds may miss the one call whose loss reveals a bug. A sweep covers every store call and
every message between nodes. Messages are only dropped, because they have no response that could be
lost.

The idea comes from SQLite's anomaly tests, which fail allocations and I/O in this way.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import count

from tidings.simulator.faults.fault_model import FAILING_CALL
from tidings.simulator.node_simulation import run_nodes
from tidings.simulator.plan import FailingCall, Plan
from tidings.simulator.simulation import Outcome, execute


def sweep(
    plan: Plan, *, takes_effect: bool, is_for_good: bool, first: int = 1, step: int = 1
) -> Iterator[Outcome]:
    """Yield the outcome of each run with a failing call; see `FailingCall`.

    `first` and `step` select the calls. By default, every call fails in turn.
    """
    for number in count(first, step):
        failing = FailingCall(number, takes_effect, is_for_good)
        outcome = execute(replace(plan, failing_call=failing), run_nodes)
        if not outcome.counts[FAILING_CALL]:
            return
        yield outcome
