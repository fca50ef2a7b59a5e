"""Encodes the records passed to an append as Kafka record batches."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from tidings.core.limits import TIMESTAMP_MS_MAX
from tidings.embedded.arguments import text, whole
from tidings.embedded.records import Header, Headers, NewRecord, Record
from tidings.engine.log import NewBatch
from tidings.errors import InvalidRequest
from tidings.inputs.topic_configs import SchemaRule
from tidings.protocol.batches.record_batch import HEADER_BYTES, Compression, Refusal
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.topics.append_rules import AppendRules, accept
from tidings.types import TopicPartition

_PRODUCE_VERSION = 13
"""Batches are validated by the rules of this Produce version, which allows every codec."""

_RECORD_OVERHEAD_BYTES = 36
"""The maximum encoded size of a record, excluding its key, value and headers."""

_HEADER_OVERHEAD_BYTES = 10
"""The maximum encoded size of a header, excluding its key and value."""


class PlacedRecord(NamedTuple):
    """A record and its index in the caller's input list."""

    place: int
    fields: RecordFields


class PlannedBatch(NamedTuple):
    """A batch to append, and the records in it."""

    new: NewBatch
    records: Sequence[PlacedRecord]
    log_append_time_ms: int
    """The timestamp shared by all records in the batch, or -1 if each keeps its own."""
    schema_rules: tuple[SchemaRule, ...]

    def appended(self, base_offset: int) -> list[tuple[int, Record]]:
        """Return (input index, record) pairs, with offsets assigned from `base_offset`."""
        topic, partition = self.new.partition
        return [
            (
                placed.place,
                Record(
                    topic,
                    partition,
                    base_offset + delta,
                    placed.fields.timestamp_ms
                    if self.log_append_time_ms < 0
                    else self.log_append_time_ms,
                    placed.fields.key,
                    placed.fields.value,
                    tuple(placed.fields.headers),
                    self.new.topic_id,
                ),
            )
            for delta, placed in enumerate(self.records)
        ]


def fields_of(record: NewRecord | bytes, now_ms: int) -> RecordFields:
    """Validate a record and return its fields. The timestamp defaults to `now_ms`.

    Raises:
        InvalidRequest: The record or one of its fields is invalid.
    """
    if isinstance(record, bytes):
        return RecordFields(now_ms, None, record, ())
    if not isinstance(record, NewRecord):
        raise InvalidRequest(f"a record must be a NewRecord or bytes, not {type(record).__name__}")
    headers = header_pairs(record.headers)
    for content in (record.key, record.value, *(value for _, value in headers)):
        if content is not None and not isinstance(content, bytes):
            raise InvalidRequest(
                "keys, values and header values must be bytes or None, "
                f"not {type(content).__name__}: encode them"
            )
    timestamp_ms = now_ms
    if record.timestamp_ms is not None:
        timestamp_ms = whole(record.timestamp_ms, "timestamp_ms")
    if not 0 <= timestamp_ms <= TIMESTAMP_MS_MAX:
        raise InvalidRequest(f"timestamp_ms must be between 0 and 2**63 - 1, not {timestamp_ms}")
    return RecordFields(timestamp_ms, record.key, record.value, headers)


def header_pairs(headers: Headers) -> tuple[Header, ...]:
    """Return the headers of a new record as pairs. Raises InvalidRequest for any other form."""
    if headers == ():
        return ()
    items = headers.items() if isinstance(headers, Mapping) else headers
    try:
        pairs = tuple((key, value) for key, value in items)
    except (TypeError, ValueError):
        raise InvalidRequest(
            f"headers must be a dictionary or (key, value) pairs, not {headers!r:.60}"
        ) from None
    for key, _ in pairs:
        text(key, "a header's key")
    return pairs


def plan_batches(
    name: TopicPartition,
    records: Sequence[PlacedRecord],
    compression: Compression,
    rules: AppendRules,
    now_ms: int,
    *,
    topic_id: bytes,
) -> list[PlannedBatch]:
    """Pack the records of one partition into as few batches as the size limit allows.

    Raises:
        InvalidRequest: The topic's configs reject a batch.
    """
    return [
        _plan(name, cut, compression, rules, now_ms, topic_id=topic_id)
        for cut in _cut(records, rules.max_message_bytes)
    ]


def _cut(records: Sequence[PlacedRecord], size_bytes_max: int) -> list[list[PlacedRecord]]:
    cuts: list[list[PlacedRecord]] = []
    size_bytes = size_bytes_max
    for record in records:
        size_bytes += _size_bytes(record.fields)
        if size_bytes > size_bytes_max:
            size_bytes = HEADER_BYTES + _size_bytes(record.fields)
            cuts.append([])
        cuts[-1].append(record)
    return cuts


def _size_bytes(fields: RecordFields) -> int:
    """Return an upper bound on a record's encoded size."""
    return (
        _RECORD_OVERHEAD_BYTES
        + len(fields.key or b"")
        + len(fields.value or b"")
        + sum(
            _HEADER_OVERHEAD_BYTES + 4 * len(key) + len(value or b"")
            for key, value in fields.headers
        )
    )


def _plan(
    name: TopicPartition,
    records: Sequence[PlacedRecord],
    compression: Compression,
    rules: AppendRules,
    now_ms: int,
    *,
    topic_id: bytes,
) -> PlannedBatch:
    data = encode_batch([record.fields for record in records], compression)
    accepted = accept(data, rules, produce_version=_PRODUCE_VERSION, now_ms=now_ms)
    if isinstance(accepted, Refusal):
        raise InvalidRequest(f"topic {name.topic} rejected the records: {accepted.text}")
    new = NewBatch(
        name,
        accepted.data,
        len(records),
        max_timestamp_ms=accepted.max_timestamp_ms,
        topic_id=topic_id,
    )
    return PlannedBatch(new, records, accepted.log_append_time_ms, rules.schema_rules)
