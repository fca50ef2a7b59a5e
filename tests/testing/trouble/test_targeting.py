"""Planned runs cover each pair of a class of moments and a fault, and replay from their text."""

from collections import Counter
from collections.abc import Sequence

import pytest

from tests.support.trouble.forced_trouble import kind_named
from tidings.testing.trouble.injection.moments import At, Moment
from tidings.testing.trouble.injection.plan import Plan, read_plan
from tidings.testing.trouble.injection.schedule import Schedule
from tidings.testing.trouble.kinds import INPUT_KINDS, KINDS, Kind
from tidings.testing.trouble.kinds.kind import KindRole
from tidings.testing.trouble.relays.request_shapes import RequestShape
from tidings.testing.trouble.runs.moment_classes import MomentClasses, class_of, foreseen_write
from tidings.testing.trouble.runs.seeds import Profile, choose_seeds
from tidings.testing.trouble.runs.targeting import STARTUP_CLASSES_MAX, pairs_of, plan_runs

RECORD_COUNT = 12


def moments(migration_count: int = 0, steps: Sequence[str] = ("select", "insert")) -> list[Moment]:
    """Return the moments of a service that migrates, and then queries and writes per record."""
    layouts = [Moment(kind.at, kind.name, 1, 1) for kind in INPUT_KINDS]
    requests = [(f"migration {number}", True) for number in range(migration_count)]
    requests += [(step, False) for _ in range(RECORD_COUNT) for step in steps]
    result = []
    for n, (shape, is_startup) in enumerate(requests, 1):
        result.append(
            Moment(At.DEPENDENCY, "DB", n, n, shape=RequestShape(shape), is_startup=is_startup)
        )
        if shape == steps[-1]:
            record = (n - migration_count) // len(steps)
            result.append(Moment(At.PRODUCE, "invoices", record, record))
    return layouts + result


def fitting(moment: Moment):
    return lambda kind: kind not in INPUT_KINDS or kind.name == moment.subject


def baseline(run: Sequence[Moment]):
    classes, profile = MomentClasses((), KINDS), Profile()
    for moment in run:
        classes.record(moment, fitting(moment))
        profile.add(moment, fitting(moment))
    return list(classes.observed.values()), profile.opportunities


def events_of(plan: Plan, run: Sequence[Moment]) -> list[tuple[Moment, Kind]]:
    classes = MomentClasses(read_plan(str(plan)).only or (), KINDS)
    drawn = [(moment, classes.draw(moment, fitting(moment))) for moment in run]
    return [(moment, event.kind) for moment, event in drawn if event]


def keys_of(plans: Sequence[Plan], run: Sequence[Moment]) -> Counter:
    return Counter(
        (class_of(moment), kind.name, kind.aspect)
        for plan in plans
        for moment, kind in events_of(plan, run)
    )


@pytest.mark.parametrize("migration_count", [0, 300])
def test_19_runs_try_each_fault_once_at_each_step_of_the_work(migration_count: int) -> None:
    run = moments(migration_count)
    plans = plan_runs(*baseline(run), 19)
    assert len({plan.seed for plan in plans}) == 19
    counts = keys_of(plans, run)
    work = [pair.key for pair in pairs_of(*baseline(moments())) if pair.kind not in INPUT_KINDS]
    assert len(work) > 25
    assert {counts[key] for key in work} == {1}
    assert len({key[0] for key in counts if key[0].is_startup}) <= STARTUP_CLASSES_MAX


def test_plan_hits_the_same_steps_after_a_longer_start() -> None:
    def hits(plan: Plan, run: Sequence[Moment], shift: int):
        return [
            (moment.first - shift * (moment.at is At.DEPENDENCY), kind)
            for moment, kind in events_of(plan, run)
        ]

    for plan in plan_runs(*baseline(moments()), 10):
        assert hits(plan, moments(), 0) == hits(plan, moments(50), 50) != []


def test_events_that_repeat_records_never_follow_one_that_may_lose_a_record() -> None:
    run, mixed_count = moments(), 0
    for plan in plan_runs(*baseline(run), 12):
        kinds = [kind for _, kind in events_of(plan, run) if kind.name != "more partitions"]
        roles = [kind.role for kind in kinds if kind.role is not KindRole.MINOR]
        assert roles == sorted(roles, key=lambda role: role.value)
        assert KindRole.ALONE not in roles or set(roles) == {KindRole.ALONE}
        mixed_count += {KindRole.REPEATS, KindRole.MAY_LOSE} <= set(roles)
    assert mixed_count


def test_spare_runs_alternate_between_random_seeds_and_new_positions() -> None:
    plans = plan_runs(*baseline(moments(steps=["insert"])), 60)
    assert len({plan.seed for plan in plans}) == 60
    assert {plan.only is None for plan in plans[-2:]} == {True, False}


def test_random_seeds_never_combine_copies_in_the_input_with_a_loss() -> None:
    run, copies_count = moments(), 0
    for seed in choose_seeds(baseline(run)[1], 20):
        schedule = Schedule(seed, KINDS)
        kinds = [event.kind for m in run if (event := schedule.draw(m, fitting(m)))]
        if {"aborted input", "duplicate input"} & {kind.name for kind in kinds}:
            copies_count += 1
            assert not {KindRole.MAY_LOSE, KindRole.REPEATS} & {kind.role for kind in kinds}
    assert copies_count


def test_nothing_is_planned_without_moments() -> None:
    assert plan_runs([], [], 19) == []


def test_some_failed_requests_are_followed_by_a_fault_at_the_dead_letter_write() -> None:
    classes, opportunities = baseline(moments())
    classes.append(foreseen_write("dead", [kind_named("failed delivery")]))
    run = [*moments(), Moment(At.PRODUCE, "dead", 1, 1)]
    outcomes = {
        (
            any(kind.name in ("cut dependency", "dependency outage") for _, kind in events),
            any(moment.subject == "dead" for moment, _ in events),
        )
        for events in (events_of(plan, run) for plan in plan_runs(classes, opportunities, 19))
    }
    assert outcomes == {(False, False), (True, False), (True, True)}
