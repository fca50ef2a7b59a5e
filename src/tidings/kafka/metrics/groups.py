"""Metrics of the progress of groups. A scrape may read index pages, but no records."""

from collections.abc import Iterable, Sequence
from itertools import islice

from tidings.kafka.broker import Broker
from tidings.kafka.metrics.state import SERIES_MAX, partition_labels
from tidings.topics.progress import Progress, all_progress
from tidings.types import TopicPartition
from tidings.web.prometheus import Family, Sample


class GroupMetrics:
    """Computes the metrics."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker

    async def families(self) -> list[Family]:
        """Return the metrics."""
        broker = self._broker
        progress = await all_progress(broker.log, SERIES_MAX)
        ages = await self._ages([each for each in progress if each.is_share])
        state = broker.log.state
        ends = ((each, state.end_offset(each.partition)) for each in progress)
        held = (
            _sample(live.partition.acquired_count, key.group_id, name)
            for live in broker.sharing.partitions
            if (name := broker.sharing.name_of(((key := live.key).topic_id, key.partition)))
            and not live.is_outdated
        )
        exhausted = broker.sharing.exhausted.counts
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
            _gauge(
                "tidings_share_acquired_records",
                "Records that the members of a share group hold, as the partition's leader knows.",
                islice(held, SERIES_MAX),
            ),
            _gauge(
                "tidings_share_oldest_unfinished_seconds",
                "The time since a share group's oldest unfinished batch was appended, or 0.",
                ages,
            ),
            Family(
                "tidings_share_exhausted_records_total",
                "counter",
                "Records that a share group skipped because they reached its delivery limit.",
                [Sample(count, {"group": group}) for group, count in exhausted.items()],
            ),
        ]

    async def _ages(self, progress: Sequence[Progress]) -> list[Sample]:
        ages_ms = dict.fromkeys((each for each in progress if not each.lag), 0)
        ages_ms |= await self._broker.sharing.ages.of(progress)
        return [_sample(age / 1000, each.group_id, each.partition) for each, age in ages_ms.items()]


def _gauge(name: str, meaning: str, samples: Iterable[Sample]) -> Family:
    return Family(name, "gauge", meaning, list(samples))


def _sample(value: float, group_id: str, name: TopicPartition) -> Sample:
    return Sample(value, {"group": group_id, **partition_labels(name)})
