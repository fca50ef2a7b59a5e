"""The lag of a consumer group, as the console shows it."""

from collections.abc import Collection, Sequence
from contextlib import suppress

from tidings.client.cluster import Cluster
from tidings.client.consumer import fetch
from tidings.client.errors import BrokerRefused
from tidings.client.group_details import GroupDetails, GroupOffset, group_offsets
from tidings.client.share_status import share_status
from tidings.client.topics import PartitionKey
from tidings.errors import TidingsError
from tidings.protocol.batches.fetched import batches_of
from tidings.protocol.batches.record_batch import read_header

MARKERS_MAX = 10
"""The highest lag of a partition that is checked for consisting only of transaction markers."""

_MARKERS_BYTES = 2048
"""Enough for `MARKERS_MAX` markers."""


async def all_offsets(cluster: Cluster, group: GroupDetails) -> list[GroupOffset]:
    """Return the offsets in all partitions of the topics that a group has committed or reads."""
    assigned = [partition for member in group.members for partition in member.partitions]
    return await group_offsets(
        cluster, group.group, assigned, whole_topics=True, is_share=group.is_share
    )


async def jobs_of(cluster: Cluster, group: GroupDetails) -> dict[str, object] | None:
    """Return a share group's jobs by state; None for other groups, and from other brokers."""
    status = await share_status(cluster, group.group) if group.is_share else None
    if status is None:
        return None
    names = (
        "waiting",
        "running",
        "retrying",
        "dead",
        "oldest_age_ms",
        "is_complete",
        "running_jobs",
    )
    return {name: getattr(status, name) for name in names}


async def only_markers_left(cluster: Cluster, offsets: Sequence[GroupOffset]) -> set[PartitionKey]:
    """Return the partitions whose lag is only transaction markers, which no consumer receives.

    The partitions of a topic that the visitor may not read are left out.
    """
    by_topic: dict[str, dict[int, GroupOffset]] = {}
    for offset in offsets:
        if 0 < offset.lag <= MARKERS_MAX and offset.unfinished is None:
            by_topic.setdefault(offset.topic, {})[offset.partition] = offset
    found: set[PartitionKey] = set()
    for topic, lagging in by_topic.items():
        positions = {number: offset.end - offset.lag for number, offset in lagging.items()}
        with suppress(TidingsError, BrokerRefused, ExceptionGroup):
            leaders = await cluster.leaders(topic)
            for fetched in await fetch(
                cluster, topic, leaders, positions, partition_bytes=_MARKERS_BYTES, max_wait_ms=0
            ):
                number = fetched.partition
                markers = {
                    base
                    for base, batch in batches_of(fetched.data)
                    if read_header(batch).is_control
                }
                if markers.issuperset(range(positions[number], lagging[number].end)):
                    found.add((topic, number))
    return found


def lag_totals(offsets: Sequence[GroupOffset], marked: Collection[PartitionKey]) -> dict[str, int]:
    """Return the totals of some partitions. `marked` is the result of `only_markers_left`."""
    return {
        "lag": sum(offset.lag for offset in offsets),
        "markers": sum(each.lag for each in offsets if (each.topic, each.partition) in marked),
        "uncommitted": sum(offset.uncommitted for offset in offsets),
        "beyond_end": sum(offset.beyond_end for offset in offsets),
    }
