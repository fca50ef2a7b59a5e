"""Rate-limited warnings for when a group limit is reached."""

import asyncio
import logging

from tidings.system.log_throttle import LogThrottle

INTERVAL_S = 600.0
"""The minimum interval between two warnings about the same limit."""

logger = logging.getLogger(__name__)


class LimitWarnings:
    """Rate-limits warnings separately for each limit."""

    def __init__(self) -> None:
        # Bounded by the number of limits.
        self._throttle = LogThrottle(INTERVAL_S)

    def warn(self, reason: str, detail: str = "") -> None:
        """Log why clients are rejected, unless the same reason was logged recently."""
        if self._throttle.suffix(reason, asyncio.get_running_loop().time()) is not None:
            logger.warning("rejecting clients: %s", f"{reason}: {detail}" if detail else reason)
