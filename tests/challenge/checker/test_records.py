"""Each record anomaly, with a minimal history that shows it and near misses."""

import pytest

from tests.support.challenge.history_builders import (
    HistoryBuilder,
    anomaly_events,
    anomaly_names,
    only_anomaly,
    sent,
)
from tidings.challenge.checker.kafka import check
from tidings.types import Json


def test_offset_with_two_messages_is_inconsistent_offsets() -> None:
    history = HistoryBuilder()
    send = history.send(0, "k", 1, at=0)
    history.send(1, "k", 2, outcome="info")
    history.poll(8, {"k": [(0, 1)]})
    poll = history.poll(9, {"k": [(0, 2)]})
    divergence = only_anomaly(history, "inconsistent-offsets")
    assert divergence.event_indexes == [send, poll]
    assert (divergence.key, divergence.offsets, divergence.messages) == ("k", [0], [1, 2])
    assert divergence.sentence == 'offset 0 of key "k" was seen to hold message 1 and message 2'


def test_same_offset_in_two_keys_is_consistent() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    history.send(0, "j", 2, at=0)
    history.poll(9, {"k": [(0, 1)], "j": [(0, 2)]})
    assert anomaly_names(history) == []


def test_offset_of_an_unpolled_indeterminate_send_is_ignored() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    history.send(1, "k", 2, at=0, outcome="info")
    history.poll(9, {"k": [(0, 1)]})
    assert anomaly_names(history) == []


def test_message_at_two_offsets_is_duplicate() -> None:
    history = HistoryBuilder()
    send = history.send(0, "k", 1, at=0)
    history.poll(8, {"k": [(0, 1)]})
    poll = history.poll(9, {"k": [(1, 1)]})
    duplicate = only_anomaly(history, "duplicate")
    assert duplicate.event_indexes == [send, poll]
    assert (duplicate.offsets, duplicate.messages) == ([0, 1], [1])


def test_message_at_two_offsets_with_conflict_is_duplicate() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    history.send(1, "k", 2, at=1)
    history.poll(8, {"k": [(0, 1), (1, 2)]})
    history.poll(9, {"k": [(0, 2)]})
    assert anomaly_names(history) == ["duplicate", "inconsistent-offsets"]


def test_same_message_in_two_keys_is_not_a_duplicate() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    history.send(0, "j", 1, at=1)
    history.poll(9, {"k": [(0, 1)], "j": [(1, 1)]})
    assert anomaly_names(history) == []


def test_skipped_message_is_lost_write() -> None:
    history = HistoryBuilder()
    txn = history.txn(0, sent("k", 1, 0), sent("k", 2, 1), outcome="info")
    history.send(3, "k", 9, at=2)
    poll = history.poll(8, {"k": [(1, 2), (2, 9)]})
    lost = only_anomaly(history, "lost-write")
    assert lost.event_indexes == [txn, poll]
    assert (lost.key, lost.offsets, lost.messages) == ("k", [0, 2], [1, 9])


def test_lost_acknowledged_message_is_also_unseen() -> None:
    history = HistoryBuilder()
    send = history.send(0, "k", 1, at=0)
    history.send(0, "k", 2, at=1)
    poll = history.poll(8, {"k": [(1, 2)]})
    verdict = check(history.events)
    assert verdict.bad == ["lost-write", "unseen"]
    assert anomaly_events(verdict, "lost-write") == [send, poll]
    assert anomaly_events(verdict, "unseen") == [send]


@pytest.mark.parametrize("ends", ["info", "fail"])
def test_indeterminate_send_is_not_a_lost_write(ends: Json) -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0, outcome=ends)
    history.send(1, "k", 2, at=1)
    history.poll(8, {"k": [(1, 2)]})
    assert anomaly_names(history) == []


def test_unpolled_tail_is_unseen_but_not_lost() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    send = history.send(0, "k", 2, at=1)
    history.poll(8, {"k": [(0, 1)]})
    unseen = only_anomaly(history, "unseen")
    assert unseen.event_indexes == [send]
    assert (unseen.key, unseen.offsets, unseen.messages) == ("k", [1], [2])


@pytest.mark.parametrize("ends", ["info", "fail"])
def test_unacknowledged_message_is_not_unseen(ends: Json) -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    history.send(0, "k", 2, outcome=ends)
    history.poll(8, {"k": [(0, 1)]})
    assert anomaly_names(history) == []


def test_message_seen_only_by_indeterminate_poll_is_unseen() -> None:
    history = HistoryBuilder()
    send = history.send(0, "k", 1, at=0)
    history.poll(8, {"k": [(0, 1)]}, outcome="info")
    assert only_anomaly(history, "unseen").event_indexes == [send]


def test_message_polled_before_acknowledgement_is_not_unseen() -> None:
    history = HistoryBuilder()
    history.invoke(0, "send", [["send", "k", 1]])
    history.poll(8, {"k": [(0, 1)]})
    history.complete(0, [["send", "k", [0, 1]]])
    assert anomaly_names(history) == []


def test_final_poll_without_acknowledged_sends_is_unseen_as_in_jepsen() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, outcome="info")
    poll = history.poll(8, {"k": [(0, 1)]})
    assert only_anomaly(history, "unseen").event_indexes == [poll]
    history.poll(8, {})
    assert anomaly_names(history) == []


def test_offset_of_a_failed_send_is_ignored() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=5, outcome="fail")
    history.send(0, "k", 2, at=1)
    history.poll(8, {"k": [(0, 1), (1, 2)]})
    assert anomaly_names(history) == ["G1a"]


@pytest.mark.parametrize("ends", ["info", "fail"])
def test_message_of_indeterminate_poll_is_not_a_lost_write(ends: Json) -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, outcome=ends)
    history.send(1, "k", 2, at=1)
    history.poll(8, {"k": [(0, 1)]}, outcome="info")
    history.poll(9, {"k": [(1, 2)]})
    assert anomaly_names(history) == []


def test_duplicate_above_highest_polled_offset_is_not_a_lost_write() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    history.send(1, "k", 2, at=1)
    history.poll(7, {"k": [(2, 1)]}, outcome="info")
    history.poll(8, {"k": [(1, 2)]})
    assert anomaly_names(history) == ["duplicate", "unseen"]


def test_lost_write_check_uses_first_offset_of_duplicate() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    history.send(1, "k", 2, at=1)
    history.poll(8, {"k": [(0, 1)]})
    history.poll(9, {"k": [(2, 1)]})
    assert anomaly_names(history) == ["duplicate", "unseen"]
