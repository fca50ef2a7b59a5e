"""The broker that clients should use for each partition, group and transactional id.

Any broker serves any partition. Preferences only balance the load and direct a group's members to
the same coordinator. Brokers with the same view of the live brokers compute the same preferences.
"""

import hashlib
from collections.abc import Callable, Sequence

from tidings.core.topics import Topic
from tidings.engine.log import Log
from tidings.kafka.cluster.settings import PREFERENCES_MAX
from tidings.kafka.known_brokers import Listener
from tidings.kafka.state.assignments import PLACES_MAX, Assignments
from tidings.topics.configs import EARLIER_COUNTS, earlier_counts
from tidings.types import TopicPartition

_Candidates = tuple[int, ...] | str | None
"""Names the brokers to choose from: their node ids, the name of their listener, or None for all."""


class Preferences:
    """A broker's cached preferences, valid until the set of live brokers changes."""

    def __init__(self, node_ids_on: Callable[[Listener | None], Sequence[int]]) -> None:
        """`node_ids_on` returns the ids of the live brokers that have a listener.

        Given None, it returns all live brokers. Its result is never empty.
        """
        self._node_ids_on = node_ids_on
        # Node ids, keyed by the candidates and by group, transactional id or partition.
        self._by_subject: dict[tuple[_Candidates, str | TopicPartition], int] = {}
        # Node ids for all partitions of a topic, keyed by candidates, topic and partition counts.
        self._of_topics: dict[tuple[_Candidates, str, int, str | None], Sequence[int]] = {}
        self._partition_count = 0
        self._log: Log | None = None

    def follow(self, log: Log) -> None:
        """From now on, choose leaders using the log's topic metadata."""
        self._log = log

    def clear(self) -> None:
        """Discard the cached choices, because the live brokers have changed."""
        self._by_subject.clear()
        self._of_topics.clear()
        self._partition_count = 0

    def of(
        self, thing: str | TopicPartition, listener: Listener | None, among: tuple[int, ...] = ()
    ) -> int:
        """Return the node id of the preferred broker; see `KnownBrokers.preferred`."""
        if isinstance(thing, TopicPartition) and (topic := self._topic(thing.topic)) is not None:
            return self._leader(thing, topic, listener, among)
        key = among or (None if listener is None else listener.name), thing
        node_id = self._by_subject.get(key)
        if node_id is None:
            if len(self._by_subject) >= PREFERENCES_MAX:
                self._by_subject.clear()
            node_id = preferred(thing, among or self._node_ids_on(listener))
            self._by_subject[key] = node_id
        return node_id

    def _topic(self, name: str) -> Topic | None:
        """Return a topic's metadata, or None if it is unknown."""
        return None if self._log is None else self._log.state.topics.get(name)

    def _leader(
        self, name: TopicPartition, topic: Topic, listener: Listener | None, among: tuple[int, ...]
    ) -> int:
        assert self._log is not None, "the topic comes from the state"
        assigned = Assignments(self._log).of(topic).get(name.partition, ())
        if live := [
            node_id for node_id in assigned if node_id in (among or self._node_ids_on(listener))
        ]:
            return live[0]
        candidates = among or (None if listener is None else listener.name)
        key = candidates, name.topic, topic.partition_count, topic.configs.get(EARLIER_COUNTS)
        leaders = self._of_topics.get(key)
        if leaders is None:
            count, earlier = min(topic.partition_count, PLACES_MAX), earlier_counts(topic.configs)
            leaders = placed(name.topic, count, among or self._node_ids_on(listener), earlier)
            self._partition_count += len(leaders)
            if self._partition_count > PREFERENCES_MAX:
                self._of_topics.clear()
                self._partition_count = len(leaders)
            self._of_topics[key] = leaders
        return leaders[name.partition % len(leaders)]


def preferred(subject: str | TopicPartition, node_ids: Sequence[int]) -> int:
    """Choose the preferred broker for a group or partition. `node_ids` must not be empty.

    Rendezvous hashing (Thaler & Ravishankar 1998): when a broker dies, only its partitions and
    groups move.
    """
    return max(node_ids, key=lambda node_id: _weight(subject, node_id))


def placed(
    topic: str, partition_count: int, node_ids: Sequence[int], earlier: Sequence[int] = ()
) -> Sequence[int]:
    """Choose a leader for each partition of a topic. `node_ids` must not be empty.

    The brokers' partition counts differ by at most one. Partitions and brokers are matched in
    descending order of the weights that `preferred` uses, so few partitions move unnecessarily when
    a broker dies. The partitions of each `earlier` count are placed first, so that adding
    partitions moves none.
    """
    leaders: dict[int, int] = {}
    loads = dict.fromkeys(node_ids, 0)
    for count in (*(count for count in earlier if count < partition_count), partition_count):
        pairs = sorted(
            (
                (_weight(TopicPartition(topic, partition), node_id), partition, node_id)
                for partition in range(len(leaders), count)
                for node_id in node_ids
            ),
            reverse=True,
        )
        fair = count // len(node_ids)
        for load_max in (fair, fair + 1):
            for _, partition, node_id in pairs:
                if partition not in leaders and loads[node_id] < load_max:
                    leaders[partition] = node_id
                    loads[node_id] += 1
    return [leaders[partition] for partition in range(partition_count)]


def _weight(subject: str | TopicPartition, node_id: int) -> bytes:
    name = subject if isinstance(subject, str) else f"partition/{subject.topic}/{subject.partition}"
    return hashlib.blake2b(f"{name}/{node_id}".encode(), digest_size=16).digest()
