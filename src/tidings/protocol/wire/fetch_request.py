"""Fast reader for the typical Fetch request: a few partitions, and no tagged fields.

It is many times faster than the general reader, which handles all other requests. In `VERSIONS`, a
whole request is:

    8  API key, version, correlation id
    2  size of the client id           4  session id
       and the client id               4  session epoch
    1  0: no tagged fields             1  number of topics + 1, and the topics
    4  replica id; not from 15 on      1  1: no topics that the session forgets
    4  max wait                       1.. size + 1 and name of the client's rack
    4  min bytes                       1  0: no tagged fields
    4  max bytes
    1  isolation level

A topic is its id (16 bytes), the number of partitions + 1, the partitions, and 0 for no tagged
fields. A partition is a `PartitionFields`.
"""

import struct
from collections.abc import Mapping, Sequence

import msgspec

VERSIONS = range(13, 19)
"""The versions whose layout this reader knows. Others go to the general reader."""

REQUEST_BYTES_MAX = 4096
"""The size limit for this reader (about 120 partitions). Larger requests use the general reader."""

_REPLICA_ID_BEFORE = 15
_REPLICA_ID_BYTES = 4
_NULL = 0xFFFF
_TOPIC_ID_BYTES = 16
_LIMITS = struct.Struct(">iiibiiB")
_PARTITION = struct.Struct(">iiqiqiB")

_FINAL_EPOCH = -1

_EMPTY = 1
"""The length prefix of an empty compact array."""

_LONG_SIZE = 0x80
"""The smallest compact length prefix that takes more than one byte."""

PartitionFields = tuple[int, int, int, int, int, int, int]
"""Index, leader epoch, fetch offset, last fetched epoch, log start offset, max bytes, and 0."""


class SmallFetch(msgspec.Struct, frozen=True, gc=False):
    """A decoded Fetch request for a few partitions."""

    max_wait_ms: int
    min_bytes: int
    size_bytes_max: int
    isolation_level: int
    session_id: int
    session_epoch: int
    topics: Mapping[bytes, Sequence[PartitionFields]]
    """The requested partitions, keyed by topic id."""
    rack: str


def read_few_partitions(version: int, frame: bytes | memoryview) -> SmallFetch | None:
    """Decode a frame; return None if it needs the general reader."""
    if version not in VERSIONS or len(frame) > REQUEST_BYTES_MAX:
        return None
    try:
        return _read(version, bytes(frame))
    except IndexError, ValueError, struct.error:
        return None


def is_farewell(version: int, frame: bytes | memoryview) -> bool:
    """Whether a request has no partitions and ends its session, as when a Java consumer closes."""
    request = read_few_partitions(version, frame)
    return request is not None and not request.topics and request.session_epoch == _FINAL_EPOCH


def _read(version: int, frame: bytes) -> SmallFetch | None:
    size = frame[8] << 8 | frame[9]
    position = 10 if size == _NULL else 10 + size
    # Decoded only to reject invalid UTF-8, like the general reader.
    str(frame[10:position], "utf-8")
    if frame[position]:
        return None
    position += 1 if version >= _REPLICA_ID_BEFORE else 1 + _REPLICA_ID_BYTES
    max_wait_ms, min_bytes, size_bytes_max, isolation_level, session_id, epoch, topic_size = (
        _LIMITS.unpack_from(frame, position)
    )
    position += _LIMITS.size
    topics: dict[bytes, Sequence[PartitionFields]] = {}
    for _ in range(topic_size - 1):
        topic_id = frame[position : position + _TOPIC_ID_BYTES]
        partition_size, start = frame[position + _TOPIC_ID_BYTES], position + _TOPIC_ID_BYTES + 1
        position = start + (partition_size - 1) * _PARTITION.size
        # Each partition ends with the number of its tagged fields, and so does the topic.
        tags = frame[start + _PARTITION.size - 1 : position : _PARTITION.size]
        if not 0 < partition_size < _LONG_SIZE or any(tags) or frame[position]:
            return None
        topics[topic_id] = list(_PARTITION.iter_unpack(frame[start:position]))
        position += 1
    rack_size = frame[position + 1]
    end = position + 1 + rack_size
    rack = str(frame[position + 2 : end], "utf-8")
    is_typical = (
        topic_size < _LONG_SIZE
        # The dictionary is smaller if a topic is named twice.
        and topic_size == len(topics) + 1
        and frame[position] == _EMPTY
        and 0 < rack_size < _LONG_SIZE
        and not frame[end]
    )
    if not is_typical:
        return None
    return SmallFetch(
        max_wait_ms, min_bytes, size_bytes_max, isolation_level, session_id, epoch, topics, rack
    )
