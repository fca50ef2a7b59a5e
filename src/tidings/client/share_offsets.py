"""Reads and sets share group start offsets, the offsets at which unread records begin."""

from collections.abc import Mapping, Sequence

from tidings.client.checked_coordinator import Coordinator
from tidings.client.cluster import Cluster
from tidings.client.errors import check
from tidings.client.group_details import GroupOffset, placed
from tidings.client.topics import PartitionKey

NOT_READ_YET = -1
"""The start offset of a partition from which the group has not read."""


async def share_group_offsets(
    cluster: Cluster, group: str, partitions: Sequence[PartitionKey] | None
) -> list[GroupOffset]:
    """Return a share group's start offsets for `partitions`, or for all partitions if None.

    Raises:
        BrokerRefused: There is no such group, or this client is not authorized.
    """
    offsets = await start_offsets(await cluster.coordinator(group), group)
    return await placed(cluster, sorted(offsets if partitions is None else partitions), offsets)


async def start_offsets(coordinator: Coordinator, group: str) -> dict[PartitionKey, int]:
    """Return a share group's start offsets in the partitions from which it has read."""
    response = await coordinator.ask(
        "describe_share_group_offsets", groups=[{"group_id": group, "topics": None}]
    )
    (result,) = response.groups
    check(f"group {group}", result.error_code, result.error_message)
    for topic in result.topics:
        for row in topic.partitions:
            check(f"group {group}", row.error_code, row.error_message)
    return {
        (topic.topic_name, row.partition_index): row.start_offset
        for topic in result.topics
        for row in topic.partitions
        if row.start_offset != NOT_READ_YET
    }


async def move_share_group(
    cluster: Cluster, group: str, offsets: Mapping[PartitionKey, int]
) -> None:
    """Set start offsets of a share group that has no members.

    Raises:
        BrokerRefused: The group has members. Offsets of some topics may have been set.
    """
    by_topic: dict[str, list[dict[str, int]]] = {}
    for (topic, number), offset in offsets.items():
        partition = {"partition_index": number, "start_offset": offset}
        by_topic.setdefault(topic, []).append(partition)
    topics = [
        {"topic_name": topic, "partitions": partitions} for topic, partitions in by_topic.items()
    ]
    coordinator = await cluster.coordinator(group)
    response = await coordinator.ask("alter_share_group_offsets", group_id=group, topics=topics)
    check(f"group {group}", response.error_code, response.error_message)
    for topic in response.responses:
        for row in topic.partitions:
            subject = f"partition {row.partition_index} of {topic.topic_name}"
            check(subject, row.error_code, row.error_message)
