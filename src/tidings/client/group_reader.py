"""A consumer that joins a group with the KIP-848 protocol, or reads assigned partitions.

The caller drives the consumer by calling `heartbeat` regularly, `read` for records, and `seek` to
move past the records that it has handled. Reading alone never moves a position, so an error or a
lost response cannot skip records.
"""

import asyncio
import uuid
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import ConsumedRecord, Fetched, fetch, records_of
from tidings.client.errors import BrokerRefused, check
from tidings.client.topics import PartitionKey, offsets_of, summaries
from tidings.errors import UnknownTopicOrPartition
from tidings.protocol.batches.fetched import end_of

if TYPE_CHECKING:
    from tidings.client.messages import (
        ConsumerGroupHeartbeatRequestTopicPartition,
        OffsetCommitRequestPartition,
    )

REBALANCE_TIMEOUT_MS = 300_000

POLL_RECORDS_MAX = 20_000
"""The maximum number of records in one poll, regardless of their size."""

EXPELLED = (
    ErrorCode.unknown_member_id,
    ErrorCode.fenced_member_epoch,
    ErrorCode.stale_member_epoch,
)
"""The errors that cause the member to rejoin the group."""

_JOINS = 0
_LEAVES = -1
_RECORDS_PER_TURN = 1000


class TopicRecord(NamedTuple):
    """A record and its topic."""

    topic: str
    record: ConsumedRecord


@dataclass(slots=True)
class Poll:
    """The records read by one poll, and the resulting positions."""

    records: list[TopicRecord] = field(default_factory=list)
    positions: dict[PartitionKey, int] = field(default_factory=dict)
    size: int = 0
    """The total size of all keys and values, in bytes."""
    is_full: bool = False

    async def add(self, topic: str, fetched: Fetched, start: int, bytes_max: int) -> None:
        """Add records, starting at offset `start`, until the poll is full.

        The first record of a poll is always added.
        """
        partition = topic, fetched.partition
        for record in records_of(*fetched):
            if record.offset < start:
                continue
            size = self.size + len(record.fields.key or b"") + len(record.fields.value or b"")
            if self.records and (size > bytes_max or len(self.records) == POLL_RECORDS_MAX):
                self.is_full = True
                return
            self.records.append(TopicRecord(topic, record))
            self.size, self.positions[partition] = size, record.offset + 1
            if len(self.records) % _RECORDS_PER_TURN == 0:
                await asyncio.sleep(0)
        if end_of(fetched.data) > start:
            # This includes transaction markers and aborted records.
            self.positions[partition] = end_of(fetched.data)

    def positions_after(self, count: int) -> dict[PartitionKey, int]:
        """Return the positions after the first `count` records."""
        if count == len(self.records):
            return self.positions
        return {(topic, at.partition): at.offset + 1 for topic, at in self.records[:count]}


class GroupReader:
    """A member of a group, or a consumer whose partitions are assigned manually."""

    def __init__(
        self,
        cluster: Cluster,
        group: str,
        member_id: uuid.UUID,
        *,
        starts_at_end: bool,
        only_committed: bool = True,
        ends_at_stable_offset: bool = False,
    ) -> None:
        """With `starts_at_end`, partitions without a valid committed offset start at the end.

        With `ends_at_stable_offset`, that end is before the first open transaction. If `group` is
        empty, the reader cannot subscribe or commit.
        """
        self._only_committed = only_committed
        self._ends_at_stable_offset = ends_at_stable_offset
        self._cluster = cluster
        self._group = group
        self._member_id = str(member_id)
        self._fallback = admin.LATEST if starts_at_end else admin.EARLIEST
        self._topics: list[str] = []
        self._pattern = ""
        self.positions: dict[PartitionKey, int] = {}
        """The next offset to read in each assigned partition."""
        self._epoch = _JOINS
        self._is_member = False
        # Whether the next heartbeat has all fields, and whether it lists the owned partitions.
        self._says_all = True
        self._says_owned = True

    @property
    def is_subscribed(self) -> bool:
        """Whether partitions are assigned by the group rather than manually."""
        return self._is_member

    @property
    def subscription(self) -> list[str]:
        """The subscribed topics. For a pattern, these are the topics with assigned partitions."""
        return sorted({topic for topic, _ in self.positions}) if self._pattern else self._topics

    async def subscribe(self, topics: Sequence[str], pattern: str = "") -> None:
        """Subscribe to topics or to a regular expression. If neither is given, leave the group.

        Raises:
            BrokerRefused: The client is not authorized, or the pattern is invalid.
        """
        if not topics and not pattern:
            await self.leave()
            return
        previous = self._topics, self._pattern, self._is_member
        self._topics, self._pattern = list(topics), pattern
        self._is_member = self._says_all = True
        try:
            await self.heartbeat()
        except BrokerRefused as error:
            if error.code in (ErrorCode.invalid_regular_expression, ErrorCode.invalid_request):
                self._topics, self._pattern, self._is_member = previous
            raise

    async def assign(self, places: Sequence[PartitionKey]) -> None:
        """Assign partitions manually. Partitions that are already assigned keep their positions.

        Raises:
            BrokerRefused: The client is not authorized, or a topic does not exist.
            UnknownTopicOrPartition: A partition does not exist.
        """
        assert not self._is_member, "a consumer cannot both subscribe and assign partitions"
        await self.check_exist(places)
        retained = {
            partition: self.positions[partition]
            for partition in places
            if partition in self.positions
        }
        self.positions = retained | await self._begins([p for p in places if p not in retained])

    async def check_exist(self, partitions: Iterable[PartitionKey]) -> None:
        """Check that all partitions exist, raising the same errors as `assign`."""
        for topic, numbers in _by_topic(partitions).items():
            leaders = await self._cluster.leaders(topic)
            for number in numbers:
                if number not in leaders:
                    raise UnknownTopicOrPartition(f"{topic} has no partition {number}")

    async def heartbeat(self) -> None:
        """Send a heartbeat if subscribed, and apply the assignment in its response.

        Raises:
            BrokerRefused: The client is not authorized.
            Unavailable: The cluster did not respond.
        """
        if not self._is_member:
            return
        try:
            await self._beat()
        except BrokerRefused as refused:
            if refused.code not in EXPELLED:
                raise
            self._epoch, self.positions = _JOINS, {}
            self._says_all = self._says_owned = True
            await self._beat()

    async def _beat(self) -> None:
        coordinator = await self._cluster.coordinator(self._group)
        says_owned = self._says_owned
        response = await coordinator.ask(
            "consumer_group_heartbeat",
            group_id=self._group,
            member_id=self._member_id,
            member_epoch=self._epoch,
            rebalance_timeout=REBALANCE_TIMEOUT_MS if self._says_all else -1,
            subscribed_topic_names=self._topics if self._says_all else None,
            subscribed_topic_regex=self._pattern if self._says_all else None,
            topic_partitions=await self._owned() if says_owned else None,
        )
        check(f"group {self._group}", response.error_code, response.error_message)
        self._epoch = response.member_epoch
        self._says_all = self._says_owned = False
        if response.assignment is not None:
            await self._take(
                {
                    topic.topic_id: topic.partitions
                    for topic in response.assignment.topic_partitions
                    if topic.topic_id
                }
            )

    async def _owned(self) -> list[ConsumerGroupHeartbeatRequestTopicPartition]:
        """Return the owned partitions in the heartbeat's format."""
        by_topic = _by_topic(self.positions)
        ids = await self._topic_ids() if by_topic else {}
        names = {name: topic_id for topic_id, name in ids.items()}
        return [
            {"topic_id": names[topic], "partitions": numbers}
            for topic, numbers in by_topic.items()
            if topic in names
        ]

    async def _topic_ids(self) -> dict[uuid.UUID, str]:
        response = await self._cluster.metadata(None if self._pattern else self._topics)
        return {
            topic_id: topic.name
            for topic in response.topics
            if topic.error_code == 0
            and topic.name
            and (topic_id := getattr(topic, "topic_id", None))
        }

    async def _take(self, assigned: Mapping[uuid.UUID, Sequence[int]]) -> None:
        """Apply an assignment: drop revoked partitions, and start reading new ones."""
        # Until the start positions are known, read nothing, and request the assignment again.
        self._says_all = self._says_owned = True
        names = await self._topic_ids() if assigned else {}
        partitions = [
            (names[topic_id], number)
            for topic_id, numbers in assigned.items()
            if topic_id in names
            for number in numbers
        ]
        retained = {key: self.positions[key] for key in partitions if key in self.positions}
        begins = await self._begins(
            [partition for partition in partitions if partition not in retained]
        )
        self.positions = retained | begins
        self._says_all = False

    async def _begins(self, partitions: Sequence[PartitionKey]) -> dict[PartitionKey, int]:
        """Return each partition's committed offset, or its default start offset if it has none."""
        if not partitions:
            return {}
        by_topic = _by_topic(partitions)
        begins = await admin.committed(self._cluster, self._group, by_topic) if self._group else {}
        rest = [partition for partition in partitions if partition not in begins]
        return {**begins, **await self._default_starts(rest)}

    async def _default_starts(self, partitions: Sequence[PartitionKey]) -> dict[PartitionKey, int]:
        return await self._offsets(
            partitions, self._fallback, committed=self._ends_at_stable_offset
        )

    async def _offsets(
        self, partitions: Sequence[PartitionKey], timestamp_ms: int, *, committed: bool = False
    ) -> dict[PartitionKey, int]:
        if not partitions:
            return {}
        topics = await summaries(self._cluster, dict.fromkeys(topic for topic, _ in partitions))
        offsets = await offsets_of(
            self._cluster, topics.values(), timestamp_ms, committed=committed
        )
        return {partition: offsets[partition] for partition in partitions if partition in offsets}

    async def offsets_at(self, times: Mapping[PartitionKey, int]) -> dict[PartitionKey, int]:
        """Return each partition's first offset at or after its timestamp.

        A timestamp may also be `admin.EARLIEST` or `admin.LATEST`. If there is no record at or
        after the timestamp, the result is the partition's end offset.
        """
        by_time: dict[int, list[PartitionKey]] = {}
        for partition, time_ms in times.items():
            by_time.setdefault(time_ms, []).append(partition)
        offsets = await self._offsets(list(times), admin.LATEST)
        for time_ms, partitions in by_time.items():
            matches = await self._offsets(partitions, time_ms)
            offsets |= {
                topic_partition: offset
                for topic_partition, offset in matches.items()
                if offset >= 0
            }
        for topic, number in times:
            if (topic, number) not in offsets:
                raise UnknownTopicOrPartition(f"{topic} has no partition {number}")
        return offsets

    def seek(self, offsets: Mapping[PartitionKey, int]) -> None:
        """Set the positions of assigned partitions."""
        assert offsets.keys() <= self.positions.keys(), "only assigned partitions have positions"
        # Partitions that were just read go last, so that a busy one cannot starve the others.
        rest = {
            partition: offset
            for partition, offset in self.positions.items()
            if partition not in offsets
        }
        self.positions = rest | dict(offsets)

    async def read(self, bytes_max: int, wait_ms: int) -> Poll:
        """Return records from the current positions, waiting if there are none.

        Raises:
            BrokerRefused: The client is not authorized.
            Unavailable: The cluster did not respond.
        """
        poll = Poll()
        by_topic = _by_topic(self.positions)
        for topic, numbers in by_topic.items():
            offsets = {number: self.positions[topic, number] for number in numbers}
            topic_wait_ms = 0 if poll.records else wait_ms // len(by_topic)
            for fetched in await self._fetched(topic, offsets, topic_wait_ms):
                await poll.add(topic, fetched, offsets[fetched.partition], bytes_max)
                if poll.is_full:
                    return poll
        return poll

    async def _fetched(self, topic: str, offsets: Mapping[int, int], wait_ms: int) -> list[Fetched]:
        """Fetch from a topic, or reset the positions that are out of range."""
        leaders = await self._cluster.leaders(topic)
        try:
            return await fetch(
                self._cluster,
                topic,
                leaders,
                offsets,
                committed=self._only_committed,
                max_wait_ms=wait_ms,
            )
        except* BrokerRefused as refused:
            if any(
                isinstance(error, BrokerRefused) and error.code != ErrorCode.offset_out_of_range
                for error in refused.exceptions
            ):
                raise
        partitions = [(topic, number) for number in offsets]
        starts = await self._offsets(partitions, admin.EARLIEST)
        ends = await self._offsets(partitions, admin.LATEST)
        resets = await self._default_starts(partitions)
        for partition, offset in resets.items():
            if not starts[partition] <= self.positions[partition] <= ends[partition]:
                self.positions[partition] = offset
        return []

    async def commit(
        self,
        offsets: Mapping[PartitionKey, int],
        metadata: Mapping[PartitionKey, str] | None = None,
    ) -> None:
        """Commit offsets for the group.

        Raises:
            BrokerRefused: The client is not authorized, or the group has rebalanced.
        """
        by_topic: dict[str, list[OffsetCommitRequestPartition]] = {}
        for (topic, number), offset in offsets.items():
            text = (metadata or {}).get((topic, number), "")
            by_topic.setdefault(topic, []).append(
                {"partition_index": number, "committed_offset": offset, "committed_metadata": text}
            )
        if not by_topic:
            return
        coordinator = await self._cluster.coordinator(self._group)
        response = await coordinator.ask(
            "offset_commit",
            group_id=self._group,
            generation_id_or_member_epoch=self._epoch if self._is_member else -1,
            member_id=self._member_id if self._is_member else "",
            topics=[
                {"name": name, "partitions": partitions} for name, partitions in by_topic.items()
            ],
        )
        for result in response.topics:
            for partition in result.partitions:
                check(
                    f"partition {partition.partition_index} of {result.name}", partition.error_code
                )

    async def committed(
        self, places: Iterable[PartitionKey]
    ) -> dict[PartitionKey, tuple[int, str]]:
        """Return the group's committed offsets and their metadata for the given partitions."""
        return await admin.commits(self._cluster, self._group, _by_topic(places))

    async def leave(self) -> None:
        """Leave the group, so that its partitions are reassigned immediately."""
        self._topics, self._pattern, self.positions = [], "", {}
        if not self._is_member:
            return
        self._is_member = False
        epoch, self._epoch = self._epoch, _JOINS
        self._says_all = self._says_owned = True
        if epoch == _JOINS:
            return
        coordinator = await self._cluster.coordinator(self._group)
        await coordinator.ask(
            "consumer_group_heartbeat",
            group_id=self._group,
            member_id=self._member_id,
            member_epoch=_LEAVES,
            rebalance_timeout=-1,
        )

    def close(self) -> None:
        """Close the connections."""
        self._cluster.close()


def _by_topic(partitions: Iterable[PartitionKey]) -> dict[str, list[int]]:
    by_topic: dict[str, list[int]] = {}
    for topic, number in partitions:
        by_topic.setdefault(topic, []).append(number)
    return by_topic
