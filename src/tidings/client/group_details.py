"""Describes groups with their assignments, and changes their offsets."""

import struct
from collections.abc import Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Literal, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client import admin
from tidings.client.cluster import Cluster, with_retries
from tidings.client.errors import BrokerRefused, check, explain_refused_deletion
from tidings.client.share_offsets import SharePosition, move_share_group, share_positions
from tidings.client.topics import PartitionKey, offsets_of, summaries
from tidings.errors import InvalidRequest
from tidings.protocol.wire.decoding import Cursor

if TYPE_CHECKING:
    from tidings.client.messages import (
        ConsumerGroupDescribeResponseGroup,
        ConsumerGroupDescribeResponseMember,
        DescribeGroupsResponseGroup,
        DescribeGroupsResponseMember,
        OffsetDeleteRequestPartition,
        ShareGroupDescribeResponseMember,
        StreamsGroupDescribeResponseMember,
    )

_RETRIABLE = (
    ErrorCode.coordinator_load_in_progress,
    ErrorCode.coordinator_not_available,
    ErrorCode.not_coordinator,
)
"""Retriable errors from a coordinator that is still starting."""

_COUNT = struct.Struct(">i")
_LENGTH = struct.Struct(">h")

type ConsumerGroup = DescribeGroupsResponseGroup | ConsumerGroupDescribeResponseGroup
type GroupMember = (
    DescribeGroupsResponseMember
    | ConsumerGroupDescribeResponseMember
    | ShareGroupDescribeResponseMember
    | StreamsGroupDescribeResponseMember
)


class ListedGroup(NamedTuple):
    """A group as returned by ListGroups."""

    group: str
    state: str
    type: str
    """`classic`, `consumer` and so on; empty if the broker does not send it."""


class MemberDetails(NamedTuple):
    """A member of a group."""

    member_id: str
    client_id: str
    host: str
    instance_id: str | None
    partitions: list[PartitionKey]


class GroupDetails(NamedTuple):
    """A group and its members."""

    group: str
    state: str
    members: list[MemberDetails]
    is_share: bool


class GroupOffset(NamedTuple):
    """A group's committed offset in a partition, and the partition's start and end offsets."""

    topic: str
    partition: int
    committed: int | None
    """None if there is no committed offset yet. For a share group, its start offset."""
    start: int
    end: int
    unfinished: int | None = None
    """The lag of a share group, which may have finished records after its start offset."""

    @property
    def key(self) -> PartitionKey:
        """The topic and the partition."""
        return self.topic, self.partition

    @property
    def lag(self) -> int:
        """The number of available records not yet read; 0 if there is no committed offset."""
        if self.unfinished is not None:
            return self.unfinished
        begin = self.end if self.committed is None else max(self.committed, self.start)
        return max(self.end - begin, 0)

    @property
    def finished(self) -> int:
        """The number of offsets that are behind the group, wherever they are in the partition."""
        return (self.committed or 0) if self.unfinished is None else self.end - self.unfinished

    @property
    def uncommitted(self) -> int:
        """The number of records in a partition without a committed offset; otherwise 0."""
        return self.end - self.start if self.committed is None else 0

    @property
    def beyond_end(self) -> int:
        """How far the committed offset is past the end offset.

        This is usually 0, but can be positive after a restore.
        """
        return 0 if self.committed is None else max(self.committed - self.end, 0)


async def listed_groups(cluster: Cluster, *, only_consumers: bool = False) -> list[ListedGroup]:
    """Return the groups of all brokers, sorted by name.

    `only_consumers` omits share groups, Streams groups, and groups such as Connect's workers.

    Raises:
        Unavailable: A broker did not respond.
    """

    async def find() -> list[ListedGroup]:
        by_name: dict[str, ListedGroup] = {}
        for connection in await cluster.brokers():
            response = await connection.ask("list_groups", states_filter=[], types_filter=[])
            check("groups", response.error_code)
            for group in response.groups:
                if only_consumers and group.protocol_type not in ("", "consumer"):
                    continue
                state = getattr(group, "group_state", "")
                kind = getattr(group, "group_type", "").lower()
                by_name[group.group_id] = ListedGroup(group.group_id, state, kind)
        return sorted(by_name.values())

    return await with_retries(find, _RETRIABLE)


async def group_details(cluster: Cluster, group: str) -> GroupDetails:
    """Return a group and its members, for any group protocol.

    Raises:
        BrokerRefused: There is no such group.
    """
    description: admin.GroupDescription
    try:
        description = await group_description(cluster, group)
        # Only Tidings describes a share group in this way too.
        is_share = getattr(description, "protocol_type", "") == admin.SHARE
    except BrokerRefused as refused:
        if refused.code != ErrorCode.group_id_not_found:
            raise
        description, kind = await _share_or_streams_description(cluster, group)
        is_share = kind == admin.SHARE
    members = [
        MemberDetails(
            member.member_id,
            member.client_id,
            member.client_host.removeprefix("/"),
            instance_id_of(member),
            _partitions_read(description, member),
        )
        for member in description.members
    ]
    return GroupDetails(group, description.group_state, members, is_share)


async def _share_or_streams_description(
    cluster: Cluster, group: str
) -> tuple[admin.GroupDescription, str]:
    """Return a group that `group_description` does not find, and its type."""
    kind = (await admin.describe_group(cluster, group)).type
    if kind not in (admin.SHARE, admin.STREAMS):
        raise _missing(group)
    coordinator = await cluster.coordinator(group)
    (description,) = (await coordinator.ask(admin.DESCRIBED_BY[kind], group_ids=[group])).groups
    check(f"group {group}", description.error_code, description.error_message)
    return description, kind


def _partitions_read(
    description: admin.GroupDescription, member: GroupMember
) -> list[PartitionKey]:
    """Return a member's partitions. In a streams group, they follow from its active tasks."""
    active_tasks = getattr(getattr(member, "assignment", None), "active_tasks", None)
    if active_tasks is None:
        return partitions_of(member)
    topology = getattr(description, "topology", None)
    subtopologies = None if topology is None else topology.subtopologies
    sources = {
        each.subtopology_id: [
            *each.source_topics,
            *(topic.name for topic in each.repartition_source_topics),
        ]
        for each in subtopologies or ()
    }
    return [
        (topic, number)
        for tasks in active_tasks
        for topic in sources.get(tasks.subtopology_id, ())
        for number in tasks.partitions
    ]


async def group_description(cluster: Cluster, group: str) -> ConsumerGroup:
    """Return a group as DescribeGroups or, for the new protocol, ConsumerGroupDescribe has it.

    Raises:
        BrokerRefused: There is no such group.
    """

    async def find() -> ConsumerGroup:
        description: ConsumerGroup
        coordinator = await cluster.coordinator(group)
        (description,) = (await coordinator.ask("describe_groups", groups=[group])).groups
        if (
            description.error_code == ErrorCode.group_id_not_found
            or description.group_state == "Dead"
        ):
            if not coordinator.serves("consumer_group_describe"):
                raise _missing(group)
            response = await coordinator.ask("consumer_group_describe", group_ids=[group])
            (description,) = response.groups
            if description.error_code == ErrorCode.group_id_not_found:
                raise _missing(group)
        check(f"group {group}", description.error_code, getattr(description, "error_message", None))
        return description

    return await with_retries(find, _RETRIABLE)


def instance_id_of(member: GroupMember) -> str | None:
    """Return the static id of a member in a `group_description`."""
    return getattr(member, "instance_id", None) or getattr(member, "group_instance_id", None)


def partitions_of(
    member: GroupMember, field: Literal["assignment", "target_assignment"] = "assignment"
) -> list[PartitionKey]:
    """Return the `assignment` or `target_assignment` of a member in a `group_description`."""
    if hasattr(member, "member_assignment"):
        return assigned(member.member_assignment) if field == "assignment" else []
    topics = getattr(getattr(member, field, None), "topic_partitions", ())
    return [(topic.topic_name, number) for topic in topics for number in topic.partitions]


def _missing(group: str) -> BrokerRefused:
    return BrokerRefused(f"group {group}", ErrorCode.group_id_not_found, "the group does not exist")


def assigned(data: bytes) -> list[PartitionKey]:
    """Return the partitions in a member's assignment; empty if the member is not a consumer."""
    cursor = Cursor(data)
    partitions: list[PartitionKey] = []
    try:
        cursor.take(_LENGTH.size)
        (topics,) = _COUNT.unpack(cursor.take(_COUNT.size))
        for _ in range(topics):
            (length,) = _LENGTH.unpack(cursor.take(_LENGTH.size))
            topic = bytes(cursor.take(length)).decode()
            (count,) = _COUNT.unpack(cursor.take(_COUNT.size))
            numbers = struct.unpack(f">{count}i", cursor.take(4 * count))
            partitions += [(topic, number) for number in numbers]
    except InvalidRequest, struct.error, UnicodeDecodeError:
        return []
    return partitions


async def group_offsets(
    cluster: Cluster,
    group: str,
    also: Iterable[PartitionKey] = (),
    *,
    only: str | None = None,
    whole_topics: bool = False,
    is_share: bool = False,
) -> list[GroupOffset]:
    """Return a group's offsets in each partition that has a commit or is listed in `also`.

    `only` restricts the result to one topic, and `whole_topics` adds the other partitions of each
    topic. Deleted partitions are omitted. A new group has no committed offsets.

    Raises:
        BrokerRefused: The client is not authorized.
    """
    committed = await committed_positions(cluster, group, is_share=is_share)
    partitions = sorted(
        partition for partition in {*committed, *also} if only in (None, partition[0])
    )
    if not partitions:
        return []
    topics = await summaries(cluster, dict.fromkeys(topic for topic, _ in partitions))
    starts = await offsets_of(cluster, topics.values(), admin.EARLIEST)
    ends = await offsets_of(cluster, topics.values(), admin.LATEST)
    return [
        GroupOffset(
            *partition,
            committed[partition].start_offset if partition in committed else None,
            starts[partition],
            ends[partition],
            committed[partition].lag if partition in committed else None,
        )
        for partition in (sorted(ends) if whole_topics else partitions)
        if partition in starts and partition in ends
    ]


async def committed_positions(
    cluster: Cluster, group: str, *, is_share: bool
) -> dict[PartitionKey, SharePosition]:
    """Return a group's offsets, also in partitions without a leader. Only a share group has lags.

    Raises:
        BrokerRefused: The client is not authorized.
    """

    async def read_share_group() -> dict[PartitionKey, SharePosition]:
        return await share_positions(await cluster.coordinator(group), group)

    try:
        if is_share:
            return await with_retries(read_share_group, _RETRIABLE)
        offsets = await admin.committed(cluster, group)
    except BrokerRefused as refused:
        # Some brokers return an error for a group that does not exist.
        if refused.code != ErrorCode.group_id_not_found:
            raise
        return {}
    return {partition: SharePosition(offset, None) for partition, offset in offsets.items()}


async def refuse_share_group(cluster: Cluster, group: str, topic: str) -> None:
    """Raise InvalidRequest for a share group, which looks like a consumer group without offsets.

    Raises:
        BrokerRefused: The client is not authorized.
    """
    if (await admin.describe_group(cluster, group)).type != admin.SHARE:
        return
    positions = await committed_positions(cluster, group, is_share=True)
    text = (
        f"{group} is a share group, and has no offset that separates finished from waiting jobs. "
        f"`{cluster.commands.line('groups describe', name=group)}` counts the waiting ones"
    )
    for (name, number), (start, lag) in sorted(positions.items()):
        if name == topic and lag != 0:
            read = cluster.commands.line(
                "consume", "--partition", number, "--from", start, name=topic
            )
            text += f", and `{read}` prints a partition from its oldest unfinished job on"
            break
    raise InvalidRequest(f"{text}.")


async def commit_all(
    cluster: Cluster, group: str, offsets: Mapping[PartitionKey, int], *, is_share: bool = False
) -> None:
    """Set offsets of several topics for a group that has no members, and create a missing group.

    Raises:
        BrokerRefused: The group has members. Offsets of some topics may have been committed.
    """
    if is_share:
        await with_retries(partial(move_share_group, cluster, group, offsets), _RETRIABLE)
        return
    by_topic: dict[str, dict[int, int]] = {}
    for (topic, number), offset in offsets.items():
        by_topic.setdefault(topic, {})[number] = offset
    for topic, partitions in by_topic.items():
        await admin.commit(cluster, group, topic, partitions)


async def forget_topic(cluster: Cluster, group: str, topic: str, numbers: Iterable[int]) -> None:
    """Delete a group's committed offsets for a topic.

    Raises:
        BrokerRefused: The group has members that consume the topic.
    """

    async def tell() -> None:
        coordinator = await cluster.coordinator(group)
        partitions: list[OffsetDeleteRequestPartition] = [
            {"partition_index": number} for number in numbers
        ]
        response = await coordinator.ask(
            "offset_delete", group_id=group, topics=[{"name": topic, "partitions": partitions}]
        )
        check(f"group {group}", response.error_code, explain_refused_deletion(response.error_code))
        for partition in response.topics[0].partitions:
            check(f"topic {topic}", partition.error_code)

    await with_retries(tell, _RETRIABLE)
