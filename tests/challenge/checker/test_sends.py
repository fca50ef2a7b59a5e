"""Each send anomaly, with a minimal history that shows it and near misses that do not."""

import pytest

from tests.support.challenge.history_builders import (
    HistoryBuilder,
    Polled,
    anomaly_events,
    anomaly_names,
    only_anomaly,
    sent,
)
from tidings.challenge.checker.kafka import check
from tidings.types import Json

ALL_RECORDS: Polled = {"k": [(0, 1), (1, 2), (2, 3)]}


def test_record_between_sends_of_one_txn_is_int_send_skip() -> None:
    history = HistoryBuilder()
    other = history.send(0, "k", 2, at=1)
    txn = history.txn(1, sent("k", 1, 0), sent("k", 3, 2))
    history.poll(9, ALL_RECORDS)
    verdict = check(history.events)
    assert verdict.anomaly_counts == {"int-send-skip": 1}
    assert anomaly_events(verdict, "int-send-skip") == [txn, other]
    assert verdict.valid, "transactions may interleave"


def test_adjacent_sends_of_one_txn_are_valid() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    history.txn(1, sent("k", 2, 1), sent("k", 3, 2))
    history.poll(9, ALL_RECORDS)
    assert anomaly_names(history) == []


def test_reversed_sends_in_one_txn_are_int_nonmonotonic_send() -> None:
    history = HistoryBuilder()
    txn = history.txn(1, sent("k", 1, 1), sent("k", 2, 0))
    history.poll(9, {"k": [(0, 2), (1, 1)]})
    anomaly = only_anomaly(history, "int-nonmonotonic-send")
    assert anomaly.event_indexes == [txn]
    assert anomaly.offsets == [1, 0]
    assert anomaly.sentence == (
        'process 1 sent to key "k": offset 1 (message 1), then offset 0 (message 2), '
        "which comes before it in the log"
    )


def test_reversed_sends_to_two_keys_are_valid() -> None:
    history = HistoryBuilder()
    history.txn(1, sent("k", 1, 1), sent("j", 2, 0))
    history.send(2, "k", 3, at=0)
    history.poll(9, {"k": [(0, 3), (1, 1)], "j": [(0, 2)]})
    assert anomaly_names(history) == []


@pytest.mark.parametrize("ends", ["ok", "info"])
def test_descending_send_offsets_are_nonmonotonic_send(ends: Json) -> None:
    history = HistoryBuilder()
    first = history.send(1, "k", 1, at=1)
    second = history.send(1, "k", 2, at=0, outcome=ends)
    history.poll(9, {"k": [(0, 2), (1, 1)]})
    assert only_anomaly(history, "nonmonotonic-send").event_indexes == [first, second]


def test_poll_determines_the_offset_of_an_indeterminate_send() -> None:
    history = HistoryBuilder()
    first = history.send(1, "k", 1, at=1)
    second = history.send(1, "k", 2, outcome="info")
    poll = history.poll(9, {"k": [(0, 2), (1, 1)]})
    assert only_anomaly(history, "nonmonotonic-send").event_indexes == [first, second, poll]


def test_sends_interleaved_with_other_processes_are_monotonic() -> None:
    history = HistoryBuilder()
    history.send(1, "k", 1, at=0)
    history.send(2, "k", 2, at=1)
    history.send(1, "k", 3, at=2)
    history.poll(9, ALL_RECORDS)
    assert anomaly_names(history) == []


def test_send_after_unassigning_the_key_is_monotonic() -> None:
    history = HistoryBuilder()
    history.send(1, "k", 1, at=1)
    history.assign(1, "other")
    history.send(1, "k", 2, at=0)
    history.poll(9, {"k": [(0, 2), (1, 1)]})
    assert anomaly_names(history) == []


def test_failed_send_does_not_move_the_position() -> None:
    history = HistoryBuilder()
    history.send(1, "k", 1, at=0)
    history.send(1, "k", 2, outcome="fail")
    history.poll(8, {"k": [(7, 2)]}, outcome="info")
    history.send(1, "k", 3, at=1)
    history.poll(9, {"k": [(0, 1), (1, 3)]})
    assert anomaly_names(history) == []


def test_send_at_the_previous_offset_is_nonmonotonic_send() -> None:
    history = HistoryBuilder()
    sends = [history.send(1, "k", 1, at=0) for _ in range(2)]
    history.poll(9, {"k": [(0, 1)]})
    assert only_anomaly(history, "nonmonotonic-send").event_indexes == sends


def test_send_is_compared_with_last_send_of_previous_txn() -> None:
    history = HistoryBuilder()
    txn = history.txn(1, sent("k", 1, 0), sent("k", 2, 2))
    send = history.send(1, "k", 3, at=1)
    history.poll(9, {"k": [(0, 1), (1, 3), (2, 2)]})
    verdict = check(history.events)
    assert verdict.bad == ["nonmonotonic-send"]
    assert anomaly_events(verdict, "nonmonotonic-send") == [txn, send]
