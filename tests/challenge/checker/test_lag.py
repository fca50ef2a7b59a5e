"""Tests for poll lag, which is a conservative estimate and never an anomaly."""

import pytest

from tests.support.challenge.history_builders import EVENT_GAP_NS, HistoryBuilder
from tidings.challenge.checker.kafka import check
from tidings.challenge.checker.lag import worst_realtime_lag
from tidings.challenge.checker.operations import read_operations
from tidings.challenge.checker.verdict import Lag

EVENT_GAP_S = EVENT_GAP_NS / 1e9


def lag_of(history: HistoryBuilder) -> Lag | None:
    return worst_realtime_lag(read_operations(history.events))


def test_poll_of_the_newest_record_has_no_lag() -> None:
    history = HistoryBuilder()
    history.assign(1, "k")
    history.send(0, "k", 1, at=0)
    history.poll(1, {"k": [(0, 1)]})
    assert lag_of(history) is None


def test_empty_poll_lags_from_first_acknowledged_send() -> None:
    history = HistoryBuilder()
    history.assign(1, "k")
    acknowledged = history.send(0, "k", 1, at=0)
    poll = history.poll(1, {})
    assert lag_of(history) == Lag(
        lag_s=(poll - 1 - acknowledged) * EVENT_GAP_S,
        key="k",
        process=1,
        time_s=(poll - 1) * EVENT_GAP_S,
        event_index=poll,
    )
    history.poll(1, {"k": [(0, 1)]})
    assert check(history.events).valid


def test_poll_lags_from_first_unread_record() -> None:
    history = HistoryBuilder()
    history.assign(1, "j", "k")
    history.send(0, "k", 1, at=0)
    second = history.send(0, "k", 2, at=5)
    history.send(0, "k", 3, at=6)
    poll = history.poll(1, {"k": [(0, 1)]})
    lag = lag_of(history)
    assert lag is not None
    assert (lag.lag_s, lag.key) == ((poll - 1 - second) * EVENT_GAP_S, "k")


@pytest.mark.parametrize("f", ["assign", "subscribe"])
def test_unassigned_key_has_no_lag(f: str) -> None:
    history = HistoryBuilder()
    history.assign(1, "k")
    history.invoke(1, f, [])
    history.complete(1)
    history.send(0, "k", 1, at=0)
    history.poll(1, {})
    assert lag_of(history) is None


def test_poll_invoked_before_acknowledgement_has_no_lag() -> None:
    history = HistoryBuilder()
    history.assign(1, "k")
    history.invoke(1, "poll", [["poll"]])
    history.send(0, "k", 1, at=0)
    history.complete(1, [["poll", {}]])
    assert lag_of(history) is None


def test_only_successful_polls_have_lag() -> None:
    history = HistoryBuilder()
    history.assign(1, "k")
    history.send(0, "k", 1, at=0)
    history.poll(1, {}, outcome="info")
    history.poll(1, {}, outcome="fail")
    assert lag_of(history) is None


def test_reassigned_key_keeps_its_position() -> None:
    history = HistoryBuilder()
    history.assign(1, "k")
    history.send(0, "k", 1, at=0)
    history.poll(1, {"k": [(0, 1)]})
    history.assign(1, "k")
    history.poll(1, {})
    assert lag_of(history) is None


def test_records_of_failed_poll_cause_no_lag() -> None:
    history = HistoryBuilder()
    history.assign(1, "k")
    history.poll(2, {"k": [(0, 1)]}, outcome="fail")
    history.poll(1, {})
    assert lag_of(history) is None
