"""Kafka's rules for topic names."""

import re

from tidings.core.topics import SimilarNames
from tidings.errors import InvalidRequest

NAME_CHARACTERS_MAX = 249
"""The maximum length of a topic name."""

OFFSETS_TOPIC = "__consumer_offsets"
"""The topic into which a broker mirrors committed offsets, if it exists."""

INTERNAL_TOPICS = frozenset((OFFSETS_TOPIC, "__transaction_state", "__share_group_state"))
"""The topics in which Kafka's coordinators store their state. Tidings uses the journal instead.

As in Kafka, an administrator may create them, and producers may not write to them. A client's
Metadata request never creates them.
"""

METADATA_TOPIC = "__cluster_metadata"
"""The metadata log of Kafka's controllers. Clients cannot create a topic with this name."""

_NAME = re.compile(r"[A-Za-z0-9._-]+")


def name_refusal(name: str) -> str | None:
    """Return why a topic name is invalid, or None if it is valid."""
    if not name:
        return "the topic name must not be empty"
    if name in (".", ".."):
        return f"{name!r} is not a valid topic name"
    if len(name) > NAME_CHARACTERS_MAX:
        return f"a topic name may have at most {NAME_CHARACTERS_MAX} characters, not {len(name)}"
    if not _NAME.fullmatch(name):
        return f"{name!r} has characters other than ASCII letters, digits, '.', '_' and '-'"
    return None


class InvalidTopicName(InvalidRequest):
    """No new topic may have this name."""


class CollidingName(InvalidTopicName):
    """A name differs from another only in '.' and '_', which Kafka's metrics cannot tell apart."""

    def __init__(self, name: str, other: str) -> None:
        super().__init__(f"{name} and {other} differ only in '.' and '_'; choose another name")
        self.other = other


def check_new_name(name: str, *taken: SimilarNames) -> None:
    """Check the name of a new topic beside those of existing or planned topics.

    Raises:
        InvalidTopicName: No topic may have this name.
    """
    if reason := name_refusal(name):
        raise InvalidTopicName(reason)
    if name == METADATA_TOPIC:
        raise InvalidTopicName(f"the name {name} is reserved; choose another name")
    for names in taken:
        if other := names.other_than(name):
            raise CollidingName(name, other)
