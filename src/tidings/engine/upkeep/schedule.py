"""Schedules this node's rounds of upkeep.

The preferred publisher runs most rounds. Other nodes cannot tell whether that node can reach the
blob store, so they also run rounds, at a rate that decreases with their rank. Repeating the work is
harmless.
"""

from tidings.engine.journal import Journal
from tidings.engine.wakeup import Wakeup
from tidings.engine.write.preference import Preference

FALLBACK_ROUNDS = 6
"""The second-ranked node runs about one of every `FALLBACK_ROUNDS` rounds, and the third-ranked
node runs half as often.
"""

FIRST_ROUND_SHARE = 0.1
"""The delay before the first round, as a fraction of the interval. It is short because the program
may exit soon.
"""


class Schedule:
    """The schedule of one kind of upkeep."""

    def __init__(self, preference: Preference, interval_s: float, *, is_alone: bool) -> None:
        """Schedule a round every `interval_s`. With `is_alone`, the first round starts at once."""
        self._preference = preference
        self._interval_s = interval_s
        self._early_s = 0.0 if is_alone else FIRST_ROUND_SHARE * interval_s
        self._pause_s = self._early_s
        self._left_out = 0
        # Ends the current pause early.
        self._interruption = Wakeup()

    def skip_first_if_new(self, journal: Journal) -> bool:
        """Skip the early round if the recovered journal has no work for it; return whether so.

        A test broker begins a new journal for each test.
        """
        is_new = journal.store.is_exclusive and not journal.state.next_slot
        if is_new:
            self._pause_s, self._early_s = self._interval_s, 0.0
        return is_new

    def set_interval(self, interval_s: float) -> None:
        """Change the interval. A change ends the current pause, which may be very long."""
        if interval_s == self._interval_s:
            return
        self._interval_s = interval_s
        self._pause_s, self._early_s = min(self._pause_s, interval_s), 0.0
        self._interruption.set()

    async def next(self) -> None:
        """Wait until the next round is due."""
        while True:
            self._interruption.clear()
            await self._interruption.wait_for(self._pause_s)
            # The first round was early; the second comes after a whole interval.
            self._pause_s, self._early_s = self._interval_s - self._early_s, 0.0
            self._left_out += 1
            is_own = self._preference.is_own
            if is_own or self._left_out > FALLBACK_ROUNDS * self._preference.rank:
                self._left_out = 0
                return
