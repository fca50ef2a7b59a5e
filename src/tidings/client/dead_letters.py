"""Reads the origin of a dead letter from its headers, and prepares the record to be sent again."""

from collections.abc import Callable, Iterator
from itertools import zip_longest
from typing import NamedTuple

import msgspec

from tidings.client.file_loader import Outgoing
from tidings.protocol.batches.records import Headers

_INT32_BYTES = 4
_PARTITION_DIGITS_MAX = 10


class Original(NamedTuple):
    """The topic and partition in which a record was before it became a dead letter."""

    topic: str
    partition: int | None


def _int32(data: bytes) -> int | None:
    return int.from_bytes(data) if len(data) == _INT32_BYTES else None


def _decimal(data: bytes) -> int | None:
    return int(data) if data.isdigit() and len(data) <= _PARTITION_DIGITS_MAX else None


_CONVENTIONS: tuple[tuple[str, Callable[[bytes], int | None]], ...] = (
    ("kafka_original-", _int32),  # Spring's retry topics
    ("kafka_dlt-original-", _int32),  # Spring's DeadLetterPublishingRecoverer
    ("__connect.errors.", _decimal),  # Kafka Connect
    ("__streams.errors.", _decimal),  # Kafka Streams
)
"""The prefix of the headers `topic` and `partition`, and the encoding of the partition."""


def originals_of(headers: Headers) -> Iterator[Original]:
    """Yield the origins that the headers name. A record that failed twice can have several."""
    for prefix, read_partition in _CONVENTIONS:
        topics = [value for name, value in headers if name == f"{prefix}topic"]
        partitions = [value for name, value in headers if name == f"{prefix}partition"]
        for topic, partition in zip_longest(topics, partitions):
            if topic:
                yield Original(topic.decode(errors="replace"), read_partition(partition or b""))


def resent(record: Outgoing, topic: str, partitions: int) -> Outgoing:
    """Return a record as it is sent again to a topic that has this number of partitions.

    The record loses its timestamp, because retention could delete an old record at once. It gets
    the partition that its headers name in that topic. Otherwise, its key decides the partition.
    """
    named = [
        original.partition
        for original in originals_of(record.headers)
        if original.topic == topic
        and original.partition is not None
        and original.partition < partitions
    ]
    return msgspec.structs.replace(
        record, timestamp_ms=None, partition=named[-1] if named else None
    )
