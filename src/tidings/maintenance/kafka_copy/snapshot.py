"""Everything that is copied from a Kafka cluster, except for the records themselves."""

from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

from tidings.data.schemas.topic_records import TOPIC as SCHEMAS_TOPIC
from tidings.errors import TidingsError
from tidings.types import Offset, TopicPartition

Commits = dict[TopicPartition, tuple[Offset, str]]
"""A group's offsets, each with its metadata."""


class Selection(NamedTuple):
    """The topics to copy, as names or shell patterns. By default, all are."""

    included: Sequence[str] = ()
    excluded: Sequence[str] = ()

    def excludes(self, topic: str) -> bool:
        """Whether a topic is excluded explicitly."""
        return any(fnmatchcase(topic, pattern) for pattern in self.excluded)

    def selects(self, topic: str) -> bool:
        """Whether a topic is copied. Schemas come along, because records refer to them."""
        patterns = (*self.included, SCHEMAS_TOPIC) if self.included else ("*",)
        return any(fnmatchcase(topic, pattern) for pattern in patterns) and not self.excludes(topic)


class SourceTopic(NamedTuple):
    """A topic at the source."""

    topic_id: bytes
    """Empty before Kafka 2.8."""
    partition_count: int
    configs: dict[str, str]
    """The configs that the copy needs in order to behave alike."""


class SourcePartition(NamedTuple):
    """The leader and the offsets of a partition at the source."""

    leader: int
    start: Offset
    stable: Offset
    end: Offset


class Snapshot(NamedTuple):
    """The source's state. Groups are read before partitions, so that they are not ahead of them."""

    topics: dict[str, SourceTopic]
    partitions: dict[TopicPartition, SourcePartition]
    groups: dict[str, Commits]
    share_groups: dict[str, Commits]
    documents: dict[str, bytes]
    """ACLs and quotas, as shared documents."""
    active_groups: list[str]
    """The groups that have members."""
    pending_groups: list[str]
    """The groups with offsets in an open transaction."""

    def activity_since(self, earlier: "Snapshot") -> Iterator[str]:
        """Describe each sign that clients still use the source."""
        for name, partition in self.partitions.items():
            if name not in earlier.partitions or partition.end != earlier.partitions[name].end:
                yield f"{name.topic} still gets records"
            elif partition.end != min(partition.stable, earlier.partitions[name].stable):
                yield f"a transaction is open in {describe(name)}"
        for group in self.pending_groups:
            yield f"an open transaction has offsets of group {group}"
        now, before = self.groups | self.share_groups, earlier.groups | earlier.share_groups
        for group in now | before:
            if now.get(group) != before.get(group):
                yield f"group {group} still commits offsets"
        if (self.topics, self.documents) != (earlier.topics, earlier.documents):
            yield "topics, ACLs or quotas still change"


class Diverged(TidingsError):
    """The source no longer continues what was copied of a topic."""

    def __init__(self, topic: str, reason: str) -> None:
        super().__init__(
            f"{reason}. Copy to an empty destination, or drop the topic from this copy with "
            f"--exclude-topic {topic}"
        )


def describe(name: TopicPartition) -> str:
    """Name a partition in a message."""
    return f"partition {name.partition} of {name.topic}"
