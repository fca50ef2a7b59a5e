"""Describes topics in bulk, adds partitions and deletes records."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple
from uuid import UUID

from kio.schema.errors import ErrorCode

from tidings.client.admin import LATEST, TIMEOUT_MS
from tidings.client.cluster import Cluster
from tidings.client.configs import Config, ConfigResourceType, describe_configs
from tidings.client.errors import BrokerRefused, check, explain_refused_deletion
from tidings.errors import UnknownTopicOrPartition

if TYPE_CHECKING:
    from tidings.client.messages import (
        CreatePartitionsRequestTopic,
        DeleteRecordsRequestPartition,
        DescribeLogDirsRequestTopic,
        ListOffsetsRequestPartition,
        ListOffsetsRequestTopic,
        MetadataResponseTopic,
    )

PartitionKey = tuple[str, int]
"""A topic and a partition."""


class TopicSummary(NamedTuple):
    """A topic's metadata."""

    name: str
    leaders: dict[int, int]
    """The node id of each partition's leader; -1 if it has none."""
    replicas: dict[int, list[int]]
    is_internal: bool
    topic_id: UUID | None = None
    """None if the broker does not support topic ids."""


async def summaries(
    cluster: Cluster, names: Iterable[str] | None = None
) -> dict[str, TopicSummary]:
    """Return metadata by topic name, for `names` or for all topics. Missing topics are omitted.

    Raises:
        Unavailable: A broker did not respond.
    """
    response = await cluster.metadata(names)
    return {
        topic.name: summary_of(topic)
        for topic in sorted(response.topics, key=lambda topic: str(topic.name))
        if topic.name is not None and topic.error_code == 0
    }


def summary_of(topic: MetadataResponseTopic) -> TopicSummary:
    """Convert a topic of a Metadata response."""
    return TopicSummary(
        # The name is null only for an unknown topic id, and this client requests topics by name.
        topic.name or "",
        {partition.partition_index: partition.leader_id for partition in topic.partitions},
        {
            partition.partition_index: list(partition.replica_nodes)
            for partition in topic.partitions
        },
        topic.is_internal,
        getattr(topic, "topic_id", None),
    )


async def summary(cluster: Cluster, name: str) -> TopicSummary:
    """Return the metadata of one topic.

    Raises:
        UnknownTopicOrPartition: The topic does not exist, or has just been deleted.
        Unavailable: A broker did not respond.
    """
    topic = (await summaries(cluster, [name])).get(name)
    if topic is None:
        raise UnknownTopicOrPartition(f"topic {name} does not exist")
    return topic


async def existing_topics(cluster: Cluster, names: Collection[str]) -> list[TopicSummary]:
    """Return the metadata of topics in the order of `names`, even if partitions have no leaders.

    Raises:
        BrokerRefused: A topic does not exist, or the user may not describe it.
    """
    found = await summaries(cluster, names) if names else {}
    return [found.get(name) or await summary_with_leaders(cluster, name) for name in names]


async def summary_with_leaders(cluster: Cluster, name: str) -> TopicSummary:
    """Return a topic's metadata once it has leaders, or raise an error that says why not."""
    await cluster.leaders(name)
    return await summary(cluster, name)


def selected_partitions(
    topics: Iterable[TopicSummary], numbers: Mapping[str, Collection[int] | None]
) -> dict[PartitionKey, None]:
    """Return the partitions that `numbers` has for each topic, where None stands for all.

    Raises:
        UnknownTopicOrPartition: A topic lacks such a partition.
    """
    keys: dict[PartitionKey, None] = {}
    for topic in topics:
        for number in numbers[topic.name] or topic.leaders:
            if number not in topic.leaders:
                raise UnknownTopicOrPartition(f"{topic.name} has no partition {number}")
            keys[topic.name, number] = None
    return keys


async def offsets_of(
    cluster: Cluster,
    topics: Iterable[TopicSummary],
    timestamp_ms: int = LATEST,
    *,
    committed: bool = False,
    is_complete: bool = False,
) -> dict[PartitionKey, int]:
    """Like `admin.offsets`, but for the partitions of several topics.

    A partition is omitted if it has no leader or its leader returns an error.

    Raises:
        BrokerRefused: A leader returned an error, and `is_complete` is set.
        Unavailable: A broker did not respond.
    """
    by_leader: dict[int, list[ListOffsetsRequestTopic]] = {}
    for topic in topics:
        requests: dict[int, list[ListOffsetsRequestPartition]] = {}
        for number, leader in topic.leaders.items():
            entry: ListOffsetsRequestPartition = {
                "partition_index": number,
                "current_leader_epoch": -1,
                "timestamp": timestamp_ms,
            }
            requests.setdefault(leader, []).append(entry)
        for leader, partitions in requests.items():
            by_leader.setdefault(leader, []).append({"name": topic.name, "partitions": partitions})
    offsets: dict[PartitionKey, int] = {}
    for leader, requested in by_leader.items():
        if leader < 0:
            continue
        connection = await cluster.broker(leader)
        response = await connection.ask(
            "list_offsets", replica_id=-1, isolation_level=int(committed), topics=requested
        )
        for result in response.topics:
            for partition in result.partitions:
                if partition.error_code == 0:
                    offsets[result.name, partition.partition_index] = partition.offset
                elif is_complete:
                    subject = f"partition {partition.partition_index} of {result.name}"
                    raise BrokerRefused(subject, partition.error_code)
    return offsets


async def sizes(
    cluster: Cluster, topics: Sequence[TopicSummary] | None = None
) -> dict[PartitionKey, int] | None:
    """Return the size in bytes of each partition's largest replica. None for `topics` means all.

    The result is None if the user may not describe the cluster, or a broker reports no sizes.

    Raises:
        Unavailable: A broker did not respond.
        BrokerRefused: A broker returned another error.
    """
    requested: list[DescribeLogDirsRequestTopic] | None = None
    if topics is not None:
        requested = [{"topic": topic.name, "partitions": list(topic.leaders)} for topic in topics]
    by_partition: dict[PartitionKey, int] = {}
    for connection in await cluster.brokers():
        if not connection.serves("describe_log_dirs"):
            return None
        response = await connection.ask("describe_log_dirs", topics=requested)
        error_code = getattr(response, "error_code", 0)
        if error_code == ErrorCode.cluster_authorization_failed:
            return None
        check("sizes", error_code)
        for folder in response.results:
            for topic in folder.topics:
                for partition in topic.partitions:
                    key = (topic.name, partition.partition_index)
                    by_partition[key] = max(partition.partition_size, by_partition.get(key, 0))
    return by_partition


async def all_configs(cluster: Cluster, topic: str) -> list[Config] | None:
    """Return all of a topic's configs, sorted by name; None if the user may not see them.

    Raises:
        BrokerRefused: There is no such topic.
    """
    try:
        return await describe_configs(cluster, ConfigResourceType.TOPIC, topic)
    except BrokerRefused as refused:
        if refused.code is ErrorCode.topic_authorization_failed:
            return None
        raise


async def add_partitions(cluster: Cluster, topic: str, count: int, *, is_try: bool = False) -> None:
    """Increase the partition count of a topic to `count`, or with `is_try` only validate that.

    Raises:
        BrokerRefused: There is no such topic, or it already has at least `count` partitions.
    """
    request: CreatePartitionsRequestTopic = {"name": topic, "count": count, "assignments": None}
    connection = await cluster.controller()
    response = await connection.ask(
        "create_partitions", topics=[request], timeout=TIMEOUT_MS, validate_only=is_try
    )
    (result,) = response.results
    check(f"topic {topic}", result.error_code, result.error_message)


async def delete_records(cluster: Cluster, topic: str, before: Mapping[int, int]) -> None:
    """Delete each partition's records below its offset in `before`.

    Raises:
        BrokerRefused: There is no such topic, or a partition failed. Others may have succeeded.
    """
    leaders = await cluster.leaders(topic)
    by_leader: dict[int, list[DeleteRecordsRequestPartition]] = {}
    for number, offset in before.items():
        by_leader.setdefault(leaders[number], []).append(
            {"partition_index": number, "offset": offset}
        )
    refused: BrokerRefused | None = None
    for leader, partitions in by_leader.items():
        connection = await cluster.broker(leader)
        response = await connection.ask(
            "delete_records",
            topics=[{"name": topic, "partitions": partitions}],
            timeout=TIMEOUT_MS,
        )
        for partition in response.topics[0].partitions:
            if partition.error_code:
                subject = f"partition {partition.partition_index} of {topic}"
                is_policy = partition.error_code == ErrorCode.policy_violation
                cause = (
                    _explain_compaction(cluster, topic)
                    if is_policy
                    else explain_refused_deletion(partition.error_code)
                )
                refused = refused or BrokerRefused(subject, partition.error_code, cause)
    if refused is not None:
        raise refused


async def check_purgeable(cluster: Cluster, topic: str) -> None:
    """Raise the BrokerRefused that `delete_records` would, if the user may see the reason."""
    for config in await all_configs(cluster, topic) or ():
        if config.name == "cleanup.policy" and config.value == "compact":
            cause = _explain_compaction(cluster, topic)
            raise BrokerRefused(f"topic {topic}", ErrorCode.policy_violation, cause)


def _explain_compaction(cluster: Cluster, topic: str) -> str:
    """Explain POLICY_VIOLATION, which DeleteRecords has no message for."""
    # The policy `delete` also turns retention on, which would delete the keys that should stay.
    configs = ("cleanup.policy=compact,delete", "retention.ms=-1", "retention.bytes=-1")
    options = (word for config in configs for word in ("--config", config))
    return (
        "the topic is compacted, and its cleanup.policy lacks delete. Send tombstones, or allow "
        f"purging with `{cluster.commands.line('topics alter', *options, name=topic)}`"
    )
