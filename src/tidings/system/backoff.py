"""Exponential backoff with an upper bound."""

import asyncio
from collections.abc import Callable
from random import Random

HURRIED_PAUSE_S = 0.05
"""How long a pause may continue once its caller is in a hurry."""


class Backoff:
    """The delay of one retry or polling loop, which doubles from `min_s` up to `max_s`."""

    def __init__(self, min_s: float, max_s: float, rng: Random | None = None) -> None:
        """With `rng`, each pause is shortened by up to half, so that clients spread out."""
        self._rng = rng
        self._min_s, self._max_s = min_s, max_s
        self.delay_s = min_s
        """The length of the next pause, before jitter."""

    async def pause(self, is_hurried: Callable[[], bool] | None = None) -> None:
        """Sleep, and double the next pause. The sleep ends early once `is_hurried` is true."""
        pause_s = self.delay_s
        self.double()
        if self._rng:
            pause_s *= self._rng.uniform(0.5, 1)
        while is_hurried and pause_s > HURRIED_PAUSE_S:
            await asyncio.sleep(HURRIED_PAUSE_S)
            pause_s = 0 if is_hurried() else pause_s - HURRIED_PAUSE_S
        await asyncio.sleep(pause_s)

    def double(self) -> None:
        """Double the delay without sleeping, for a caller that uses it as a timeout."""
        self.delay_s = min(2 * self.delay_s, self._max_s)

    def reset(self) -> None:
        """Reset the delay to its minimum."""
        self.delay_s = self._min_s
