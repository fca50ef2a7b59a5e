"""Topics: their names, ids, partition counts and configs.

A topic that is deleted and created again is a new topic: it has another id, and its partitions
begin at offset 0.
"""

from collections.abc import Iterable

import msgspec

from tidings.core.entry import AlterTopic, CreatePartitions, CreateTopic
from tidings.core.results import Done, Reason, Refused
from tidings.types import Slot, TopicPartition

_UNKNOWN = Refused(Reason.UNKNOWN_TOPIC_OR_PARTITION)
_INVALID = Refused(Reason.INVALID)


class Topic(msgspec.Struct, frozen=True, array_like=True):
    """One topic."""

    topic_id: bytes
    """A unique 16-byte id."""
    partition_count: int
    configs: dict[str, str]
    created_slot: Slot
    created_page: int
    """The index page that was open at topic creation. Earlier pages have no data for the topic."""


class SimilarNames:
    """Finds the topic names that differ from a name only in '.' and '_'."""

    def __init__(self, names: Iterable[str] = ()) -> None:
        # A copy from another broker, or an old release, may have created several with one key.
        self._by_key: dict[str, list[str]] = {}
        for name in names:
            self.add(name)

    def other_than(self, name: str) -> str | None:
        """Return a name that is similar to `name`, but not the same, or None."""
        similar = self._by_key.get(name.replace(".", "_"), ())
        return next((other for other in similar if other != name), None)

    def add(self, name: str) -> None:
        """Add a name."""
        if "_" in (key := name.replace(".", "_")):
            self._by_key.setdefault(key, []).append(name)

    def remove(self, name: str) -> None:
        """Remove a name that was added."""
        if "_" in (key := name.replace(".", "_")):
            self._by_key[key].remove(name)
            if not self._by_key[key]:
                del self._by_key[key]


class Topics:
    """All topics that exist."""

    def __init__(self, by_name: dict[str, Topic] | None = None) -> None:
        self.by_name = by_name or {}
        # The name of each topic, by its id.
        self.names = {topic.topic_id: name for name, topic in self.by_name.items()}
        self.config_names = {name for topic in self.by_name.values() for name in topic.configs}
        """The configs that some topic sets, and perhaps some that are no longer set."""
        self.similar_names = SimilarNames(self.by_name)

    def has_partition(self, name: TopicPartition) -> bool:
        """Whether the topic exists and has this partition."""
        topic = self.by_name.get(name.topic)
        return topic is not None and 0 <= name.partition < topic.partition_count

    def create(self, operation: CreateTopic, slot: Slot, page: int) -> Done | Refused:
        """Create a topic, unless its name is taken."""
        if operation.topic in self.by_name:
            return Done(changed=False)
        if operation.topic_id in self.names:
            return _INVALID
        self.by_name[operation.topic] = Topic(
            operation.topic_id, operation.partition_count, operation.configs, slot, page
        )
        self.names[operation.topic_id] = operation.topic
        self.similar_names.add(operation.topic)
        self.config_names.update(operation.configs)
        return Done()

    def delete(self, name: str) -> Topic | None:
        """Delete a topic, and return it."""
        topic = self.by_name.pop(name, None)
        if topic is not None:
            del self.names[topic.topic_id]
            self.similar_names.remove(name)
        return topic

    def create_partitions(self, operation: CreatePartitions) -> Done | Refused:
        """Increase a topic's partition count."""
        topic = self.by_name.get(operation.topic)
        if topic is None:
            return _UNKNOWN
        if operation.partition_count <= topic.partition_count:
            return _INVALID
        self.by_name[operation.topic] = msgspec.structs.replace(
            topic, partition_count=operation.partition_count
        )
        return Done()

    def alter(self, operation: AlterTopic) -> Done | Refused:
        """Change a topic's configs."""
        topic = self.by_name.get(operation.topic)
        if topic is None:
            return _UNKNOWN
        merged = {**topic.configs, **operation.configs}
        configs = {key: value for key, value in merged.items() if value is not None}
        self.by_name[operation.topic] = msgspec.structs.replace(topic, configs=configs)
        self.config_names.update(configs)
        return Done(configs != topic.configs)
