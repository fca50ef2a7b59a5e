"""Each kind of dependency cycle, near misses, and a comparison with a naive search."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.challenge.history_builders import (
    HistoryBuilder,
    anomaly_events,
    anomaly_names,
    sent,
)
from tidings.challenge.checker.cycles import check_cycles
from tidings.challenge.checker.evidence import Evidence, gather
from tidings.challenge.checker.history import Event
from tidings.challenge.checker.kafka import check
from tidings.challenge.checker.operations import Operation, read_operations
from tidings.challenge.checker.verdict import Findings
from tidings.types import Json


def concurrent_txns(first: list[Json], second: list[Json]) -> tuple[HistoryBuilder, list[int]]:
    """Run concurrent transactions in processes 1 and 2; return their completions."""
    history = HistoryBuilder()
    history.invoke(1, "txn", [["poll"]])
    history.invoke(2, "txn", [["poll"]])
    completions = [history.complete(1, first), history.complete(2, second)]
    return history, completions


def test_txns_polling_each_others_messages_are_g1c() -> None:
    history, completions = concurrent_txns(
        [sent("x", 1, 0), ["poll", {"y": [[0, 2]]}]], [sent("y", 2, 0), ["poll", {"x": [[0, 1]]}]]
    )
    verdict = check(history.events)
    assert verdict.anomaly_counts == {"G1c": 1, "PL-2-cycle-exists": 1}
    assert verdict.bad == ["G1c", "PL-2-cycle-exists"]
    assert anomaly_events(verdict, "G1c") == completions
    assert anomaly_events(verdict, "PL-2-cycle-exists") == completions
    assert verdict.anomalies["G1c"][0].sentence == (
        'event 2 sent message 1 to key "x", which event 3 polled; '
        'event 3 sent message 2 to key "y", which event 2 polled: a cycle'
    )


def test_one_way_read_dependency_is_not_a_cycle() -> None:
    history, _ = concurrent_txns([sent("x", 1, 0)], [sent("y", 2, 0), ["poll", {"x": [[0, 1]]}]])
    history.poll(9, {"x": [(0, 1)], "y": [(0, 2)]})
    assert anomaly_names(history) == []


def test_reading_own_writes_adds_no_dependency() -> None:
    poll_both = ["poll", {"x": [[0, 1]], "y": [[0, 2]]}]
    history, completions = concurrent_txns(
        [sent("x", 1, 0), sent("x", 3, 1), poll_both], [sent("y", 2, 0), poll_both]
    )
    for ww_deps in (False, True):
        verdict = check(history.events, ww_deps=ww_deps)
        assert anomaly_events(verdict, "G1c") == completions
        assert "G0" not in verdict.anomalies


def test_message_polled_before_its_send_began_is_g1c_realtime() -> None:
    history = HistoryBuilder()
    poll = history.poll(1, {"x": [(0, 1)]})
    send = history.send(2, "x", 1, at=0)
    verdict = check(history.events)
    assert verdict.bad == ["G1c-realtime", "strong-PL-2-cycle-exists"]
    assert anomaly_events(verdict, "G1c-realtime") == [poll, send - 1, send]
    assert anomaly_events(verdict, "strong-PL-2-cycle-exists") == [poll, send]
    assert verdict.anomalies["G1c-realtime"][0].sentence == (
        "event 1 completed before the operation of event 3 began (event 2); "
        'event 3 sent message 1 to key "x", which event 1 polled: a cycle'
    )


def test_message_polled_during_its_send_is_not_a_cycle() -> None:
    history = HistoryBuilder()
    history.invoke(2, "send", [["send", "x", 1]])
    history.poll(1, {"x": [(0, 1)]})
    history.complete(2, [sent("x", 1, 0)])
    assert anomaly_names(history) == []


def test_indeterminate_poll_before_the_send_is_not_a_cycle() -> None:
    history = HistoryBuilder()
    history.poll(1, {"x": [(0, 1)]}, outcome="info")
    history.send(2, "x", 1, at=0)
    history.poll(3, {"x": [(0, 1)]})
    assert anomaly_names(history) == []


def test_realtime_cycle_through_txn_chain_is_g1c_realtime() -> None:
    history = HistoryBuilder()
    history.invoke(1, "txn", [["poll"]])
    poll = history.poll(2, {"y": [(0, 2)]})
    send = history.send(3, "x", 1, at=0)
    txn = history.complete(1, [["poll", {"x": [[0, 1]]}], sent("y", 2, 0)])
    verdict = check(history.events)
    assert verdict.bad == ["G1c-realtime", "strong-PL-2-cycle-exists"]
    assert anomaly_events(verdict, "G1c-realtime") == [poll, send - 1, send, txn]


def test_disjoint_cycles_are_all_reported() -> None:
    history, _ = concurrent_txns(
        [sent("x", 1, 0), ["poll", {"y": [[0, 2]]}]], [sent("y", 2, 0), ["poll", {"x": [[0, 1]]}]]
    )
    history.poll(3, {"z": [(0, 1)]})
    history.send(4, "z", 1, at=0)
    assert check(history.events).bad == [
        "G1c",
        "G1c-realtime",
        "PL-2-cycle-exists",
        "strong-PL-2-cycle-exists",
    ]


def interleaved_txns() -> tuple[HistoryBuilder, list[int]]:
    """Return two transactions whose sends are in opposite order in keys x and y."""
    history, completions = concurrent_txns(
        [sent("x", 1, 0), sent("y", 1, 1)], [sent("x", 2, 1), sent("y", 2, 0)]
    )
    history.poll(9, {"x": [(0, 1), (1, 2)], "y": [(0, 2), (1, 1)]})
    return history, completions


def test_sends_in_opposite_orders_are_g0_with_write_dependencies() -> None:
    history, completions = interleaved_txns()
    verdict = check(history.events, ww_deps=True)
    assert verdict.anomaly_counts == {"G0": 1, "PL-1-cycle-exists": 1}
    assert anomaly_events(verdict, "G0") == completions
    assert verdict.valid, "sends are not isolated"


def test_sends_in_opposite_orders_are_valid_without_write_dependencies() -> None:
    assert anomaly_names(interleaved_txns()[0]) == []


def test_send_ordered_before_a_completed_send_is_g0_realtime() -> None:
    history = HistoryBuilder()
    first = history.send(1, "x", 1, at=1)
    second = history.send(2, "x", 2, at=0)
    history.poll(9, {"x": [(0, 2), (1, 1)]})
    verdict = check(history.events, ww_deps=True)
    assert verdict.anomaly_counts == {"G0-realtime": 1, "strong-PL-1-cycle-exists": 1}
    assert anomaly_events(verdict, "G0-realtime") == [first, second - 1, second]
    assert verdict.valid


def test_g1c_through_send_order_is_allowed_with_ww_deps() -> None:
    history, completions = concurrent_txns(
        [sent("x", 1, 0), ["poll", {"y": [[0, 2]]}]], [sent("x", 2, 1)]
    )
    txn = history.events[completions[1]]
    history.events[completions[1]] = Event(
        index=txn.index,
        time=txn.time,
        type="ok",
        process=2,
        f="txn",
        value=[sent("x", 2, 1), sent("y", 2, 0)],
    )
    history.poll(9, {"x": [(0, 1), (1, 2)], "y": [(0, 2)]})
    verdict = check(history.events, ww_deps=True)
    assert list(verdict.anomalies) == ["G1c", "PL-2-cycle-exists"]
    assert verdict.valid
    assert check(history.events).valid


@st.composite
def histories(draw: st.DrawFn) -> list[Event]:
    """Draw up to eight overlapping operations that send and poll at random.

    In about half of the histories, no operation both sends and polls.
    """
    count = draw(st.integers(1, 8))
    mixed = draw(st.booleans())
    schedule = draw(st.permutations([process for process in range(count) for _ in range(2)]))
    history = HistoryBuilder()
    invoked: set[int] = set()
    for process in schedule:
        if process not in invoked:
            invoked.add(process)
            history.invoke(process, "txn", [["poll"]])
            continue
        senders = draw(st.lists(st.integers(0, count - 1), max_size=2, unique=True))
        polled = {str(sender): [[sender, sender]] for sender in senders}
        value: Json = [["poll", polled]]
        if draw(st.booleans()):
            send = sent(str(process), process, process)
            value = [*value, send] if mixed else [send]
        history.complete(
            process, value, outcome=draw(st.sampled_from(["ok", "ok", "info", "fail"]))
        )
    return history.events


@pytest.mark.extended
@given(histories())
def test_cycles_match_a_naive_search(events: list[Event]) -> None:
    evidence = gather(read_operations(events))
    findings = Findings()
    check_cycles(evidence, findings, ww_deps=False)
    assert sorted(findings.counts) == sorted(naive_cycle_names(evidence))


def naive_cycle_names(evidence: Evidence) -> set[str]:
    """Classify the cycles by brute force, comparing all pairs of operations."""
    operations = evidence.operations
    wr = [(a, b) for a in operations for b in operations if a is not b and polled_from(a, b)]
    realtime = [
        (a, b)
        for a in operations
        for b in operations
        if a.type == "ok" and a.completed_at < b.invoked_at
    ]
    data_paths = transitive_closure(wr)
    all_paths = transitive_closure(wr + realtime)
    names = set()
    for operation in operations:
        component = [
            other for other in operations if {(operation, other), (other, operation)} <= all_paths
        ]
        if component and any((member, member) in data_paths for member in component):
            names |= {"G1c", "PL-2-cycle-exists"}
        elif component:
            names |= {"G1c-realtime", "strong-PL-2-cycle-exists"}
    return names


def polled_from(sender: Operation, reader: Operation) -> bool:
    return any(
        message in reader.polls[key].messages
        for key, batch in sender.sends.items()
        if key in reader.polls
        for message in batch.messages
    )


def transitive_closure(
    edges: list[tuple[Operation, Operation]],
) -> set[tuple[Operation, Operation]]:
    """Return the transitive closure of the edges."""
    closure = set(edges)
    while True:
        longer = {(a, d) for a, b in closure for c, d in closure if b is c} | closure
        if longer == closure:
            return closure
        closure = longer
