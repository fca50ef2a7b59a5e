"""Fault schedules, and the outage and recovery statistics of a history."""

from itertools import pairwise
from random import Random

import pytest

from tests.programs.chaos.cluster_figures import (
    START,
    STOP,
    Period,
    faults,
    lines,
    outages,
    recoveries,
)
from tests.programs.chaos.cluster_plan import (
    _SCOPES,
    KILL_BROKERS,
    KINDS,
    REST_S,
    SHIFT_CLOCKS,
    plan,
)
from tests.programs.chaos.history import NEMESIS, Recorder
from tidings.challenge.checker.history import Event
from tidings.types import Json

HOUR_S = 3600.0


def test_plan_is_determined_by_its_seed() -> None:
    assert plan(Random("1"), HOUR_S, 3) == plan(Random("1"), HOUR_S, 3)
    assert plan(Random("1"), HOUR_S, 3) != plan(Random("2"), HOUR_S, 3)


def test_one_hour_plan_covers_every_kind_and_target_count() -> None:
    schedule = plan(Random("1"), HOUR_S, 3)
    assert all(sum(fault.kind == kind for fault in schedule) >= 15 for kind in KINDS)
    killed = [len(fault.brokers) for fault in schedule if fault.kind == KILL_BROKERS]
    assert {1, 2, 3} == set(killed)
    assert any(fault.one_way for fault in schedule)
    assert any(fault.shift_s > 60 for fault in schedule)
    assert any(fault.shift_s < -60 for fault in schedule)


def test_faults_overlap_only_across_scopes() -> None:
    schedule = plan(Random("1"), HOUR_S, 3)
    for scope in dict.fromkeys(_SCOPES.values()):
        in_scope = [fault for fault in schedule if _SCOPES[fault.kind] == scope]
        assert all(first.end_s <= second.begin_s for first, second in pairwise(in_scope))
    assert any(first.end_s > second.begin_s for first, second in pairwise(schedule))


def test_plan_has_periods_without_faults() -> None:
    schedule = plan(Random("1"), HOUR_S, 3)
    rests = [
        second.begin_s - max(fault.end_s for fault in schedule[:number])
        for number, second in enumerate(schedule)
        if number
    ]
    assert sum(rest_s >= REST_S[0] for rest_s in rests) > 50


def test_plan_uses_only_the_selected_kinds() -> None:
    schedule = plan(Random("1"), 600.0, 3, [KILL_BROKERS, SHIFT_CLOCKS])
    assert {fault.kind for fault in schedule} == {KILL_BROKERS, SHIFT_CLOCKS}


class Clock:
    """A manual clock."""

    now_s = 0.0

    def __call__(self) -> int:
        return int(self.now_s * 1e9)


EventRow = tuple[float, str, int | str, str, Json]


def history(*events: EventRow) -> list[Event]:
    clock = Clock()
    recorder = Recorder(clock)
    for clock.now_s, type_, process, f, value in sorted(events, key=lambda event: event[0]):
        assert type_ in ("invoke", "ok", "info")
        recorder.record_event(type_, process, f, value)  # type: ignore[arg-type]  # not narrowed
    return recorder.events()


def sent(begin_s: float, end_s: float, offset: int) -> list[EventRow]:
    return [
        (begin_s, "invoke", offset, "send", [["send", "once/0", offset]]),
        (end_s, "ok", offset, "send", [["send", "once/0", [offset, offset]]]),
    ]


def fault(at_s: float, f: str, number: int = 0) -> EventRow:
    return (at_s, "info", NEMESIS, f, {"number": number, "kind": f"kind {number}", "on": "b1"})


OUTAGE: list[EventRow] = [
    *sent(0, 1, 0),
    fault(2, START),
    fault(3, START, 1),
    fault(8, STOP),
    fault(10, STOP, 1),
    *sent(9, 11, 1),
    *sent(12, 13.5, 2),
    *sent(13.6, 13.9, 3),
]


def test_fault_periods_end_at_stop_event_or_end_of_history() -> None:
    assert faults(history(*OUTAGE)) == [Period(2, 8, "kind 0"), Period(3, 10, "kind 1")]
    assert faults(history(*OUTAGE)[:5]) == [Period(2, 8, "kind 0"), Period(3, 8, "kind 1")]


def test_outage_is_a_long_gap_between_acknowledgements() -> None:
    assert outages(history(*OUTAGE)) == [
        Period(1, 11, "kind 0, kind 1"),
        Period(11, 13.5, "no fault"),
    ]


def test_recovery_ends_with_the_first_send_after_the_last_fault() -> None:
    assert recoveries(history(*OUTAGE)) == [Period(10, 13.5, "kind 1")]


def test_interrupted_recovery_is_omitted() -> None:
    assert recoveries(history(*OUTAGE, fault(12, START, 2))) == []


@pytest.mark.parametrize("text", ["kind 0", "10.0 s", "3.5 s"])
def test_summary_shows_fault_kinds_outages_and_recoveries(text: str) -> None:
    assert text in "\n".join(lines(history(*OUTAGE)))
