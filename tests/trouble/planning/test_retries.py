"""Faults that have not fired are planned again."""

from tests.support.trouble.forced_trouble import kind_named
from tidings.trouble.cluster.moments import At
from tidings.trouble.planning.moment_classes import (
    MomentClass,
    ObservedClass,
    Occurrence,
    target_name,
)
from tidings.trouble.planning.pairs import Pair
from tidings.trouble.planning.plan import Plan
from tidings.trouble.planning.retries import Retries


def pair_of(name: str, count: int) -> Pair:
    kind = kind_named(name)
    occurrences = [Occurrence(number, number, [kind]) for number in range(1, count + 1)]
    return Pair(ObservedClass(MomentClass(kind.at, name), "", occurrences), [kind])


def at(pair: Pair, position: int) -> str:
    return target_name(pair.observed.identity, pair.kind, position)


CUT, SET_UP = pair_of("cut dependency", 20), pair_of("deadlock", 1)
WRITE, LAYOUT = pair_of("failed delivery", 20), pair_of("late input", 1)

RETRIES = Retries([CUT, SET_UP, WRITE, LAYOUT])


def plan(*names: str) -> Plan:
    return Plan(7, frozenset(names))


def test_missed_fault_is_planned_earlier_unless_another_run_has_had_it() -> None:
    first, fired = plan(at(CUT, 2), at(WRITE, 9), at(LAYOUT, 1)), [at(LAYOUT, 1), at(CUT, 2)]
    assert RETRIES.after_missed(first, fired, {CUT.key}) == plan(at(WRITE, 4), at(LAYOUT, 1))
    assert RETRIES.after_missed(first, fired, {CUT.key, WRITE.key}) is None


def test_missed_fault_stays_within_its_backlog() -> None:
    backlog = pair_of("late backlog", 1)
    retries, fired = Retries([CUT, WRITE, backlog]), [at(backlog, 1), at(CUT, 1)]
    again = retries.after_missed(plan(*fired, at(WRITE, 5)), fired, {CUT.key})
    assert again == plan(at(backlog, 1), at(WRITE, 5))


def test_run_without_any_of_its_faults_gets_them_earlier() -> None:
    assert RETRIES.after_missed(plan(at(WRITE, 18)), [], {WRITE.key}) == plan(at(WRITE, 7))


def test_fault_that_blocked_the_input_is_postponed_or_dropped() -> None:
    assert RETRIES.after_starved(plan(at(CUT, 1), at(WRITE, 3)), [at(CUT, 1)]) == plan(
        at(CUT, 15), at(WRITE, 3)
    )
    fired = [at(SET_UP, 1), at(WRITE, 3)]
    assert RETRIES.after_starved(plan(*fired), fired) == plan(at(WRITE, 3))


def test_random_seed_and_foreseen_step_are_not_planned_again() -> None:
    foreseen = target_name(MomentClass(At.PRODUCE, "dead-letters"), WRITE.kind, 1)
    assert RETRIES.after_missed(Plan(7), [], ()) is None
    assert RETRIES.after_missed(plan(foreseen), [], ()) is None


def test_budget_goes_to_the_faults_that_the_application_has_to_handle() -> None:
    slow = pair_of("slow answer", 20)
    plans = [
        Plan(1, frozenset([at(slow, 1)])),
        Plan(2, frozenset([at(CUT, 1)])),
        plan(at(WRITE, 1)),
    ]
    assert Retries([CUT, WRITE, slow]).most_valuable(plans, 2, ()) == plans[1:]


def test_budget_goes_first_to_kinds_that_no_run_has_tried() -> None:
    plans = [Plan(1, frozenset([at(CUT, 1), at(WRITE, 1)])), plan(at(SET_UP, 1))]
    assert RETRIES.most_valuable(plans, 1, ()) == plans[:1]
    assert RETRIES.most_valuable(plans, 1, {CUT.kind.name, WRITE.kind.name}) == plans[1:]
