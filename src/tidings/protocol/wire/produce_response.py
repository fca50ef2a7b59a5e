"""Hand-written encoder of Produce responses, which is faster than the general encoder.

`encode` knows the layouts of `VERSIONS`:

    topics     name (13: id), partitions
    partition  index, error code, base offset, log append time; 5: log start offset;
               8: record errors, error message; 9: compact and tagged
    then       throttle time

The tests compare it with the schema library's reader.
"""

from collections.abc import Sequence
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.compiled.output import Output

VERSIONS = range(3, 14)
"""The versions whose layout this encoder knows."""

FLEXIBLE_FROM = _FLEXIBLE_FROM = 9
TOPIC_IDS_FROM = _TOPIC_IDS_FROM = 13
_LOG_START_OFFSET_FROM = 5
_ERROR_MESSAGE_FROM = 8

NO_OFFSET = -1
"""The offset reported for a partition whose produce failed."""

NO_TIME_MS = -1

_THROTTLE_BYTES = 4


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


class ResponseWriter:
    """Writes responses, one after another. Only `encode` and `produce_codec` call its methods."""

    def __init__(self) -> None:
        self._out = Output(256)
        self._version = 0

    def begin_frame(self, version: int, correlation_id: int) -> None:
        """Begin a response that has its size prefix and its header."""
        self._version, self._out.size = version, 0
        self._out.add_number(4, 0)
        self._out.add_number(4, correlation_id)
        self._add_tags()

    def take_frame(self) -> bytes:
        """Return the response that `begin_frame` has begun."""
        self._out.set_number(0, 4, self._out.size - 4)
        return self._out.take()

    def add_topics(self, topics: Sequence[ProducedTopic]) -> None:
        """Write a whole body. The other methods write its parts."""
        self.begin_topics(len(topics))
        for name, topic_id, partitions in topics:
            self.begin_topic(name, topic_id, len(partitions))
            for index, code, offset, time_ms, start_offset, text, errors in partitions:
                self.add_partition(index, code, offset, time_ms, start_offset, text, errors)
            self.end_topic()
        self.end_topics()

    def begin_topics(self, count: int) -> None:
        """Begin a body."""
        self._add_length(4, count)

    def end_topics(self) -> None:
        """End a body."""
        self._out.add_number(4, 0)  # the throttle time
        self._add_tags()

    def begin_topic(self, name: str, topic_id: bytes, partition_count: int) -> None:
        """Begin a `ProducedTopic`."""
        if self._version < _TOPIC_IDS_FROM:
            self._add_text(name)
        else:
            self._out.add_bytes(topic_id)
        self._add_length(4, partition_count)

    def end_topic(self) -> None:
        """End a `ProducedTopic`."""
        self._add_tags()

    def add_partition(
        self,
        index: int,
        error_code: int,
        base_offset: int,
        log_append_time_ms: int,
        log_start_offset: int,
        error_text: str | None,
        record_errors: Sequence[tuple[int, str]],
    ) -> None:
        """Write a `ProducedPartition`."""
        out = self._out
        out.add_number(4, index)
        out.add_number(2, error_code)
        out.add_number(8, base_offset)
        out.add_number(8, log_append_time_ms)
        if self._version >= _LOG_START_OFFSET_FROM:
            out.add_number(8, log_start_offset)
        if self._version >= _ERROR_MESSAGE_FROM:
            self._add_length(4, len(record_errors))
            for position in range(len(record_errors)):
                place, text = record_errors[position]
                out.add_number(4, place)
                self._add_text(text)
                self._add_tags()
            self._add_text(error_text)
        self._add_tags()

    def _add_length(self, size: int, length: int) -> None:
        if self._version < _FLEXIBLE_FROM:
            self._out.add_number(size, length)
        else:
            self._out.add_unsigned_varint(length + 1)

    def _add_text(self, text: str | None) -> None:
        if text is None:
            self._add_length(2, -1)
        else:
            data = text.encode()
            assert len(data) <= 0x7FFF or self._version >= _FLEXIBLE_FROM, "a string is too long"
            self._add_length(2, len(data))
            self._out.add_bytes(data)

    def _add_tags(self) -> None:
        if self._version >= _FLEXIBLE_FROM:
            self._out.add_byte(0)

    def body(self, version: int, topics: Sequence[ProducedTopic]) -> bytes:
        """Return a response without its size prefix and its header."""
        self._version = version
        self.add_topics(topics)
        return self._out.take()


def encode(version: int, topics: Sequence[ProducedTopic]) -> bytes:
    """Return the body of a Produce response."""
    return ResponseWriter().body(version, topics)


def throttled(version: int, body: Sequence[bytes | memoryview], delay_ms: int) -> list[bytes]:
    """Set the throttle time in a response body returned by `encode`."""
    data = b"".join(body)
    end = len(data) - 1 if version >= FLEXIBLE_FROM else len(data)
    return [data[: end - _THROTTLE_BYTES] + delay_ms.to_bytes(_THROTTLE_BYTES) + data[end:]]
