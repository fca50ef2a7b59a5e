"""Bounds what the log says of refused requests: one request may name thousands of topics."""

import asyncio
import logging

logger = logging.getLogger(__name__)

INTERVAL_S = 60.0
NAMED_MAX = 100
"""The most refusals of one principal in `INTERVAL_S` that the log names; others are counted."""

PRINCIPALS_MAX = 1000
"""Refusals of so many principals are counted at a time."""


class Refusals:
    """How often each principal was refused something lately."""

    def __init__(self) -> None:
        # By principal: when its interval ends, and its refusals in it.
        self._counts: dict[str, tuple[float, int]] = {}

    def may_be_named(self, principal: str) -> bool:
        """Whether the log may name another refusal."""
        known = self._counts.get(principal)
        return known is None or known[1] < NAMED_MAX or known[0] <= _now_s()

    def count(self, principal: str) -> None:
        """Count a refusal, named or not."""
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
                "refused %r %d times: others in this minute are only counted", principal, NAMED_MAX
            )

    def _end(self, principal: str, count: int) -> None:
        if count > NAMED_MAX:
            logger.info("%d refusals of %r were not named", count - NAMED_MAX, principal)


def _now_s() -> float:
    return asyncio.get_running_loop().time()
