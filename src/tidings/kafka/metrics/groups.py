"""Metrics of the progress of groups. A scrape may read index pages, but no records."""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import islice

from tidings.engine.calls.base import reader_of
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker
from tidings.kafka.metrics.state import SERIES_MAX, partition_labels
from tidings.topics.progress import Progress, all_progress
from tidings.types import Offset, TopicPartition
from tidings.web.prometheus import Family, Sample

INDEX_TIMEOUT_S = 1.0
"""How long a scrape searches the index. The next scrape continues with the missing ages."""

_Place = tuple[bytes, TopicPartition, Offset]
"""An offset, with the id of its topic."""


class GroupMetrics:
    """Computes the metrics, and caches when the oldest unfinished batches were appended."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._appended_ms: dict[_Place, int] = {}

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
        log = self._broker.log
        places = {
            each: (
                log.state.topics[name.topic].topic_id,
                name,
                max(each.offset, log.state.log_start_offset(name)),
            )
            for each in progress
            if each.lag and log.state.has_partition(name := each.partition)
        }
        # The cache keeps only the places of this scrape.
        cached = self._appended_ms
        times = self._appended_ms = {at: cached[at] for at in places.values() if at in cached}
        with suppress(TimeoutError):
            async with asyncio.timeout(INDEX_TIMEOUT_S):
                for place in places.values():
                    if place not in times:
                        with suppress(TidingsError):
                            if entry := await reader_of(log).entry_at(*place[1:]):
                                times[place] = entry.appended_ms
                        await asyncio.sleep(0)
        now_ms = self._broker.clock.now_ms()
        ages_ms = dict.fromkeys((each for each in progress if not each.lag), 0)
        ages_ms |= {each: max(now_ms - times[at], 0) for each, at in places.items() if at in times}
        return [_sample(age / 1000, each.group_id, each.partition) for each, age in ages_ms.items()]


def _gauge(name: str, meaning: str, samples: Iterable[Sample]) -> Family:
    return Family(name, "gauge", meaning, list(samples))


def _sample(value: float, group_id: str, name: TopicPartition) -> Sample:
    return Sample(value, {"group": group_id, **partition_labels(name)})
