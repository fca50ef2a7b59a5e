"""A failing run is made smaller, until only the events are left that it needs."""

import itertools
from collections.abc import Callable, Sequence

import pytest

from tidings.testing.trouble.maker import Happened
from tidings.testing.trouble.plan import Plan
from tidings.testing.trouble.search import (
    SMALLER_PATIENCE_S,
    SMALLER_TRIES_MAX,
    SMALLER_TRIES_MIN,
    Finding,
    Run,
    Search,
)
from tidings.testing.trouble.telling import describe

NAMES = [f"000{digit}" for digit in range(8)]


def search_of(
    fails: Callable[[Sequence[str]], bool], plans: list[Plan], *, run_s: float = 0.1
) -> Search[None]:
    """Return a search in which a run fails by the names of its events; `plans` gets each run."""
    clock = itertools.count(step=run_s)

    def run(plan: Plan) -> Run[None]:
        plans.append(plan)
        names = [name for name in NAMES if plan.seed and plan.allows(name)]
        happened = [Happened(name, "kind", f"event {name}") for name in names]
        return Run(plan, fails(names), happened, None)

    return Search(run, lambda: float(next(clock)))


def found(search: Search[None]) -> Finding[None]:
    first = search.first_failure(Plan(seed) for seed in range(5))
    assert first is not None
    return search.make_smaller(first)


@pytest.mark.parametrize("needed", [{"0000"}, {"0007"}, {"0001", "0006"}, {"0000", "0003", "0004"}])
def test_failing_run_keeps_only_the_events_that_it_needs(needed: set[str]) -> None:
    plans: list[Plan] = []
    finding = found(search_of(lambda names: needed <= set(names), plans))
    assert finding.smallest.names == sorted(needed)
    assert finding.smallest.plan == Plan(1, frozenset(needed))
    assert finding.failures == finding.repeats == 4
    assert plans[:2] == [Plan(0), Plan(1)]
    assert len(plans) <= 2 + SMALLER_TRIES_MAX


def test_run_that_fails_only_sometimes_is_reported_as_such() -> None:
    turns = itertools.count()
    finding = found(search_of(lambda names: "0003" in names and next(turns) % 2 == 0, []))
    assert "0003" in finding.smallest.names
    assert finding.smallest.has_failed
    assert 0 < finding.failures < finding.repeats
    text = describe(finding, 5, str)
    assert f"failed in {finding.failures} of {finding.repeats} runs" in text


def test_test_that_fails_without_trouble_as_well_is_not_blamed_on_it() -> None:
    turns = itertools.count()
    finding = found(search_of(lambda _: next(turns) > 0, []))
    assert "also fails without any trouble" in describe(finding, 5, str)


def test_search_ends_when_its_time_is_over_and_gives_slow_runs_more() -> None:
    plans: list[Plan] = []
    finding = found(search_of(lambda names: "0003" in names, plans, run_s=SMALLER_PATIENCE_S / 3))
    assert finding.smallest.has_failed
    assert 8 < len(plans) <= 2 + SMALLER_TRIES_MIN
