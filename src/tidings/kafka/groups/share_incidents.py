"""Counts and logs the records that a share group repeats, gives up on, or loses."""

import asyncio
import logging
from collections import Counter

from tidings.core.sharing import Incident
from tidings.engine.log import Log
from tidings.system.log_throttle import LogThrottle
from tidings.topics.share_documents import ShareKey

WARNINGS_MAX = 100
"""The maximum number of warnings per minute, for each kind of incident."""

GROUPS_MAX = 1000
"""The number of groups that are counted separately. All others are counted under an empty name."""

_WARNINGS = {
    Incident.EXPIRED: "did not acknowledge {} within share.record.lock.duration.ms",
    Incident.ABANDONED: "has lost the member that held {}",
    Incident.REJECTED: "has rejected {}",
    Incident.EXHAUSTED: "skips {}, at the delivery limit",
    Incident.DELETED: "cannot finish {}, because retention or a purge has deleted the records",
}

logger = logging.getLogger(__name__)


class ShareIncidents:
    """The incidents in the partitions that this broker leads."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._throttles = {incident: LogThrottle() for incident in Incident}
        self._unlogged_counts: Counter[Incident] = Counter()
        self.counts: dict[Incident, Counter[str]] = {incident: Counter() for incident in Incident}
        """The number of records, by group."""

    def add(self, key: ShareKey, incidents: list[tuple[Incident, range]]) -> None:
        """Count ranges of a partition's records, and log them unless the rate is exceeded."""
        for incident, counts in self.counts.items():
            if not (ranges := [offsets for kind, offsets in incidents if kind is incident]):
                continue
            is_counted = key.group_id in counts or len(counts) < GROUPS_MAX
            counts[key.group_id if is_counted else ""] += sum(map(len, ranges))
            throttle, now_s = self._throttles[incident], asyncio.get_running_loop().time()
            for place, offsets in enumerate(ranges):
                # Each warning is a problem of its own, because a record can have an incident again.
                if not throttle.has_room(problem := object(), now_s, WARNINGS_MAX):
                    self._unlogged_counts[incident] += sum(map(len, ranges[place:]))
                    break
                throttle.suffix(problem, now_s)
                self._warn(key, incident, offsets)

    def _warn(self, key: ShareKey, incident: Incident, offsets: range) -> None:
        unlogged_count = self._unlogged_counts.pop(incident, 0)
        place = f"offsets {offsets[0]} to {offsets[-1]}" if offsets[1:] else f"offset {offsets[0]}"
        topic = self._log.state.topic_ids.get(key.topic_id, "(deleted)")
        logger.warning(
            "share group %r %s%s",
            key.group_id,
            _WARNINGS[incident].format(f"{place} of topic {topic}, partition {key.partition}"),
            f"; {unlogged_count} earlier records were not logged" if unlogged_count else "",
        )
