"""Encodes and decodes the records inside a batch, for the library and the command line.

A record is its length (a zigzag varint), an unused attributes byte, the timestamp delta and the
offset delta (varints), key and value (a length and bytes; -1 for null), and headers: a count, then
each header's key (UTF-8) and nullable value. `tidings.protocol.batches.record_batch` describes the
batch header.
"""

import struct
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from typing import NamedTuple

from tidings.crc import crc32c
from tidings.errors import InvalidRequest
from tidings.protocol.batches.compression import compress, decompress
from tidings.protocol.batches.record_batch import HEADER_BYTES, MAGIC, Compression, read_header
from tidings.protocol.batches.varints import read_varint, varint

Headers = Sequence[tuple[str, bytes | None]]

_PREFIX = struct.Struct(">qiibI")
"""Base offset, batch length, leader epoch, magic, and the CRC-32C of the rest."""

_COVERED = struct.Struct(">hiqqqhii")
"""Attributes, last offset delta, base and max timestamp, producer id, epoch, sequence, count."""

_AFTER_LENGTH_BYTES = 9
_NO_EPOCH = -1
NO_PRODUCER = (-1, -1, -1)
_NULL = varint(-1)
_NO_ATTRIBUTES = b"\x00"
_NO_HEADERS = varint(0)

_CACHED_VARINTS = 8192
_varint = lru_cache(_CACHED_VARINTS)(varint)


class BinaryName(str):
    """A header name that is not UTF-8. It reads as text with U+FFFD, and is written as `data`."""

    __slots__ = ("data",)
    data: bytes


def name_of(data: bytes) -> str:
    """Decode a header name in such a way that `name_bytes` returns the same bytes."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        name = BinaryName(data.decode(errors="replace"))
        name.data = data
        return name


def name_bytes(name: str) -> bytes:
    """Encode a header name.

    Raises:
        InvalidRequest: The name cannot be encoded in UTF-8.
    """
    try:
        return name.data if isinstance(name, BinaryName) else name.encode()
    except UnicodeEncodeError as error:
        raise InvalidRequest(
            f"header {name!r} cannot be encoded as UTF-8: {error.reason}"
        ) from error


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


def encode_batch(
    records: Sequence[RecordFields],
    compression: Compression,
    producer: tuple[int, int, int] = NO_PRODUCER,
    flags: int = 0,
) -> bytes:
    """Encode records as a record batch, as a producer would send it.

    `producer` is the id, epoch and sequence of an idempotent producer. `flags` are additional
    attribute bits: `TRANSACTIONAL`, `CONTROL`.

    Raises:
        InvalidRequest: A header's key cannot be encoded in UTF-8.
    """
    base_ms = records[0].timestamp_ms
    uncompressed = b"".join(
        encode_record(delta, base_ms, record) for delta, record in enumerate(records)
    )
    times_ms = base_ms, max(record.timestamp_ms for record in records)
    data = compress(compression, uncompressed)
    return with_header(data, len(records), compression | flags, times_ms, producer)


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
    """Yield the records of a batch, in order. Offset deltas below `first_delta` may be skipped.

    Raises:
        InvalidRequest: The records do not match the header; some may have been yielded.
    """
    header = read_header(data)
    records = bytes(decompress(header.compression_code, memoryview(data)[HEADER_BYTES:]))
    append_ms = header.max_timestamp_ms if header.has_log_append_time else None
    # Compaction leaves gaps, so deltas must be read from the records.
    skipped = first_delta if header.record_count == header.last_offset_delta + 1 else 0
    if append_ms is None:
        decoded = _decode_fast(
            records,
            skipped,
            header.record_count,
            header.base_timestamp_ms,
            PlacedRecord,
            RecordFields,
        )
        if decoded is not None:
            yield from decoded
            return
    position = 0
    for index in range(header.record_count):
        length, start = read_varint(records, position)
        position = start + length
        if length < 1 or position > len(records):
            raise InvalidRequest(f"a record of {length} bytes does not fit its batch")
        if index < skipped:
            continue
        yield _decode(records, start + 1, header.base_timestamp_ms, append_ms)


def encode_record(delta: int, base_ms: int, record: RecordFields) -> bytes:
    """Encode a record with this offset delta, for a batch with the base timestamp `base_ms`."""
    timestamp_ms, key, value, headers = record
    body = b"".join(
        (
            _NO_ATTRIBUTES,
            _varint(timestamp_ms - base_ms),
            _varint(delta),
            _NULL if key is None else _varint(len(key)) + key,
            _NULL if value is None else _varint(len(value)) + value,
            _encode_headers(headers) if headers else _NO_HEADERS,
        )
    )
    return _varint(len(body)) + body


def _encode_headers(headers: Headers) -> bytes:
    return varint(len(headers)) + b"".join(
        _length_prefixed(name_bytes(key)) + _length_prefixed(value) for key, value in headers
    )


def _length_prefixed(content: bytes | None) -> bytes:
    return _NULL if content is None else varint(len(content)) + content


def _decode(data: bytes, position: int, base_ms: int, append_ms: int | None) -> PlacedRecord:
    timestamp_delta, position = read_varint(data, position)
    offset_delta, position = read_varint(data, position)
    key, position = _read_length_prefixed(data, position)
    value, position = _read_length_prefixed(data, position)
    count, position = read_varint(data, position)
    headers = []
    for _ in range(count):
        name, position = _read_length_prefixed(data, position)
        content, position = _read_length_prefixed(data, position)
        headers.append((name_of(name or b""), content))
    time_ms = base_ms + timestamp_delta if append_ms is None else append_ms
    return PlacedRecord(offset_delta, RecordFields(time_ms, key, value, tuple(headers)))


def _not_compiled(*_: object) -> None:
    """Return None, so that `decode_batch` falls back to Python."""


def _load_decoder() -> Callable[..., list[PlacedRecord] | None]:
    """Return the compiled batch decoder, if available. It handles only valid records."""
    try:
        from tidings.protocol.batches import _walk  # noqa: PLC0415 -- optional
    except ImportError:
        return _not_compiled
    return getattr(_walk, "decode_records", _not_compiled)


_decode_fast = _load_decoder()


def _read_length_prefixed(data: bytes, position: int) -> tuple[bytes | None, int]:
    length, start = read_varint(data, position)
    if length < 0:
        return None, start
    if start + length > len(data):
        raise InvalidRequest(f"{length} bytes do not fit their batch")
    return data[start : start + length], start + length
