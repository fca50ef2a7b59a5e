"""Applies a recurring task to many items, such as deleting the blobs of dead pages.

An item that always fails, for example because its blob is damaged, does not block the others.
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Hashable, Sequence
from typing import Generic, TypeVar

from tidings.errors import Corrupt, Indeterminate, TidingsError, Unavailable
from tidings.pacing import Pace

logger = logging.getLogger(__name__)

T = TypeVar("T", bound=Hashable)
R = TypeVar("R")

FAILURES_MAX = 3
"""After this many consecutive timeouts, the store counts as unreachable."""

ITEMS_PER_TURN = 20
"""The number of items to process before yielding to other tasks."""


class Chore(Generic[T]):
    """A recurring task that tolerates failures of individual items."""

    def __init__(self, description: str) -> None:
        """`description` describes the task in log messages."""
        self._what = description
        # Items that failed in the last round.
        self._failed: dict[T, None] = {}
        self._logged = ""
        # Whether a store was unreachable in the last round.
        self.gave_up = False
        # Whether a time or count limit ended the last round early.
        self.is_cut_short = False

    async def do(
        self,
        things: Sequence[T],
        act: Callable[[T], Awaitable[R]],
        count_max: int | None = None,
        until_s: float = math.inf,
    ) -> list[R]:
        """Run one round, and return the result of `act` for each item that succeeded.

        At most `count_max` items are tried, and items that failed in the last round are tried last.
        No item is started after the loop time `until_s`.
        """
        before = {thing: None for thing in things if thing in self._failed}
        chosen = [thing for thing in things if thing not in before]
        chosen = [*chosen, *before][:count_max]
        self._failed = before.copy()
        done: list[R] = []
        troubles: list[str] = []
        unanswered = 0
        self.gave_up = self.is_cut_short = False
        loop, pace = asyncio.get_running_loop(), Pace()
        for count, thing in enumerate(chosen, start=1):
            try:
                done.append(await act(thing))
            except TidingsError as error:
                self._failed[thing] = None
                # Another node may have moved or deleted it, so a first failure is not logged.
                if thing in before or not isinstance(error, Corrupt):
                    troubles.append(str(error))
                is_unanswered = isinstance(error, Unavailable | Indeterminate)
                unanswered = unanswered + 1 if is_unanswered else 0
                if unanswered == FAILURES_MAX:
                    self.gave_up = True
                    break
            else:
                self._failed.pop(thing, None)
                unanswered = 0
            if loop.time() >= until_s:
                self.is_cut_short = bool(done) and count < len(chosen)
                break
            await pace.add(1, per_turn=ITEMS_PER_TURN)
        self._log(troubles)
        return done

    def _log(self, troubles: list[str]) -> None:
        """Log the first failure, unless it was already logged in the previous round."""
        reason = troubles[0] if troubles else ""
        if reason and reason != self._logged:
            logger.warning(
                "%s: %d failed and will be retried: %s", self._what, len(troubles), reason
            )
        self._logged = reason
