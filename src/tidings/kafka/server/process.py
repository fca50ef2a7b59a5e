"""Process-wide settings of a broker: stop signals and garbage collection."""

import asyncio
import gc
import os
import signal
import sys
from collections.abc import Callable, Mapping
from types import FrameType

GARBAGE_THRESHOLDS = (2_500, 2, 1_000)
"""Garbage collection thresholds, raised from Python's default of (700, 10, 10).

Reference counting frees nearly all of a broker's objects, and cycle detection took 7 % of the
instructions of small Produce requests. The first two numbers keep the frequent pauses to a few
milliseconds.
"""

_OLDEST = 2
"""The oldest garbage collector generation, whose collection is a full collection."""

UNFREEZE_EVERY = 20
"""One in this many full collections also scans frozen objects."""


def tune_garbage_collection() -> None:
    """Shorten garbage collection pauses, which block all threads.

    A full collection skips the objects that survived an earlier one, such as imported modules and
    the log's state.
    """
    count = 0

    def note(phase: str, info: Mapping[str, int]) -> None:
        nonlocal count
        if info["generation"] < _OLDEST:
            return
        if phase == "stop":
            gc.freeze()
            return
        count += 1
        if count % UNFREEZE_EVERY == 0:
            gc.unfreeze()

    gc.freeze()
    gc.set_threshold(*GARBAGE_THRESHOLDS)
    gc.callbacks.append(note)


# The first condition is for the type checker, which recognizes only `sys.platform`.
if sys.platform == "win32" or os.name == "nt":

    def on_stop_signals(callback: Callable[[signal.Signals], None]) -> None:
        """Call `callback` on the running loop for each stop signal."""
        loop = asyncio.get_running_loop()

        def receive(number: int, _frame: FrameType | None) -> None:
            loop.call_soon_threadsafe(callback, signal.Signals(number))

        # Service managers send Ctrl-Break, which arrives as SIGBREAK.
        for name in ("SIGTERM", "SIGINT", "SIGBREAK"):
            if hasattr(signal, name):
                signal.signal(getattr(signal, name), receive)

else:

    def on_stop_signals(callback: Callable[[signal.Signals], None]) -> None:
        """Call `callback` on the running loop for each stop signal."""
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, callback, number)
