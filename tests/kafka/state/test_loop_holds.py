"""Requests that block the event loop are measured and logged."""

import logging

import pytest

from tidings.kafka.state.loop_holds import HOLD_S_MAX, WARNING_INTERVAL_S, Holds


def test_blocking_request_is_logged_with_a_rate_limit(
    caplog: pytest.LogCaptureFixture,
) -> None:
    now_s = 1000.0
    holds = Holds(lambda: now_s)
    observed = []
    holds.observe = lambda api, held_s: observed.append((api, held_s))
    with caplog.at_level(logging.WARNING, "tidings.kafka.state.loop_holds"):
        holds.note("metadata", HOLD_S_MAX)
        assert not caplog.messages
        for _ in range(3):
            holds.note("metadata", 0.5)
        holds.note("list_groups", 0.5)
        now_s += WARNING_INTERVAL_S
        holds.note("metadata", 0.5)
    logged_apis = [message.split()[1] for message in caplog.messages]
    assert logged_apis == ["metadata", "list_groups", "metadata"]
    assert "500 ms" in caplog.messages[0]
    assert "2 more" in caplog.messages[2]
    assert len(observed) == 6
