"""Everything that is copied from a Kafka cluster, except for the records themselves."""

from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

from tidings.data.schemas.topic_records import TOPIC as SCHEMAS_TOPIC
from tidings.errors import TidingsError
from tidings.types import Offset, TopicPartition

LISTED_NAMES_MAX = 10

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
    unknown_configs: tuple[str, ...]
    """The retention configs that the source does not report. In `configs`, they delete nothing."""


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
    share_lags: dict[str, dict[TopicPartition, int | None]]
    """The unfinished records of each share group; None if the source does not report them."""
    documents: dict[str, bytes]
    """ACLs and quotas, as shared documents."""
    active_groups: list[str]
    """The groups that have members."""
    pending_groups: list[str]
    """The groups with offsets in an open transaction."""
    hidden_groups: list[str]
    """The groups whose offsets the user may not read."""
    excluded_topics: list[str]
    notes: list[str]
    """Sentences about the configs and quotas that cannot be copied."""

    def note_start(self, name: TopicPartition, start: Offset) -> None:
        """Record that the source has deleted records of a partition since the snapshot."""
        leader, *offsets = self.partitions[name]
        self.partitions[name] = SourcePartition(leader, *(Offset(max(o, start)) for o in offsets))

    def stable_offset(self, name: TopicPartition, offset: Offset) -> Offset:
        """Return a group's offset in the copy, which ends before the first open transaction."""
        partition = self.partitions[name]
        return partition.stable if partition.stable < offset <= partition.end else offset

    def repeated_jobs(self, group: str, name: TopicPartition) -> int:
        """Return how many records a share group may have finished after its offset in the copy."""
        partition, lag = self.partitions[name], self.share_lags[group][name]
        offset = self.stable_offset(name, self.share_groups[group][name][0])
        return max(partition.end - max(offset, partition.start) - (lag or 0), 0)

    def activity_since(self, earlier: Snapshot) -> Iterator[str]:
        """Describe each sign that clients still use the source."""
        written = {
            name.topic
            for name, partition in self.partitions.items()
            if name not in earlier.partitions or partition.end != earlier.partitions[name].end
        }
        if written:
            yield (
                f"records still arrive in {listed(written)}. If the source itself writes to a "
                "topic, as some services do with heartbeats, run the command again with "
                f"--exclude-topic {min(written) if len(written) == 1 else 'NAME'}"
            )
        for name, partition in self.partitions.items():
            if name.topic not in written and partition.end != min(
                partition.stable, earlier.partitions[name].stable
            ):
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


def listed(names: Iterable[str]) -> str:
    """Join the first names for a message."""
    ordered = sorted(names)
    more = len(ordered) - LISTED_NAMES_MAX
    return ", ".join(ordered[:LISTED_NAMES_MAX]) + (f" and {more} more" if more > 0 else "")
