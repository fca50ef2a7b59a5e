"""The time by which clients wait for this node, also while it does not run."""

from collections.abc import Callable

from tidings.ports import Clock


class ClientClock:
    """Counts seconds, also those in which this process was stopped or the machine slept.

    The event loop's time stands still while the machine sleeps, and the wall clock can be set back.
    This clock is never slower than either. When the wall clock is set forward, requests in progress
    seem older than they are, and get no answer.

    Args:
        loop_time_s: The event loop's time.
        wall_clock: The machine's wall clock.
    """

    def __init__(self, loop_time_s: Callable[[], float], wall_clock: Clock) -> None:
        self._loop_time_s = loop_time_s
        self._wall_clock = wall_clock
        # How far the wall clock has been ahead of the event loop's time, at most.
        self._ahead_s = 0.0

    def now_s(self) -> float:
        """Return the time; only differences have a meaning."""
        loop_time_s = self._loop_time_s()
        self._ahead_s = max(self._ahead_s, self._wall_clock.now_ms() / 1000 - loop_time_s)
        return loop_time_s + self._ahead_s
