"""Each poll anomaly, with a minimal history that shows it and near misses that do not."""

import msgspec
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


def evidence_ignoring_unseen(history: HistoryBuilder, name: str) -> list[int]:
    """Return the evidence for an anomaly, allowing `unseen` as the only other one.

    Jepsen reports `unseen` when the final operation polls a key without acknowledged sends.
    """
    verdict = check(history.events)
    assert [other for other in verdict.anomalies if other != "unseen"] == [name]
    return anomaly_events(verdict, name)


def three_record_log() -> tuple[HistoryBuilder, list[int]]:
    """Send messages 1, 2 and 3 to key k and poll them. Return the history and the sends."""
    history = HistoryBuilder()
    sends = [history.send(0, "k", offset + 1, at=offset) for offset in range(3)]
    history.poll(9, {"k": [(0, 1), (1, 2), (2, 3)]})
    return history, sends


def test_gap_within_poll_is_int_poll_skip() -> None:
    history, sends = three_record_log()
    poll = history.poll(1, {"k": [(0, 1), (2, 3)]})
    skip = only_anomaly(history, "int-poll-skip")
    assert skip.event_indexes == [poll, sends[1]]
    assert (skip.key, skip.offsets, skip.messages) == ("k", [1], [2])
    assert skip.sentence == (
        'process 1 polled key "k" at offset 0 and next at 2: offset 1 (message 2) was skipped'
    )


def test_skipping_an_unobserved_offset_is_valid() -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    history.send(0, "k", 2, at=7)
    history.poll(1, {"k": [(0, 1), (7, 2)]})
    assert anomaly_names(history) == []


def test_gap_between_polls_in_one_txn_is_int_poll_skip() -> None:
    history, sends = three_record_log()
    txn = history.txn(1, ["poll", {"k": [[0, 1]]}], ["poll", {"k": [[2, 3]]}])
    assert only_anomaly(history, "int-poll-skip").event_indexes == [txn, sends[1]]


def test_long_skip_is_truncated_in_the_report() -> None:
    history = HistoryBuilder()
    for offset in range(100):
        history.send(0, "k", offset, at=offset)
    history.poll(9, {"k": [(offset, offset) for offset in range(100)]})
    history.poll(1, {"k": [(0, 0), (99, 99)]})
    skip = only_anomaly(history, "int-poll-skip")
    assert skip.sentence.endswith("offset 3 (message 3), 95 more were skipped")
    assert skip.offsets == list(range(1, 33))


def test_descending_offsets_in_poll_are_int_nonmonotonic_poll() -> None:
    history, sends = three_record_log()
    poll = history.poll(1, {"k": [(1, 2), (0, 1)]})
    anomaly = only_anomaly(history, "int-nonmonotonic-poll")
    assert anomaly.event_indexes == [poll, sends[1], sends[0]]
    assert (anomaly.offsets, anomaly.messages) == ([1, 0], [2, 1])


def test_poll_of_the_same_record_twice_is_int_nonmonotonic_poll() -> None:
    history, sends = three_record_log()
    poll = history.poll(1, {"k": [(1, 2), (1, 2)]})
    anomaly = only_anomaly(history, "int-nonmonotonic-poll")
    assert anomaly.event_indexes == [poll, sends[1]]
    assert anomaly.sentence.endswith("which is the same in the log")


def test_record_with_unknown_offset_is_not_nonmonotonic() -> None:
    history, _ = three_record_log()
    history.send(2, "k", 4, outcome="info")
    history.poll(1, {"k": [(1, 2), (-1, 4)]})
    assert anomaly_names(history) == []


def test_gap_between_polls_is_poll_skip() -> None:
    history, sends = three_record_log()
    first = history.poll(1, {"k": [(0, 1)]})
    second = history.poll(1, {"k": [(2, 3)]})
    skip = only_anomaly(history, "poll-skip")
    assert skip.event_indexes == [first, second, sends[1]]
    assert (skip.offsets, skip.messages) == ([1], [2])


def test_positions_are_tracked_per_process() -> None:
    history, _ = three_record_log()
    history.poll(1, {"k": [(0, 1)]})
    history.poll(2, {"k": [(2, 3)]})
    assert anomaly_names(history) == []


@pytest.mark.parametrize("ends", ["ok", "info"])
def test_skip_after_unassigning_the_key_is_valid(ends: Json) -> None:
    history, _ = three_record_log()
    history.poll(1, {"k": [(0, 1)]})
    history.assign(1, "other", outcome=ends)
    history.assign(1, "k")
    history.poll(1, {"k": [(2, 3)]})
    assert anomaly_names(history) == []


@pytest.mark.parametrize(("keys", "ends"), [(["other"], "fail"), (["other", "k"], "ok")])
def test_skip_while_key_stays_assigned_is_poll_skip(keys: list[str], ends: Json) -> None:
    history, _ = three_record_log()
    history.poll(1, {"k": [(0, 1)]})
    history.assign(1, *keys, outcome=ends)
    history.poll(1, {"k": [(2, 3)]})
    assert anomaly_names(history) == ["poll-skip"]


def test_indeterminate_poll_does_not_move_the_position() -> None:
    history, _ = three_record_log()
    history.poll(1, {"k": [(0, 1)]})
    history.poll(1, {"k": [(1, 2)]}, outcome="info")
    history.poll(1, {"k": [(1, 2)]})
    assert anomaly_names(history) == []


def test_empty_result_for_a_key_resets_its_position() -> None:
    history, _ = three_record_log()
    history.poll(1, {"k": [(0, 1)]})
    history.poll(1, {"k": []})
    history.poll(1, {"k": [(2, 3)]})
    assert anomaly_names(history) == []


def test_repeated_poll_is_nonmonotonic_poll() -> None:
    history, sends = three_record_log()
    first = history.poll(1, {"k": [(0, 1), (1, 2)]})
    second = history.poll(1, {"k": [(1, 2)]})
    anomaly = only_anomaly(history, "nonmonotonic-poll")
    assert anomaly.event_indexes == [first, second, sends[1]]


def test_advancing_poll_is_monotonic() -> None:
    history, _ = three_record_log()
    history.poll(1, {"k": [(0, 1)]})
    history.poll(1, {})
    history.poll(1, {"k": [(1, 2), (2, 3)]})
    assert anomaly_names(history) == []


@pytest.mark.parametrize("second_poll", [[(0, 1)], [(2, 3)]])
def test_subscriber_may_skip_and_rewind_between_polls(second_poll: Json) -> None:
    history, _ = three_record_log()
    history.poll(1, {"k": [(0, 1)]})
    history.poll(1, {"k": second_poll})
    verdict = check(history.events, sub_via=["subscribe"])
    assert len(verdict.anomalies) == 1
    assert verdict.valid
    assert not check(history.events).valid


def test_poll_of_a_failed_send_is_g1a() -> None:
    history = HistoryBuilder()
    send = history.send(0, "k", 1, outcome="fail")
    poll = history.poll(1, {"k": [(0, 1)]})
    assert evidence_ignoring_unseen(history, "G1a") == [send, poll]


@pytest.mark.parametrize(("send_ends", "poll_ends"), [("info", "ok"), ("fail", "info")])
def test_indeterminate_send_or_poll_is_not_g1a(send_ends: Json, poll_ends: Json) -> None:
    history, _ = three_record_log()
    history.send(0, "k", 4, outcome=send_ends)
    history.poll(1, {"k": [(3, 4)]}, outcome=poll_ends)
    assert anomaly_names(history) == []


def test_polling_own_uncommitted_send_is_precommitted_read() -> None:
    history = HistoryBuilder()
    txn = history.txn(1, sent("k", 1, 0), ["poll", {"k": [[0, 1]]}])
    anomaly = only_anomaly(history, "precommitted-read")
    assert anomaly.event_indexes == [txn]
    assert (anomaly.key, anomaly.offsets, anomaly.messages) == ("k", [0], [1])


def test_poll_in_the_next_txn_is_not_a_precommitted_read() -> None:
    history = HistoryBuilder()
    history.txn(1, sent("k", 1, 0), ["poll", {}])
    history.txn(1, sent("k", 2, 1), ["poll", {"k": [[0, 1]]}])
    history.poll(2, {"k": [(0, 1), (1, 2)]})
    assert anomaly_names(history) == []


@pytest.mark.parametrize("message", ["1", 1.0, True, None, [1], {"a": [1]}, 2])
def test_poll_of_an_unsent_message_is_phantom(message: Json) -> None:
    history = HistoryBuilder()
    history.send(0, "k", 1, at=0)
    history.poll(9, {"k": [(0, 1)]})
    poll = history.poll(1, {"k": [(1, message)]})
    phantom = only_anomaly(history, "phantom")
    assert phantom.event_indexes == [poll]
    assert phantom.offsets == [1]
    assert phantom.messages == [message]
    assert type(phantom.messages[0]) is type(message)


def test_poll_of_another_keys_message_is_phantom() -> None:
    history, _ = three_record_log()
    poll = history.poll(1, {"other": [(0, 1)]})
    assert evidence_ignoring_unseen(history, "phantom") == [poll]


@pytest.mark.parametrize("message", ["1", 1.5, True, None, [1, 2], {"b": 1, "a": [2]}])
def test_sent_json_value_is_not_a_phantom(message: Json) -> None:
    history = HistoryBuilder()
    history.send(0, "k", message, at=0)
    history.poll(1, {"k": [(0, message)]})
    assert anomaly_names(history) == []


def test_message_with_reordered_fields_is_not_a_phantom() -> None:
    history = HistoryBuilder()
    history.send(0, "k", {"b": 1, "a": 2}, at=0)
    history.poll(1, {"k": [(0, {"a": 2, "b": 1})]})
    assert anomaly_names(history) == []


def test_message_of_an_incomplete_send_is_not_a_phantom() -> None:
    history, _ = three_record_log()
    history.invoke(5, "send", [["send", "k", 4]])
    history.poll(1, {"k": [(3, 4)]})
    assert anomaly_names(history) == []


def test_rebalance_during_txn_permits_skips_and_rewinds() -> None:
    history, _ = three_record_log()
    history.txn(1, ["poll", {"k": [(1, 2)]}], ["poll", {"k": [(0, 1), (2, 3)]}])
    assert anomaly_names(history) == ["int-nonmonotonic-poll", "int-poll-skip"]
    last = history.events[-1]
    history.events[-1] = msgspec.structs.replace(last, rebalanced=["j"])
    assert anomaly_names(history) == ["int-nonmonotonic-poll", "int-poll-skip"]
    history.events[-1] = msgspec.structs.replace(last, rebalanced=["j", "k"])
    assert anomaly_names(history) == []


def test_history_with_subscriptions_uses_subscriber_rules() -> None:
    history, _ = three_record_log()
    history.invoke(1, "subscribe", ["k"])
    history.complete(1)
    history.poll(1, {"k": [(0, 1)]})
    history.poll(1, {"k": [(2, 3)]})
    assert anomaly_names(history) == ["poll-skip"]
    assert check(history.events).valid
