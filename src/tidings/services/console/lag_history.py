"""Samples the lag and consumption rate of groups while the console is open."""

import asyncio
import logging
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from tidings.client.errors import BrokerRefused
from tidings.client.group_details import GroupOffset, group_details, listed_groups
from tidings.client.topics import PartitionKey
from tidings.clock import SystemClock
from tidings.errors import TidingsError
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.group_lag import all_offsets
from tidings.services.visitors import Visitor, visitor

INTERVAL_S = 5.0
"""The sampling interval."""

MINUTES = 15
"""How long samples are kept, and how long sampling continues after the last request."""

GROUPS_MAX = 50
"""The maximum number of tracked groups. The least recently viewed is dropped first."""

SAMPLES_MAX = 2000
"""The maximum number of samples per group. Each view of the group's page adds a sample."""

PACE_MS = 60_000
"""The window over which the consumption rate is measured."""

logger = logging.getLogger(__name__)


class LagSample(NamedTuple):
    """A group's totals across all its partitions at one point in time."""

    time_ms: int
    lag: int
    read: int
    """The number of records consumed since the first sample."""
    written: int
    """The number of records produced to the group's partitions since the first sample."""
    uncommitted: int
    """The number of records in the partitions that have no committed offset."""


class Pace(NamedTuple):
    """The consumption rate of a group."""

    per_s: float
    caught_up_s: float | None
    """The estimated time to catch up at this rate, or None if the lag is not shrinking."""


class Recording:
    """The samples of a group."""

    def __init__(self) -> None:
        self.samples = deque[LagSample](maxlen=SAMPLES_MAX)
        # Each partition's committed offset and end offset in the last sample.
        self._before: dict[PartitionKey, tuple[int, int]] = {}
        # The rate ignores samples before this time, which marks the last offset reset.
        self._since_ms = 0

    def add(self, now_ms: int, offsets: Sequence[GroupOffset]) -> None:
        """Add a sample, and drop old ones."""
        _, _, read, written, _ = self.samples[-1] if self.samples else (0, 0, 0, 0, 0)
        now = {
            (position.topic, position.partition): (position.finished, position.end)
            for position in offsets
            if position.committed is not None
        }
        for partition, (committed, end) in now.items():
            # The first commit in a partition does not show how many records were read.
            committed_before, end_before = self._before.get(partition, (committed, end))
            if committed < committed_before:
                self._since_ms = now_ms
            read += max(committed - committed_before, 0)
            written += max(end - end_before, 0)
        self._before = now
        lag = sum(position.lag for position in offsets)
        uncommitted = sum(position.uncommitted for position in offsets)
        self.samples.append(LagSample(now_ms, lag, read, written, uncommitted))
        while self.samples[0].time_ms < now_ms - MINUTES * 60_000:
            self.samples.popleft()

    def moved(self, now_ms: int) -> None:
        """Record an offset reset, so that the jump does not count as consumption."""
        self._before = {}
        self._since_ms = now_ms + 1

    def pace(self) -> Pace | None:
        """Return the consumption rate over the last minute, or None if it is not known yet."""
        if not self.samples:
            return None
        last = self.samples[-1]
        since_ms = max(self._since_ms, last.time_ms - PACE_MS)
        first = next((sample for sample in self.samples if sample.time_ms >= since_ms), last)
        seconds = (last.time_ms - first.time_ms) / 1000
        if seconds <= 0:
            return None
        read, written = last.read - first.read, last.written - first.written
        caught_up_s = last.lag * seconds / (read - written) if read > written else None
        return Pace(read / seconds, caught_up_s if last.lag else 0)


_Seen = tuple[Visitor, str]
"""A (visitor, group) key, since visitors may have access to different topics of a group."""


class LagHistory:
    """Samples group lag while the console is in use."""

    def __init__(self, pool: ConnectionPool) -> None:
        self._access = pool
        self._recordings: dict[_Seen, Recording] = {}
        # The last view of each group, in loop time; most recent last.
        self._looked: dict[_Seen, float] = {}
        # The last visitor of the console, and when that was.
        self._visit: tuple[float, Visitor] | None = None

    def visited(self) -> None:
        """Start sampling all groups, up to the limit, in case the visitor opens one of them."""
        self._visit = asyncio.get_running_loop().time(), visitor.get()

    def look(self, group: str, offsets: Sequence[GroupOffset]) -> Recording:
        """Add a sample for a group that is being viewed, and return its recording."""
        seen = visitor.get(), group
        self._looked.pop(seen, None)
        self._looked[seen] = asyncio.get_running_loop().time()
        if len(self._looked) > GROUPS_MAX:
            self._forget(next(iter(self._looked)))
        self._add(seen, offsets)
        return self._recordings[seen]

    def pace(self, group: str) -> Pace | None:
        """Return a group's consumption rate, or None if it is unknown."""
        recording = self._recordings.get((visitor.get(), group))
        return None if recording is None else recording.pace()

    def moved(self, group: str) -> None:
        """Record that a group's offsets were reset."""
        for (_, name), recording in self._recordings.items():
            if name == group:
                recording.moved(SystemClock().now_ms())

    async def run(self) -> None:
        """Take samples until cancelled."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            now_s = asyncio.get_running_loop().time()
            for seen, looked_s in list(self._looked.items()):
                if now_s - looked_s > MINUTES * 60:
                    self._forget(seen)
            await self._discover_groups(now_s)
            for seen in list(self._looked):
                viewer, group = seen
                visitor.set(viewer)
                try:
                    async with self._access.cluster() as cluster:
                        details = await group_details(cluster, group)
                        self._add(seen, await all_offsets(cluster, details))
                except (TidingsError, BrokerRefused, ExceptionGroup) as error:
                    # The page reports the error itself. Leave a gap in the samples.
                    logger.debug("cannot read the lag of %s: %s", group, error)

    async def _discover_groups(self, now_s: float) -> None:
        """Start sampling newly discovered groups."""
        if self._visit is None or now_s - self._visit[0] > MINUTES * 60:
            return
        looked_s, viewer = self._visit
        visitor.set(viewer)
        try:
            async with self._access.cluster() as cluster:
                groups = await listed_groups(cluster)
        except (TidingsError, BrokerRefused, ExceptionGroup) as error:
            logger.debug("no groups: %s", error)
            return
        new = [listed.group for listed in groups if (viewer, listed.group) not in self._looked]
        for group in new[: GROUPS_MAX - len(self._looked)]:
            self._looked[viewer, group] = looked_s

    def _add(self, seen: _Seen, offsets: Sequence[GroupOffset]) -> None:
        if seen in self._looked:
            recording = self._recordings.setdefault(seen, Recording())
            recording.add(SystemClock().now_ms(), offsets)

    def _forget(self, seen: _Seen) -> None:
        del self._looked[seen]
        self._recordings.pop(seen, None)
