"""Encodes the records passed to an append as Kafka record batches."""

from collections.abc import Iterable, Iterator, Mapping
from itertools import repeat
from operator import countOf
from typing import Any, NamedTuple

from tidings.core.limits import TIMESTAMP_MS_MAX
from tidings.embedded.arguments import text, whole
from tidings.embedded.records import Header, Headers, NewRecord, Record
from tidings.engine.log import NewBatch
from tidings.errors import InvalidRequest
from tidings.inputs.topic_configs import SchemaRule, TopicConfig
from tidings.protocol.batches.columns import RecordColumns, cut, sizes_of
from tidings.protocol.batches.record_batch import HEADER_BYTES, Compression, Refusal
from tidings.protocol.batches.records import columns_of, encode_columns
from tidings.topics.append_rules import AppendRules, accept
from tidings.topics.expiry import age_limit_ms, describe_expiry, oldest_kept_ms
from tidings.types import TopicPartition

_PRODUCE_VERSION = 13
"""Batches are validated by the rules of this Produce version, which allows every codec."""

_RECORD_OVERHEAD_BYTES = 36
"""The maximum encoded size of a record, excluding its key, value and headers."""

_HEADER_OVERHEAD_BYTES = 10
"""The maximum encoded size of a header, excluding its key and value."""


class PlannedBatch(NamedTuple):
    """A batch to append, and the records in it."""

    new: NewBatch
    records: RecordColumns
    """All records of the call, in the caller's order."""
    indexes: list[int]
    log_append_time_ms: int
    """The timestamp shared by all records in the batch, or -1 if each keeps its own."""
    schema_rules: tuple[SchemaRule, ...]

    def appended(self, base_offset: int) -> Iterator[tuple[int, Record]]:
        """Return (input index, record) pairs, with offsets assigned from `base_offset`."""
        indexes, own = self.indexes, self.records
        columns = RecordColumns(
            [own.timestamps_ms[index] for index in indexes]
            if self.log_append_time_ms < 0
            else [self.log_append_time_ms] * len(indexes),
            [own.keys[index] for index in indexes],
            [own.values[index] for index in indexes],
            [own.headers[index] for index in indexes],
            list(range(base_offset, base_offset + len(indexes))),
        )
        topic, partition = self.new.partition
        return zip(indexes, records_of(topic, self.new.topic_id, partition, columns), strict=True)


def records_of(
    topic: str, topic_id: bytes, partition: int, columns: RecordColumns
) -> Iterator[Record]:
    """Yield the stored records in some columns, whose headers must be tuples."""
    fields = columns.offsets, columns.timestamps_ms, columns.keys, columns.values, columns.headers
    return map(Record, repeat(topic), repeat(partition), *fields, repeat(topic_id))


def add_new(columns: RecordColumns, records: Iterable[NewRecord | bytes], now_ms: int) -> int:
    """Validate records and add them to the columns. Return their lowest timestamp.

    The timestamp defaults to `now_ms`.

    Raises:
        InvalidRequest: A record or one of its fields is invalid.
    """
    listed: list[Any] = list(records)
    count, oldest_ms = len(listed), now_ms
    if countOf(map(type, listed), bytes) == count:
        new = RecordColumns([now_ms] * count, [None] * count, listed, [()] * count)
    else:
        new = columns_of([_fields_of(record, now_ms) for record in listed])
        oldest_ms = min(new.timestamps_ms)
    columns.timestamps_ms += new.timestamps_ms
    columns.keys += new.keys
    columns.values += new.values
    columns.headers += new.headers
    return oldest_ms


def check_retention(topic: str, config: TopicConfig, timestamp_ms: int, now_ms: int) -> None:
    """Raise InvalidRequest if a topic's retention would delete a new record at once."""
    limit_ms = age_limit_ms(
        config.cleanup_policy, config.retention_ms, config.message_timestamp_type
    )
    if timestamp_ms < oldest_kept_ms(now_ms, limit_ms):
        expiry = describe_expiry(timestamp_ms, f"retention.ms of {topic} is {limit_ms}")
        raise InvalidRequest(f"{expiry} To append it anyway, pass ignore_retention=True.")


def _fields_of(record: NewRecord | bytes, now_ms: int) -> tuple[Any, ...]:
    if isinstance(record, bytes):
        return now_ms, None, _content(record), ()
    if not isinstance(record, NewRecord):
        raise InvalidRequest(f"a record must be a NewRecord or bytes, not {type(record).__name__}")
    headers = header_pairs(record.headers)
    key, value = _content(record.key), _content(record.value)
    if headers:
        headers = tuple((name, _content(content)) for name, content in headers)
    timestamp_ms = now_ms
    if record.timestamp_ms is not None:
        timestamp_ms = whole(record.timestamp_ms, "timestamp_ms")
    if not 0 <= timestamp_ms <= TIMESTAMP_MS_MAX:
        raise InvalidRequest(f"timestamp_ms must be between 0 and 2**63 - 1, not {timestamp_ms}")
    return timestamp_ms, key, value, headers


def _content(content: object) -> bytes | None:
    if content is None or type(content) is bytes:
        return content
    if not isinstance(content, bytes):
        raise InvalidRequest(
            "keys, values and header values must be bytes or None, "
            f"not {type(content).__name__}: encode them"
        )
    return memoryview(content).tobytes()  # The compiled encoder takes no subclass.


def header_pairs(headers: Headers) -> tuple[Header, ...]:
    """Return the headers of a new record as pairs. Raises InvalidRequest for any other form."""
    if headers == ():
        return ()
    items = headers.items() if isinstance(headers, Mapping) else headers
    try:
        pairs = tuple((key, value) for key, value in items)
    except TypeError, ValueError:
        raise InvalidRequest(
            f"headers must be a dictionary or (key, value) pairs, not {headers!r:.60}"
        ) from None
    for key, _ in pairs:
        text(key, "a header's key")
    return pairs


def plan_batches(
    name: TopicPartition,
    records: RecordColumns,
    indexes: list[int],
    sizes: list[int],
    compression: Compression,
    rules: AppendRules,
    now_ms: int,
    *,
    topic_id: bytes,
) -> Iterator[PlannedBatch]:
    """Pack the records of one partition into as few batches as the size limit allows.

    `sizes` is the result of `size_bounds`.

    Raises:
        InvalidRequest: The topic's configs reject a batch.
    """
    for run, _ in cut(indexes, sizes, rules.max_message_bytes - HEADER_BYTES, len(indexes)):
        data = encode_columns(records, run, compression)
        accepted = accept(data, rules, produce_version=_PRODUCE_VERSION, now_ms=now_ms)
        if isinstance(accepted, Refusal):
            raise InvalidRequest(f"topic {name.topic} rejected the records: {accepted.text}")
        time_ms = accepted.max_timestamp_ms
        new = NewBatch(name, accepted.data, len(run), max_timestamp_ms=time_ms, topic_id=topic_id)
        yield PlannedBatch(new, records, run, accepted.log_append_time_ms, rules.schema_rules)


def size_bounds(records: RecordColumns) -> list[int]:
    """Return an upper bound on the encoded size of each record."""
    sizes = sizes_of(records.keys, records.values, records.headers, _RECORD_OVERHEAD_BYTES)
    for index, headers in enumerate(records.headers) if any(records.headers) else ():
        # A character has up to four bytes, of which one is counted.
        sizes[index] += sum(_HEADER_OVERHEAD_BYTES + 3 * len(name) for name, _ in headers)
    return sizes
