"""Repeats a measurement until its result stops improving, because a JVM compiles as it runs."""

import time
from collections.abc import Callable

GAIN_MIN = 1.03
"""A pass is an improvement if it is this many times as fast as the last improvement."""

PLATEAU_S = 10.0
"""The speed has settled when the passes since the last improvement have taken this long.

A JVM's rate can stay flat for several seconds while its compiler shares the cores.
"""

PLATEAU_SHARE = 0.5
"""They must also have taken this share of the time before it, because noise hides a slow rise."""


def warm_up(
    run_pass: Callable[[], float], timeout_s: float, clock: Callable[[], float] = time.perf_counter
) -> bool:
    """Call `run_pass`, which returns a speed, at least once. Return whether the speed settled."""
    best = run_pass()
    # The first pass does not count toward the timeout, because it may have to write a backlog.
    started_s = improved_s = clock()
    while clock() - started_s < timeout_s:
        speed = run_pass()
        if speed > best * GAIN_MIN:
            best, improved_s = speed, clock()
        elif clock() - improved_s >= max(PLATEAU_S, PLATEAU_SHARE * (improved_s - started_s)):
            return True
    return False
