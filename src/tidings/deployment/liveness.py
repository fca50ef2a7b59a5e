"""Judges which brokers are alive: for their peers, for a proof, and for a contested node id.

All registrations are in one cell of the order store. Every second a broker increments a number
there, its *beat*; a broker that shuts down removes its registration. Clocks of different machines
are never compared: an observer measures how long a beat has stood still.

A backup of the order store contains registrations too. So a registration counts only once it has
*moved*: it has appeared or changed while the observer was watching.

Observers may disagree for a few seconds. That is harmless: any broker serves any partition, and
group documents are fenced by their versions.
"""

import math
from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from tidings.deployment.registrations import Registration

LATE_BEATS_MAX = 2
"""The maximum number of heartbeats that can still appear after a broker's exit was detected.

One may have been written while the cell was being read, and the store may have delayed another.
"""


class Life(Enum):
    """An observer's judgment of a registered broker."""

    ALIVE = auto()
    DEAD = auto()
    UNKNOWN = auto()
    """The broker has not shown that it runs, and its timeout has not passed."""


class Moment(NamedTuple):
    """A reading of an observer's two failure detection clocks.

    The clocks pause whenever a missed heartbeat would not be evidence of a failure.
    """

    readable_s: float
    """The total time during which the observer could read the other brokers' heartbeats."""
    writable_s: float
    """The total time during which the observer could also write its own heartbeat."""


class _Sighting(NamedTuple):
    incarnation: str
    beat: int
    since: Moment
    has_moved: bool
    changed_at: float


class Liveness:
    """One observer's record of when each broker's heartbeat last changed."""

    def __init__(self, now_s: float, gap_s_max: float) -> None:
        """Of the time between two reads, at most `gap_s_max` counts: the rest was an outage."""
        self.now = Moment(0.0, 0.0)
        self.noted_at = now_s
        """The event loop's time at the last read."""
        self._gap_s_max = gap_s_max
        # By node id.
        self._seen: dict[int, _Sighting] = {}
        self._has_looked = False
        # Brokers whose process has exited, with the highest beat that they may have written. That
        # is None until the cell has been read after the exit.
        self._ended: dict[int, tuple[str, int | None]] = {}

    def note(
        self,
        brokers: Sequence[Registration],
        now_s: float,
        *,
        is_current: bool = True,
        can_write: bool = True,
    ) -> None:
        """Record the cell's contents.

        Without `is_current`, changes are no sign of life, because the store may have gone back.
        """
        passed_s, self.noted_at = min(now_s - self.noted_at, self._gap_s_max), now_s
        readable_s, writable_s = self.now
        self.now = Moment(readable_s + passed_s, writable_s + passed_s if can_write else writable_s)
        is_fresh, self._has_looked = self._has_looked and is_current, True
        seen = {}
        for broker in brokers:
            previous = self._seen.get(broker.node_id)
            if previous is None or previous[:2] != (broker.incarnation, broker.beat):
                is_same = previous is not None and previous.incarnation == broker.incarnation
                has_moved = is_fresh or (is_same and self.has_moved(broker.node_id))
                previous = _Sighting(broker.incarnation, broker.beat, self.now, has_moved, now_s)
            seen[broker.node_id] = previous
        self._seen = seen
        for node_id, (incarnation, last_beat) in list(self._ended.items()):
            sighting = seen.get(node_id)
            if sighting is None or sighting.incarnation != incarnation:
                del self._ended[node_id]
            elif last_beat is None:
                self._ended[node_id] = (incarnation, sighting.beat + LATE_BEATS_MAX)
            elif sighting.beat > last_beat:
                del self._ended[node_id]

    def note_linked(self, node_id: int) -> None:
        """Treat a connection to a registered broker as proof of liveness while heartbeats fail."""
        sighting = self._seen[node_id]
        since = sighting.since._replace(readable_s=self.now.readable_s)
        self._seen[node_id] = sighting._replace(since=since)

    def note_heard(self, node_id: int, now_s: float) -> None:
        """Record a heartbeat that a registered broker has sent directly, between two reads."""
        # The next read adds this time to the clocks, but it is no silence.
        passed_s = min(now_s - self.noted_at, self._gap_s_max)
        since = Moment(self.now.readable_s + passed_s, self.now.writable_s + passed_s)
        self._seen[node_id] = self._seen[node_id]._replace(since=since)

    def note_ended(self, node_id: int) -> None:
        """Record that a broker's process has exited, so that its last heartbeats do not count."""
        if node_id in self._seen:
            self._ended[node_id] = (self._seen[node_id].incarnation, None)

    def has_moved(self, node_id: int) -> bool:
        """Whether a broker's registration is known to be written by a process on this store."""
        return node_id in self._seen and self._seen[node_id].has_moved

    def has_ended(self, node_id: int) -> bool:
        """Whether a broker's process is known to have exited."""
        return node_id in self._ended

    def changed_at(self, node_id: int) -> float:
        """Return the loop time of the read that showed a broker's latest stored heartbeat."""
        return self._seen[node_id].changed_at if node_id in self._seen else -math.inf

    def judge(self, node_id: int, timeout_s: float, *, needs_writes: bool = False) -> Life:
        """Judge a broker by its heartbeats. One that is not registered is dead.

        With `needs_writes`, silence counts only while the observer could write too.
        """
        if (sighting := self._seen.get(node_id)) is None:
            return Life.DEAD
        if needs_writes:
            silence_s = self.now.writable_s - sighting.since.writable_s
        else:
            silence_s = self.now.readable_s - sighting.since.readable_s
        if silence_s > timeout_s:
            return Life.DEAD
        return Life.ALIVE if sighting.has_moved and node_id not in self._ended else Life.UNKNOWN
