"""Encodes the records passed to an append as Kafka record batches."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import repeat
from operator import countOf
from typing import Any

import msgspec

from tidings.core.limits import TIMESTAMP_MS_MAX
from tidings.embedded.arguments import text, whole
from tidings.embedded.records import Header, Headers, NewRecord, Record
from tidings.engine.log import NewBatch
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.topic_configs import SchemaRule, TopicConfig
from tidings.protocol.batches.columns import RecordColumns, cut, sizes_of
from tidings.protocol.batches.record_batch import HEADER_BYTES, Compression, Refusal
from tidings.protocol.batches.records import encode_columns
from tidings.topics.append_rules import AppendRules, accept_own
from tidings.topics.expiry import age_limit_ms, describe_expiry, oldest_kept_ms
from tidings.types import TopicPartition

_RECORD_OVERHEAD_BYTES = 36
"""The maximum encoded size of a record, excluding its key, value and headers."""

_HEADER_OVERHEAD_BYTES = 10
"""The maximum encoded size of a header, excluding its key and value."""


class PlannedBatch(msgspec.Struct, frozen=True, gc=False):
    """A batch to append, and the records in it."""

    new: NewBatch
    records: RecordColumns
    """All records of the call, in the caller's order."""
    indexes: list[int]
    log_append_time_ms: int
    """The timestamp shared by all records in the batch, or -1 if each keeps its own."""
    schema_rules: tuple[SchemaRule, ...]


def appended_records(
    batches: Sequence[PlannedBatch], outcomes: Sequence[int | TidingsError]
) -> list[Record]:
    """Return the records of one call in the caller's order, without those of refused batches."""
    records: list[Record | None] = [None] * len(batches[0].records.keys) if batches else []
    for batch, offset in zip(batches, outcomes, strict=True):
        if isinstance(offset, TidingsError):
            continue
        (topic, partition), topic_id = batch.new.partition, batch.new.topic_id
        times_ms, keys, values, headers, _ = msgspec.structs.astuple(batch.records)
        shared_ms = batch.log_append_time_ms
        for own_offset, index in enumerate(batch.indexes, offset):
            time_ms = times_ms[index] if shared_ms < 0 else shared_ms
            key, value = keys[index], values[index]
            records[index] = Record(
                topic, partition, own_offset, time_ms, key, value, headers[index], topic_id
            )
    return [*filter(None, records)]


def records_of(
    topic: str, topic_id: bytes, partition: int, columns: RecordColumns
) -> Iterator[Record]:
    """Yield the stored records in some columns, whose headers must be tuples."""
    fields = columns.offsets, columns.timestamps_ms, columns.keys, columns.values, columns.headers
    return map(Record, repeat(topic), repeat(partition), *fields, repeat(topic_id))


def add_new(columns: RecordColumns, records: Iterable[NewRecord | bytes], now_ms: int) -> int:
    """Validate records and add them to the columns. Return the oldest time up to `now_ms`.

    A record's timestamp defaults to `now_ms`.

    Raises:
        InvalidRequest: A record or one of its fields is invalid.
    """
    listed: list[Any] = list(records)
    count, oldest_ms = len(listed), now_ms
    times_ms, keys, values, all_headers, _ = msgspec.structs.astuple(columns)
    if countOf(map(type, listed), bytes) == count:
        times_ms += [now_ms] * count
        keys += [None] * count
        values += listed
        all_headers += [()] * count
        return now_ms
    for record in listed:
        time_ms, key, value, headers = _fields_of(record, now_ms)
        times_ms.append(time_ms)
        keys.append(key)
        values.append(value)
        all_headers.append(headers)
        if time_ms < oldest_ms:  # noqa: PLR1730 -- `min` is a slow call
            oldest_ms = time_ms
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
) -> list[PlannedBatch]:
    """Pack the records of one partition into as few batches as the size limit allows.

    `sizes` is the result of `size_bounds`.

    Raises:
        InvalidRequest: The topic's configs reject a batch.
    """
    batches = []
    for run, _ in cut(indexes, sizes, rules.max_message_bytes - HEADER_BYTES, len(indexes)):
        data = encode_columns(records, run, compression)
        accepted = accept_own(data, rules, now_ms)
        if isinstance(accepted, Refusal):
            raise InvalidRequest(f"topic {name.topic} rejected the records: {accepted.text}")
        time_ms = accepted.max_timestamp_ms
        new = NewBatch(name, accepted.data, len(run), max_timestamp_ms=time_ms, topic_id=topic_id)
        shared_ms = accepted.log_append_time_ms
        batches.append(PlannedBatch(new, records, run, shared_ms, rules.schema_rules))
    return batches


def size_bounds(records: RecordColumns) -> list[int]:
    """Return an upper bound on the encoded size of each record."""
    sizes = sizes_of(records.keys, records.values, records.headers, _RECORD_OVERHEAD_BYTES)
    for index, headers in enumerate(records.headers) if any(records.headers) else ():
        # A character has up to four bytes, of which one is counted.
        sizes[index] += sum(_HEADER_OVERHEAD_BYTES + 3 * len(name) for name, _ in headers)
    return sizes
