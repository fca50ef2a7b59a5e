"""Chooses the preferred publisher. This hint saves messages; safety does not depend on it.

All nodes compute the same ranking (rendezvous hashing, Thaler & Ravishankar 1998). Each prefers the
highest-ranked node that it does not suspect. A node that fails to publish a forwarded submission in
time is suspected until it responds to a ping, which proves that messages pass in both directions.
"""

import hashlib
from collections.abc import Sequence

from tidings.engine.settings import Settings

SMOOTHING = 0.2
"""The weight of the latest sample in the moving average of the publish latency."""

PUBLISH_TIMEOUT_FACTOR = 4
"""The timeout for the preferred publisher, as a multiple of its average latency."""


class Preference:
    """One node's view of which node is the preferred publisher."""

    def __init__(
        self, node_id: str, node_ids: Sequence[str], journal: str, settings: Settings
    ) -> None:
        """Choose the publisher from `node_ids`, which may change at any time."""
        self._node_id = node_id
        self._settings = settings
        self._journal = journal
        self._node_ids = node_ids
        # The snapshot of `node_ids` that was ranked, and the ranking, most preferred first.
        self._ranked_ids: list[str] = []
        self._ranked: list[str] = []
        # The suspected nodes, and the loop time at which each may be pinged next.
        self._suspected: dict[str, float] = {}
        # Smoothed seconds from forwarding to the outcome.
        self._usual_s = settings.forward_timeout_max_s / PUBLISH_TIMEOUT_FACTOR
        self.is_slow = False
        """Whether the node's latest submission was so slow that any publisher is welcome."""

    def preferred(self) -> str:
        """Return the preferred publisher, which may be this node."""
        for name in self._ranking():
            if name == self._node_id or name not in self._suspected:
                return name
        raise AssertionError("a node never suspects itself, so one is left")

    def _ranking(self) -> list[str]:
        """Return all nodes, the most preferred first."""
        if self._ranked_ids != self._node_ids:
            self._ranked_ids = list(self._node_ids)
            self._ranked = sorted(self._ranked_ids, key=self._weight, reverse=True)
            # A node that rejoins counts as new.
            for name in [name for name in self._suspected if name not in self._ranked_ids]:
                del self._suspected[name]
        return self._ranked

    def _weight(self, name: str) -> bytes:
        """Return a node's ranking key. The hash must mix well, or some nodes would be favored."""
        return hashlib.blake2b(f"{self._journal}/{name}".encode(), digest_size=16).digest()

    @property
    def is_own(self) -> bool:
        """Whether this node is the preferred publisher."""
        return self.preferred() == self._node_id

    @property
    def rank(self) -> int:
        """The number of nodes that rank above this one, including suspected nodes."""
        return self._ranking().index(self._node_id)

    @property
    def publish_timeout_s(self) -> float:
        """How long this node waits for the preferred publisher before publishing locally."""
        timeout_s = PUBLISH_TIMEOUT_FACTOR * self._usual_s
        low, high = self._settings.forward_timeout_min_s, self._settings.forward_timeout_max_s
        return min(max(timeout_s, low), high)

    def suspect(self, name: str, now: float) -> None:
        """Mark a node as suspected because it did not publish a forwarded submission in time."""
        self._suspected[name] = now
        # The whole cluster may have become slower.
        self._usual_s = min(2 * self._usual_s, self._settings.forward_timeout_max_s)

    def due_pings(self, now: float) -> list[str]:
        """Return the suspected nodes that rank above this one and are due for a ping."""
        due = [name for name in self._better() if self._suspected.get(name, now + 1) <= now]
        for name in due:
            self._suspected[name] = now + self._settings.ping_interval_s
        return due

    def _better(self) -> list[str]:
        ranked = self._ranking()
        return ranked[: ranked.index(self._node_id)]

    def trust(self, name: str) -> None:
        """Stop suspecting a node, because it responded."""
        self._suspected.pop(name, None)

    def note_outcome(self, took_s: float) -> None:
        """Record the preferred publisher's latency for a submission that it published in time."""
        self._usual_s += SMOOTHING * (took_s - self._usual_s)
