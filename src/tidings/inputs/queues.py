"""The configs that make a job queue out of two topics and a share group.

A queue named `jobs` is the topic `jobs`, the share group `jobs` and the topic `dlq.jobs`. The
broker knows no queues: each of these configs also works alone.
"""

from collections.abc import Mapping
from typing import NamedTuple

from tidings.inputs.config_type import split_list
from tidings.inputs.topic_configs import DEAD_LETTERS_ENABLE, RETENTION_GROUPS, UNLIMITED

OFFSET_RESET = "share.auto.offset.reset"
ISOLATION = "share.isolation.level"
MEMBER_LOCKS = "share.member.max.record.locks"
LOCK_DURATION = "share.record.lock.duration.ms"
DELIVERY_LIMIT = "share.delivery.count.limit"
BACKOFF = "share.redelivery.backoff.ms"
LETTER_TOPIC = "errors.deadletterqueue.topic.name"
LETTER_COPY = "errors.deadletterqueue.copy.record.enable"

LETTER_PREFIX = "dlq."
"""The beginning that brokers require of a dead-letter topic's name by default."""

PARTITION_COUNT = 1
"""Of both topics. With one partition, one broker sees all idle workers and all waiting jobs."""

LETTER_BYTES_MAX = 16 * 1024 * 1024
"""A letter is larger than its job, so its topic must take more than the topic of the jobs."""


class Queue(NamedTuple):
    """A queue. Its topic and its share group have its name."""

    name: str

    @property
    def letter_topic(self) -> str:
        """The name of the dead-letter topic."""
        return LETTER_PREFIX + self.name

    @property
    def topic_configs(self) -> dict[str, str]:
        """The configs of the topic that holds the jobs."""
        return {RETENTION_GROUPS: self.name}

    @property
    def group_configs(self) -> dict[str, str]:
        """The configs of the share group."""
        return {
            OFFSET_RESET: "earliest",
            ISOLATION: "read_committed",
            MEMBER_LOCKS: "1",
            LOCK_DURATION: "3600000",
            DELIVERY_LIMIT: "5",
            BACKOFF: "10000",
            LETTER_TOPIC: self.letter_topic,
            LETTER_COPY: "true",
        }

    @property
    def letter_topic_configs(self) -> dict[str, str]:
        """The configs of the dead-letter topic. They override a cluster's defaults that delete."""
        return {
            DEAD_LETTERS_ENABLE: "true",
            "cleanup.policy": "delete",
            "retention.ms": str(UNLIMITED),
            "retention.bytes": str(UNLIMITED),
            "max.message.bytes": str(LETTER_BYTES_MAX),
        }


def is_queue(topic: str, configs: Mapping[str, str]) -> bool:
    """Whether a topic with these configs keeps its records for the share group of its name."""
    return topic in split_list(configs.get(RETENTION_GROUPS, ""))
