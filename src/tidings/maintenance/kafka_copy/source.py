"""Reads a Kafka cluster as an ordinary client. No request here changes anything.

Only optional reads are retried here. After a leader or a coordinator has moved, the copier
reconnects and takes a new snapshot.
"""

import asyncio
import fnmatch
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from itertools import batched
from typing import TYPE_CHECKING, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client.acls import acls
from tidings.client.admin import EARLIEST, LATEST
from tidings.client.cluster import RETRY_PAUSE_S, Cluster
from tidings.client.configs import ConfigResourceType, describe_all_configs, describe_configs
from tidings.client.consumer import ConsumedRecord, Fetched, fetch_partitions, records_of
from tidings.client.errors import BrokerRefused, check
from tidings.client.quotas import quotas
from tidings.client.topics import TopicSummary, offsets_of, summary_of
from tidings.errors import InvalidRequest, Unavailable
from tidings.inputs.deleting_configs import KEEPING_ALL, most_retaining
from tidings.kafka.security import quota_limits
from tidings.maintenance.kafka_copy.configs import (
    TopicConfigs,
    has_cleaner,
    topic_configs,
    without_compaction,
)
from tidings.maintenance.kafka_copy.groups import SourceGroups
from tidings.maintenance.kafka_copy.snapshot import (
    Selection,
    Snapshot,
    SourcePartition,
    SourceTopic,
    describe,
)
from tidings.protocol.batches.fetched import batches_of, end_of
from tidings.protocol.security.acls import AclFilter, document
from tidings.topics.names import INTERNAL_TOPICS, OFFSETS_TOPIC
from tidings.types import Offset, TopicPartition

if TYPE_CHECKING:
    from tidings.client.messages import MetadataResponseTopic

FETCH_BYTES_MAX = 4 * 1024 * 1024
"""The size limit of a Fetch response. Its first batch may exceed it."""

FETCHED_PARTITIONS_MAX = 200
"""The number of partitions in one Fetch request."""

DESCRIBED_TOPICS_MAX = 500
"""The number of topics whose configs are requested at once."""

OPTIONAL_ATTEMPTS_MAX = 5
"""How often an optional read is tried while its error may be temporary."""

ACLS, QUOTAS, BROKER_CONFIGS = "ACLs", "quotas", "the default retention"
"""Subjects of optional reads."""


class Fetches(NamedTuple):
    """The result of a Fetch request, which has at least one partition."""

    records: dict[TopicPartition, Fetched]
    """The partitions that got a complete batch."""
    starts: dict[TopicPartition, Offset]
    """The start offset of each partition in which the requested offset has been deleted."""


class Refusal(NamedTuple):
    """Why an optional read has no result."""

    code: ErrorCode
    reason: str


class KafkaSource:
    """The cluster that is copied. Its methods raise `BrokerRefused` and `Unavailable`."""

    def __init__(self, cluster: Cluster, place: str, selection: Selection) -> None:
        """`place` is the cluster's URL."""
        self.cluster = cluster
        self.place = place
        self.selection = selection
        self.groups = SourceGroups(cluster)
        self.refusals: dict[str, Refusal] = {}
        """The optional reads that have failed, by subject.

        They are not tried in each round, because Kafka logs every refusal as an error.
        """
        self._answered: set[str] = set()
        self._has_cleaner = True

    async def identify(self) -> str:
        """Return the cluster id. Raises `InvalidRequest` if a selected topic is missing."""
        metadata = await self.cluster.metadata(None)
        names = [topic.name for topic in metadata.topics if topic.name and not _is_internal(topic)]
        for pattern in self.selection.included:
            if not any(fnmatch.fnmatchcase(name, pattern) for name in names):
                raise InvalidRequest(
                    f"{self.place} has no topic {pattern} to copy, or ACLs hide it from this user."
                )
        return getattr(metadata, "cluster_id", None) or self.place

    async def snapshot(self) -> Snapshot:
        """Read the current state."""
        snapshot = Snapshot({}, {}, {}, {}, {}, {}, [], [], [], [], [])
        summaries = await self._summaries(snapshot)
        await self._add_topics(snapshot, summaries)
        await self._add_documents(snapshot)
        await self.groups.add_to(
            snapshot, lambda: offsets_of(self.cluster, summaries, is_complete=True)
        )
        # The stable offset is read LAST. So it is below the end only if a transaction is open.
        starts, ends, stables = [
            await offsets_of(self.cluster, summaries, time, committed=is_stable, is_complete=True)
            for time, is_stable in ((EARLIEST, False), (LATEST, False), (LATEST, True))
        ]
        for topic in summaries:
            for number, leader in sorted(topic.leaders.items()):
                name = TopicPartition(topic.name, number)
                offsets = starts[name], stables[name], max(stables[name], ends[name])
                snapshot.partitions[name] = SourcePartition(leader, *map(Offset, offsets))
        return snapshot

    async def broker_configs(self) -> dict[str, str]:
        """Return the configs of one broker, or nothing if they are hidden. Snapshots use them."""

        async def read() -> dict[str, str]:
            node_id = min(broker.node_id for broker in (await self.cluster.metadata([])).brokers)
            connection = await self.cluster.broker(node_id)
            configs = await describe_configs(
                self.cluster, ConfigResourceType.BROKER, str(node_id), at=connection
            )
            return {config.name: config.value for config in configs if config.value is not None}

        values = await self.optional("describe_configs", BROKER_CONFIGS, read) or {}
        self._has_cleaner = has_cleaner(values)
        return values

    async def offsets(
        self, leaders: Mapping[TopicPartition, int], time: int
    ) -> dict[TopicPartition, Offset]:
        """Return the current start (`EARLIEST`) or stable (`LATEST`) offsets of partitions."""
        topics: dict[str, TopicSummary] = {}
        for (topic, number), leader in leaders.items():
            empty = TopicSummary(topic, {}, {}, is_internal=False)
            topics.setdefault(topic, empty).leaders[number] = leader
        offsets = await offsets_of(
            self.cluster, topics.values(), time, committed=True, is_complete=True
        )
        return {name: Offset(offsets[name]) for name in leaders}

    async def fetch(
        self,
        leader: int,
        requests: Mapping[TopicPartition, tuple[int, int]],
        *,
        committed: bool = True,
    ) -> Fetches:
        """Fetch partitions, each with a size limit and an offset below its stable offset or end."""
        records, out_of_range = await fetch_partitions(
            self.cluster, leader, requests, FETCH_BYTES_MAX, committed=committed
        )
        starts = await self.offsets(dict.fromkeys(out_of_range, leader), EARLIEST)
        for name, start in starts.items():
            if start <= requests[name][0]:
                # The next snapshot shows whether the partition was truncated.
                raise Unavailable(f"offset {requests[name][0]} of {describe(name)} is out of range")
        return Fetches(records, starts)

    async def records(
        self, name: TopicPartition, leader: int, position: int, end: int
    ) -> AsyncIterator[ConsumedRecord]:
        """Yield the committed records between two offsets, except those that cannot be decoded."""
        while position < end:
            fetches = await self.fetch(leader, {name: (position, FETCH_BYTES_MAX)})
            if fetches.starts:
                position = fetches.starts[name]
                continue
            number, data, aborted = fetches.records[name]
            for _, batch in batches_of(data):
                with suppress(InvalidRequest):
                    for record in records_of(number, batch, aborted):
                        if position <= record.offset < end:
                            yield record
            position = end_of(data)

    async def optional[T](
        self, api: str, subject: str, read: Callable[[], Awaitable[T]]
    ) -> T | None:
        """Return the result of a read, or None after adding its failure to `refusals`.

        No other request may be in progress. A read that has succeeded before is no longer optional,
        so that a passing fault cannot empty its part of the copy.
        """
        if subject in self._answered:
            return await read()
        if subject in self.refusals:
            return None
        refusal = Refusal(ErrorCode.unsupported_version, "the source does not support the request")
        for _ in range(OPTIONAL_ATTEMPTS_MAX if self.cluster.first.serves(api) else 0):
            try:
                result = await read()
            except BrokerRefused as refused:
                refusal = Refusal(refused.code, str(refused))
                if not refused.code.retriable:
                    break
            except Unavailable as error:
                # Some services close the connection instead. If the source is down, this raises.
                await self.cluster.reconnect()
                refusal = Refusal(ErrorCode.network_exception, str(error))
            else:
                self._answered.add(subject)
                return result
            await asyncio.sleep(RETRY_PAUSE_S)
        self.refusals[subject] = refusal
        return None

    async def _summaries(self, snapshot: Snapshot) -> list[TopicSummary]:
        selected = []
        for topic in (await self.cluster.metadata(None)).topics:
            name = topic.name or ""
            is_selected = self.selection.selects(name) and not _is_internal(topic)
            # No broker lists the groups of a partition without a leader.
            if is_selected or topic.name == OFFSETS_TOPIC:
                check(f"topic {topic.name}", topic.error_code)
                if any(partition.leader_id < 0 for partition in topic.partitions):
                    raise Unavailable(f"a partition of {topic.name} has no leader")
            if is_selected:
                selected.append(summary_of(topic))
            elif not _is_internal(topic):
                snapshot.excluded_topics.append(name)
        return sorted(selected)

    async def _add_topics(self, snapshot: Snapshot, summaries: Sequence[TopicSummary]) -> None:
        """Describe topics at their leaders, which may have been started with different defaults."""
        led: dict[int, list[str]] = {}
        for topic in summaries:
            for leader in dict.fromkeys(topic.leaders.values()):
                led.setdefault(leader, []).append(topic.name)
        configs: dict[str, TopicConfigs] = {}
        for leader, names in sorted(led.items()):
            known = [name for name in names if name in configs]
            new = [name for name in names if name not in configs]
            configs |= await self._configs(leader, new, None)
            for name, other in (await self._configs(leader, known, [*KEEPING_ALL])).items():
                configs[name] = _most_retaining(configs[name], other)
        for topic in summaries:
            stored, unknown, _ = configs[topic.name]
            stored = stored if self._has_cleaner else without_compaction(stored)
            topic_id = topic.topic_id.bytes if topic.topic_id else b""
            snapshot.topics[topic.name] = SourceTopic(topic_id, len(topic.leaders), stored, unknown)
        snapshot.notes.extend(dict.fromkeys(note for t in configs.values() for note in t.notes))

    async def _configs(
        self, node_id: int, topics: Sequence[str], keys: Sequence[str] | None
    ) -> dict[str, TopicConfigs]:
        connection = await self.cluster.broker(node_id)
        configs = dict.fromkeys(topics, topic_configs(()))
        if not connection.serves("describe_configs"):
            return configs
        for names in batched(topics, DESCRIBED_TOPICS_MAX, strict=False):
            results = await describe_all_configs(connection, ConfigResourceType.TOPIC, names, keys)
            for name, result in results.items():
                if not isinstance(result, BrokerRefused):
                    configs[name] = topic_configs(tuple(result))
                elif result.code.retriable or result.code is ErrorCode.topic_authorization_failed:
                    raise result
        return configs

    async def _add_documents(self, snapshot: Snapshot) -> None:
        cluster = self.cluster
        entries = await self.optional("describe_acls", ACLS, lambda: acls(cluster, AclFilter()))
        snapshot.documents.update(map(document, entries or ()))
        listed = await self.optional("describe_client_quotas", QUOTAS, lambda: quotas(cluster))
        for quota in listed or ():
            try:
                entity = quota_limits.entity_of(quota.clients.items())
                limits = {
                    quota_limits.limit_of(entity, name, value): value
                    for name, value in sorted(quota.limits.items())
                }
            except InvalidRequest as error:
                snapshot.notes.append(f"Not copied: the quotas of {quota.clients}: {error}.")
                continue
            if content := quota_limits.document_content(entity, limits):
                snapshot.documents[quota_limits.document_name(entity)] = content


def _most_retaining(configs: TopicConfigs, other: TopicConfigs) -> TopicConfigs:
    merged = {
        name: most_retaining(name, [configs.stored.get(name, value), value])
        for name, value in other.stored.items()
        if name in KEEPING_ALL
    }
    unknown = tuple(dict.fromkeys(configs.unknown + other.unknown))
    return TopicConfigs(configs.stored | merged, unknown, configs.notes)


def _is_internal(topic: MetadataResponseTopic) -> bool:
    return topic.is_internal or topic.name in INTERNAL_TOPICS
