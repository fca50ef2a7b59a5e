"""A `gossip` node's knowledge of one key's offsets. It does no I/O and reads no clock.

A counter allocates consecutive offsets, so each offset below `end_offset` is one of:

    known      its record or tombstone is stored; kept in memory from `pruned_offset` on
    pruned     below `pruned_offset`: it has been committed, and a poll reads it from seq-kv
    missing    allocated but not seen yet: its writer is slow or dead, or this view is stale

- I1  It is always safe to forget a known offset: the next poll reads it again.
- I2  A missing offset is overdue only if it was allocated at least `HOLE_TIMEOUT_S` ago. Only
      overdue offsets get a tombstone. A premature tombstone merely costs the writer a new offset.
"""

from bisect import bisect_left, insort
from collections.abc import Iterable

HOLE_TIMEOUT_S = 1.5
"""How long to wait for a missing record before filling its offset with a tombstone."""

KNOWN_OFFSETS_MAX = 16_384
"""Maximum number of known offsets per key. The lowest are pruned first."""


class OffsetIndex:
    """The offsets of one key."""

    def __init__(self) -> None:
        # Every offset below it has been allocated. It grows as this node learns more.
        self.end_offset = 0
        # When `end_offset` was last known to be current, in loop time; None if never.
        self.checked_at: float | None = None
        self.pruned_offset = 0
        # Offsets at or above `pruned_offset` that hold a record or tombstone, ascending.
        self._known: list[int] = []
        # The missing offsets below this offset had been allocated at that time.
        self._suspected_offset = 0
        self._suspected_at = 0.0

    def __len__(self) -> int:
        return len(self._known)

    def learn_end(self, end_offset: int) -> None:
        """Note that every offset below `end_offset` has been allocated."""
        self.end_offset = max(self.end_offset, end_offset)

    def add(self, offset: int) -> None:
        """Note that a record or tombstone is stored at `offset`."""
        self.learn_end(offset + 1)
        if offset >= self.pruned_offset and not self._is_known(offset):
            insort(self._known, offset)
            if len(self._known) > KNOWN_OFFSETS_MAX:
                self.prune(self._known[1])

    def prune(self, below: int) -> None:
        """Forget the known offsets below `below`."""
        self.pruned_offset = max(self.pruned_offset, below)
        del self._known[: bisect_left(self._known, self.pruned_offset)]

    def overdue(self, missing: Iterable[int], now: float) -> list[int]:
        """Return the overdue offsets in `missing`, which must be sorted (I2).

        Call it whenever a poll finds missing offsets. The first call starts the timer.
        """
        holes = [offset for offset in missing if not self._is_known(offset)]
        if not holes:
            return []
        if holes[0] >= self._suspected_offset:
            self._suspected_offset = self.end_offset
            self._suspected_at = now
        if now < self._suspected_at + HOLE_TIMEOUT_S:
            return []
        return [offset for offset in holes if offset < self._suspected_offset]

    def _is_known(self, offset: int) -> bool:
        position = bisect_left(self._known, offset)
        return self._known[position : position + 1] == [offset]
