"""Tracks whether this node can reach the order store, based on the outcome of its calls.

A node that cannot publish does not respond to pings, so that others publish without it.
"""

import asyncio


class Reach:
    """The outcome of this node's latest calls to the order store."""

    def __init__(self, timeout_s: float) -> None:
        """The node counts as cut off after `timeout_s` without a response from the store."""
        self._timeout_s = timeout_s
        # The loop time since which an append has been waiting, or None if the store has responded.
        self._asked_s: float | None = None

    def ask(self, now_s: float) -> None:
        """Record the start of an append, at loop time `now_s`."""
        if self._asked_s is None:
            self._asked_s = now_s

    def hear(self) -> None:
        """Record that the store has responded."""
        self._asked_s = None

    def miss(self) -> None:
        """Record that the store rejected an append, or timed out."""
        self._asked_s = -self._timeout_s

    @property
    def is_cut_off(self) -> bool:
        """Whether this node is currently unable to publish."""
        now = asyncio.get_running_loop().time()
        return self._asked_s is not None and now - self._asked_s >= self._timeout_s
