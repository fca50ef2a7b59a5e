"""Request timeouts. Requests that expire at about the same time share one timer.

Requests rarely time out, and a timer per request would cost 5% of a small request's processing
time.
"""

import asyncio
from functools import cached_property
from typing import Protocol

STEP_S = 0.25
"""Timeouts are rounded up to a multiple of this step."""

TIMEOUT_S_MAX = 3600.0
"""The maximum timeout, which bounds the number of timers that clients can create."""


class Expirable(Protocol):
    """A request that can time out."""

    def cancel(self) -> None:
        """Called once, when the timeout expires."""

    def recall(self) -> None:
        """Called, possibly repeatedly, when the client may resend the request to another broker."""


TimeoutBucket = dict[Expirable, None]
"""The requests that expire in the same step. A request that finishes earlier removes itself."""


class Deadlines:
    """A broker's request timeouts."""

    def __init__(self) -> None:
        # Keyed by the number of the step at which they expire.
        self._due: dict[int, TimeoutBucket] = {}

    @cached_property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The running loop."""
        return asyncio.get_running_loop()

    def join(self, expirable: Expirable, timeout_s: float) -> TimeoutBucket:
        """Schedule a request's timeout; return the bucket from which it can remove itself."""
        if timeout_s > TIMEOUT_S_MAX:  # noqa: PLR1730 -- `min` is a slow call
            timeout_s = TIMEOUT_S_MAX
        step = int((self.loop.time() + timeout_s) / STEP_S) + 1
        bucket = self._due.get(step)
        if bucket is None:
            bucket = self._due[step] = {}
            self.loop.call_at(step * STEP_S, self._expire, step)
        bucket[expirable] = None
        return bucket

    def recall(self) -> None:
        """Call `recall` on every in-flight request."""
        for bucket in list(self._due.values()):
            for expirable in list(bucket):
                expirable.recall()

    def give_up(self) -> None:
        """Time out all in-flight requests immediately."""
        for bucket in list(self._due.values()):
            for expirable in list(bucket):
                del bucket[expirable]
                expirable.cancel()

    def _expire(self, step: int) -> None:
        for expirable in list(self._due.pop(step)):
            expirable.cancel()
