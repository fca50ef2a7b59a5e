"""Malformed histories are rejected with the cause and its position."""

from typing import Any

import msgspec
import pytest

from tests.support.challenge.history_builders import HistoryBuilder, anomaly_names
from tidings.challenge.checker.history import Event
from tidings.challenge.checker.kafka import check
from tidings.challenge.checker.operations import read_operations
from tidings.errors import InvalidRequest
from tidings.types import Json


def single_operation(
    f: str, invoke_value: Json, completion_value: Json, ends: Any = "ok"
) -> HistoryBuilder:
    history = HistoryBuilder()
    history.invoke(3, f, invoke_value)
    history.complete(3, completion_value, outcome=ends)
    return history


@pytest.mark.parametrize(
    ("polled", "error_pattern"),
    [
        ([["poll", {"k": [["0", 1]]}]], "the offset '0' is not an integer"),
        ([["poll", {"k": [[0.0, 1]]}]], "the offset 0.0 is not an integer"),
        ([["poll", {"k": [[True, 1]]}]], "the offset True is not an integer"),
        ([["poll", {"k": [[[0], 1]]}]], r"the offset \[0\] is not an integer"),
        ([["poll", {"k": [[0]]}]], r"\[0\] in key 'k' is not \[offset, message\]"),
        ([["poll", {"k": [[0, 1, 2]]}]], r"is not \[offset, message\]"),
        ([["poll", {"k": [{"offset": 0, "message": 1}]}]], r"is not \[offset, message\]"),
        ([["poll", {"k": ["ab"]}]], r"'ab' in key 'k' is not \[offset, message\]"),
        ([["poll", {"k": {"0": 1}}]], "expected a list of records"),
        ([["poll", {None: []}]], "the key None is neither a string nor an integer"),
        ([["poll", [["k", 0, 1]]]], "does not belong in a poll"),
        ([["poll", {}, {}]], "does not belong in a poll"),
        ([["send", "k", [0, 1]]], "does not belong in a poll"),
        (["poll"], "'poll' does not belong in a poll"),
        ([[]], r"\[\] does not belong in a poll"),
        ("poll", "expected a list of micro-operations, not 'poll'"),
        (7, "expected a list of micro-operations, not 7"),
    ],
)
def test_malformed_poll_is_rejected(polled: Json, error_pattern: str) -> None:
    history = single_operation("poll", [["poll"]], polled)
    with pytest.raises(InvalidRequest, match=error_pattern) as raised:
        check(history.events)
    assert str(raised.value).startswith("event 1 (process 3, ok poll) cannot be checked: ")


@pytest.mark.parametrize(
    ("sent", "error_pattern"),
    [
        ([["send", "k", 1]], r"1 is not \[offset, message\]"),
        ([["send", "k", [1, 2, 3]]], r"\[1, 2, 3\] is not \[offset, message\]"),
        ([["send", "k", ["0", 1]]], "the offset '0' is not an integer"),
        ([["send", "k"]], "does not belong in a send"),
        ([["poll", {}]], "does not belong in a send"),
        ([["send", ["k"], [0, 1]]], r"the key \['k'\] is neither a string nor an integer"),
    ],
)
def test_malformed_send_is_rejected(sent: Json, error_pattern: str) -> None:
    history = single_operation("send", [["send", "k", 1]], sent)
    with pytest.raises(InvalidRequest, match=error_pattern):
        check(history.events)


def test_malformed_assign_is_rejected() -> None:
    with pytest.raises(InvalidRequest, match="expected a list of keys, not 'k'"):
        check(single_operation("assign", "k", "k").events)


def nested(depth: int) -> Json:
    value: Json = []
    for _ in range(depth):
        value = [value]
    return value


@pytest.mark.parametrize("message", [nested(100_000), {(1, 2): 3}, object()], ids=type)
def test_non_json_message_is_rejected(message: Json) -> None:
    history = single_operation("poll", [["poll"]], [["poll", {"k": [[0, message]]}]])
    with pytest.raises(InvalidRequest, match="a message cannot be expressed in JSON"):
        check(history.events)


def test_deeply_nested_value_is_rejected() -> None:
    history = single_operation("poll", [["poll"]], [["poll", {"k": [nested(100_000)]}]])
    with pytest.raises(InvalidRequest, match="nested too deeply to show"):
        check(history.events)


@pytest.mark.parametrize("index", [0, 1])
def test_non_increasing_event_index_is_rejected(index: int) -> None:
    history = single_operation("poll", [["poll"]], [["poll", {}]])
    repeated = msgspec.structs.replace(history.events[0], index=index)
    with pytest.raises(InvalidRequest, match=f"event {index} comes after event 1: indexes must"):
        check([*history.events, repeated])


def test_completion_without_invocation_is_rejected() -> None:
    history = single_operation("poll", [["poll"]], [["poll", {}]])
    with pytest.raises(InvalidRequest, match=r"event 1 .* has no pending operation"):
        check(history.events[1:])


def test_concurrent_invocations_by_one_process_are_rejected() -> None:
    history = HistoryBuilder()
    history.invoke(3, "poll", [["poll"]])
    history.invoke(3, "poll", [["poll"]])
    with pytest.raises(InvalidRequest, match=r"event 1 .* has not completed its last operation"):
        check(history.events)


def test_completion_with_a_different_operation_is_rejected() -> None:
    history = HistoryBuilder()
    history.invoke(3, "poll", [["poll"]])
    history.events.append(Event(index=1, time=1, type="ok", process=3, f="send", value=[]))
    with pytest.raises(InvalidRequest, match=r"event 1 .* invoked 'poll' before"):
        check(history.events)


def test_nemesis_events_are_not_validated() -> None:
    events = [
        Event(index=index, time=0, type="info", process="nemesis", f="poll", value=7)
        for index in range(3)
    ]
    assert check(events).valid
    assert read_operations(events) == []


def test_incomplete_operation_ends_as_info() -> None:
    history = HistoryBuilder()
    history.invoke(0, "send", [["send", "k", 1]])
    history.invoke(1, "poll", [["poll"]])
    history.invoke(2, "assign", ["k"])
    operations = read_operations(history.events)
    assert [operation.type for operation in operations] == ["info"] * 3
    assert [operation.completed_at for operation in operations] == [3, 4, 5]
    assert check(history.events).valid


def test_completion_without_value_inherits_invocation_value() -> None:
    history = HistoryBuilder()
    history.invoke(0, "send", [["send", "k", 1]])
    history.events.append(Event(index=1, time=1, type="fail", process=0, f="send"))
    (operation,) = read_operations(history.events)
    assert operation.sends["k"].messages == [1]


def test_integer_keys_and_tuples_are_read_as_strings_and_lists() -> None:
    history = HistoryBuilder()
    history.invoke(0, "send", (("send", 7, 1),))
    history.complete(0, (("send", 7, (0, 1)),))
    history.poll(1, {"7": [(0, 1)]})
    assert anomaly_names(history) == []


@pytest.mark.parametrize("ends", ["info", "fail"])
def test_unacknowledged_send_may_carry_an_offset(ends: Any) -> None:
    history = single_operation("send", [["send", "k", 1]], [["send", "k", [4, 1]]], ends)
    (operation,) = read_operations(history.events)
    assert (operation.sends["k"].offsets, operation.sends["k"].messages) == ([4], [1])


def test_distinct_json_values_are_distinct_messages() -> None:
    history = HistoryBuilder()
    messages = [1, "1", 1.0, True, None, [1], {"a": 1}, "true", "[1]"]
    for offset, message in enumerate(messages):
        history.send(0, "k", message, at=offset)
    history.poll(1, {"k": list(enumerate(messages))})
    assert anomaly_names(history) == []
