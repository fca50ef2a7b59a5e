"""Exponential backoff with an upper bound."""

import asyncio
from collections.abc import Callable
from random import Random

from tidings.engine.settings import Settings

HURRIED_PAUSE_S = 0.05
"""How long a pause may continue once its caller is in a hurry."""


class Backoff:
    """The backoff state of one retry loop."""

    def __init__(self, settings: Settings, rng: Random | None = None) -> None:
        """With `rng`, each pause is shortened by up to half, so that clients spread out."""
        self._rng = rng
        self._settings = settings
        self._next_s = settings.retry_min_s

    async def pause(self, is_hurried: Callable[[], bool] | None = None) -> None:
        """Sleep, and double the next pause. The sleep ends early once `is_hurried` is true."""
        pause_s = self._next_s
        self._next_s = min(2 * pause_s, self._settings.retry_max_s)
        if self._rng:
            pause_s *= self._rng.uniform(0.5, 1)
        while is_hurried and pause_s > HURRIED_PAUSE_S:
            await asyncio.sleep(HURRIED_PAUSE_S)
            pause_s = 0 if is_hurried() else pause_s - HURRIED_PAUSE_S
        await asyncio.sleep(pause_s)

    def reset(self) -> None:
        """Reset the pause to its minimum."""
        self._next_s = self._settings.retry_min_s
