"""The configs that make a job queue out of two topics and a share group.

A queue named `jobs` is the topic `jobs`, the share group `jobs` and the topic `dlq.jobs`. The
broker knows no queues: each of these configs also works alone.
"""

from collections.abc import Mapping
from typing import NamedTuple

from tidings.inputs.config_type import split_list
from tidings.inputs.topic_configs import (
    DEAD_LETTERS_ENABLE,
    RETENTION_GROUPS,
    TOPIC_CONFIGS,
    UNLIMITED,
)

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


class OwnConfigs(NamedTuple):
    """The configs that are set for the parts of a queue. None stands for a missing topic."""

    topic: Mapping[str, str] | None
    group: Mapping[str, str]
    letters: Mapping[str, str] | None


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

    def has_own_letters(self, group_configs: Mapping[str, str]) -> bool:
        """Whether the queue's letters go to `letter_topic`, and not to a topic of the user's."""
        return group_configs.get(LETTER_TOPIC, self.letter_topic) == self.letter_topic

    def missing_configs(self, found: OwnConfigs, chosen: Mapping[str, str]) -> OwnConfigs:
        """Return the configs that a creation must set. None leaves a topic as it is, or missing.

        A queue that exists keeps what its users have changed since. For a new queue, the `chosen`
        configs come first, then those of an adopted topic or group, and then the defaults.
        """
        is_new = not is_queue(self.name, found.topic or {})
        topic, group = split_configs(chosen if is_new else {})
        if is_new or not found.group:
            group = _without(self.group_configs, found.group) | group
        letters = None
        if self.has_own_letters({**found.group, **group}) and (is_new or found.letters is None):
            letters = _without(self.letter_topic_configs, found.letters or {})
            letters[DEAD_LETTERS_ENABLE] = "true"
        holders = ({**(found.topic or {}), **topic}).get(RETENTION_GROUPS, "")
        topic[RETENTION_GROUPS] = ",".join(split_list(f"{holders},{self.name}"))
        return OwnConfigs(topic if is_new else None, group, letters)


def _without(configs: Mapping[str, str], present: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in configs.items() if name not in present}


def split_configs[Value](configs: Mapping[str, Value]) -> tuple[dict[str, Value], dict[str, Value]]:
    """Return the configs of a queue's topic, and those of its group."""
    topic = {name: value for name, value in configs.items() if name in TOPIC_CONFIGS}
    return topic, {name: value for name, value in configs.items() if name not in topic}


def is_queue(topic: str, configs: Mapping[str, str]) -> bool:
    """Whether a topic with these configs keeps its records for the share group of its name."""
    return topic in split_list(configs.get(RETENTION_GROUPS, ""))
