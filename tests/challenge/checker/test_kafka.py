"""Tests for the overall verdict of the Kafka checker."""

import pytest

from tests.support.challenge.history_builders import HistoryBuilder, only_anomaly
from tidings.challenge.checker.kafka import check
from tidings.challenge.checker.verdict import INSTANCES_MAX, Tally, bad_names


def test_empty_history_is_valid() -> None:
    verdict = check([])
    assert verdict.valid
    assert verdict.anomalies == {}
    assert verdict.tallies == {}
    assert verdict.worst_realtime_lag is None
    assert verdict.event_count == 0


def test_operations_are_counted_by_outcome() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    history.send(0, "k", 2, outcome="fail")
    history.send(0, "k", 3, outcome="info")
    history.poll(1, {"k": [(0, 1)]})
    history.invoke(0, "send", [["send", "k", 4]])
    history.invoke(1, "crash", None)
    history.complete(1, outcome="info")
    verdict = check(history.events)
    assert verdict.tallies == {
        "crash": Tally(info=1),
        "poll": Tally(ok=1),
        "send": Tally(ok=1, fail=1, info=2),
    }
    assert verdict.event_count == len(history.events)


def test_all_anomalies_are_counted_but_examples_are_limited() -> None:
    history = HistoryBuilder()
    history.send(0, "k", "sent", at=0)
    history.poll(0, {"k": [(0, "sent")]})
    for offset in range(1, 1 + 2 * INSTANCES_MAX):
        history.poll(offset, {"k": [(offset, f"never sent {offset}")]})
    verdict = check(history.events)
    assert verdict.anomaly_counts == {"phantom": 2 * INSTANCES_MAX}
    assert len(verdict.anomalies["phantom"]) == INSTANCES_MAX


def test_negative_offsets_are_valid_but_reported() -> None:
    history = HistoryBuilder()
    send = history.send(0, "k", 1, at=-1)
    poll = history.poll(1, {"k": [(-5, 1)]})
    verdict = check(history.events)
    assert verdict.valid
    assert verdict.unplaced_event_indexes == [send, poll]


def test_unpolled_record_with_negative_offset_is_unseen() -> None:
    history = HistoryBuilder()
    send = history.send(0, "k", 1, at=-1)
    history.poll(1, {})
    unseen = only_anomaly(history, "unseen")
    assert (unseen.event_indexes, unseen.offsets) == ([send], [])


@pytest.mark.parametrize(
    ("sub_via", "ww_deps", "allowed"),
    [
        (["assign"], False, []),
        (["assign", "subscribe"], False, ["poll-skip", "nonmonotonic-poll"]),
        (["assign"], True, ["G1c", "G1c-process", "G1c-realtime"]),
        (["assign"], True, ["PL-2-cycle-exists", "strong-PL-2-cycle-exists"]),
    ],
)
def test_anomaly_invalidates_the_history_unless_allowed(
    sub_via: list[str], ww_deps: bool, allowed: list[str]
) -> None:
    always_allowed = ["int-send-skip", "G0", "G0-process", "G0-realtime", "PL-1-cycle-exists"]
    always_bad = ["unseen", "duplicate", "phantom", "G1a"]
    names = [*always_allowed, "strong-PL-1-cycle-exists", *allowed, *always_bad]
    assert bad_names(names, sub_via=sub_via, ww_deps=ww_deps) == sorted(always_bad)
    if allowed:
        assert bad_names(allowed, sub_via=["assign"], ww_deps=False) == sorted(allowed)
