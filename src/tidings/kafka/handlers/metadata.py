"""Metadata, v0 to v13: the brokers, the topics, and the leaders of their partitions.

Any broker serves any partition. Each partition's preferred broker is reported as its leader, which
spreads clients over the brokers. A client with a known zone gets leaders in that zone.

    v0   an empty list of topics means all of them; from v1 on, null does
    v4   whether missing topics may be created
    v5   offline replicas
    v7   leader epochs
    v8   the client's authorized operations on topics; up to v10, also on the cluster
    v10  topic ids in responses
    v12  topics by id in requests
"""

import asyncio
import logging
import uuid
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.core.topics import Topic
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.errors import code_of
from tidings.kafka.handlers.leader_epochs import HIDDEN_SINCE_METADATA_VERSION
from tidings.kafka.known_brokers import broker_count, partition_key, replicas
from tidings.kafka.partitions import NO_LEADER_EPOCH
from tidings.kafka.security.rights import (
    CREATE_ON_CLUSTER,
    CREATE_TOPIC,
    DESCRIBE_CLUSTER,
    DESCRIBE_TOPIC,
)
from tidings.kafka.state.assignments import DOCUMENTS
from tidings.pacing import slices
from tidings.protocol.batches.record_batch import LEADER_EPOCH
from tidings.protocol.security.acls import ResourceType
from tidings.protocol.wire.codec import encode_item_paced
from tidings.protocol.wire.paced_encoding import EncodingPace
from tidings.topics.configs import replication_factor
from tidings.topics.creation import create_topic
from tidings.topics.names import INTERNAL_TOPICS, METADATA_TOPIC, CollidingName, name_refusal

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        MetadataRequest,
        MetadataResponse,
        MetadataResponsePartition,
        MetadataResponseTopic,
    )

logger = logging.getLogger(__name__)

OPERATIONS_NOT_REQUESTED = -(2**31)
"""The sentinel value for authorized operations that the client did not request."""


type TopicRow = MetadataResponseTopic | bytes
"""A topic in the response, possibly already encoded."""


async def metadata(broker: Broker, context: Context, request: MetadataRequest) -> MetadataResponse:
    """Describe the requested topics, or all topics. Missing topics are created if allowed."""
    # A client that has lost a leader sends many Metadata requests ahead of its Produce requests,
    # so they wait for a slow store only if they name an unknown topic.
    if not broker.is_store_slow or await _names_unknown_topic(broker, request):
        await broker.catch_up()
    wants_cluster = getattr(request, "include_cluster_authorized_operations", False)
    return {
        "brokers": [
            {"node_id": node.node_id, "host": node.host, "port": node.port, "rack": node.rack}
            for node in broker.brokers.live(context.listener)
        ],
        "cluster_id": broker.cluster_id,
        "controller_id": broker.controller_id,
        "topics": _topics(broker, context, request),
        "cluster_authorized_operations": (
            cluster_operations(context) if wants_cluster else OPERATIONS_NOT_REQUESTED
        ),
    }


async def _names_unknown_topic(broker: Broker, request: MetadataRequest) -> bool:
    async for chunk in slices(request.topics or ()):
        if any(topic.name not in broker.log.state.topics for topic in chunk):
            return True
    return False


def topic_operations(context: Context, name: str) -> int:
    """Return the client's authorized operations on a topic, as a bit field."""
    return context.authorizer.operations(context.client, ResourceType.TOPIC, name)


def cluster_operations(context: Context) -> int:
    """Return the client's authorized operations on the cluster.

    A client that may not describe the cluster gets an empty set.
    """
    if not context.allows_silently(DESCRIBE_CLUSTER):
        return 0
    return context.authorizer.operations(context.client, ResourceType.CLUSTER)


async def _near_brokers(broker: Broker, context: Context) -> tuple[int, ...]:
    """Return the brokers that lead all partitions for this client; none if any broker may."""
    if broker.known is None:
        return ()
    zone = broker.zones.of(context.client_id, context.client.host)
    if zone is None or await broker.share_clients.include(context.client_id):
        return ()
    return broker.zones.brokers_in(zone, broker.brokers.live(context.listener))


async def _topics(
    broker: Broker, context: Context, request: MetadataRequest
) -> AsyncIterator[TopicRow]:
    topics = _Topics(broker, context, request, await _near_brokers(broker, context))
    if request.topics is None or (context.api_version == 0 and not request.topics):
        for existing in sorted(broker.log.state.topics):
            # The topic may have been deleted while an earlier one was encoded.
            stored = broker.log.state.topics.get(existing)
            if stored is not None and context.allows_silently(DESCRIBE_TOPIC, existing):
                yield await topics.row(existing, stored)
        return
    # A topic that is requested twice is returned once.
    requested: dict[tuple[str | None, uuid.UUID | None], None] = {}
    async for chunk in slices(request.topics):
        requested.update({(topic.name, getattr(topic, "topic_id", None)): None for topic in chunk})
    for name, topic_id in requested:
        # Java consumers with a pattern subscription send an empty name along with the id.
        if name is None or topic_id is not None:
            yield await topics.by_id(topic_id)
        else:
            yield await topics.by_name(name)


class _Topics:
    """Builds the topic entries of one Metadata response."""

    def __init__(
        self, broker: Broker, context: Context, request: MetadataRequest, near_ids: tuple[int, ...]
    ) -> None:
        self._broker = broker
        self._near_ids = near_ids
        self._context = context
        self._leader_epoch = _leader_epoch(broker, context)
        self._may_create = broker.configs.auto_create_topics and getattr(
            request, "allow_auto_topic_creation", True
        )
        self._wants_operations = getattr(request, "include_topic_authorized_operations", False)
        self._pace = EncodingPace()
        self._known = broker.encoded_topics.seen_from(self._view())

    async def row(self, name: str, topic: Topic) -> TopicRow:
        """Return the response entry for an existing topic that the client may describe."""
        if self._wants_operations:
            operations = topic_operations(self._context, name)
            return self._values(name, topic, operations)
        cached = self._known.get(name)
        if cached is not None and cached[0] is topic:
            return cached[1]
        values = self._values(name, topic, OPERATIONS_NOT_REQUESTED)
        # The view may have changed since the request began, and may change meanwhile.
        view, version = self._view(), self._context.api_version
        data = await encode_item_paced("metadata", version, "topics", values, self._pace)
        if self._view() == view:
            self._broker.encoded_topics.keep(view, name, topic, data)
        return data

    def _view(self) -> object:
        """Return the cluster state that a topic's response entry depends on."""
        broker, context = self._broker, self._context
        state, brokers = broker.log.state, broker.brokers
        return (
            context.api_version,
            context.listener.name,
            self._near_ids,
            self._leader_epoch,
            tuple(node.node_id for node in brokers.live(context.listener)),
            tuple(brokers.node_ids),
            tuple(brokers.absent_ids),
            state.shared,
            state.shared.version_of(DOCUMENTS),
        )

    def _values(self, name: str, topic: Topic, operations: int) -> MetadataResponseTopic:
        return {
            "error_code": ErrorCode.none,
            "name": name,
            "topic_id": topic.topic_id,
            "is_internal": name in INTERNAL_TOPICS,
            "topic_authorized_operations": operations,
            "partitions": (
                {
                    **partition_row(
                        self._broker, self._context, name, topic, partition, near_ids=self._near_ids
                    ),
                    "leader_epoch": self._leader_epoch,
                }
                for partition in range(topic.partition_count)
            ),
        }

    async def by_id(self, topic_id: uuid.UUID | None) -> TopicRow:
        """Return the response entry for the topic with this id, or an error entry."""
        state = self._broker.log.state
        name = state.topic_ids.get(topic_id.bytes) if topic_id else None
        no_name = None if self._context.api_version >= 12 else ""
        if name is None:
            return _missing(ErrorCode.unknown_topic_id, no_name, topic_id)
        if not self._context.allows(DESCRIBE_TOPIC, name):
            return _missing(DESCRIBE_TOPIC.refusal, no_name, topic_id)
        return await self.row(name, state.topics[name])

    async def by_name(self, name: str) -> TopicRow:
        """Return the response entry for the named topic, or an error entry.

        A missing topic is created if that is allowed.
        """
        context, log = self._context, self._broker.log
        if not context.allows(DESCRIBE_TOPIC, name):
            # The response must not reveal whether the topic exists.
            return _missing(DESCRIBE_TOPIC.refusal, name)
        if name_refusal(name):
            return _missing(ErrorCode.invalid_topic_exception, name)
        if name not in log.state.topics and self._may_create:
            if not context.allows_silently(CREATE_ON_CLUSTER) and not context.allows(
                CREATE_TOPIC, name
            ):
                return _missing(DESCRIBE_TOPIC.refusal, name)
            if name in INTERNAL_TOPICS or name == METADATA_TOPIC:
                return _missing(ErrorCode.invalid_topic_exception, name)
            try:
                await _create_topic(self._broker, name)
            except TidingsError as error:
                return _missing(code_of(error), name)
        topic = log.state.topics.get(name)
        if topic is None:
            return _missing(ErrorCode.unknown_topic_or_partition, name)
        return await self.row(name, topic)


def _missing(
    code: ErrorCode, name: str | None, topic_id: uuid.UUID | None = None
) -> MetadataResponseTopic:
    return {
        "error_code": code,
        "name": name,
        "topic_id": topic_id,
        "topic_authorized_operations": OPERATIONS_NOT_REQUESTED,
    }


async def _create_topic(broker: Broker, name: str) -> None:
    factor = min(broker.configs.replication_factor, broker_count(broker.brokers))
    try:
        await create_topic(broker.log, name, broker.configs.num_partitions, {}, replicas=factor)
    except CollidingName as error:
        # As in Kafka, the client learns only that the topic does not exist.
        now_s = asyncio.get_running_loop().time()
        if (more := broker.refused_creations.suffix(CollidingName, now_s)) is not None:
            logger.warning("cannot create a topic for a client: %s%s", error, more)


def _leader_epoch(broker: Broker, context: Context) -> int:
    """Return the leader epoch to report; see `leader_epochs`.

    All brokers must agree on hiding it, or each response with an epoch would be a rise.
    """
    is_hidden = (
        context.turn.needs_hidden_epoch
        and context.api_version >= HIDDEN_SINCE_METADATA_VERSION
        and broker.brokers.hides_leader_epochs
    )
    return NO_LEADER_EPOCH if is_hidden else LEADER_EPOCH


def partition_row(
    broker: Broker,
    context: Context,
    name: str,
    topic: Topic,
    partition: int,
    *,
    near_ids: tuple[int, ...] = (),
) -> MetadataResponsePartition:
    """Describe a partition's leader and replicas, for Metadata and DescribeTopicPartitions.

    The leader is one of `near_ids`, unless a manual assignment has none of them.
    """
    leader_id = broker.brokers.preferred(partition_key(name, partition), context.listener, near_ids)
    assigned = broker.assignments.of(topic).get(partition)
    if assigned is None:
        factor = replication_factor(topic.configs)
        alive, offline = replicas(broker.brokers, context.listener, leader_id, factor)
        nodes = [*alive, *offline]
    else:
        nodes = list(assigned)
        alive = [node_id for node_id in nodes if node_id in broker.brokers.node_ids]
        offline = [node_id for node_id in nodes if node_id not in alive]
        reachable = [node.node_id for node in broker.brokers.live(context.listener)]
        candidates = [node_id for node_id in nodes if node_id in near_ids] + nodes
        leader_id = next((node_id for node_id in candidates if node_id in reachable), leader_id)
    return {
        "error_code": ErrorCode.none,
        "partition_index": partition,
        "leader_id": leader_id,
        "leader_epoch": LEADER_EPOCH,
        "replica_nodes": nodes,
        "isr_nodes": alive,
        "offline_replicas": offline,
    }
