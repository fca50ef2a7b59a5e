"""Encodes and decodes the classic consumer protocol fields that a coordinator needs.

These are Kafka's ConsumerProtocolSubscription and ConsumerProtocolAssignment, in all versions. A
version is an INT16. Arrays have an INT32 count, strings an INT16 length, and bytes an INT32 length,
-1 for null. Fields that later versions append are ignored.

    subscription   version, topics, user data, and from version 1 the owned partitions
    assignment     version, partitions, user data
    partitions     an array of topics, each with an INT32 array of partitions
"""

import struct
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

PROTOCOL_TYPE = "consumer"
"""The protocol type whose metadata and assignments have these layouts."""

SHARE_PROTOCOL_TYPE = "share"
"""The protocol type of share groups, for tools."""

STREAMS_PROTOCOL_TYPE = "streams"
"""The protocol type of streams groups, for tools."""

_OLDEST_VERSION = 0
"""The version that all clients can read. Later versions only append fields."""

_NEWEST_VERSION = 3
"""Assignments have the same fields up to this version."""

_NO_BYTES = struct.pack(">i", -1)


class Subscription(NamedTuple):
    """A consumer's metadata when it joins."""

    topics: list[str]
    owned: list[tuple[str, int]]
    """The partitions that the consumer still owns; empty with eager rebalancing."""


class _Reader:
    """Reads fields sequentially. An oversized array count fails at the first missing item.

    Raises `struct.error` or `UnicodeDecodeError` on invalid input.
    """

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def number(self, layout: str) -> int:
        number: int = struct.unpack_from(layout, self._data, self._at)[0]
        self._at += struct.calcsize(layout)
        return number

    def take(self, size: int) -> bytes:
        if size < 0 or self._at + size > len(self._data):
            raise struct.error("the bytes end too early")
        self._at += size
        return self._data[self._at - size : self._at]

    def name(self) -> str:
        return self.take(self.number(">h")).decode()

    def opaque(self) -> bytes:
        return self.take(max(0, self.number(">i")))

    def partitions(self) -> list[tuple[str, int]]:
        partitions = []
        for _ in range(self.number(">i")):
            name = self.name()
            partitions += [(name, self.number(">i")) for _ in range(self.number(">i"))]
        return partitions


def read_topics(metadata: bytes) -> list[str] | None:
    """Return the subscribed topics in order; None for invalid input."""
    reader = _Reader(metadata)
    try:
        reader.number(">h")
        return [reader.name() for _ in range(reader.number(">i"))]
    except struct.error, UnicodeDecodeError:
        return None


def read_subscription(metadata: bytes) -> Subscription | None:
    """Decode a subscription; None for invalid input."""
    reader = _Reader(metadata)
    try:
        version = reader.number(">h")
        topics = [reader.name() for _ in range(reader.number(">i"))]
        reader.opaque()
        return Subscription(topics, reader.partitions() if version >= 1 else [])
    except struct.error, UnicodeDecodeError:
        return None


_STICKY = ("sticky", "cooperative-sticky")
"""Assignors whose user data is only the previous assignment, which the broker knows anyway."""


def read_assignment(assignment: bytes, assignor: str | None = None) -> list[tuple[str, int]] | None:
    """Decode an assignment; None for invalid input or custom user data.

    Empty input is an empty assignment.
    """
    if not assignment:
        return []
    reader = _Reader(assignment)
    try:
        reader.number(">h")
        partitions = reader.partitions()
        return None if reader.opaque() and assignor not in _STICKY else partitions
    except struct.error, UnicodeDecodeError:
        return None


def write_assignment(partitions: Mapping[str, Iterable[int]], subscription: bytes = b"") -> bytes:
    """Encode an assignment. As in Kafka, its version follows that of the member's subscription."""
    version = min(int.from_bytes(subscription[:2]), _NEWEST_VERSION)
    parts = [struct.pack(">hi", version, len(partitions))]
    for topic, numbers in partitions.items():
        held = list(numbers)
        parts += [_name(topic), struct.pack(f">i{len(held)}i", len(held), *held)]
    return b"".join((*parts, _NO_BYTES))


def write_subscription(topics: Sequence[str]) -> bytes:
    """Encode the subscription of a consumer that owns no partitions."""
    head = struct.pack(">hi", _OLDEST_VERSION, len(topics))
    return b"".join((head, *map(_name, topics), _NO_BYTES))


def _name(topic: str) -> bytes:
    encoded = topic.encode()
    return struct.pack(">h", len(encoded)) + encoded
