"""Reads a Kafka cluster as an ordinary client. No request here changes anything.

Nothing is retried here either. After a leader or a coordinator has moved, the copier reconnects and
takes a new snapshot.
"""

import fnmatch
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import TypeVar

from kio.schema.errors import ErrorCode

from tidings.client.acls import acls
from tidings.client.admin import EARLIEST, LATEST, SHARE, commits_at
from tidings.client.cluster import Cluster
from tidings.client.configs import ConfigResourceType, describe_all_configs, describe_configs
from tidings.client.connection import Connection
from tidings.client.consumer import Fetched, fetch_committed
from tidings.client.errors import BrokerRefused, check
from tidings.client.quotas import quotas
from tidings.client.share_offsets import start_offsets
from tidings.client.topics import TopicSummary, offsets_of, summary_of
from tidings.deployment.stored_retention import TOPIC_RETENTION, most_retaining
from tidings.errors import InvalidRequest, Unavailable
from tidings.kafka.security import quota_limits
from tidings.maintenance.copy.stores import for_each
from tidings.maintenance.kafka_copy.configs import topic_configs
from tidings.maintenance.kafka_copy.snapshot import (
    Commits,
    Selection,
    Snapshot,
    SourcePartition,
    SourceTopic,
)
from tidings.protocol.security.acls import AclFilter, document
from tidings.protocol.wire.schema import Entity
from tidings.topics.names import INTERNAL_TOPICS, OFFSETS_TOPIC
from tidings.types import Offset, TopicPartition

T = TypeVar("T")

FETCH_BYTES_MAX = 4 * 1024 * 1024
"""The size limit of a Fetch response. Its first batch may exceed it."""

DESCRIBED_TOPICS_MAX = 500
"""The number of topics whose configs are requested at once."""


class KafkaSource:
    """The cluster that is copied. Its methods raise `BrokerRefused` and `Unavailable`."""

    def __init__(
        self, cluster: Cluster, place: str, selection: Selection, report: Callable[[str], None]
    ) -> None:
        """`place` names the cluster in the messages that `report` receives."""
        self.cluster = cluster
        self.place = place
        self.selection = selection
        self._report = report
        self._warnings: set[str] = set()
        # These APIs are not tried in each round, because Kafka logs every refusal as an error.
        self._refused: set[str] = set()

    def warn(self, text: str) -> None:
        """Tell the user, unless an earlier round has."""
        if text not in self._warnings:
            self._warnings.add(text)
            self._report(text)

    async def identify(self) -> str:
        """Return the cluster id. Raises `InvalidRequest` if a selected topic is missing."""
        metadata = await self.cluster.metadata(None)
        names = [topic.name for topic in metadata.topics if not _is_internal(topic)]
        for pattern in self.selection.included:
            if not any(fnmatch.fnmatchcase(name, pattern) for name in names):
                raise InvalidRequest(
                    f"{self.place} has no topic {pattern} to copy, or ACLs hide it from this user."
                )
        return getattr(metadata, "cluster_id", None) or self.place

    async def snapshot(self) -> Snapshot:
        """Read the current state."""
        summaries = await self._summaries()
        snapshot = Snapshot(
            await self._topics(summaries), {}, {}, {}, await self._documents(), [], []
        )
        await self._add_groups(snapshot)
        columns = [
            await offsets_of(self.cluster, summaries, time, committed=is_stable, is_complete=True)
            for time, is_stable in ((EARLIEST, False), (LATEST, True), (LATEST, False))
        ]
        for topic in summaries:
            for number, leader in sorted(topic.leaders.items()):
                name = TopicPartition(topic.name, number)
                offsets = (Offset(column[name]) for column in columns)
                snapshot.partitions[name] = SourcePartition(leader, *offsets)
        return snapshot

    async def broker_configs(self) -> dict[str, str]:
        """Return the configs of one broker, or nothing if they are hidden."""
        node_id = min(broker.node_id for broker in (await self.cluster.metadata([])).brokers)
        connection = await self.cluster.broker(node_id)
        describe = partial(
            describe_configs, self.cluster, ConfigResourceType.BROKER, str(node_id), at=connection
        )
        configs = await self.optional("describe_configs", "the default retention", describe)
        return {config.name: config.value for config in configs or () if config.value is not None}

    async def fetch(
        self, leader: int, requests: Mapping[TopicPartition, tuple[int, int]]
    ) -> dict[TopicPartition, Fetched]:
        """Fetch partitions, each with an offset below its stable offset and a size limit.

        The result has those that got a complete batch, which at least one does.
        """
        return await fetch_committed(self.cluster, leader, requests, FETCH_BYTES_MAX)

    async def optional(self, api: str, subject: str, read: Callable[[], Awaitable[T]]) -> T | None:
        """Return None if the source lacks a feature, or hides it from this user with a warning."""
        if api in self._refused:
            return None
        try:
            if self.cluster.first.serves(api):
                return await read()
            self.warn(f"Not copied: {subject}, which this version of Kafka cannot list.")
        except BrokerRefused as refused:
            if refused.code is ErrorCode.cluster_authorization_failed:
                self.warn(
                    f"Not copied: {subject}, which this user may not see. Allow it Describe and "
                    "DescribeConfigs on the cluster, and restart the copy."
                )
            elif refused.code is not ErrorCode.security_disabled:
                raise
            self._refused.add(api)
        return None

    async def _summaries(self) -> list[TopicSummary]:
        selected = []
        for topic in (await self.cluster.metadata(None)).topics:
            is_selected = self.selection.selects(topic.name) and not _is_internal(topic)
            # No broker lists the groups of a partition without a leader.
            if is_selected or topic.name == OFFSETS_TOPIC:
                check(f"topic {topic.name}", topic.error_code)
                if any(partition.leader_id < 0 for partition in topic.partitions):
                    raise Unavailable(f"a partition of {topic.name} has no leader")
            if is_selected:
                selected.append(summary_of(topic))
        return sorted(selected)

    async def _topics(self, summaries: Sequence[TopicSummary]) -> dict[str, SourceTopic]:
        """Describe topics at their leaders, which may have been started with different defaults."""
        led: dict[int, list[str]] = {}
        for topic in summaries:
            for leader in dict.fromkeys(topic.leaders.values()):
                led.setdefault(leader, []).append(topic.name)
        configs: dict[str, dict[str, str]] = {}
        for leader, names in sorted(led.items()):
            known = [name for name in names if name in configs]
            new = [name for name in names if name not in configs]
            configs |= await self._configs(leader, new, None)
            for name, others in (await self._configs(leader, known, TOPIC_RETENTION)).items():
                for key, value in others.items():
                    configs[name][key] = most_retaining(key, [configs[name][key], value])
        return {
            topic.name: SourceTopic(
                topic.topic_id.bytes if topic.topic_id else b"",
                len(topic.leaders),
                configs[topic.name],
            )
            for topic in summaries
        }

    async def _configs(
        self, node_id: int, topics: Sequence[str], keys: Sequence[str] | None
    ) -> dict[str, dict[str, str]]:
        connection = await self.cluster.broker(node_id)
        configs: dict[str, dict[str, str]] = {}
        for start in range(0, len(topics), DESCRIBED_TOPICS_MAX):
            names = topics[start : start + DESCRIBED_TOPICS_MAX]
            described = await describe_all_configs(
                connection, ConfigResourceType.TOPIC, names, keys
            )
            configs |= {name: topic_configs(described[name], self.warn) for name in names}
        return configs

    async def _documents(self) -> dict[str, bytes]:
        cluster = self.cluster
        entries = await self.optional("describe_acls", "ACLs", lambda: acls(cluster, AclFilter()))
        documents = dict(map(document, entries or ()))
        listed = await self.optional("describe_client_quotas", "quotas", lambda: quotas(cluster))
        for quota in listed or ():
            try:
                entity = quota_limits.entity_of(quota.clients.items())
                limits = {
                    quota_limits.limit_of(entity, name, value): value
                    for name, value in sorted(quota.limits.items())
                }
            except InvalidRequest as error:
                self.warn(f"Not copied: the quotas of {quota.clients}: {error}.")
                continue
            if content := quota_limits.document_content(entity, limits):
                documents[quota_limits.document_name(entity)] = content
        return documents

    async def _add_groups(self, snapshot: Snapshot) -> None:
        brokers, seen = await self.cluster.brokers(), set()

        async def add_groups_of(coordinator: Connection) -> None:
            listing = await coordinator.ask("list_groups", states_filter=[], types_filter=[])
            check("groups", listing.error_code)
            for group in listing.groups:
                if group.group_id not in seen:
                    seen.add(group.group_id)
                    await self._add_group(snapshot, coordinator, group)

        # Twice, because a group that moves between two brokers may be listed by neither.
        for _ in range(2):
            await for_each(brokers, add_groups_of)

    async def _add_group(self, snapshot: Snapshot, coordinator: Connection, listed: Entity) -> None:
        group = listed.group_id
        is_share = getattr(listed, "group_type", "").lower() == SHARE
        try:
            if is_share:
                starts = await start_offsets(coordinator, group)
                offsets = {name: (offset, "") for name, offset in starts.items()}
            else:
                offsets, pending = await commits_at(coordinator, group, reports_pending=True)
                if any(topic in snapshot.topics for topic, _ in pending):
                    snapshot.pending_groups.append(group)
                    offsets, _ = await commits_at(coordinator, group)
        except BrokerRefused as refused:
            if refused.code is ErrorCode.group_authorization_failed:
                self.warn(f"Not copied: group {group}. Allow this user Describe on it.")
            elif refused.code is not ErrorCode.group_id_not_found:
                raise
            return
        commits: Commits = {
            TopicPartition(topic, number): (Offset(offset), metadata)
            for (topic, number), (offset, metadata) in offsets.items()
            if topic in snapshot.topics and number < snapshot.topics[topic].partition_count
        }
        if commits:
            (snapshot.share_groups if is_share else snapshot.groups)[group] = commits
            if getattr(listed, "group_state", "Empty") not in ("Empty", "Dead"):
                snapshot.active_groups.append(group)


def _is_internal(topic: Entity) -> bool:
    return bool(topic.is_internal) or topic.name in INTERNAL_TOPICS
