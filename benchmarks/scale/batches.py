"""Record batches that are compressed once, and reused with different timestamps."""

import struct
from random import Random

from tidings.crc import crc32c
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch

RECORD_BYTES = 1024
"""The value size in a large batch. One twelfth of each value is incompressible."""

RECORDS = 960
"""Records per large batch, for a total of almost 1 MB."""

_CRC = struct.Struct(">I")
_CRC_POSITION = 17
_COVERED_POSITION = 21
_TIMES = struct.Struct(">qq")
_TIMES_POSITION = 27
"""The position of the two timestamps in the header, which is checksummed but not compressed."""


def large_batch() -> bytes:
    """Return a batch that is compressed to about a tenth of its size."""
    rng = Random(1)
    padding = bytes(RECORD_BYTES - RECORD_BYTES // 12)
    records = [
        RecordFields(0, None, rng.randbytes(RECORD_BYTES // 12) + padding, ())
        for _ in range(RECORDS)
    ]
    return encode_batch(records, Compression.ZSTD)


def small_batch(key: bytes | None = None) -> bytes:
    """Return a batch with one record of a hundred bytes."""
    return encode_batch([RecordFields(0, key, bytes(100), ())], Compression.NONE)


def with_timestamp(batch: bytes, time_ms: int) -> bytes:
    """Return a copy of a batch with a new timestamp."""
    copy = bytearray(batch)
    _TIMES.pack_into(copy, _TIMES_POSITION, time_ms, time_ms)
    _CRC.pack_into(copy, _CRC_POSITION, crc32c(memoryview(copy)[_COVERED_POSITION:]))
    return bytes(copy)
