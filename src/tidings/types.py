"""Basic types that every layer shares."""

from typing import Any, NamedTuple, NewType

Slot = NewType("Slot", int)
"""A position in the journal: 0, 1, 2, … Filled once, never changed."""

Offset = NewType("Offset", int)
"""A record's position in its partition, starting at 0."""


class TopicPartition(NamedTuple):
    """A topic name and a partition number."""

    topic: str
    partition: int


type Json = Any
"""Any JSON value."""
