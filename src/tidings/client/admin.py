"""Manages topics and consumer groups."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Literal, NamedTuple
from uuid import UUID

from kio.schema.errors import ErrorCode

from tidings.client.checked_coordinator import Coordinator
from tidings.client.cluster import Cluster, with_retries
from tidings.client.errors import BrokerRefused, check, explain_refused_deletion
from tidings.errors import Unavailable

if TYPE_CHECKING:
    from tidings.client.messages import (
        ConsumerGroupDescribeResponseGroup,
        CreateTopicsRequestTopic,
        DeleteTopicsRequestTopic,
        DescribeConfigsRequestResource,
        DescribeGroupsResponseGroup,
        ListOffsetsRequestPartition,
        OffsetCommitRequestPartition,
        OffsetFetchRequestTopic,
        OffsetFetchResponse,
        OffsetFetchResponseGroup,
        ShareGroupDescribeResponseGroup,
        StreamsGroupDescribeResponseGroup,
    )

TIMEOUT_MS = 30_000

EARLIEST = -2
LATEST = -1

BATCHED_OFFSET_FETCH = 8
"""The first version of OffsetFetch that takes several groups (KIP-709)."""

_RETRIABLE = (
    ErrorCode.coordinator_load_in_progress,
    ErrorCode.coordinator_not_available,
    ErrorCode.not_coordinator,
)
"""Retriable errors from a coordinator that is still starting."""

_TOPIC = 2
"""The resource type code for topics in DescribeConfigs."""


class PartitionInfo(NamedTuple):
    """One partition of a topic."""

    partition: int
    leader: int
    replicas: list[int]
    log_start_offset: int
    end_offset: int


CLASSIC, CONSUMER, SHARE, STREAMS = "classic", "consumer", "share", "streams"
"""The group types."""


class GroupInfo(NamedTuple):
    """A group and its members."""

    group: str
    state: str
    members: list[str]
    type: str

    @property
    def is_missing(self) -> bool:
        """Whether the group does not exist, which brokers report as a state."""
        return self.state == "Dead"


async def topics(cluster: Cluster) -> dict[str, int]:
    """Map each topic name to its partition count, excluding internal topics."""
    metadata = await cluster.metadata(None)
    return {
        topic.name: len(topic.partitions)
        for topic in sorted(metadata.topics, key=lambda topic: str(topic.name))
        if topic.name is not None and not topic.is_internal
    }


async def describe_topic(cluster: Cluster, topic: str) -> list[PartitionInfo]:
    """Return the partitions of a topic.

    Raises:
        BrokerRefused: There is no such topic.
    """
    leaders = await cluster.leaders(topic)
    (metadata,) = (await cluster.metadata([topic])).topics
    replicas = {
        partition.partition_index: list(partition.replica_nodes)
        for partition in metadata.partitions
    }
    starts = await offsets(cluster, topic, leaders, EARLIEST)
    ends = await offsets(cluster, topic, leaders, LATEST)
    return [
        PartitionInfo(number, leader, replicas[number], starts[number], ends[number])
        for number, leader in leaders.items()
    ]


async def topic_configs(cluster: Cluster, topic: str) -> dict[str, str | None] | None:
    """Return a topic's config overrides, or None if the user may not see them.

    The value of a sensitive config is None, because brokers do not send it.
    """
    resource: DescribeConfigsRequestResource = {
        "resource_type": _TOPIC,
        "resource_name": topic,
        "configuration_keys": None,
    }
    (result,) = (await cluster.first.ask("describe_configs", resources=[resource])).results
    if result.error_code == ErrorCode.topic_authorization_failed:
        return None
    check(f"topic {topic}", result.error_code, result.error_message)
    return {
        config.name: config.value
        for config in result.configs
        if config.config_source == _TOPIC_OVERRIDE
    }


_TOPIC_OVERRIDE = 1
"""The config source code for a topic-level override."""


async def create_topic(
    cluster: Cluster,
    topic: str,
    partitions: int,
    replicas: int,
    configs: Mapping[str, str],
    *,
    is_try: bool = False,
) -> None:
    """Create a topic, or only validate the request if `is_try` is true.

    A value of -1 for `partitions` or `replicas` selects the broker default.

    Raises:
        BrokerRefused: The topic exists, or is invalid.
    """
    request: CreateTopicsRequestTopic = {
        "name": topic,
        "num_partitions": partitions,
        "replication_factor": replicas,
        "assignments": [],
        "configs": [{"name": name, "value": value} for name, value in configs.items()],
    }
    controller = await cluster.controller()
    response = await controller.ask(
        "create_topics", topics=[request], timeout=TIMEOUT_MS, validate_only=is_try
    )
    (result,) = response.topics
    check(f"topic {topic}", result.error_code, result.error_message)


async def delete_topic(cluster: Cluster, topic: str, topic_id: UUID | None = None) -> None:
    """Delete a topic. With `topic_id`, a newer topic of the same name is not deleted.

    Brokers before Kafka 2.8 have no topic ids, and delete by name.

    Raises:
        BrokerRefused: The topic does not exist.
    """
    controller = await cluster.controller()
    reference: DeleteTopicsRequestTopic = {
        "name": topic if topic_id is None else None,
        "topic_id": topic_id,
    }
    response = await controller.ask(
        "delete_topics", topic_names=[topic], topics=[reference], timeout=TIMEOUT_MS
    )
    (result,) = response.responses
    check(f"topic {topic}", result.error_code, explain_refused_deletion(result.error_code))


async def offsets(
    cluster: Cluster,
    topic: str,
    leaders: Mapping[int, int],
    timestamp_ms: int,
    *,
    committed: bool = False,
) -> dict[int, int]:
    """Return each partition's offset for a timestamp, or for `EARLIEST` or `LATEST`.

    The offset is -1 if no record is at or after the timestamp. With `committed`, a partition ends
    before its first open transaction.
    """

    async def request(leaders: Mapping[int, int]) -> dict[int, int]:
        by_partition: dict[int, int] = {}
        for leader in dict.fromkeys(leaders.values()):
            requested: list[ListOffsetsRequestPartition] = [
                {"partition_index": number, "current_leader_epoch": -1, "timestamp": timestamp_ms}
                for number, its_leader in leaders.items()
                if its_leader == leader
            ]
            connection = await cluster.broker(leader)
            response = await connection.ask(
                "list_offsets",
                replica_id=-1,
                isolation_level=int(committed),
                topics=[{"name": topic, "partitions": requested}],
            )
            for partition in response.topics[0].partitions:
                check(f"partition {partition.partition_index} of {topic}", partition.error_code)
                by_partition[partition.partition_index] = partition.offset
        return dict(sorted(by_partition.items()))

    return await cluster.on_leaders(topic, leaders, request)


async def wait_until_served(cluster: Cluster, topic: str) -> None:
    """Wait until the leaders of a new topic accept requests, which takes a moment in Kafka.

    Errors are ignored: the user may not be authorized for this check, and any other error will be
    reported by a later request.
    """
    with suppress(BrokerRefused, Unavailable):
        is_new = [ErrorCode.unknown_topic_or_partition]
        leaders = await with_retries(partial(cluster.leaders, topic), is_new)
        await offsets(cluster, topic, leaders, LATEST)


async def groups(cluster: Cluster) -> dict[str, str]:
    """Map each group name to its group type, querying all brokers."""

    async def find() -> dict[str, str]:
        types: dict[str, str] = {}
        for connection in await cluster.brokers():
            response = await connection.ask("list_groups", states_filter=[], types_filter=[])
            check("groups", response.error_code)
            for group in response.groups:
                types[group.group_id] = getattr(group, "group_type", CLASSIC).lower()
        return types

    return dict(sorted((await with_retries(find, _RETRIABLE)).items()))


DESCRIBED_BY: Mapping[
    str, Literal["consumer_group_describe", "share_group_describe", "streams_group_describe"]
] = {
    CONSUMER: "consumer_group_describe",
    SHARE: "share_group_describe",
    STREAMS: "streams_group_describe",
}
"""The describe API for each group type that uses broker-side assignment."""

type GroupDescription = (
    DescribeGroupsResponseGroup
    | ConsumerGroupDescribeResponseGroup
    | ShareGroupDescribeResponseGroup
    | StreamsGroupDescribeResponseGroup
)

_OF_ANOTHER_TYPE = (ErrorCode.group_id_not_found, ErrorCode.unsupported_version)
"""Kafka advertises such an API even if that type of group is turned off."""


async def describe_group(cluster: Cluster, group: str, kind: str = "") -> GroupInfo:
    """Return a group's state and members. `kind` is the group type, if known."""

    async def find() -> GroupInfo:
        coordinator = await cluster.coordinator(group)
        for described_type, module in DESCRIBED_BY.items():
            # Only a classic group can have an empty id, and the other APIs refuse it.
            if group and kind in ("", described_type) and coordinator.serves(module):
                (description,) = (await coordinator.ask(module, group_ids=[group])).groups
                if ErrorCode(description.error_code) not in _OF_ANOTHER_TYPE:
                    check(f"group {group}", description.error_code)
                    return _group_info(group, description, described_type)
        (classic,) = (await coordinator.ask("describe_groups", groups=[group])).groups
        if classic.error_code == ErrorCode.group_id_not_found:
            return GroupInfo(group, "Dead", [], CLASSIC)
        check(f"group {group}", classic.error_code)
        return _group_info(group, classic, CLASSIC)

    return await with_retries(find, _RETRIABLE)


async def existing_group(cluster: Cluster, group: str) -> GroupInfo:
    """Like `describe_group`, but raise BrokerRefused if the group does not exist."""
    info = await describe_group(cluster, group)
    if info.is_missing:
        raise BrokerRefused(f"group {group}", ErrorCode.group_id_not_found)
    return info


def _group_info(group: str, description: GroupDescription, kind: str) -> GroupInfo:
    members = [
        f"{member.client_id}@{member.client_host.removeprefix('/')}"
        for member in description.members
    ]
    return GroupInfo(group, description.group_state, sorted(members), kind)


async def committed(
    cluster: Cluster, group: str, topics: Mapping[str, Sequence[int]] | None = None
) -> dict[tuple[str, int], int]:
    """Return a group's committed offsets by topic and partition, optionally only for `topics`."""
    return {
        topic_partition: offset
        for topic_partition, (offset, _) in (await commits(cluster, group, topics)).items()
    }


async def commits(
    cluster: Cluster, group: str, topics: Mapping[str, Sequence[int]] | None = None
) -> dict[tuple[str, int], tuple[int, str]]:
    """Like `committed`, but also return the metadata of each offset."""

    async def find() -> dict[tuple[str, int], tuple[int, str]]:
        (result,) = await commits_at(await cluster.coordinator(group), [group], topics)
        check(f"group {group}", result.error_code)
        return result.offsets

    return await with_retries(find, _RETRIABLE)


class GroupCommits(NamedTuple):
    """A coordinator's response for one group."""

    group: str
    error_code: ErrorCode
    """The error of the group, or else the first error of a partition."""
    offsets: dict[tuple[str, int], tuple[int, str]]
    pending: list[tuple[str, int]]
    """The partitions that have an offset in an open transaction. They are not in `offsets`."""


async def commits_at(
    coordinator: Coordinator,
    groups: Sequence[str],
    topics: Mapping[str, Sequence[int]] | None = None,
    *,
    reports_pending: bool = False,
) -> list[GroupCommits]:
    """Like `commits`, but with one request to a known coordinator.

    Several `groups` require version `BATCHED_OFFSET_FETCH` of the API.
    """
    requested: list[OffsetFetchRequestTopic] | None = (
        None
        if topics is None
        else [
            {"name": name, "partition_indexes": list(numbers)} for name, numbers in topics.items()
        ]
    )
    response = await coordinator.ask(
        "offset_fetch",
        group_id=groups[0],
        topics=requested,
        groups=[{"group_id": group, "topics": requested} for group in groups],
        require_stable=reports_pending,
    )
    if (batched := getattr(response, "groups", None)) is None:
        (group,) = groups
        return [_group_commits(group, response)]
    results = {result.group_id: result for result in batched}
    if results.keys() != set(groups):
        raise Unavailable("the coordinator did not return the offsets of the requested groups")
    return [_group_commits(group, results[group]) for group in groups]


def _group_commits(
    group: str, result: OffsetFetchResponse | OffsetFetchResponseGroup
) -> GroupCommits:
    error_code = getattr(result, "error_code", ErrorCode.none)
    by_partition, pending = {}, []
    for topic in getattr(result, "topics", ()):
        for partition in topic.partitions:
            name = topic.name, partition.partition_index
            if partition.error_code == ErrorCode.unstable_offset_commit:
                pending.append(name)
            elif partition.error_code:
                error_code = error_code or partition.error_code
            elif partition.committed_offset >= 0:
                by_partition[name] = partition.committed_offset, partition.metadata or ""
    return GroupCommits(group, ErrorCode(error_code), dict(sorted(by_partition.items())), pending)


async def commit(cluster: Cluster, group: str, topic: str, offsets: Mapping[int, int]) -> None:
    """Commit offsets for a group without joining it.

    Raises:
        BrokerRefused: The group has members.
    """
    partitions: list[OffsetCommitRequestPartition] = [
        {"partition_index": number, "committed_offset": offset, "committed_metadata": ""}
        for number, offset in offsets.items()
    ]

    async def tell() -> None:
        coordinator = await cluster.coordinator(group)
        response = await coordinator.ask(
            "offset_commit",
            group_id=group,
            generation_id_or_member_epoch=-1,
            member_id="",
            topics=[{"name": topic, "partitions": partitions}],
        )
        for partition in response.topics[0].partitions:
            check(f"group {group}", partition.error_code)

    await with_retries(tell, _RETRIABLE)


async def delete_group(cluster: Cluster, group: str) -> None:
    """Delete a group and its committed offsets.

    Raises:
        BrokerRefused: There is no such group, or it has members.
    """

    async def tell() -> None:
        coordinator = await cluster.coordinator(group)
        (result,) = (await coordinator.ask("delete_groups", groups_names=[group])).results
        check(f"group {group}", result.error_code, explain_refused_deletion(result.error_code))

    await with_retries(tell, _RETRIABLE)
