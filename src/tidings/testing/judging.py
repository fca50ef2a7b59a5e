"""Waits for an application, and judges what it promised."""

from collections.abc import Callable, Sequence
from math import ceil

from tidings.errors import InvalidRequest
from tidings.testing.trouble.history import Event, Recorder
from tidings.testing.trouble.promises import Promise, PromiseBroken, Verdict, is_done, judge

LIMIT_S = 120.0
"""How long it may go on: one that tries the same record again and again is never done."""

_STEP_S = 0.1
"""How soon it is noticed that all clients have gone."""

_LOOK_S = 20e-6
"""About what it costs to look at one event. The application gets as much time before each look."""


def judge_when_done(
    promises: Sequence[Promise],
    recorder: Recorder,
    history: Callable[[], Sequence[Event]],
    patience_s: float,
    has_clients: Callable[[], bool],
) -> list[Verdict]:
    """Judge promises as soon as the application has done all that it had to do, or has gone.

    Raises:
        PromiseBroken: It did not keep one.
        InvalidRequest: One cannot be judged.
    """
    wait_until_done(promises, recorder, patience_s, has_clients)
    if recorder.is_full:
        raise InvalidRequest("more happened than can be judged: expect less of one run")
    events = history()
    verdicts = [judge(each, events) for each in promises]
    if not all(each.is_kept for each in verdicts):
        raise PromiseBroken(verdicts)
    return verdicts


def wait_until_done(
    promises: Sequence[Promise],
    recorder: Recorder,
    patience_s: float,
    has_clients: Callable[[], bool] = lambda: True,
) -> None:
    """Wait until an application has done all that it had to do, does nothing any more, or has gone.

    An application that crashed and is started again has not gone: `has_clients` must know.
    """
    limit_s = recorder.now() + LIMIT_S
    while recorder.now() < limit_s:
        moves, events = recorder.moves, recorder.events
        if all(is_done(each, events) for each in promises):
            return
        if not _goes_on(recorder, moves, patience_s, has_clients):
            return
        recorder.wait(moves + len(events) // 10, _LOOK_S * len(events))


def _goes_on(
    recorder: Recorder, moves: int, patience_s: float, has_clients: Callable[[], bool]
) -> bool:
    """Wait until the application does something; return whether it has."""
    for _ in range(ceil(patience_s / _STEP_S)):
        if not has_clients():
            return False
        if recorder.wait(moves, _STEP_S):
            return True
    return False
