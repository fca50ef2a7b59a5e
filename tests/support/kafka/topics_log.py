"""A fake log that has only topics."""

from dataclasses import dataclass, field

from tests.support.kafka.configured_log import ConfiguredLog
from tidings.core.shared_documents import SharedDocuments
from tidings.core.topics import Topics
from tidings.errors import TidingsError
from tidings.types import TopicPartition


@dataclass
class Topic:
    topic_id: bytes
    partition_count: int
    configs: dict[str, str] = field(default_factory=dict)


@dataclass
class TopicsState:
    topics: dict[str, Topic] = field(default_factory=dict)
    topic_ids: dict[bytes, str] = field(default_factory=dict)
    shared: SharedDocuments = field(default_factory=SharedDocuments)
    topic_table: Topics = field(default_factory=Topics)

    def has_partition(self, name: TopicPartition) -> bool:
        topic = self.topics.get(name.topic)
        return topic is not None and 0 <= name.partition < topic.partition_count


class TopicsLog(ConfiguredLog):
    """A fake log that can create topics. Topic ids count up from 1."""

    inline_bytes_max = 64 * 1024

    def __init__(self, **partition_counts: int) -> None:
        self.state = TopicsState()
        self.barriers = 0
        self.error: TidingsError | None = None
        for name, partition_count in partition_counts.items():
            self._add(name, partition_count)

    def has_room_to_linger(self) -> bool:
        return False

    async def barrier(self) -> None:
        self.barriers += 1

    async def create_topic(
        self, topic: str, partition_count: int = 1, *, configs: dict[str, str] | None = None
    ) -> bool:
        if self.error:
            raise self.error
        self._add(topic, partition_count, configs)
        return True

    def _add(self, name: str, partition_count: int, configs: dict[str, str] | None = None) -> None:
        topic_id = (len(self.state.topics) + 1).to_bytes(16, "big")
        topic = Topic(topic_id, partition_count, configs or {})
        self.state.topics[name] = topic
        self.state.topic_ids[topic.topic_id] = name
