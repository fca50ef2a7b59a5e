"""Time-outs of requests, with one timer for all that expire at about the same time.

Hardly any request ever times out. A timer for each would take a twentieth of the time that a small
request takes.
"""

import asyncio
from functools import cached_property
from typing import Protocol

STEP_S = 0.25
"""Time-outs are rounded up to a multiple of this step."""

TIMEOUT_S_MAX = 3600.0
"""Longer time-outs are cut to this one, which bounds how many timers clients can create."""


class Expirable(Protocol):
    """Something that can time out."""

    def give_up(self) -> None:
        """Called once, when the time-out has passed."""

    def recall(self) -> None:
        """Called when clients may send the same request to another broker, perhaps repeatedly."""


TimeoutBucket = dict[Expirable, None]
"""Everything that expires in the same step. What is done earlier removes itself."""


class Deadlines:
    """All time-outs of a broker."""

    def __init__(self) -> None:
        # By the number of the step at whose beginning they expire.
        self._due: dict[int, TimeoutBucket] = {}

    @cached_property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The running loop. It is kept, because Python 3.11 asks the kernel each time."""
        return asyncio.get_running_loop()

    def join(self, expirable: Expirable, timeout_s: float) -> TimeoutBucket:
        """Let something expire after a time; return the bucket from which it can remove itself."""
        step = int((self.loop.time() + min(timeout_s, TIMEOUT_S_MAX)) / STEP_S) + 1
        bucket = self._due.get(step)
        if bucket is None:
            bucket = self._due[step] = {}
            self.loop.call_at(step * STEP_S, self._expire, step)
        bucket[expirable] = None
        return bucket

    def recall(self) -> None:
        """Call `recall` of every request in progress."""
        for bucket in list(self._due.values()):
            for expirable in list(bucket):
                expirable.recall()

    def give_up(self) -> None:
        """Time out every request in progress now."""
        for bucket in list(self._due.values()):
            for expirable in list(bucket):
                del bucket[expirable]
                expirable.give_up()

    def _expire(self, step: int) -> None:
        for expirable in list(self._due.pop(step)):
            expirable.give_up()
