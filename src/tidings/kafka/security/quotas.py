"""Quotas: compute how long a client has to wait after exceeding its limits.

The broker answers at once, with the time that the client should wait, and does not read from its
connection for that time (KIP-219). Each broker counts for itself.
"""

import math
from collections.abc import Callable

from tidings.engine.log import Log
from tidings.kafka.security.quota_limits import (
    DOCUMENTS,
    Limit,
    Limits,
    Owner,
    read_document,
)
from tidings.protocol.security.principal import Client

WINDOW_S = 10.0
"""A client may save up its limit for this time; the same as in Kafka."""

BUSY_DELAY_S_MAX = 1.0
"""The longest that a client waits because of the time that its requests took."""

PURSES_MAX = 20_000
"""The most clients whose use is remembered; the least recently used are dropped first."""


CLIENT_ID_MAX = 256
"""Client ids are cut to this length."""


class Purse:
    """The allowance of one or several clients at some rate. It holds at most that of `WINDOW_S`."""

    __slots__ = ("_spent_until_s",)

    def __init__(self) -> None:
        # The time up to which the rate is used up; if it is in the past, something is left.
        self._spent_until_s = -math.inf

    def spend(self, now_s: float, amount: float, per_s: float) -> float:
        """Use an amount; return for how many seconds to wait, so that the rate is kept."""
        beginning_s = max(self._spent_until_s, now_s - WINDOW_S)
        self._spent_until_s = beginning_s + amount / per_s
        return max(0.0, self._spent_until_s - now_s)


class Quotas:
    """The limits of all clients, and their use of this broker."""

    def __init__(self, log: Log, now_s: Callable[[], float]) -> None:
        """`now_s` is a monotonic clock."""
        self._log = log
        self._now_s = now_s
        # The documents from which the limits were read, and their version at that time.
        self._shared: object = None
        self._version = -1
        self._limits = Limits({})
        # Least recently used first.
        self._purses: dict[tuple[Limit, Owner], Purse] = {}

    @property
    def limits(self) -> Limits:
        """All limits."""
        shared = self._log.state.shared
        version = shared.version_of(DOCUMENTS)
        if shared is not self._shared or version != self._version:
            self._shared, self._version = shared, version
            self._limits = Limits(
                dict(
                    read_document(document.content)
                    for name, document in shared.by_name.items()
                    if name.startswith(DOCUMENTS)
                )
            )
        return self._limits

    def spend(self, limit: Limit, client: Client, client_id: str | None, amount: float) -> float:
        """Count a client's use; return for how many seconds it should wait."""
        found = self.limits.find(limit, client.user, client_id or "")
        if found is None:
            return 0.0
        (user, client_id), per_s = found
        # A client may send any id.
        owner = user, client_id and client_id[:CLIENT_ID_MAX]
        return self._purse(limit, owner).spend(self._now_s(), amount, per_s)

    def connect(self, host: str) -> float:
        """Count a connection; return for how many seconds its client should wait."""
        per_s = self.limits.of_host(host)
        if per_s is None:
            return 0.0
        purse = self._purse(Limit.CONNECTIONS, (host, None))
        return purse.spend(self._now_s(), 1, per_s)

    def fetched_bytes_max(self, client: Client, client_id: str | None) -> float:
        """Return how much one Fetch may return, so that the wait after it has a bound."""
        found = self.limits.find(Limit.FETCHED_BYTES, client.user, client_id or "")
        return math.inf if found is None else found[1] * WINDOW_S

    def _purse(self, limit: Limit, owner: Owner) -> Purse:
        key = (limit, owner)
        purse = self._purses.pop(key, None) or Purse()
        if len(self._purses) >= PURSES_MAX:
            del self._purses[next(iter(self._purses))]
        self._purses[key] = purse
        return purse
