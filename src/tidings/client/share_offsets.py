"""Reads and sets share group start offsets, the offsets at which unfinished records begin."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from tidings.client.checked_coordinator import Coordinator
from tidings.client.cluster import Cluster
from tidings.client.errors import check
from tidings.client.topics import PartitionKey

if TYPE_CHECKING:
    from tidings.client.messages import (
        AlterShareGroupOffsetsRequestPartition,
        AlterShareGroupOffsetsRequestTopic,
    )

UNKNOWN = -1
"""The start offset of a partition from which the group has not read, or a lag that is not known."""


class SharePosition(NamedTuple):
    """A share group's progress in a partition."""

    start_offset: int
    lag: int | None
    """The number of unfinished records; None if the broker does not report it."""


async def share_positions(
    coordinator: Coordinator, group: str
) -> dict[PartitionKey, SharePosition]:
    """Return a share group's progress in the partitions from which it has read."""
    response = await coordinator.ask(
        "describe_share_group_offsets", groups=[{"group_id": group, "topics": None}]
    )
    (result,) = response.groups
    check(f"group {group}", result.error_code, result.error_message)
    positions = {}
    for topic in result.topics:
        for row in topic.partitions:
            check(f"group {group}", row.error_code, row.error_message)
            if row.start_offset != UNKNOWN:
                lag = getattr(row, "lag", UNKNOWN)
                position = SharePosition(row.start_offset, None if lag == UNKNOWN else lag)
                positions[topic.topic_name, row.partition_index] = position
    return positions


async def move_share_group(
    cluster: Cluster, group: str, offsets: Mapping[PartitionKey, int]
) -> None:
    """Set start offsets of a share group that has no members.

    Raises:
        BrokerRefused: The group has members. Offsets of some topics may have been set.
    """
    by_topic: dict[str, list[AlterShareGroupOffsetsRequestPartition]] = {}
    for (topic, number), offset in offsets.items():
        partition: AlterShareGroupOffsetsRequestPartition = {
            "partition_index": number,
            "start_offset": offset,
        }
        by_topic.setdefault(topic, []).append(partition)
    topics: list[AlterShareGroupOffsetsRequestTopic] = [
        {"topic_name": topic, "partitions": partitions} for topic, partitions in by_topic.items()
    ]
    coordinator = await cluster.coordinator(group)
    response = await coordinator.ask("alter_share_group_offsets", group_id=group, topics=topics)
    check(f"group {group}", response.error_code, response.error_message)
    for result in response.responses:
        for row in result.partitions:
            subject = f"partition {row.partition_index} of {result.topic_name}"
            check(subject, row.error_code, row.error_message)


async def forget_share_topic(cluster: Cluster, group: str, topic: str) -> None:
    """Delete a share group's progress in a topic.

    Raises:
        BrokerRefused: The group has members.
    """
    coordinator = await cluster.coordinator(group)
    response = await coordinator.ask(
        "delete_share_group_offsets", group_id=group, topics=[{"topic_name": topic}]
    )
    check(f"group {group}", response.error_code, response.error_message)
    for result in response.responses:
        check(f"topic {topic}", result.error_code, result.error_message)
