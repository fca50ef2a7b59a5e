"""Builders for valid and invalid record batches."""

import struct
from collections.abc import Sequence
from typing import NamedTuple

import cramjam
from crc32c import crc32c
from hypothesis import strategies as st

from tidings.protocol.batches.record_batch import LOG_APPEND_TIME_BIT, Compression, rewritten

FIRST_MS = 1_700_000_000_000


class SampleRecord(NamedTuple):
    timestamp_ms: int = FIRST_MS
    value: bytes | None = b"value"
    key: bytes | None = None


VALID_RECORDS = st.lists(
    st.builds(SampleRecord, st.integers(0, 2**50), *[st.none() | st.binary(max_size=80)] * 2),
    min_size=1,
    max_size=30,
)


def varint(number: int) -> bytes:
    """Encode a zigzag varint."""
    number = (number << 1) ^ (number >> 63)
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


def length_prefixed(content: bytes | None) -> bytes:
    """Prefix bytes with their length as a varint; None has length -1."""
    return varint(-1) if content is None else varint(len(content)) + content


def record_bytes(delta: int, base_ms: int, record: SampleRecord) -> bytes:
    prefix = b"\x00" + varint(record.timestamp_ms - base_ms) + varint(delta)
    body = prefix + length_prefixed(record.key) + length_prefixed(record.value) + varint(0)
    return varint(len(body)) + body


def xerial(data: bytes, block_bytes: int = 32) -> bytes:
    """Compress with snappy-java's framing, in several small blocks."""
    out = [b"\x82SNAPPY\x00", struct.pack(">ii", 1, 1)]
    for start in range(0, len(data), block_bytes):
        block = bytes(cramjam.snappy.compress_raw(data[start : start + block_bytes]))
        out += [struct.pack(">i", len(block)), block]
    return b"".join(out)


def compress(codec: int, data: bytes) -> bytes:
    match codec:
        case Compression.GZIP:
            return bytes(cramjam.gzip.compress(data))
        case Compression.SNAPPY:
            return bytes(cramjam.snappy.compress_raw(data))
        case Compression.LZ4:
            compressor = cramjam.lz4.Compressor(block_linked=False)
            compressor.compress(data)
            return bytes(compressor.finish())
        case Compression.ZSTD:
            return bytes(cramjam.zstd.compress(data))
        case _:
            return data


def batch_of(
    records: Sequence[SampleRecord] = (SampleRecord(),),
    *,
    base_offset: int = 0,
    leader_epoch: int = -1,
    magic: int = 2,
    attributes: int = 0,
    last_offset_delta: int | None = None,
    max_timestamp_ms: int | None = None,
    producer: tuple[int, int, int] = (-1, -1, -1),
    record_count: int | None = None,
    payload: bytes | None = None,
) -> bytes:
    """Return a batch. Keyword arguments override the header fields derived from the records."""
    count = len(records)
    base_ms = records[0].timestamp_ms if records else -1
    if payload is None:
        uncompressed = b"".join(
            record_bytes(delta, base_ms, record) for delta, record in enumerate(records)
        )
        payload = compress(attributes & 7, uncompressed)
    if max_timestamp_ms is None:
        max_timestamp_ms = max((record.timestamp_ms for record in records), default=-1)
    checksummed = (
        struct.pack(
            ">hiqqqhii",
            attributes,
            count - 1 if last_offset_delta is None else last_offset_delta,
            base_ms,
            max_timestamp_ms,
            *producer,
            count if record_count is None else record_count,
        )
        + payload
    )
    prefix = struct.pack(">iBI", leader_epoch, magic, crc32c(checksummed))
    length = len(prefix) + len(checksummed)
    return struct.pack(">qi", base_offset, length) + prefix + checksummed


def with_changed_byte(data: bytes, position: int, change: int = 1) -> bytes:
    """Return a copy of `data` with the byte at `position` XORed with `change`."""
    changed = bytearray(data)
    changed[position] ^= change
    return bytes(changed)


def with_log_append_time(data, header, now_ms):
    """Return a copy of a batch with `now_ms` as its log-append time."""
    attributes = header.attributes | LOG_APPEND_TIME_BIT
    return rewritten(data, header, attributes=attributes, max_timestamp_ms=now_ms)
