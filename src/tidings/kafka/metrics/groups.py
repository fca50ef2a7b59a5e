"""Metrics of the progress of groups. A scrape may read index pages, but no records."""

from collections.abc import Iterable, Sequence
from functools import cache, partial
from itertools import islice

from tidings.core.sharing import Incident
from tidings.kafka.broker import Broker
from tidings.kafka.groups.share_incidents import GROUPS_MAX
from tidings.kafka.job_counts import letter_count, partition_statuses
from tidings.kafka.metrics.state import SERIES_MAX, partition_labels
from tidings.pacing import Pace
from tidings.topics.progress import Progress, all_progress
from tidings.types import TopicPartition
from tidings.web.prometheus import Family, Sample

_COUNTS = {
    "tidings_share_waiting_records": (
        "waiting",
        "Records that a member of a share group can get now.",
    ),
    "tidings_share_acquired_records": (
        "running",
        "Records that the members of a share group hold.",
    ),
    "tidings_share_retrying_records": (
        "retrying",
        "Records of a share group that wait for a retry.",
    ),
    "tidings_share_failed_records": (
        "failed",
        "Records of a share group that wait for their dead letters.",
    ),
}
"""For each gauge: the field of `PartitionStatus`, and its meaning."""

_INCIDENTS = {
    Incident.EXPIRED: (
        "tidings_share_expired_records_total",
        "Records whose locks expired before a share group acknowledged them.",
    ),
    Incident.ABANDONED: (
        "tidings_share_abandoned_records_total",
        "Records whose holder disconnected, or was no longer a member.",
    ),
    Incident.REJECTED: (
        "tidings_share_rejected_records_total",
        "Records that the members of a share group rejected.",
    ),
    Incident.EXHAUSTED: (
        "tidings_share_exhausted_records_total",
        "Records that a share group skipped at its delivery limit.",
    ),
    Incident.DELETED: (
        "tidings_share_deleted_records_total",
        "Records that were deleted before a share group had finished them.",
    ),
}


class GroupMetrics:
    """Computes the metrics."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker

    async def families(self) -> list[Family]:
        """Return the metrics."""
        broker = self._broker
        progress = await all_progress(broker.log, SERIES_MAX)
        shares = await self._share_families([each for each in progress if each.is_share])
        state = broker.log.state
        ends = ((each, state.end_offset(each.partition)) for each in progress)
        return [
            _gauge(
                "tidings_groups",
                "Consumer groups, with or without members.",
                [Sample(len(state.groups))],
            ),
            _gauge(
                "tidings_group_lag_records",
                "A group's unread or unfinished records in a partition, excluding deleted ones.",
                (_sample(each.lag, each.group_id, each.partition) for each in progress),
            ),
            _gauge(
                "tidings_group_beyond_end_records",
                "How far a committed offset is beyond the log end offset. Absent if it is within "
                "the log.",
                (
                    _sample(each.offset - end, each.group_id, each.partition)
                    for each, end in ends
                    if each.offset > end
                ),
            ),
            *shares,
        ]

    async def _share_families(self, progress: Sequence[Progress]) -> list[Family]:
        broker = self._broker
        statuses = await partition_statuses(broker, progress)
        counts = [
            _gauge(
                name,
                f"{meaning} Only the partition's leader reports them.",
                (
                    _sample(getattr(status, field), each.group_id, each.partition)
                    for each, status in statuses.items()
                    if status.is_from_leader
                ),
            )
            for name, (field, meaning) in _COUNTS.items()
        ]
        ages = (
            _sample((status.oldest_age_ms or 0) / 1000, each.group_id, each.partition)
            for each, status in statuses.items()
            if status.oldest_age_ms is not None or not each.lag
        )
        letters, count_of = [], cache(partial(letter_count, broker))
        groups = dict.fromkeys((each.group_id for each in progress), 0)
        async for group_id in Pace().over(groups):
            topic = broker.group_configs.of(group_id).dead_letter_topic
            if (count := count_of(topic)) is not None:
                letters.append(Sample(count, {"group": group_id, "topic": topic}))
        # A counter that first appears with its first incident would not seem to increase.
        zeros = dict(islice(groups.items(), GROUPS_MAX))
        incidents = (
            Family(
                name,
                "counter",
                meaning,
                [
                    Sample(count, {"group": group_id})
                    for group_id, count in (
                        zeros | broker.sharing.incidents.counts[incident]
                    ).items()
                ],
            )
            for incident, (name, meaning) in _INCIDENTS.items()
        )
        return [
            *counts,
            *incidents,
            _gauge(
                "tidings_share_oldest_unfinished_seconds",
                "The time since a share group's oldest unfinished batch was appended, or 0.",
                ages,
            ),
            _gauge(
                "tidings_share_dead_letters",
                "The records in a share group's dead-letter topic.",
                letters,
            ),
        ]


def _gauge(name: str, meaning: str, samples: Iterable[Sample]) -> Family:
    return Family(name, "gauge", meaning, list(samples))


def _sample(value: float, group_id: str, name: TopicPartition) -> Sample:
    return Sample(value, {"group": group_id, **partition_labels(name)})
