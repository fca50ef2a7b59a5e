"""The delays and faults that the simulator draws."""

import pytest

from tidings.simulator.faults.fault_model import SLOW_FACTOR, FaultModel
from tidings.simulator.plan import Plan
from tidings.simulator.trace import Trace


@pytest.mark.parametrize("chances", [{}, {"message-lost": 0.5}])
def test_slow_store_delays_calls_with_and_without_other_faults(chances) -> None:
    plan = Plan(design="journal", seed=1, latency="constant", latency_s=0.1, chances=chances)
    model = FaultModel(plan, Trace(is_kept=False))
    assert model.fate("append").delay_s == 0.1
    model.is_slow = True
    assert model.fate("append").delay_s >= SLOW_FACTOR * 0.1
