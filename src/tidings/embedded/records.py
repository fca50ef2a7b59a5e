"""The record types of the embedded log."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import msgspec

Header = tuple[str, bytes | None]
"""A header's key and value. Keys may repeat; their order is kept."""

Headers = Sequence[Header] | Mapping[str, bytes | None]
"""The headers of a new record: pairs, or a dictionary."""


@dataclass(frozen=True, slots=True)
class NewRecord:
    """A record to append."""

    value: bytes | None
    """None is a tombstone, as in Kafka: it deletes the key."""

    key: bytes | None = None
    headers: Headers = ()
    timestamp_ms: int | None = None
    """Milliseconds since the Unix epoch. Defaults to the time of the append."""


class Record(msgspec.Struct, frozen=True, eq=False, gc=False):
    """A stored record. Comparisons ignore its `topic_id`."""

    topic: str
    partition: int
    offset: int
    """The record's offset in its partition: 0, 1, 2, …"""
    timestamp_ms: int
    """Milliseconds since the Unix epoch."""
    key: bytes | None
    value: bytes | None
    headers: tuple[Header, ...] = ()
    topic_id: bytes = b""
    """The topic id, which changes if the topic is deleted and recreated."""

    def __eq__(self, other: object) -> bool:
        return self._contents() == other._contents() if type(other) is Record else NotImplemented

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(self._contents())

    def __repr__(self) -> str:
        pairs = zip(self.__struct_fields__, self._contents(), strict=False)
        return f"Record({', '.join(f'{name}={value!r}' for name, value in pairs)})"

    def _contents(self) -> tuple[object, ...]:
        return msgspec.structs.astuple(self)[:-1]


@dataclass(frozen=True, slots=True)
class TopicInfo:
    """The partition count and configs of a topic."""

    partitions: int
    configs: Mapping[str, str]
    """The configs that were set explicitly. The others have Kafka's defaults."""
