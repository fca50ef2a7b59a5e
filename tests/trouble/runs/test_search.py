"""Tests for repeating a failure and shrinking it to a minimal set of events."""

import itertools
from collections.abc import Callable, Sequence

import pytest

from tidings.trouble.injection.consequences import ENABLE_IDEMPOTENCE
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises import Verdict
from tidings.trouble.promises.verdict import Breach
from tidings.trouble.runs.search import (
    SHRINK_TIME_S,
    Finding,
    Run,
    Search,
    Tally,
    finding_by_suspect,
    shrink_with_short_waits,
)
from tidings.trouble.runs.summary import describe_finding

NAMES = [f"000{digit}" for digit in range(8)]


def shrink(fails: Callable[[Sequence[str]], bool], *, passing_run_s: float = 0.1) -> Finding[None]:
    """Find and shrink a failure. `fails` decides from the event names whether a run fails."""
    durations = []

    def run(plan: Plan) -> Run[None]:
        names = [name for name in NAMES if plan.seed and plan.allows(name)]
        events = [TroubleEvent(name, "kind", f"event {name}", ENABLE_IDEMPOTENCE) for name in names]
        has_failed = fails(names)
        durations.append(0.1 if has_failed else passing_run_s)
        return Run(plan, has_failed, events, None)

    search = Search(run, lambda: sum(durations))
    first = search.first_failure(Plan(seed) for seed in range(5))
    assert first is not None
    return search.shrink(first)


@pytest.mark.parametrize("needed", [{"0000"}, {"0007"}, {"0001", "0006"}, {"0000", "0003", "0004"}])
def test_shrinking_keeps_only_required_events(needed: set[str]) -> None:
    finding = shrink(lambda names: needed <= set(names))
    assert finding.smallest.plan == Plan(1, frozenset(needed))
    assert (finding.tally, finding.is_minimal) == (Tally(4, 4), True)
    assert "it failed in 4 of 4 runs." in describe_finding(finding, str)


@pytest.mark.parametrize("period", [2, 3])
def test_flaky_failure_is_shrunk_and_reported_with_rate(period: int) -> None:
    run_counter = itertools.count()
    finding = shrink(lambda names: "0003" in names and next(run_counter) % period == 0)
    assert finding.smallest.names == ["0003"]
    assert 1 < finding.tally.failures < finding.tally.runs
    rate = f"failed in {finding.tally.failures} of {finding.tally.runs} runs"
    assert rate in describe_finding(finding, str)


def test_unreproducible_failure_is_not_blamed_on_events() -> None:
    run_counter = itertools.count()
    text = describe_finding(shrink(lambda _: next(run_counter) == 1), str)
    assert "It failed only once" in text
    assert "enough" not in text
    assert "What helps" not in text


def test_failure_without_trouble_is_not_blamed_on_events() -> None:
    run_counter = itertools.count()
    text = describe_finding(shrink(lambda _: next(run_counter) > 0), str)
    assert "also fails without any trouble" in text


def test_shrink_timeout_is_reported_and_failure_is_still_repeated() -> None:
    finding = shrink(lambda names: "0007" in names, passing_run_s=2 * SHRINK_TIME_S)
    assert (len(finding.smallest.events), finding.tally) == (8, Tally(4, 4))
    assert "some of them may not be needed" in describe_finding(finding, str)


@pytest.mark.parametrize(("breach", "is_advised"), [(Breach.REPEATED, True), (Breach.LOST, False)])
def test_idempotence_advice_is_given_only_for_duplicates(breach, is_advised) -> None:
    verdict = Verdict(source="orders", sink="invoices", counts={breach: 1}, causes={breach})
    text = describe_finding(shrink(bool), str, [verdict])
    assert (ENABLE_IDEMPOTENCE in text) == is_advised


def test_shrinking_keeps_the_violation_that_was_found() -> None:
    def run(plan: Plan) -> Run[None]:
        names = [name for name in NAMES if plan.allows(name)]
        symptom = "lost" if {"0001", "0006"} <= set(names) else "could not be judged"
        events = [TroubleEvent(name, "kind", "") for name in names]
        return Run(plan, True, events, None, symptoms=frozenset({symptom}))

    finding = Search(run, float).shrink(run(Plan(1)))
    assert (finding.smallest.names, finding.smallest.symptoms) == (["0001", "0006"], {"lost"})


@pytest.mark.parametrize(
    ("kinds", "is_said"), [(["outage"], True), (["outage", "rebalance"], False)]
)
def test_failure_that_needs_only_an_outage_says_so(kinds: list[str], is_said: bool) -> None:
    run = Run(Plan(1), True, [TroubleEvent("0000", kind, "") for kind in kinds], None)
    text = describe_finding(Finding(run, run, Tally(4, 4), Tally(0, 1)), str)
    assert ("It needs only an outage. Giving up is correct" in text) == is_said


@pytest.mark.parametrize(
    ("backoffs", "full_run_count"), [({"0005"}, range(2, 100)), (set(), range(1, 2))]
)
def test_hang_is_shrunk_with_short_waits_and_confirmed_with_the_full_timeout(
    backoffs: set[str], full_run_count: range
) -> None:
    waits = []

    def run(plan: Plan, wait: str = "full") -> Run[str]:
        names = [name for name in ("0005", "0006", "0007") if plan.allows(name)]
        waits.append(wait)
        has_failed = "0007" in names or (wait == "short" and bool(backoffs & set(names)))
        return Run(plan, has_failed, [TroubleEvent(name, "kind", "") for name in names], wait)

    first = run(Plan(1), "first")
    finding = shrink_with_short_waits(
        first, run, lambda plan: run(plan, "short"), has_timed_out=lambda _: True, now_s=float
    )
    assert (finding.smallest.names, finding.smallest.details) == (["0007"], "full")
    assert waits.count("full") in full_run_count


@pytest.mark.parametrize(
    ("needed", "needs_control", "run_count", "words"),
    [
        ({"0003"}, False, 1, "Of 8 events, this one is enough"),
        ({"0003"}, True, 2, "Of 8 events, this one is enough"),
        (set(), True, 2, "also fails without any trouble"),
        ({"0003", "0005"}, True, 1, None),
    ],
)
def test_suspected_event_is_tried_alone_first(needed, needs_control, run_count, words) -> None:
    plans = []

    def run(plan: Plan) -> Run[None]:
        plans.append(plan)
        names = list(filter(plan.allows, NAMES))
        return Run(plan, needed <= set(names), [TroubleEvent(n, "kind", n) for n in names], None)

    finding = finding_by_suspect(
        run(Plan(1)), run(Plan(1, frozenset(["0003"]))), run if needs_control else None
    )
    assert len(plans[1:]) == run_count
    assert finding is None if words is None else words in describe_finding(finding, str)
