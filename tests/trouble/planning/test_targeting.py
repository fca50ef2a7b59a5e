"""Planned runs cover each pair of a class of moments and a fault, and replay from their text."""

from collections import Counter
from collections.abc import Sequence

import pytest

from tests.support.trouble.forced_trouble import kind_named
from tidings.trouble.cluster.moments import At, Moment, RequestShape
from tidings.trouble.kinds import INPUT_KINDS, KINDS, Kind
from tidings.trouble.kinds.dependencies import FailedRequest
from tidings.trouble.kinds.inputs import MorePartitions
from tidings.trouble.kinds.kind import KindRole
from tidings.trouble.planning.directed_runs import BACKLOG_POSITION_MIN
from tidings.trouble.planning.last_input import last_input_plans
from tidings.trouble.planning.moment_classes import MomentClasses, class_of, foreseen_write
from tidings.trouble.planning.pairs import STARTUP_CLASSES_MAX, pairs_of
from tidings.trouble.planning.plan import Plan, read_plan
from tidings.trouble.planning.schedule import Schedule
from tidings.trouble.planning.seeds import Profile, avoid, choose_seeds
from tidings.trouble.planning.targeting import RUNS_PER_SEQUENCE, plan_runs

RECORD_COUNT = 12

EXCLUDED = {"malformed input", "null input", "rejected request", "server error"}
EXCLUDED |= {"deadlock", "hung dependency", "registry outage"}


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


def consumer_moments() -> list[Moment]:
    """Return the moments of a consumer that makes one request and one commit for each record."""
    result = [Moment(kind.at, kind.name, 1, 1) for kind in INPUT_KINDS]
    result += [Moment(At.FIRST_FETCH, "", 1, 1), Moment(At.FETCH, "orders", 1, RECORD_COUNT)]
    for n in range(1, RECORD_COUNT + 1):
        result.append(Moment(At.DEPENDENCY, "DB", n, n, shape=RequestShape("insert")))
        result.append(Moment(At.COMMIT, "billing", n, n))
    return [*result, Moment(At.IDLE, "orders", 1, 1), Moment(At.RECOVERED, "orders", 1, 1)]


def fitting(moment: Moment):
    def fits(kind: Kind) -> bool:
        is_other_layout = kind in INPUT_KINDS and kind.name != moment.subject
        return not is_other_layout and kind.name not in EXCLUDED

    return fits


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
    assert all(counts[key] for key in work)
    first_round = keys_of(plans[: 19 - 19 // RUNS_PER_SEQUENCE], run)
    assert max(first_round[key] for key in work) == 1
    assert len({key[0] for key in counts if key[0].is_startup}) <= STARTUP_CLASSES_MAX


def test_every_step_gets_faults_although_the_runs_cannot_hold_all_pairs() -> None:
    steps = [f"insert {letter}" for letter in "abcdefghijkl"]
    run = moments(steps=steps)
    events = [event for plan in plan_runs(*baseline(run), 19) for event in events_of(plan, run)]
    counts = Counter(class_of(at).shape for at, kind in events if kind.role is not KindRole.MINOR)
    assert min(counts[step] for step in steps) >= 2


@pytest.mark.parametrize("has_request_file", [False, True])
def test_faults_that_share_a_run_spare_the_last_request(*, has_request_file: bool) -> None:
    run = moments(steps=[f"insert {letter}" for letter in "abcdefghijkl"])
    shortened = run[:-13]  # One request has failed: its twelve statements, and its record.
    plans = plan_runs(*baseline(run), 19, has_request_file=has_request_file)
    assert (
        all(events_of(plan, shortened) == events_of(plan, run) for plan in plans)
        == has_request_file
    )


@pytest.mark.parametrize("input_count", [1, 20, 100, 255, 256, 3000])
def test_last_write_gets_faults_of_its_own_whatever_the_length(input_count: int) -> None:
    run = []
    for n in range(1, input_count + 1):
        run.append(Moment(At.DEPENDENCY, "DB", n, n, shape=RequestShape("insert")))
        run.append(Moment(At.PRODUCE, "invoices", n, n))
    plans = last_input_plans(pairs_of(*baseline(run)), plan_runs(*baseline(run), 19))
    runs = [events_of(plan, run) for plan in plans]
    assert [(run[-1], kind_named("failed delivery"))] in runs
    assert [(run[-1], kind_named("killed application", "before", At.PRODUCE))] in runs


def test_no_run_has_two_pauses() -> None:
    counts = {
        [kind.name for _, kind in events_of(plan, run)].count("paused instance")
        for run in (consumer_moments(), moments(steps="abc"))
        for run_count in range(2, 12)
        for plan in plan_runs(*baseline(run), run_count)
    }
    assert counts == {0, 1}


def test_one_run_has_fetches_that_end_at_each_kind_of_gap() -> None:
    run, wanted = consumer_moments(), {"aborted input", "compacted input", "empty batches"}
    runs = [{kind.name for _, kind in events_of(p, run)} for p in plan_runs(*baseline(run), 19)]
    assert any(names >= {"small batches", *wanted} for names in runs)


@pytest.mark.parametrize("run_count", range(9, 22, 2))
def test_one_run_takes_the_only_partition_away_before_late_input(run_count: int) -> None:
    run = consumer_moments()
    runs = [events_of(plan, run) for plan in plan_runs(*baseline(run), run_count)]
    visited = [events for events in runs if any(kind.at is At.IDLE for _, kind in events)]
    names = [{kind.name for _, kind in events} for events in visited]
    assert any("late input" in named and "more partitions" not in named for named in names)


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
    for plan in plan_runs(*baseline(run), 12)[: 12 - 12 // RUNS_PER_SEQUENCE]:
        kinds = [kind for _, kind in events_of(plan, run) if kind.name != "more partitions"]
        roles = [kind.role for kind in kinds if kind.role is not KindRole.MINOR]
        assert roles == sorted(roles, key=lambda role: role.value)
        assert KindRole.ALONE not in roles or set(roles) == {KindRole.ALONE}
        mixed_count += {KindRole.REPEATS, KindRole.MAY_LOSE} <= set(roles)
    assert mixed_count


def test_spare_runs_alternate_between_random_seeds_and_new_positions() -> None:
    plans = plan_runs(*baseline(moments(steps=["insert"])), 60)
    assert len({plan.seed for plan in plans}) == 60
    assert {plan.only is None for plan in plans[-3:]} == {True, False}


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
            any(isinstance(kind, FailedRequest) for _, kind in events),
            any(moment.subject == "dead" for moment, _ in events),
        )
        for events in (events_of(plan, run) for plan in plan_runs(classes, opportunities, 19))
    }
    assert outcomes == {(False, False), (True, False), (True, True)}


def runs_of_consumer() -> list[list[tuple[Moment, Kind]]]:
    run = consumer_moments()
    return [events_of(plan, run) for plan in plan_runs(*baseline(run), 19)]


def names(events: Sequence[tuple[Moment, Kind]]) -> set[str]:
    return {f"{kind.name} {kind.aspect}".strip() for _, kind in events}


@pytest.mark.parametrize(
    "excluded", [set(), {"split redelivery", "empty rebalance", "late backlog"}]
)
def test_requests_fail_early_with_several_partitions_and_nothing_repeats_the_records(
    monkeypatch, excluded
) -> None:
    monkeypatch.setitem(globals(), "EXCLUDED", EXCLUDED | excluded)
    positions = [
        moment.first
        for events in runs_of_consumer()
        if "more partitions" in names(events)
        and all(kind.at not in (At.IDLE, At.RECOVERED, At.FETCH) for _, kind in events)
        and all(kind.role is not KindRole.REPEATS for _, kind in events)
        and "paced input" not in names(events)
        for moment, kind in events
        if isinstance(kind, FailedRequest)
    ]
    assert {0, 1} <= {3 * (position - 1) // RECORD_COUNT for position in positions}


def test_most_faults_meet_several_partitions_and_many_a_split_redelivery() -> None:
    runs = [
        names(events)
        for events in runs_of_consumer()
        if any(kind.role is KindRole.REPEATS for _, kind in events)
    ]
    assert len(runs) / 2 < sum("more partitions" in run for run in runs) < len(runs)
    assert sum({"single records", "split redelivery"} <= run for run in runs) >= 4


def test_empty_rebalance_follows_a_revocation_and_precedes_late_input() -> None:
    wanted = {"empty rebalance", "more partitions", "late input"}
    earlier = [names(events) - wanted for events in runs_of_consumer() if wanted <= names(events)]
    assert {"second member holds request: True"} in earlier
    assert {"returning partition"} in earlier


def test_failed_delivery_shares_no_run_with_a_failed_request() -> None:
    run = moments(steps=("begin", "select", "insert", "commit"))
    runs = [events_of(plan, run) for plan in plan_runs(*baseline(run), 12)]
    (events,) = (events for events in runs if "failed delivery" in names(events))
    assert not any(isinstance(kind, FailedRequest) for _, kind in events)


@pytest.mark.parametrize("run_count", [8, 12, 19])
def test_no_failed_request_can_reject_the_write_of_a_zombie(run_count: int) -> None:
    run = moments(steps=("begin", "select", "insert", "commit"))
    runs = [events_of(plan, run) for plan in plan_runs(*baseline(run), run_count) if plan.only]
    paused = [events for events in runs if "paused instance" in names(events)]
    assert paused
    assert not any(isinstance(kind, FailedRequest) for events in paused for _, kind in events)


@pytest.mark.parametrize("step", ["select", "insert"])
def test_zombie_gets_a_run_without_other_faults_at_each_frequent_step(step: str) -> None:
    pings = [Moment(At.DEPENDENCY, "DB", 1, 1, shape=RequestShape(f"ping {n}")) for n in "abc"]
    run = [*pings, *moments()]
    runs = [events_of(plan, run) for plan in plan_runs(*baseline(run), 19)]
    events = [[(class_of(moment).shape, kind.name) for moment, kind in run] for run in runs]
    assert [(step, "paused instance")] in events


def test_application_that_assigns_its_partitions_gets_no_more() -> None:
    run = consumer_moments()
    classes, opportunities = baseline(run)
    plans = plan_runs(classes, avoid(opportunities, MorePartitions), 19)
    assert not any("more partitions" in names(events_of(plan, run)) for plan in plans)


def test_hung_connection_is_tried_at_one_step_only() -> None:
    classes = MomentClasses((), KINDS)
    for moment in moments():
        classes.record(moment, lambda _: True)
    counts = Counter(pair.kind.name for pair in pairs_of(list(classes.observed.values()), ()))
    assert (counts["hung dependency"], counts["deadlock"]) == (1, 2)


def test_search_does_not_end_with_a_hung_connection(monkeypatch) -> None:
    monkeypatch.setitem(globals(), "EXCLUDED", EXCLUDED - {"hung dependency"})
    run = consumer_moments()
    plans = plan_runs(*baseline(run), 19)
    hangs = ["hung dependency" in names(events_of(plan, run)) for plan in plans]
    assert any(hangs)
    assert not any(hangs[len(plans) // 2 + sum(hangs) :])


def test_random_seeds_draw_every_kind_that_fits_a_request() -> None:
    request = Moment(At.DEPENDENCY, "API", 1, 99)
    events = (Schedule(seed, KINDS).draw(request, lambda _: True) for seed in range(1, 200))
    drawn = {event.kind.name for event in events if event}
    assert drawn == {kind.name for kind in KINDS if kind.at is At.DEPENDENCY}


def test_single_batch_write_is_tried_before_the_queries_of_a_driver() -> None:
    shapes = "select current_setting(?)", "INSERT INTO invoices VALUES (?)"
    run = [Moment(At.DEPENDENCY, "DB", 1, 1, shape=RequestShape(shape)) for shape in shapes]
    assert pairs_of(*baseline(run))[0].observed.identity.shape == shapes[1]


def test_few_kinds_still_get_a_run_for_each_pair_at_one_moment() -> None:
    classes, run = MomentClasses((), KINDS), consumer_moments()
    for moment in run:
        classes.record(
            moment, lambda kind: kind.name in ("rebalance", "small batches", "split redelivery")
        )
    runs = [names(events_of(plan, run)) for plan in plan_runs([*classes.observed.values()], (), 2)]
    assert runs == [{"rebalance", "split redelivery"}, {"small batches"}]


@pytest.mark.parametrize("steps", [1, 12])
def test_directed_runs_are_planned_however_many_steps_a_service_has(steps: int) -> None:
    run = [*consumer_moments(), Moment(At.PRODUCE, "invoices", 1, RECORD_COUNT)]
    run += moments(steps=[f"insert {letter}" for letter in "abcdefghijkl"[:steps]])[
        len(INPUT_KINDS) :
    ]
    plans = plan_runs(*baseline(run), 19)
    runs = [names(events_of(plan, run)) for plan in plans]
    amid = {f"empty rebalance amid records, at a {request}" for request in ("fetch", "produce")}
    assert len(plans) == 19
    assert all({"late backlog", "more partitions", "second member", name} in runs for name in amid)
    assert {"empty rebalance fails a commit"} in runs
    assert {"late backlog", "killed application before"} in runs


def test_second_fault_of_a_sequence_meets_a_backlog() -> None:
    run = consumer_moments()
    runs = [events_of(plan, run) for plan in plan_runs(*baseline(run), 90)]
    positions = [
        [moment.first for moment, kind in events if kind.at in (At.DEPENDENCY, At.COMMIT)]
        for events in runs
        if "late backlog" in names(events)
    ]
    assert [1, BACKLOG_POSITION_MIN] in positions
