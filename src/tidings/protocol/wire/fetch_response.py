"""Hand-written encoder of Fetch responses, which does not copy record bytes.

`encode` knows the layouts of `VERSIONS`:

    start      throttle time; 7: error code, session id
    topics     name (13: id), partitions
    partition  index, error code, high watermark, last stable offset; 5: log start offset;
               aborted transactions; 11: preferred read replica; records; 12: compact and tagged

The tests compare it with the schema library's reader.
"""

import asyncio
import struct
from collections.abc import Sequence

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.isolation import AbortedTransaction
from tidings.protocol.batches.stamping import COPIED_BYTES_MAX
from tidings.protocol.wire.encoding import write_uvarint

VERSIONS = range(4, 19)
"""The versions whose layout this encoder knows."""

FLEXIBLE_FROM = 12
TOPIC_IDS_FROM = 13
_SESSIONS_FROM = 7
_LOG_START_OFFSET_FROM = 5
_PREFERRED_REPLICA_FROM = 11

NO_OFFSET = -1
NO_SESSION = 0
NO_REPLICA = -1
NO_ERROR = ErrorCode.none
"""Looking up an enum's member takes twice as long as looking up a global."""

_PARTITIONS_PER_TURN = 500

_COUNT = struct.Struct(">i")
_SIZE = struct.Struct(">h")
_START = struct.Struct(">ihi")
_PARTITION = struct.Struct(">ihqq")
_FLEXIBLE_PARTITION = struct.Struct(">ihqqq")
_ABORTED = struct.Struct(">qq")
_LOG_START_OFFSET = struct.Struct(">q")
_NO_THROTTLE = bytes(4)
_NULL_ARRAY = b"\xff\xff\xff\xff"
_EMPTY_TAIL = b"\0" + _COUNT.pack(NO_REPLICA) + b"\1\0"
"""The trailing bytes of a partition with no records, in version 12 and later."""
_EMPTY_TAIL_COMMITTED = b"\1" + _EMPTY_TAIL[1:]
"""Like `_EMPTY_TAIL`, with an empty list of aborted transactions."""


class FetchedPartition(msgspec.Struct, frozen=True, gc=False):
    """The result for one partition."""

    partition: int
    error_code: ErrorCode
    high_watermark: int = NO_OFFSET
    last_stable_offset: int = NO_OFFSET
    log_start_offset: int = NO_OFFSET
    records: Sequence[bytes | memoryview] = ()
    """The stamped batches, in any number of buffers."""
    size_bytes: int = 0
    """The total size of `records`."""
    aborted: Sequence[AbortedTransaction] = ()
    """Aborted transactions, whose records a `read_committed` consumer skips."""
    next_offset: int = NO_OFFSET
    """The offset after `records`, if there are any. It is not sent."""
    preferred_replica: int = NO_REPLICA
    """The broker from which the consumer should fetch instead."""

    def end_offset(self, *, is_committed: bool) -> int:
        """Return the last stable offset if `is_committed`, otherwise the high watermark."""
        return self.last_stable_offset if is_committed else self.high_watermark


class FetchedTopic(msgspec.Struct, frozen=True, gc=False):
    """The results for one topic."""

    name: str
    topic_id: bytes
    """The 16-byte topic id, which replaces the name in version 13 and later."""
    partitions: Sequence[FetchedPartition]


class _Output:
    """Collects output buffers. Small parts are concatenated, and large parts are kept as views."""

    def __init__(self) -> None:
        self.pending = bytearray()
        self._buffers: list[bytes | memoryview] = []

    def add_records(self, records: Sequence[bytes | memoryview]) -> None:
        pending = self.pending
        for buffer in records:
            if len(buffer) <= COPIED_BYTES_MAX:
                pending += buffer
                continue
            if pending:
                self.flush()
            self._buffers.append(buffer)

    def flush(self) -> None:
        self._buffers.append(bytes(self.pending))
        self.pending.clear()

    def finish(self) -> list[bytes | memoryview]:
        self._buffers.append(bytes(self.pending))
        return self._buffers


def encode(
    version: int,
    topics: Sequence[FetchedTopic],
    *,
    error_code: ErrorCode = ErrorCode.none,
    session_id: int = NO_SESSION,
    lists_aborted: bool = False,
) -> list[bytes | memoryview]:
    """Return the body of a Fetch response, as buffers to be sent one after the other.

    With `lists_aborted`, for clients that read committed records only, each partition has a list of
    aborted transactions; otherwise that field is null.
    """
    out = _start(version, len(topics), error_code, session_id)
    write = _write_flexible_partitions if version >= FLEXIBLE_FROM else _write_partitions
    for topic in topics:
        _begin_topic(out, version, topic)
        write(out, version, topic.partitions, lists_aborted=lists_aborted)
        _end_struct(out, version)
    return _finish(out, version)


async def encode_paced(
    version: int, topics: Sequence[FetchedTopic], *, session_id: int, lists_aborted: bool
) -> list[bytes | memoryview]:
    """Like `encode`, but in steps, for a large response."""
    out = _start(version, len(topics), ErrorCode.none, session_id)
    write = _write_flexible_partitions if version >= FLEXIBLE_FROM else _write_partitions
    partition_count = 0
    for topic in topics:
        _begin_topic(out, version, topic)
        for first in range(0, len(topic.partitions), _PARTITIONS_PER_TURN):
            partitions = topic.partitions[first : first + _PARTITIONS_PER_TURN]
            write(out, version, partitions, lists_aborted=lists_aborted)
            partition_count += len(partitions)
            if partition_count >= _PARTITIONS_PER_TURN:
                partition_count = 0
                out.flush()
                await asyncio.sleep(0)
        _end_struct(out, version)
    return _finish(out, version)


def _start(version: int, topic_count: int, error_code: ErrorCode, session_id: int) -> _Output:
    out = _Output()
    if version < _SESSIONS_FROM:
        out.pending += _NO_THROTTLE
    else:
        out.pending += _START.pack(0, error_code, session_id)
    if version < FLEXIBLE_FROM:
        out.pending += _COUNT.pack(topic_count)
    else:
        write_uvarint(out.pending, topic_count + 1)
    return out


def _end_struct(out: _Output, version: int) -> None:
    if version >= FLEXIBLE_FROM:
        out.pending.append(0)


def _finish(out: _Output, version: int) -> list[bytes | memoryview]:
    _end_struct(out, version)
    return out.finish()


def throttled(
    version: int, body: Sequence[bytes | memoryview], delay_ms: int
) -> list[bytes | memoryview]:
    """Set the throttle time in a response body returned by `encode`."""
    del version
    first, *others = body
    return [_COUNT.pack(delay_ms) + first[len(_NO_THROTTLE) :], *others]


def _begin_topic(out: _Output, version: int, topic: FetchedTopic) -> None:
    pending, name = out.pending, topic.name.encode()
    if version < FLEXIBLE_FROM:
        pending += _SIZE.pack(len(name)) + name + _COUNT.pack(len(topic.partitions))
        return
    if version >= TOPIC_IDS_FROM:
        pending += topic.topic_id
    else:
        write_uvarint(pending, len(name) + 1)
        pending += name
    write_uvarint(pending, len(topic.partitions) + 1)


def _write_partitions(
    out: _Output, version: int, partitions: Sequence[FetchedPartition], *, lists_aborted: bool
) -> None:
    for partition in partitions:
        out.pending += _PARTITION.pack(
            partition.partition,
            partition.error_code,
            partition.high_watermark,
            partition.last_stable_offset,
        )
        if version >= _LOG_START_OFFSET_FROM:
            out.pending += _LOG_START_OFFSET.pack(partition.log_start_offset)
        out.pending += _COUNT.pack(len(partition.aborted)) if lists_aborted else _NULL_ARRAY
        if lists_aborted:
            for transaction in partition.aborted:
                out.pending += _ABORTED.pack(transaction.producer_id, transaction.first_offset)
        if version >= _PREFERRED_REPLICA_FROM:
            out.pending += _COUNT.pack(partition.preferred_replica)
        out.pending += _COUNT.pack(partition.size_bytes)
        out.add_records(partition.records)


def _write_flexible_partitions(
    out: _Output, _version: int, partitions: Sequence[FetchedPartition], *, lists_aborted: bool
) -> None:
    # `add_records` may empty it, but keeps the object.
    pending = out.pending
    empty_tail = _EMPTY_TAIL_COMMITTED if lists_aborted else _EMPTY_TAIL
    for partition in partitions:
        pending += _FLEXIBLE_PARTITION.pack(
            partition.partition,
            partition.error_code,
            partition.high_watermark,
            partition.last_stable_offset,
            partition.log_start_offset,
        )
        if not partition.records and not partition.aborted and partition.preferred_replica < 0:
            pending += empty_tail
            continue
        write_uvarint(pending, len(partition.aborted) + 1 if lists_aborted else 0)
        if lists_aborted:
            for transaction in partition.aborted:
                pending += _ABORTED.pack(transaction.producer_id, transaction.first_offset)
                pending.append(0)
        pending += _COUNT.pack(partition.preferred_replica)
        write_uvarint(pending, partition.size_bytes + 1)
        out.add_records(partition.records)
        pending.append(0)
