"""Rate-limited warnings about rejected clients."""

import asyncio
import logging

logger = logging.getLogger(__name__)

INTERVAL_S = 60.0
"""The minimum interval between warnings for the same client and the same kind of problem."""

CLIENTS_MAX = 1000
"""The maximum number of clients that are tracked separately. The others share one entry."""

_OTHERS = "other clients"


class RejectionLog:
    """Logs and counts rejected clients."""

    def __init__(self) -> None:
        # By host and problem: when to log next, and the rejections since the last warning.
        self._said: dict[tuple[str, str], tuple[float, int]] = {}
        self.count = 0
        """The number of rejections since startup."""

    def say(self, host: str, trouble: str, reason: str) -> None:
        """Log why a client was rejected, unless the same problem was logged recently.

        Clients behind one address may have different problems.
        """
        self.count += 1
        now = asyncio.get_running_loop().time()
        if (host, trouble) not in self._said and len(self._said) >= CLIENTS_MAX:
            self._said = {client: entry for client, entry in self._said.items() if entry[0] > now}
            if len(self._said) >= CLIENTS_MAX:
                host = _OTHERS
        key = host, trouble
        until, suppressed = self._said.get(key, (0.0, 0))
        if now < until:
            self._said[key] = (until, suppressed + 1)
            return
        self._said[key] = (now + INTERVAL_S, 0)
        since = f"; {suppressed} more since the last warning" if suppressed else ""
        logger.warning("rejected %s: %s%s", host, reason, since)
