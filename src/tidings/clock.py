"""Implements the `Clock` port with the system's wall clock."""

import time

from tidings.ports import Clock
from tidings.system.real_time import RealClock


class SystemClock:
    """The machine's wall clock."""

    def now_ms(self) -> int:
        """See `Clock`."""
        try:
            return time.time_ns() // 1_000_000
        except IndexError:
            # At the end of a test, freezegun discards its time before it restores the function.
            # The thread of a test broker or of an open log can read the clock in between.
            return RealClock().now_ms()


_clock: type[Clock] = SystemClock
