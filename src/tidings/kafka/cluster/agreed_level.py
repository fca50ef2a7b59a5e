"""The highest format level that all brokers of a cluster support, even during an upgrade (Z2).

A broker that leaves may return with its old version, so it still counts for a grace period. A
starting broker does not know which brokers left earlier, so it waits for the same period. Until
then, entries keep the journal's current level.
"""

from collections.abc import Sequence

from tidings.core.levels import BASE_LEVEL
from tidings.deployment.registrations import Registration


class AgreedLevel:
    """One broker's view of the highest format level that entries may use."""

    def __init__(self, newest_level: int, grace_period_s: float) -> None:
        """Start at the base level, with the grace period beginning at time 0.

        Args:
            newest_level: The highest level that this broker supports.
            grace_period_s: The grace period in which a departed broker may return.
        """
        self.level = BASE_LEVEL
        # The highest level that all registered brokers support, and when it last changed.
        self._lowest_level = newest_level
        self._since_s = 0.0
        self._grace_period_s = grace_period_s

    def note(self, brokers: Sequence[Registration], now_s: float) -> None:
        """Update the level from all registered brokers, including this one."""
        # A lower level is that of a dead broker, or this broker would not have started (Z4).
        lowest = max(min(broker.newest_level for broker in brokers), BASE_LEVEL)
        if lowest != self._lowest_level:
            self._lowest_level, self._since_s = lowest, now_s
        if lowest < self.level or now_s - self._since_s >= self._grace_period_s:
            self.level = lowest

    def note_empty_journal(self) -> None:
        """End the grace period, because a returning older broker has no data to read."""
        self._since_s = -self._grace_period_s
        self.level = self._lowest_level
