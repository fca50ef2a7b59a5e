"""The machine's time, for code that runs in the process of an application's tests.

Tests freeze clocks and skip pauses, but other processes and C libraries keep the real time.
"""

import sys
from contextlib import closing
from importlib.util import find_spec, module_from_spec
from typing import TYPE_CHECKING

__all__ = ["RealClock", "time"]

if TYPE_CHECKING:
    import time
else:
    # Patches of the `time` module do not reach a second instance, even if they came first.
    time = module_from_spec(find_spec("time"))
    time.__spec__.loader.exec_module(time)


class RealClock:
    """The machine's wall clock, even while a test has replaced Python's."""

    def now_ms(self) -> int:
        """Return the milliseconds since the Unix epoch."""
        if "time_machine" not in sys.modules:
            return time.time_ns() // 1_000_000
        # time-machine patches the wall clock in C, which affects every instance of the module. Its
        # escape hatch is no help: in version 2, it crashes Python unless a test is traveling, and
        # another thread can end the travel at any moment. SQLite asks the operating system.
        import apsw  # noqa: PLC0415 -- slow to import

        with closing(apsw.Connection(":memory:")) as connection:
            return round(1000 * float(connection.execute("SELECT unixepoch('subsec')").get))
