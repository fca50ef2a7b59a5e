"""A failed request counts as tried only if no other trouble may have delivered its record twice."""

import pytest

from tests.support.trouble.forced_trouble import kind_named
from tests.support.trouble.histories import SINK, SOURCE, History
from tidings.trouble.history.events import SHUT_DOWN, What
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.planning.moment_classes import MomentClass, target_name
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises import Promise
from tidings.trouble.runs.hangs import first_input_plans, late_input_plans
from tidings.trouble.runs.masking import with_masked_faults

PROMISE = Promise(source=SOURCE, sink=SINK, key=("order_id",))


def event_of(name: str) -> TroubleEvent:
    kind = kind_named(name)
    return TroubleEvent(name, name, "", "", (MomentClass(kind.at, "a"), name, kind.aspect), "step")


def is_tried(script: str, fault: str) -> bool:
    """Play a run of four records, in which a digit is an output and `c2` commits offset 2."""
    history, events, offset = History().write_input(*range(4)).fetch(0, 3), [], 0
    for word in script.split():
        if word in ("fault", "kill"):
            events.append(event_of(fault if word == "fault" else "killed application"))
            history.add(What.TROUBLE)
        if word in ("kill", "exit"):
            history.add(What.RESTARTED, words=SHUT_DOWN if word == "kill" else "exited")
        if word in ("kill", "exit", "seek"):
            history.fetch(offset, 3)
        elif word.isdigit():
            history.write_output(int(word))
        elif word.startswith("c"):
            history.commit(offset := int(word[1:]))
    marked = with_masked_faults(events, PROMISE, history.events)
    assert all(event.has_met_work for event in marked if event.kind != fault)
    return all(event.has_met_work for event in marked)


@pytest.mark.parametrize("fault", ["deadlock", "rejected request", "failed delivery"])
@pytest.mark.parametrize(
    ("script", "is_expected"),
    [
        ("0 c1 1 kill fault 2 c3 3 c4", False),
        ("0 1 2 kill 0 fault 2 3 c4", False),
        ("0 c1 1 kill 1 c2 fault 3 c4", True),
        ("0 c1 kill fault 2 c3 3 c4", True),
        ("0 c1 1 c2 2 c3 fault kill 3 c4", False),
        ("0 c1 1 c2 2 fault c3 kill 3 c4", False),
        ("0 c1 fault 2 c3 kill 3 c4", True),
        ("0 c1 fault exit 1 kill 1 c2 2 3 c4", True),
        ("0 c1 fault seek 1 2 3 c4", True),
    ],
)
def test_fault_at_a_record_that_is_processed_twice_is_not_tried(script, is_expected, fault) -> None:
    assert is_tried(script, fault) == is_expected


def test_faults_of_a_run_that_seems_to_hang_move_to_the_first_input() -> None:
    events = list(map(event_of, ("deadlock", "failed delivery", "killed application")))
    names = [target_name(event.pair[0], kind_named(event.kind), 1) for event in events]
    plans = [Plan(7, frozenset([name])) for name in (names[1], names[0])]
    assert first_input_plans(Plan(7), events) == plans
    assert first_input_plans(plans[1], events[:1]) == []


def test_run_that_seems_to_hang_in_one_of_its_partitions_gets_late_input() -> None:
    events, late = [event_of("more partitions"), event_of("deadlock")], kind_named("late input")
    name = target_name(MomentClass(late.at, late.name), late, 1)
    assert late_input_plans(Plan(7), events) == [
        Plan(7, frozenset([name, *(e.name for e in events)]))
    ]
    assert late_input_plans(Plan(7), events[:1]) == late_input_plans(Plan(7), events[1:]) == []
