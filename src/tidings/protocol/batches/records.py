"""Builds batches from records, and reads the records of a batch as objects.

`columns` does the work, and has the form for many records. `record_batch` describes the header.
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from tidings.crc import crc32c
from tidings.errors import InvalidRequest
from tidings.protocol.batches.columns import RecordColumns, add_batch, encode_records
from tidings.protocol.batches.compression import compress
from tidings.protocol.batches.headers import Headers
from tidings.protocol.batches.record_batch import MAGIC, Compression

_PREFIX = struct.Struct(">qiibI")
"""Base offset, batch length, leader epoch, magic, and the CRC-32C of the rest."""

_COVERED = struct.Struct(">hiqqqhii")
"""Attributes, last offset delta, base and max timestamp, producer id, epoch, sequence, count."""

_AFTER_LENGTH_BYTES = 9
_NO_EPOCH = -1
NO_PRODUCER = (-1, -1, -1)

ALL_OFFSETS = range(2**63 - 1)


class RecordFields(NamedTuple):
    """The fields of a record."""

    timestamp_ms: int
    key: bytes | None
    value: bytes | None
    headers: Headers


class PlacedRecord(NamedTuple):
    """A record, and its offset delta in the batch."""

    offset_delta: int
    fields: RecordFields


# The constructors of named tuples are Python code, which would take most of the time.
_new_fields = partial(tuple.__new__, RecordFields)
_new_placed = partial(tuple.__new__, PlacedRecord)


def columns_of(records: Iterable[tuple[int, bytes | None, bytes | None, Headers]]) -> RecordColumns:
    """Return the fields of some records as columns."""
    return RecordColumns(*map(list, zip(*records, strict=True)))


def fields_of(columns: RecordColumns) -> Iterator[RecordFields]:
    """Yield the records in some columns."""
    rows = zip(columns.timestamps_ms, columns.keys, columns.values, columns.headers, strict=True)
    return map(_new_fields, rows)


def encode_batch(
    records: Sequence[RecordFields],
    compression: Compression,
    producer: tuple[int, int, int] = NO_PRODUCER,
    flags: int = 0,
) -> bytes:
    """Encode records as a record batch, as a producer would send it. See `encode_columns`."""
    indexes = list(range(len(records)))
    return encode_columns(columns_of(records), indexes, compression, producer, flags)


def encode_columns(
    columns: RecordColumns,
    indexes: list[int],
    compression: Compression,
    producer: tuple[int, int, int] = NO_PRODUCER,
    flags: int = 0,
) -> bytes:
    """Encode the records at these indexes as a record batch.

    `producer` is the id, epoch and sequence of an idempotent producer. `flags` are additional
    attribute bits: `TRANSACTIONAL`, `CONTROL`.

    Raises:
        InvalidRequest: A header's name is not valid text, or a timestamp does not fit.
    """
    records, base_ms, max_ms = encode_records(columns, indexes)
    data = compress(compression, records)
    return with_header(data, len(indexes), compression | flags, (base_ms, max_ms), producer)


def with_header(
    data: bytes,
    count: int,
    attributes: int,
    times_ms: tuple[int, int],
    producer: tuple[int, int, int],
) -> bytes:
    """Return the batch of `count` encoded records. `times_ms` is its base and max timestamp."""
    covered = _COVERED.pack(attributes, count - 1, *times_ms, *producer, count) + data
    length = _AFTER_LENGTH_BYTES + len(covered)
    return _PREFIX.pack(0, length, _NO_EPOCH, MAGIC, crc32c(covered)) + covered


def decode_batch(data: bytes, first_delta: int = 0) -> Iterator[PlacedRecord]:
    """Yield the records of a batch from an offset delta on, in order.

    Raises:
        InvalidRequest: The records do not match the header; some may have been yielded.
    """
    columns = RecordColumns()
    try:
        add_batch(columns, data, 0, range(first_delta or -(2**31), 2**31), with_control=True)
    except InvalidRequest:
        yield from _placed(columns)
        raise
    yield from _placed(columns)


def _placed(columns: RecordColumns) -> Iterator[PlacedRecord]:
    return map(_new_placed, zip(columns.offsets, fields_of(columns), strict=True))
