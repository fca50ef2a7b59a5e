"""The header of a record batch (magic 2, KIP-98): reading, validating and stamping it.

Only the first 61 bytes are read here; `tidings.protocol.batches.walk` validates the records.

    position  size  field                    remark
           0     8  base offset              0 from producers; stamped when served
           8     4  batch length             excluding the first twelve bytes
          12     4  partition leader epoch   stamped when served
          16     1  magic                    2
          17     4  CRC-32C                  of everything from the attributes on
          21     2  attributes               see below
          23     4  last offset delta        record count - 1
          27     8  base timestamp           of the first record, ms since 1970
          35     8  max timestamp            of all records
          43     8  producer id              -1: not idempotent
          51     2  producer epoch
          53     4  base sequence
          57     4  record count
          61        records, compressed together

Attributes: bits 0-2 compression (0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd), bit 3 log-append time,
bit 4 transactional, bit 5 control batch. All integers are big-endian.

The base offset and the leader epoch lie outside the CRC, so that a broker can set them without
reading the rest.
"""

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.crc import crc32c
from tidings.types import Offset

MAGIC = 2
HEADER_BYTES = 61
RECORD_BYTES_MIN = 7
"""The minimum size of a record: a one-byte length and six one-byte fields."""

LEADER_EPOCH = 0
"""The leader epoch of every partition. It is constant, because any broker can append to any
partition."""

NO_PRODUCER_ID = -1

AT_MAGIC, AT_CRC, AT_ATTRIBUTES = 16, 17, 21
AT_BASE_TIMESTAMP, AT_MAX_TIMESTAMP, AT_RECORD_COUNT = 27, 35, 57

_LENGTH_PREFIX_BYTES = 12
_LEGACY_OVERHEAD_BYTES = 14
_STAMPED_BYTES = 16
"""The length of the prefix from the base offset through the partition leader epoch."""

COMPRESSION_MASK = 0x07
_COMPRESSION_MAX = 4
LOG_APPEND_TIME_BIT = 0x08

TRANSACTIONAL = 0x10
"""The attribute bit that marks a transactional batch."""

CONTROL = 0x20
"""The attribute bit that marks a control batch, which brokers write and consumers hide."""

_ZSTD_PRODUCE_VERSION_MIN = 7
"""The first Produce version that allows zstd (KIP-110). Older consumers could not read such
batches."""

_HEADER = struct.Struct(">qiibIhiqqqhii")
_COVERED = struct.Struct(">hiqqqhii")
"""The part of the header that the CRC covers."""

_LENGTH = struct.Struct(">i")
_STAMP = struct.Struct(">q4si")
_CRC = struct.Struct(">I")


class Compression(IntEnum):
    """How the records of a batch are compressed."""

    NONE = 0
    GZIP = 1
    SNAPPY = 2
    LZ4 = 3
    ZSTD = 4


class BatchHeader(NamedTuple):
    """The first 61 bytes of a record batch."""

    base_offset: int
    length_bytes: int
    leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp_ms: int
    max_timestamp_ms: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    record_count: int

    @property
    def compression_code(self) -> int:
        """The compression codec. In a validated batch, this is a `Compression` value."""
        return self.attributes & COMPRESSION_MASK

    @property
    def has_log_append_time(self) -> bool:
        """Whether the batch uses LogAppendTime: its max timestamp applies to every record."""
        return bool(self.attributes & LOG_APPEND_TIME_BIT)

    @property
    def is_transactional(self) -> bool:
        """Whether the batch belongs to a transaction."""
        return bool(self.attributes & TRANSACTIONAL)

    @property
    def is_control(self) -> bool:
        """Whether this is a control batch (a transaction marker) rather than producer data."""
        return bool(self.attributes & CONTROL)

    @property
    def is_idempotent(self) -> bool:
        """Whether the batch comes from an idempotent producer."""
        return self.producer_id > NO_PRODUCER_ID


class RecordError(NamedTuple):
    """The error for one invalid record in a batch."""

    place: int
    """The index of the record in the batch."""
    text: str


class Refusal(NamedTuple):
    """The reason why a batch was rejected."""

    error_code: ErrorCode
    text: str
    record_errors: Sequence[RecordError] = ()
    """Errors for the first invalid records, if the batch was rejected because of its records."""


def read_header(data: bytes | memoryview) -> BatchHeader:
    """Return the header of a stored batch."""
    return BatchHeader._make(_HEADER.unpack_from(data))


def check(
    data: bytes | None, *, produce_version: int, size_bytes_max: int
) -> BatchHeader | Refusal:
    """Validate one partition's data in a Produce request; return the batch header or a `Refusal`.

    The data must be exactly one valid v2 record batch (magic 2). The order of the checks and the
    error codes match Kafka 4.
    """
    data = data or b""
    refusal = _check_shape(data)
    if refusal is not None:
        return refusal
    header = BatchHeader._make(_HEADER.unpack_from(data))
    return (
        _check_compression(header, produce_version)
        or _check_single(header, len(data))
        or _check_size_and_crc(header, data, size_bytes_max)
        or _check_flags(header)
        or _check_counts(header, len(data))
        or header
    )


def is_compressed(data: bytes) -> bool:
    """Whether the batch header indicates compression."""
    return len(data) >= HEADER_BYTES and data[AT_ATTRIBUTES + 1] & COMPRESSION_MASK != 0


def stamped(data: bytes, base_offset: Offset) -> tuple[bytes, memoryview]:
    """Set a batch's base offset and leader epoch; return the new prefix and the rest of the batch.

    The rest is a view, not a copy.
    """
    prefix = _STAMP.pack(base_offset, data[8:12], LEADER_EPOCH)
    return prefix, memoryview(data)[_STAMPED_BYTES:]


def add_stamped(out: bytearray, data: bytes, base_offset: Offset) -> None:
    """Append a batch to `out`, with its base offset and leader epoch set.

    For small batches, this copy is cheaper than the view that `stamped` returns.
    """
    position = len(out)
    out += data
    _STAMP.pack_into(out, position, base_offset, data[8:12], LEADER_EPOCH)


def rewritten(
    data: bytes,
    header: BatchHeader,
    *,
    attributes: int,
    max_timestamp_ms: int,
    records: bytes | None = None,
) -> bytes:
    """Return a copy of a batch with new attributes, a new max timestamp and optionally new records.

    `records` must already be compressed with the codec in `attributes`.
    """
    covered = _COVERED.pack(
        attributes,
        header.last_offset_delta,
        header.base_timestamp_ms,
        max_timestamp_ms,
        *header[9:],
    ) + (data[HEADER_BYTES:] if records is None else records)
    length_bytes = AT_ATTRIBUTES - _LENGTH_PREFIX_BYTES + len(covered)
    head = data[:8], _LENGTH.pack(length_bytes), data[12:AT_CRC], _CRC.pack(crc32c(covered))
    return b"".join((*head, covered))


def _check_shape(data: bytes) -> Refusal | None:
    """Reject data that does not start with a complete v2 record batch (magic 2)."""
    if len(data) <= AT_MAGIC:
        return Refusal(ErrorCode.invalid_record, "the record batch is missing")
    (length,) = _LENGTH.unpack_from(data, 8)
    magic = data[AT_MAGIC]
    if length < _LEGACY_OVERHEAD_BYTES or magic > 2:
        return Refusal(ErrorCode.corrupt_message, "the data is not a record batch")
    if length + _LENGTH_PREFIX_BYTES > len(data):
        return Refusal(ErrorCode.invalid_record, "the record batch is truncated")
    if magic < 2:
        return Refusal(
            ErrorCode.invalid_record,
            f"message format v{magic} is not supported; use a client for Kafka 0.11 or newer",
        )
    if length + _LENGTH_PREFIX_BYTES < HEADER_BYTES:
        return Refusal(ErrorCode.corrupt_message, "the record batch is shorter than its header")
    return None


def _check_compression(header: BatchHeader, produce_version: int) -> Refusal | None:
    code = header.compression_code
    if code > Compression.ZSTD:
        text = f"compression {code} is unknown; use none, gzip, snappy, lz4 or zstd"
        return Refusal(ErrorCode.unsupported_compression_type, text)
    if code == Compression.ZSTD and produce_version < _ZSTD_PRODUCE_VERSION_MIN:
        text = f"zstd requires Produce v{_ZSTD_PRODUCE_VERSION_MIN} or newer"
        return Refusal(ErrorCode.unsupported_compression_type, text)
    return None


def _check_single(header: BatchHeader, size_bytes: int) -> Refusal | None:
    if header.length_bytes + _LENGTH_PREFIX_BYTES != size_bytes:
        text = "send exactly one record batch for each partition"
        return Refusal(ErrorCode.invalid_record, text)
    if header.base_offset != 0:
        text = f"the base offset in a Produce request must be 0, not {header.base_offset}"
        return Refusal(ErrorCode.invalid_record, text)
    return None


def has_valid_crc(data: bytes | memoryview) -> bool:
    """Whether a batch passes its CRC, and has the length and magic, which the CRC omits."""
    return (
        len(data) >= HEADER_BYTES
        and _LENGTH.unpack_from(data, 8)[0] == len(data) - _LENGTH_PREFIX_BYTES
        and data[AT_MAGIC] == MAGIC
        and _CRC.unpack_from(data, AT_CRC)[0] == crc32c(memoryview(data)[AT_ATTRIBUTES:])
    )


def _check_size_and_crc(header: BatchHeader, data: bytes, size_bytes_max: int) -> Refusal | None:
    if len(data) > size_bytes_max:
        text = f"the record batch has {len(data)} bytes; max.message.bytes is {size_bytes_max}"
        return Refusal(ErrorCode.message_too_large, text)
    if crc32c(memoryview(data)[AT_ATTRIBUTES:]) != header.crc:
        return Refusal(ErrorCode.corrupt_message, "the record batch fails its CRC-32C check")
    return None


def _check_flags(header: BatchHeader) -> Refusal | None:
    if header.attributes & CONTROL:
        return Refusal(ErrorCode.invalid_record, "clients may not write control batches")
    if header.is_transactional and not header.is_idempotent:
        return Refusal(ErrorCode.invalid_record, "a transactional batch needs a producer id")
    return None


def _check_counts(header: BatchHeader, size_bytes: int) -> Refusal | None:
    count = header.record_count
    if count < 1 or header.last_offset_delta != count - 1:
        text = f"invalid record count {count} for last offset delta {header.last_offset_delta}"
        return Refusal(ErrorCode.invalid_record, text)
    count_max = (size_bytes - HEADER_BYTES) // RECORD_BYTES_MIN
    if header.compression_code == Compression.NONE and count > count_max:
        text = f"a batch of {size_bytes} bytes cannot hold {count} records"
        return Refusal(ErrorCode.invalid_record, text)
    if header.is_idempotent and (header.base_sequence < 0 or header.producer_epoch < 0):
        text = "a batch with a producer id needs an epoch and a sequence number"
        return Refusal(ErrorCode.invalid_record, text)
    return None
