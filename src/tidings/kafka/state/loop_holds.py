"""Measures how long requests block the event loop, which delays all other clients."""

import logging
import time
from collections.abc import Awaitable, Callable, Generator

from tidings.system.log_throttle import LogThrottle

logger = logging.getLogger(__name__)

HOLD_S_MAX = 0.02
"""A request that blocks the event loop for longer than this is logged."""

WARNING_INTERVAL_S = 60.0
"""The minimum interval between two warnings about one API."""


class Timed[T]:
    """An awaitable that measures how long it keeps the event loop busy."""

    __slots__ = ("_now_s", "_work", "busy_s", "longest_s")

    def __init__(self, work: Awaitable[T], now_s: Callable[[], float] = time.perf_counter) -> None:
        self._work = work
        self._now_s = now_s
        self.busy_s = 0.0
        """The total time of all steps."""
        self.longest_s = 0.0
        """The time of the longest step."""

    def __await__(self) -> Generator[object, object, T]:
        steps = self._work.__await__()
        step: Callable[[], object] = steps.__next__
        while True:
            begun_s = self._now_s()
            try:
                awaited = step()
            except StopIteration as end:
                result: T = end.value
                return result
            finally:
                held_s = self._now_s() - begun_s
                self.busy_s += held_s
                if held_s > self.longest_s:  # noqa: PLR1730 -- `max` is a slow call
                    self.longest_s = held_s
            try:
                yield awaited
            except BaseException as error:  # noqa: BLE001 -- forwarded to the awaitable
                step = _thrower(steps, error)
            else:
                step = steps.__next__


def _thrower[T](steps: Generator[object, object, T], error: BaseException) -> Callable[[], object]:
    return lambda: steps.throw(error)


class Holds:
    """Records how long the requests of each API block the event loop."""

    def __init__(self, now_s: Callable[[], float] = time.perf_counter) -> None:
        """`now_s` is a monotonic clock.

        With virtual time all measurements are 0, because the clock advances only at awaits.
        """
        self.now_s = now_s
        self.observe: Callable[[str, float], None] | None = None
        """The metrics callback. It receives the API's kio module name and each measurement."""
        self._throttle = LogThrottle(WARNING_INTERVAL_S)

    def note(self, module: str, held_s: float) -> None:
        """Record how long a request blocked the event loop, and warn if that was too long."""
        if self.observe is not None:
            self.observe(module, held_s)
        if held_s <= HOLD_S_MAX:
            return
        if (since := self._throttle.suffix(module, self.now_s())) is None:
            return
        logger.warning(
            "request %s held the event loop for %.0f ms, and no client was served meanwhile%s",
            module,
            held_s * 1000,
            since,
            extra={"fields": {"api": module, "held_s": held_s}},
        )
