"""The parts of a Kafka Streams application, and the topics and tasks that it needs.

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
"""The most topics of a topology: its group checks them every second."""

TASKS_MAX = 20_000
"""The most tasks of an application: to assign them holds the broker for a quarter of a second."""

TOPOLOGY_BYTES_MAX = 512 * 1024
"""The largest stored form of a topology: each change of a group stores it again."""


class InternalTopic(msgspec.Struct, frozen=True, array_like=True):
    """A topic that the broker creates for an application."""

    name: str
    partition_count: int
    """0: as many as the topics from which its records come."""
    replication_factor: int
    """0: the default."""
    configs: dict[str, str]


class Subtopology(msgspec.Struct, frozen=True, array_like=True):
    """A part of an application. Its topics are sorted by name."""

    subtopology_id: str
    sources: list[str]
    """The topics that it reads, without internal ones."""
    repartition_sources: list[InternalTopic]
    repartition_sinks: list[str]
    changelogs: list[InternalTopic]
    copartitioned: list[list[str]]
    """Groups of topics that it joins: these must have the same number of partitions."""

    @property
    def reads(self) -> list[str]:
        """The names of all topics that it reads."""
        return [*self.sources, *(topic.name for topic in self.repartition_sources)]


class Topology(msgspec.Struct, frozen=True, array_like=True):
    """A whole application."""

    epoch: int
    subtopologies: list[Subtopology]


class StatusCode(IntEnum):
    """Why the members of a group cannot work, or should not. The numbers are Kafka's."""

    MISSING_SOURCE_TOPICS = 1
    INCORRECTLY_PARTITIONED_TOPICS = 2
    MISSING_INTERNAL_TOPICS = 3
    SHUTDOWN_APPLICATION = 4
    ASSIGNMENT_DELAYED = 5


class Status(NamedTuple):
    """A problem of a group, for its members."""

    code: StatusCode
    detail: str


class Fitting(NamedTuple):
    """The topics and tasks that a topology needs, compared with the topics that exist."""

    topics: dict[bytes, int]
    """The partition count of each topic of the topology that exists, by its id."""
    partition_counts: dict[str, int]
    """The partition count that each topic needs, by name; empty if it cannot be computed."""
    task_counts: dict[str, int] | None
    """By subtopology; None while topics are missing or wrong."""
    status: Status | None = None
    """Which topics are missing or wrong."""
    missing: tuple[InternalTopic, ...] = ()
    """The internal topics to be created."""

    @property
    def is_ready(self) -> bool:
        """Whether the application can run."""
        return self.task_counts is not None


class _WronglyPartitioned(Exception):
    """Partition counts that do not fit together."""


def fit(topology: Topology, topics: Mapping[str, Topic]) -> Fitting:
    """Compute the partitions and tasks that a topology needs, and which topics are missing."""
    there = [topics[name] for name in names_of(topology) if name in topics]
    known = {topic.topic_id: topic.partition_count for topic in there}
    sources = {name: None for each in topology.subtopologies for name in each.sources}
    absent = sorted(name for name in sources if name not in topics)
    if absent:
        text = f"Source topics {', '.join(absent)} are missing."
        return Fitting(known, {}, None, Status(StatusCode.MISSING_SOURCE_TOPICS, text))
    try:
        read = {name: topics[name].partition_count for name in sources}
        counts = _partition_counts(topology, read)
        missing = _missing(topology, counts, topics)
    except _WronglyPartitioned as error:
        status = Status(StatusCode.INCORRECTLY_PARTITIONED_TOPICS, str(error))
        return Fitting(known, {}, None, status)
    if missing:
        text = f"Internal topics are missing: {', '.join(topic.name for topic in missing)}"
        status = Status(StatusCode.MISSING_INTERNAL_TOPICS, text)
        return Fitting(known, counts, None, status, missing)
    tasks = {each.subtopology_id: _widest(each, counts) for each in topology.subtopologies}
    total = sum(tasks.values())
    if total > TASKS_MAX:
        text = (
            f"The application has {total} tasks, one for each partition that a subtopology reads, "
        )
        status = Status(
            StatusCode.INCORRECTLY_PARTITIONED_TOPICS, f"{text}and at most {TASKS_MAX} are allowed."
        )
        return Fitting(known, {}, None, status)
    return Fitting(known, counts, tasks)


def names_of(topology: Topology) -> list[str]:
    """Return the name of every topic of a topology, each once."""
    found: dict[str, None] = {}
    for each in topology.subtopologies:
        found |= dict.fromkeys([*each.reads, *each.repartition_sinks])
        found |= {topic.name: None for topic in each.changelogs}
    return list(found)


def _widest(subtopology: Subtopology, counts: Mapping[str, int]) -> int:
    """Return the highest partition count of what a subtopology reads."""
    return max((counts[name] for name in subtopology.reads), default=0)


def _partition_counts(topology: Topology, sources: Mapping[str, int]) -> dict[str, int]:
    """Return the partition count that each topic needs.

    Raises:
        _WronglyPartitioned: Counts contradict each other, or one cannot be computed.
    """
    internal = {t.name: t for each in topology.subtopologies for t in each.repartition_sources}
    counts = {t.name: t.partition_count for t in internal.values() if t.partition_count}
    counts |= sources
    flexible = {name: None for name in internal if name not in counts}
    _follow(topology, counts, flexible)
    for each in topology.subtopologies:
        for group in each.copartitioned:
            _align(group, counts, internal, flexible)
    for each in topology.subtopologies:
        for topic in each.changelogs:
            counts.setdefault(topic.name, _widest(each, counts))
    return counts


def _follow(topology: Topology, counts: dict[str, int], flexible: Iterable[str]) -> None:
    """Give each repartition topic as many partitions as the widest input of its writers.

    Topics can feed each other, as in a foreign-key join. Only the inputs from outside such a cycle
    count then.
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
            raise _WronglyPartitioned(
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
    """Give topics that are joined the same number of partitions."""
    others = [name for name in group if name not in internal]
    fixed = [name for name in group if name not in flexible]
    wanted = max((counts[name] for name in others or fixed or group), default=0)
    wrong = [name for name in fixed if counts[name] != wanted]
    if wrong:
        told = ", ".join(f"{name} has {counts[name]}" for name in sorted(fixed))
        raise _WronglyPartitioned(
            f"Topics that are joined need the same number of partitions: {told}"
        )
    counts.update(dict.fromkeys(group, wanted))


def _missing(
    topology: Topology, counts: Mapping[str, int], topics: Mapping[str, Topic]
) -> tuple[InternalTopic, ...]:
    """Return the internal topics that do not exist, as they are to be created.

    Raises:
        _WronglyPartitioned: One exists, but has another partition count.
    """
    found: dict[str, InternalTopic] = {}
    for each in topology.subtopologies:
        for topic in (*each.repartition_sources, *each.changelogs):
            count = counts[topic.name]
            there = topics.get(topic.name)
            if there is None:
                found[topic.name] = msgspec.structs.replace(topic, partition_count=count)
            elif there.partition_count != count:
                raise _WronglyPartitioned(
                    f"The internal topic {topic.name} has {there.partition_count} partitions, "
                    f"but needs {count}"
                )
    return tuple(found.values())
