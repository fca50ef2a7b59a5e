"""A cluster survives the failure of any single store call, or the loss of its response."""

import pytest

from tests.support.sweeps import sample
from tidings.engine.settings import Settings
from tidings.simulator.faults.sweep import sweep
from tidings.simulator.plan import Plan
from tidings.simulator.runs import simulate

pytestmark = pytest.mark.extended

ON_SERVICES = Plan(
    design="journal",
    seed=2,
    node_count=2,
    client_count=2,
    operation_interval_s=0.05,
    call_timeout_s=0.2,
    client_timeout_s=1.0,
    time_limit_s=0.3,
)
WITH_UPKEEP = Plan(
    design="journal",
    seed=1,
    on_services=False,
    node_count=2,
    client_count=1,
    operation_interval_s=0.04,
    call_timeout_s=0.2,
    client_timeout_s=1.0,
    time_limit_s=0.3,
    intervals_s={"crash": 0.15},
    trouble_s=0.05,
    settings=Settings(checkpoint_pages=1),
    inline_bytes_max=2,
    filled_slots=6,
    page_slots=8,
    trims=True,
)
"""A run with a sealed page, a checkpoint, trimming and a node restart."""

PLANS = {"on services": ON_SERVICES, "with upkeep": WITH_UPKEEP}


ONCE_STEP = sample(12, sweep=2)
"""A sweep fails every call in some run: alternately before and after it takes effect."""

PERMANENT_STEP = sample(20, sweep=5)
"""A permanent failure affects all later calls, so adjacent starting points give similar runs."""


@pytest.mark.parametrize("is_for_good", [False, True], ids=["once", "permanent"])
@pytest.mark.parametrize("takes_effect", [False, True], ids=["call lost", "response lost"])
@pytest.mark.parametrize("plan", PLANS.values(), ids=PLANS)
def test_failure_of_any_store_call_is_tolerated(
    plan: Plan, *, takes_effect: bool, is_for_good: bool
) -> None:
    step = PERMANENT_STEP if is_for_good else ONCE_STEP
    first = 1 + takes_effect
    run_count = 0
    for outcome in sweep(
        plan, takes_effect=takes_effect, is_for_good=is_for_good, first=first, step=step
    ):
        assert outcome.failure is None, f"{outcome.plan}\n{outcome.failure}"
        run_count += 1
    assert run_count * step > 20


def test_sweep_with_upkeep_covers_all_upkeep_steps() -> None:
    counts = simulate(WITH_UPKEEP).counts
    for kind in (
        "page durable",
        "segment durable",
        "checkpoint named",
        "trimmed",
        "jumped to a checkpoint",
        "crash",
    ):
        assert counts[kind], kind
