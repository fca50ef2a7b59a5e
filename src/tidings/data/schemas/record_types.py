"""The names of record types, and when the fields of a value do not tell its type.

`Locked {account}` and `Unlocked {account}` have the same fields. Such values get the additional
field `TYPE`; others get it only on request.
"""

from collections.abc import Set
from typing import NamedTuple

TYPE = "@type"
"""The field with the full name of an Avro record or Protobuf message, or a JSON Schema's title."""

SCHEMA_ID = "@schema_id"
"""The field with the id of the schema that a key or value was written with."""

TYPES_MAX = 200
"""The number of types that are compared in a topic. Further ones count as ambiguous."""


class RecordType(NamedTuple):
    """The type of a key or value."""

    name: str
    fields: frozenset[str] = frozenset()
    required: frozenset[str] = frozenset()
    """The fields that are never null or missing."""

    def allows(self, names: Set[str]) -> bool:
        """Return whether a value of this type can have exactly these fields."""
        return self.required <= names <= self.fields

    def resembles(self, other: RecordType) -> bool:
        """Return whether a value of this type and one of another type can have the same fields."""
        return self.name != other.name and (
            self.required <= other.fields and other.required <= self.fields
        )


class TopicTypes:
    """The record types that have occurred in the keys or the values of a topic."""

    def __init__(self) -> None:
        self.seen: dict[RecordType, None] = {}

    def add(self, record_type: RecordType) -> RecordType | None:
        """Note a type. If it is new, return an earlier type that it resembles."""
        if record_type in self.seen or not record_type.name:
            return None
        others = [other for other in self.seen if other.name != record_type.name]
        if len(self.seen) >= TYPES_MAX:
            return next(iter(others), None)
        self.seen[record_type] = None
        return next(filter(record_type.resembles, others), None)
