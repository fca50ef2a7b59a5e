"""Resolves topic names and ids in requests, and validates leader epochs."""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import groupby
from operator import itemgetter

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.state import State
from tidings.protocol.batches.record_batch import LEADER_EPOCH
from tidings.protocol.wire.schema import Entity
from tidings.types import TopicPartition

NO_LEADER_EPOCH = -1
NO_TOPIC_ID = bytes(16)

SHARED_NAMES_MAX = 50_000
"""The number of partition names that `partition_name` keeps."""


@lru_cache(SHARED_NAMES_MAX)
def partition_name(topic: str, number: int) -> TopicPartition:
    """Return the name of a partition that exists.

    Requests share it, which is faster than creating one, and saves memory in every cached batch.
    """
    return TopicPartition(topic, number)


class NamedTopic(msgspec.Struct, frozen=True):
    """A topic reference in a request: a name or, in newer versions, an id."""

    name: str
    """The topic name; empty if the request has an unknown topic id."""
    topic_id: bytes
    """The 16-byte topic id; all zeros if the request uses a name."""
    unknown: ErrorCode
    """The error code for a missing topic or partition."""


def named_topic(state: State, topic: Entity, name_field: str) -> NamedTopic:
    """Resolve a request's topic reference against the log's state. The topic need not exist."""
    name = getattr(topic, name_field, None)
    if name is not None:
        return NamedTopic(name, NO_TOPIC_ID, ErrorCode.unknown_topic_or_partition)
    return topic_of_id(state, topic.topic_id.bytes if topic.topic_id else NO_TOPIC_ID)


def topic_of_id(state: State, topic_id: bytes) -> NamedTopic:
    """Resolve a topic id. The topic need not exist."""
    name = state.topic_ids.get(topic_id)
    if name is None:
        return NamedTopic("", topic_id, ErrorCode.unknown_topic_id)
    return NamedTopic(name, topic_id, ErrorCode.unknown_topic_or_partition)


def by_topic[T](
    topics: Iterable[NamedTopic], results: Iterable[T]
) -> Iterator[tuple[NamedTopic, list[T]]]:
    """Group per-partition results by topic, in request order.

    `topics` holds the topic of each result.
    """
    for topic, group in groupby(zip(topics, results, strict=True), itemgetter(0)):
        yield topic, [result for _, result in group]


def check_leader_epoch(epoch: int) -> ErrorCode:
    """Validate a client's leader epoch, and return an error code (NONE if it is valid)."""
    if epoch in {NO_LEADER_EPOCH, LEADER_EPOCH}:
        return ErrorCode.none
    if epoch < LEADER_EPOCH:
        return ErrorCode.fenced_leader_epoch
    return ErrorCode.unknown_leader_epoch
