"""Runs writes directly on the event loop thread as long as the disk is fast.

That saves two thread switches for each write. The price is that the first slow write blocks the
event loop. Later writes go to the writer thread.

A blocked thread cannot time out, or even handle a signal. So a watchdog thread reports a write that
hangs, and finally ends the process. Only a program that owns its process may use this module.
"""

import itertools
import logging
import math
import os
import time
from collections.abc import Callable
from threading import Event, Thread

from tidings.stores.threads import CLOSE_TIMEOUT_S, TIMEOUT_S

logger = logging.getLogger(__name__)


FAST_S = 0.002
"""The latency above which a write counts as slow."""

PROBATION_WRITES = 8
"""The number of fast writes required after a slow write, per `FAST_S` of its duration.

However often a disk stalls, it then holds the loop for a fraction of `FAST_S` per write.
"""

PROBATION_WRITES_MAX = 10_000
"""The longest probation, reached after a stall of a few seconds."""

WATCHDOG_INTERVAL_S = 1.0
"""How often the watchdog checks for a write that hangs."""


class DirectWrites:
    """Measures a store's write latency, and runs a watchdog for writes on the event loop thread."""

    def __init__(
        self,
        *,
        now_s: Callable[[], float] = time.perf_counter,
        exit_process: Callable[[int], object] = os._exit,
    ) -> None:
        """Start the watchdog thread, which runs until `close`."""
        self._now_s = now_s
        self._exit_process = exit_process
        # How many fast writes must come before the loop may write.
        self._probation = PROBATION_WRITES
        self._numbers = itertools.count(1)
        # The number of the write that blocks the loop; 0 if there is none.
        self._current = 0
        self._closed = Event()
        Thread(target=self._watch, name="disk watchdog", daemon=True).start()

    def close(self) -> None:
        """End the watchdog thread."""
        self._closed.set()

    @property
    def is_disk_fast(self) -> bool:
        """Whether the next write may run on the loop's thread."""
        return not self._probation

    def timed[T](self, write: Callable[[], T]) -> T:
        """Call `write` on any thread, and record its duration. Calls must not overlap."""
        start_s = self._now_s()
        try:
            return write()
        finally:
            duration_s = self._now_s() - start_s
            if duration_s > FAST_S:
                probation = math.ceil(PROBATION_WRITES * duration_s / FAST_S)
                self._probation = min(max(self._probation, probation), PROBATION_WRITES_MAX)
            elif self._probation:
                self._probation -= 1

    def watched[T](self, write: Callable[[], T]) -> T:
        """Like `timed`, but for the event loop thread. The process exits if `write` hangs."""
        self._current = next(self._numbers)
        try:
            return self.timed(write)
        finally:
            self._current = 0

    def _watch(self) -> None:
        # Intervals are counted, not timed: a process that was suspended has no hung disk.
        previous = intervals = 0
        while not self._closed.wait(WATCHDOG_INTERVAL_S):
            current = self._current
            intervals = intervals + 1 if current and current == previous else 0
            previous = current
            if intervals == round(TIMEOUT_S / WATCHDOG_INTERVAL_S):
                logger.error(
                    "the disk did not respond within %g s: the broker cannot serve requests, and"
                    " exits unless the disk responds within %g s",
                    TIMEOUT_S,
                    CLOSE_TIMEOUT_S,
                )
            elif intervals == round((TIMEOUT_S + CLOSE_TIMEOUT_S) / WATCHDOG_INTERVAL_S):
                logger.error("the disk does not respond: exiting. Acknowledged records are safe")
                self._exit_process(1)
