"""Hand-written encoder of Produce responses, which is faster than the general encoder.

`encode` knows the layouts of `VERSIONS`:

    topics     name (13: id), partitions
    partition  index, error code, base offset, log append time; 5: log start offset;
               8: record errors, error message; 9: compact and tagged
    then       throttle time

The tests compare it with the schema library's reader.
"""

import struct
from collections.abc import Sequence
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.protocol.wire.encoding import write_uvarint

VERSIONS = range(3, 14)
"""The versions whose layout this encoder knows."""

FLEXIBLE_FROM = 9
TOPIC_IDS_FROM = 13
_LOG_START_OFFSET_FROM = 5
_ERROR_MESSAGE_FROM = 8

NO_OFFSET = -1
"""The offset reported for a partition whose produce failed."""

NO_TIME_MS = -1

_COUNT = struct.Struct(">i")
_SIZE = struct.Struct(">h")
_PARTITION = struct.Struct(">ihqq")
_LOG_START_OFFSET = struct.Struct(">q")
_NULL_STRING = b"\xff\xff"
_NO_THROTTLE = bytes(4)


class ProducedPartition(NamedTuple):
    """The result for one partition."""

    partition: int
    error_code: ErrorCode
    base_offset: int = NO_OFFSET
    log_append_time_ms: int = NO_TIME_MS
    log_start_offset: int = NO_OFFSET
    error_text: str | None = None
    record_errors: Sequence[tuple[int, str]] = ()
    """An (index in the batch, error message) pair for each invalid record."""


class ProducedTopic(NamedTuple):
    """The results for one topic."""

    name: str
    topic_id: bytes
    """The 16-byte topic id, which replaces the name in version 13 and later."""
    partitions: Sequence[ProducedPartition]


def encode(version: int, topics: Sequence[ProducedTopic]) -> bytes:
    """Return the body of a Produce response."""
    out = bytearray()
    if version < FLEXIBLE_FROM:
        _write_topics(out, version, topics)
        out += _NO_THROTTLE
    else:
        _write_flexible_topics(out, version, topics)
        out += _NO_THROTTLE
        out.append(0)
    return bytes(out)


def throttled(version: int, body: Sequence[bytes | memoryview], delay_ms: int) -> list[bytes]:
    """Set the throttle time in a response body returned by `encode`."""
    data = b"".join(body)
    end = len(data) - 1 if version >= FLEXIBLE_FROM else len(data)
    return [data[: end - len(_NO_THROTTLE)] + _COUNT.pack(delay_ms) + data[end:]]


def _write_topics(out: bytearray, version: int, topics: Sequence[ProducedTopic]) -> None:
    out += _COUNT.pack(len(topics))
    for topic in topics:
        _write_string(out, topic.name)
        out += _COUNT.pack(len(topic.partitions))
        for partition in topic.partitions:
            out += _PARTITION.pack(*partition[:4])
            if version >= _LOG_START_OFFSET_FROM:
                out += _LOG_START_OFFSET.pack(partition.log_start_offset)
            if version >= _ERROR_MESSAGE_FROM:
                out += _COUNT.pack(len(partition.record_errors))
                for index, text in partition.record_errors:
                    out += _COUNT.pack(index)
                    _write_string(out, text)
                _write_string(out, partition.error_text)


def _write_string(out: bytearray, text: str | None) -> None:
    if text is None:
        out += _NULL_STRING
        return
    data = text.encode()
    out += _SIZE.pack(len(data))
    out += data


def _write_flexible_topics(out: bytearray, version: int, topics: Sequence[ProducedTopic]) -> None:
    write_uvarint(out, len(topics) + 1)
    for topic in topics:
        if version >= TOPIC_IDS_FROM:
            out += topic.topic_id
        else:
            _write_compact_string(out, topic.name)
        write_uvarint(out, len(topic.partitions) + 1)
        for partition in topic.partitions:
            out += _PARTITION.pack(*partition[:4])
            out += _LOG_START_OFFSET.pack(partition.log_start_offset)
            write_uvarint(out, len(partition.record_errors) + 1)
            for index, text in partition.record_errors:
                out += _COUNT.pack(index)
                _write_compact_string(out, text)
                out.append(0)
            _write_compact_string(out, partition.error_text)
            out.append(0)
        out.append(0)


def _write_compact_string(out: bytearray, text: str | None) -> None:
    if text is None:
        out.append(0)
        return
    data = text.encode()
    write_uvarint(out, len(data) + 1)
    out += data
