"""Detects timed-out transactions without relying on synchronized wall clocks.

The start of a transaction is known only by the wall clock of the broker that published it, and
another broker may have to abort it. So each broker measures from when it first saw a transaction,
with its monotonic clock. It uses wall clocks only for transactions that were open before it
started.
"""

from collections.abc import Iterable
from math import inf

from tidings.core.transactions import TransactionalProducer

OpenTransaction = tuple[str, TransactionalProducer]
"""The transactional id and producer state of an open transaction."""


class TransactionTimeouts:
    """The deadlines of open transactions."""

    def __init__(self) -> None:
        # Deadlines of the transactions that were open at the last check, in loop time.
        self._ends_s: dict[tuple[str, int, int], float] = {}
        self._looked_s = -inf

    def overdue(
        self, transactions: Iterable[OpenTransaction], *, now_s: float, wall_ms: int
    ) -> list[OpenTransaction]:
        """Return the open transactions whose deadline has passed.

        `now_s` is the event loop's time, and `wall_ms` is the wall-clock time.
        """
        unwatched_s = now_s - self._looked_s
        before, self._ends_s, self._looked_s = self._ends_s, {}, now_s
        expired = []
        for name, known in transactions:
            key = name, known.producer_id, known.number
            end_s = before.get(key)
            if end_s is None:
                age_s = min(max(wall_ms - known.started_ms, 0) / 1000, unwatched_s)
                end_s = now_s - age_s + known.timeout_ms / 1000
            self._ends_s[key] = end_s
            if end_s <= now_s:
                expired.append((name, known))
        return expired
