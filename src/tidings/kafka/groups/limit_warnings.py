"""Rate-limited warnings for when a group limit is reached."""

import asyncio
import logging

INTERVAL_S = 600.0
"""The minimum interval between two warnings about the same limit."""

logger = logging.getLogger(__name__)


class LimitWarnings:
    """Rate-limits warnings separately for each limit."""

    def __init__(self) -> None:
        # Bounded by the number of limits.
        self._until_s: dict[str, float] = {}

    def warn(self, reason: str) -> None:
        """Log why clients are rejected, unless the same reason was logged recently."""
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._until_s.get(reason, 0.0):
            self._until_s[reason] = now_s + INTERVAL_S
            logger.warning("rejecting clients: %s", reason)
