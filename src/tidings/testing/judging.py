"""Waits for an application under test, and judges its promises."""

from collections.abc import Callable, Sequence

from tidings.errors import InvalidRequest
from tidings.testing.trouble.history import Event, Recorder
from tidings.testing.trouble.idle_detection import Waiter
from tidings.testing.trouble.promises import Promise, PromiseBroken, judge

TIME_LIMIT_S = 120.0
"""The overall limit, added to the idle timeout, for an application that is never idle."""

_POLL_S = 0.1


def wait_until_done(
    promises: Sequence[Promise],
    recorder: Recorder,
    idle_timeout_s: float | None = None,
    has_clients: Callable[[], bool] = lambda: True,
    is_rebalancing: Callable[[], bool] = lambda: False,
) -> float | None:
    """Wait until an application has finished its work, is idle, or has disconnected.

    Returns:
        The timeout that expired while the application had work left, if any.
    """
    waiter = Waiter(promises, recorder, is_rebalancing, idle_timeout_s=idle_timeout_s)
    limit_s = TIME_LIMIT_S + (idle_timeout_s or 0)
    deadline_s = recorder.now() + limit_s
    while has_clients():
        steps = recorder.steps
        if waiter.is_over():
            break
        if recorder.now() > deadline_s:
            return limit_s
        recorder.wait(steps, _POLL_S)
    return waiter.timed_out_after_s


def check_promises(
    promises: Sequence[Promise], events: Sequence[Event], timed_out_after_s: float | None
) -> None:
    """Check promises against a history.

    Raises:
        PromiseBroken: The application broke a promise.
        InvalidRequest: A promise cannot be judged.
    """
    verdicts = [judge(promise, events) for promise in promises]
    for verdict in verdicts:
        if not verdict.inputs:
            raise InvalidRequest(f"nothing was judged: {verdict.source} has no committed records")
        if timed_out_after_s is not None:
            verdict.note_timeout(timed_out_after_s, "expect(idle_timeout_s=…)")
    if not all(verdict.is_kept for verdict in verdicts):
        raise PromiseBroken(verdicts)
