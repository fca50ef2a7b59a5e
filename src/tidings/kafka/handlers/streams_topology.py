"""Decodes and encodes Kafka Streams topologies."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.membership.topology import (
    TOPICS_MAX,
    TOPOLOGY_BYTES_MAX,
    Fitting,
    InternalTopic,
    Subtopology,
    Topology,
    names_of,
)
from tidings.kafka.broker import Context
from tidings.kafka.handlers.refusal import ItemError, check_right
from tidings.kafka.security.rights import DESCRIBE_TOPIC
from tidings.topics.names import INTERNAL_TOPICS, METADATA_TOPIC, name_refusal

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        StreamsGroupDescribeResponseClientTag,
        StreamsGroupDescribeResponseStateChangelogTopic,
        StreamsGroupDescribeResponseTopology,
        StreamsGroupHeartbeatRequestClientTag,
        StreamsGroupHeartbeatRequestStateChangelogTopic,
        StreamsGroupHeartbeatRequestSubtopology,
        StreamsGroupHeartbeatRequestTopology,
    )


def read_topology(context: Context, topology: StreamsGroupHeartbeatRequestTopology) -> Topology:
    """Return a request's topology in canonical order, so that equal topologies compare equal.

    Raises:
        Refused: The topology is invalid, or has topics that the client may not describe.
    """
    parts = sorted(
        map(_subtopology, topology.subtopologies),
        key=lambda subtopology: subtopology.subtopology_id,
    )
    for part, other in pairwise(parts):
        if part.subtopology_id == other.subtopology_id:
            raise _invalid(f"duplicate subtopology id {part.subtopology_id}")
    parsed = Topology(topology.epoch, parts)
    names = names_of(parsed)
    if len(names) > TOPICS_MAX:
        raise _invalid(f"a topology may have at most {TOPICS_MAX} topics, not {len(names)}")
    if len(msgspec.msgpack.encode(parsed)) > TOPOLOGY_BYTES_MAX:
        raise _invalid(f"a topology may have at most {TOPOLOGY_BYTES_MAX} bytes")
    for name in names:
        if reason := name_refusal(name):
            raise _invalid(reason)
        if name in INTERNAL_TOPICS or name == METADATA_TOPIC:
            raise _invalid(f"a topology cannot use the internal topic {name}")
        check_right(context, DESCRIBE_TOPIC, name)
    return parsed


def _invalid(text: str) -> ItemError:
    return ItemError(ErrorCode.streams_invalid_topology, text)


def _subtopology(part: StreamsGroupHeartbeatRequestSubtopology) -> Subtopology:
    if part.source_topic_regex:
        text = "streams groups do not support regular-expression sources: list the topics"
        raise ItemError(ErrorCode.invalid_request, text)
    for topic in part.state_changelog_topics:
        if topic.partitions:
            raise _invalid(f"the changelog {topic.name} cannot have a partition count of its own")
    return Subtopology(
        part.subtopology_id,
        sorted(part.source_topics),
        _internal(part.repartition_source_topics),
        sorted(part.repartition_sink_topics),
        _internal(part.state_changelog_topics),
        sorted(
            sorted(
                [
                    *_at(part.source_topics, group.source_topics),
                    *(
                        topic.name
                        for topic in _at(
                            part.repartition_source_topics, group.repartition_source_topics
                        )
                    ),
                ]
            )
            for group in part.copartition_groups
        ),
    )


def _internal(
    topics: Iterable[StreamsGroupHeartbeatRequestStateChangelogTopic],
) -> list[InternalTopic]:
    return sorted(
        (
            InternalTopic(
                topic.name,
                max(0, topic.partitions),
                max(0, topic.replication_factor),
                read_pairs(topic.topic_configs),
            )
            for topic in topics
        ),
        key=lambda topic: topic.name,
    )


def read_pairs(pairs: Iterable[StreamsGroupHeartbeatRequestClientTag]) -> dict[str, str]:
    """Convert a request's key-value pairs, such as topic configs, to a dict."""
    return {pair.key: pair.value for pair in pairs}


def _at[T](items: Sequence[T], indexes: Iterable[int]) -> Iterator[T]:
    for index in indexes:
        if not 0 <= index < len(items):
            raise _invalid(
                f"a copartition group refers to topic index {index}, but there are {len(items)} "
                "topics"
            )
        yield items[index]


def topology_response(topology: Topology, fitting: Fitting) -> StreamsGroupDescribeResponseTopology:
    """Convert a topology and its resolved partition counts to response fields."""

    def internal(
        topics: Iterable[InternalTopic],
    ) -> list[StreamsGroupDescribeResponseStateChangelogTopic]:
        return [
            {
                "name": topic.name,
                "partitions": fitting.partition_counts.get(topic.name, topic.partition_count),
                "replication_factor": topic.replication_factor,
                "topic_configs": write_pairs(topic.configs),
            }
            for topic in topics
        ]

    return {
        "epoch": topology.epoch,
        "subtopologies": [
            {
                "subtopology_id": subtopology.subtopology_id,
                "source_topics": subtopology.sources,
                "repartition_sink_topics": subtopology.repartition_sinks,
                "state_changelog_topics": internal(subtopology.changelogs),
                "repartition_source_topics": internal(subtopology.repartition_sources),
            }
            for subtopology in topology.subtopologies
        ],
    }


def write_pairs(pairs: Mapping[str, str]) -> list[StreamsGroupDescribeResponseClientTag]:
    """Convert a mapping to the key-value pairs of a response."""
    return [{"key": name, "value": value} for name, value in sorted(pairs.items())]
