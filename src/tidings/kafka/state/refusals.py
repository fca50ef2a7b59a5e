"""Rate-limits the logging of denied requests, since one request may name thousands of topics."""

import asyncio
import logging

logger = logging.getLogger(__name__)

INTERVAL_S = 60.0
NAMED_MAX = 100
"""The maximum number of denials logged per principal in `INTERVAL_S`. The rest are only counted."""

PRINCIPALS_MAX = 1000
"""The maximum number of principals that are tracked at a time."""


class Refusals:
    """Counts the recent denials of each principal."""

    def __init__(self) -> None:
        # By principal: the end of its interval, and the number of denials in it.
        self._counts: dict[str, tuple[float, int]] = {}

    def may_be_named(self, principal: str) -> bool:
        """Whether another denial may be logged."""
        entry = self._counts.get(principal)
        return entry is None or entry[1] < NAMED_MAX or entry[0] <= _now_s()

    def count(self, principal: str) -> None:
        """Count a denial, whether or not it is logged."""
        now_s = _now_s()
        until_s, count = self._counts.get(principal, (0.0, 0))
        if until_s <= now_s:
            self._end(principal, count)
            if len(self._counts) >= PRINCIPALS_MAX:
                self._counts.clear()
            until_s, count = now_s + INTERVAL_S, 0
        self._counts[principal] = until_s, count + 1
        if count + 1 == NAMED_MAX:
            logger.info(
                "denied %r %d times: further denials in this minute are only counted",
                principal,
                NAMED_MAX,
            )

    def _end(self, principal: str, count: int) -> None:
        if count > NAMED_MAX:
            logger.info("%d denials of %r were not logged", count - NAMED_MAX, principal)


def _now_s() -> float:
    return asyncio.get_running_loop().time()
