"""The topology of a Kafka Streams application, and the topics and tasks that it needs.

A *topology* consists of *subtopologies*, which can run on different members. A subtopology has one
*task* for each partition that it reads. *Repartition topics* connect subtopologies, and *changelog
topics* store the state of tasks. Both are *internal*: the broker creates them.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from enum import IntEnum
from typing import NamedTuple

import msgspec

from tidings.core.topics import Topic

TOPICS_MAX = 2_000
"""The maximum number of topics in a topology. The group checks all of them every second."""

TASKS_MAX = 20_000
"""The maximum number of tasks. Assigning that many blocks the broker for a quarter of a second."""

TOPOLOGY_BYTES_MAX = 512 * 1024
"""The maximum stored size of a topology. Every change of the group stores it again."""


class InternalTopic(msgspec.Struct, frozen=True, array_like=True):
    """A topic that the broker creates for an application."""

    name: str
    partition_count: int
    """The partition count, or 0 to derive it from the upstream topics."""
    replication_factor: int
    """0 for the broker's default."""
    configs: dict[str, str]


class Subtopology(msgspec.Struct, frozen=True, array_like=True):
    """A part of an application. Its topics are sorted by name."""

    subtopology_id: str
    sources: list[str]
    """The source topics, excluding repartition topics."""
    repartition_sources: list[InternalTopic]
    repartition_sinks: list[str]
    changelogs: list[InternalTopic]
    copartitioned: list[list[str]]
    """Groups of joined topics, which must have the same partition count."""

    @property
    def reads(self) -> list[str]:
        """The names of all topics that the subtopology reads."""
        return [*self.sources, *(topic.name for topic in self.repartition_sources)]


class Topology(msgspec.Struct, frozen=True, array_like=True):
    """The topology of an entire application."""

    epoch: int
    subtopologies: list[Subtopology]


class StatusCode(IntEnum):
    """Kafka's status codes for conditions that prevent members from running tasks."""

    MISSING_SOURCE_TOPICS = 1
    INCORRECTLY_PARTITIONED_TOPICS = 2
    MISSING_INTERNAL_TOPICS = 3
    SHUTDOWN_APPLICATION = 4
    ASSIGNMENT_DELAYED = 5


class Status(NamedTuple):
    """A group status in a heartbeat response."""

    code: StatusCode
    detail: str


class Fitting(msgspec.Struct, frozen=True):
    """The topics and tasks that a topology needs, compared with the topics that exist."""

    topics: dict[bytes, int]
    """The partition count of each existing topic in the topology, by topic id."""
    partition_counts: dict[str, int]
    """The partition count that each topic needs, by name; empty if it cannot be computed."""
    task_counts: dict[str, int] | None
    """By subtopology; None while topics are missing or incorrectly partitioned."""
    status: Status | None = None
    """The status that reports missing or incorrectly partitioned topics, if any."""
    missing: tuple[InternalTopic, ...] = ()
    """The internal topics to be created."""

    @property
    def is_ready(self) -> bool:
        """Whether the application can run."""
        return self.task_counts is not None


class _IncorrectlyPartitioned(Exception):
    """Partition counts conflict."""


def fit(topology: Topology, topics: Mapping[str, Topic]) -> Fitting:
    """Compute the partitions and tasks that a topology needs, and which topics are missing."""
    existing = [topics[name] for name in names_of(topology) if name in topics]
    counts_by_id = {topic.topic_id: topic.partition_count for topic in existing}
    sources = {name: None for subtopology in topology.subtopologies for name in subtopology.sources}
    absent = sorted(name for name in sources if name not in topics)
    if absent:
        text = f"Source topics {', '.join(absent)} are missing."
        return Fitting(counts_by_id, {}, None, Status(StatusCode.MISSING_SOURCE_TOPICS, text))
    try:
        read = {name: topics[name].partition_count for name in sources}
        counts = _partition_counts(topology, read)
        missing = _missing(topology, counts, topics)
    except _IncorrectlyPartitioned as error:
        status = Status(StatusCode.INCORRECTLY_PARTITIONED_TOPICS, str(error))
        return Fitting(counts_by_id, {}, None, status)
    if missing:
        text = f"Internal topics are missing: {', '.join(topic.name for topic in missing)}"
        status = Status(StatusCode.MISSING_INTERNAL_TOPICS, text)
        return Fitting(counts_by_id, counts, None, status, missing)
    tasks = {
        subtopology.subtopology_id: _widest(subtopology, counts)
        for subtopology in topology.subtopologies
    }
    total = sum(tasks.values())
    if total > TASKS_MAX:
        text = (
            f"The application has {total} tasks, one for each partition that a subtopology reads, "
        )
        status = Status(
            StatusCode.INCORRECTLY_PARTITIONED_TOPICS, f"{text}and at most {TASKS_MAX} are allowed."
        )
        return Fitting(counts_by_id, {}, None, status)
    return Fitting(counts_by_id, counts, tasks)


def names_of(topology: Topology) -> list[str]:
    """Return the distinct names of all topics of a topology."""
    names: dict[str, None] = {}
    for subtopology in topology.subtopologies:
        names |= dict.fromkeys([*subtopology.reads, *subtopology.repartition_sinks])
        names |= {topic.name: None for topic in subtopology.changelogs}
    return list(names)


def _widest(subtopology: Subtopology, counts: Mapping[str, int]) -> int:
    """Return the highest partition count among a subtopology's inputs."""
    return max((counts[name] for name in subtopology.reads), default=0)


def _partition_counts(topology: Topology, sources: Mapping[str, int]) -> dict[str, int]:
    """Return the partition count that each topic needs.

    Raises:
        _IncorrectlyPartitioned: Counts contradict each other, or one cannot be computed.
    """
    internal = {
        t.name: t for subtopology in topology.subtopologies for t in subtopology.repartition_sources
    }
    counts = {t.name: t.partition_count for t in internal.values() if t.partition_count}
    counts |= sources
    flexible = {name: None for name in internal if name not in counts}
    _follow(topology, counts, flexible)
    for subtopology in topology.subtopologies:
        for group in subtopology.copartitioned:
            _align(group, counts, internal, flexible)
    for subtopology in topology.subtopologies:
        for topic in subtopology.changelogs:
            counts.setdefault(topic.name, _widest(subtopology, counts))
    return counts


def _follow(topology: Topology, counts: dict[str, int], flexible: Iterable[str]) -> None:
    """Set each repartition topic's partition count to the maximum among its upstream topics.

    Topics can form a cycle, as in a foreign-key join. In that case, only inputs from outside the
    cycle count.
    """
    inputs: dict[str, list[str]] = {name: [] for name in flexible}
    for subtopology in topology.subtopologies:
        for name in subtopology.repartition_sinks:
            if name in inputs:
                inputs[name] += subtopology.reads
    while inputs:
        partial = [name for name, read in inputs.items() if any(map(counts.__contains__, read))]
        complete = [name for name in partial if all(map(counts.__contains__, inputs[name]))]
        if not partial:
            raise _IncorrectlyPartitioned(
                "Cannot compute the partition count of these repartition topics, because no source "
                f"topic feeds them: {', '.join(sorted(inputs))}"
            )
        counts |= {
            name: max(counts.get(source, 0) for source in inputs.pop(name))
            for name in complete or partial
        }


def _align(
    group: Sequence[str],
    counts: dict[str, int],
    internal: Collection[str],
    flexible: Collection[str],
) -> None:
    """Give co-partitioned topics the same partition count."""
    external = [name for name in group if name not in internal]
    fixed = [name for name in group if name not in flexible]
    required = max((counts[name] for name in external or fixed or group), default=0)
    wrong = [name for name in fixed if counts[name] != required]
    if wrong:
        details = ", ".join(f"{name} has {counts[name]}" for name in sorted(fixed))
        raise _IncorrectlyPartitioned(
            f"Topics that are joined need the same number of partitions: {details}"
        )
    counts.update(dict.fromkeys(group, required))


def _missing(
    topology: Topology, counts: Mapping[str, int], topics: Mapping[str, Topic]
) -> tuple[InternalTopic, ...]:
    """Return the internal topics to create, with their partition counts.

    Raises:
        _IncorrectlyPartitioned: An internal topic exists with a different partition count.
    """
    missing: dict[str, InternalTopic] = {}
    for subtopology in topology.subtopologies:
        for topic in (*subtopology.repartition_sources, *subtopology.changelogs):
            count = counts[topic.name]
            existing = topics.get(topic.name)
            if existing is None:
                missing[topic.name] = msgspec.structs.replace(topic, partition_count=count)
            elif existing.partition_count != count:
                raise _IncorrectlyPartitioned(
                    f"The internal topic {topic.name} has {existing.partition_count} partitions, "
                    f"but needs {count}"
                )
    return tuple(missing.values())
