"""A clock for client timeouts that keeps running while this process is suspended."""

from collections.abc import Callable

from tidings.ports import Clock


class ClientClock:
    """Measures elapsed time, including while the process is paused or the machine sleeps.

    The event loop's time stops while the machine sleeps, and the wall clock can be set back. This
    clock is never slower than either. If the wall clock is set forward, pending requests appear
    older than they are and get no reply.

    Args:
        loop_time_s: Returns the event loop's time.
        wall_clock: The machine's wall clock.
    """

    def __init__(self, loop_time_s: Callable[[], float], wall_clock: Clock) -> None:
        self._loop_time_s = loop_time_s
        self._wall_clock = wall_clock
        # The wall clock's largest lead over the event loop's time so far.
        self._ahead_s = 0.0

    def now_s(self) -> float:
        """Return the time. Only differences are meaningful."""
        loop_time_s = self._loop_time_s()
        self._ahead_s = max(self._ahead_s, self._wall_clock.now_ms() / 1000 - loop_time_s)
        return loop_time_s + self._ahead_s
