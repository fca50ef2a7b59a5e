"""Compresses the records of a batch, and decompresses them with a size limit.

The broker stores and serves batches as their producer compressed them, unless the topic's
`compression.type` says otherwise. It decompresses each batch to validate its records.
"""

import mmap
import struct
import threading
from collections.abc import Callable, Sequence
from functools import cache

import cramjam

from tidings.errors import InvalidRequest
from tidings.protocol.batches.record_batch import Compression

DECOMPRESSED_BYTES_MAX = 32 * 1024 * 1024
"""The maximum decompressed size of a batch. A small batch could otherwise expand to gigabytes."""

SCRATCH_BYTES_MIN = 64 * 1024
SCRATCH_BYTES_MAX = 4 * 1024 * 1024
SCRATCH_GROWTH = 4
"""The growth factor of a thread's scratch buffer, applied when the records do not fit."""

LZ4_LEVEL = 1
"""LZ4's fast algorithm, which Kafka uses for its default level. Level 9 is ten times as slow."""

ZSTD_LEVEL = 3
"""Kafka's default level."""

_LZ4_MAGIC = b"\x04\x22\x4d\x18"
_LZ4_VERSION_MASK, _LZ4_VERSION = 0xC0, 0x40
_LZ4_INDEPENDENT, _LZ4_SIZE, _LZ4_RESERVED = 0x20, 0x08, 0x03
_LZ4_BLOCK_CHECKSUMS, _LZ4_CHECKSUM = 0x10, 0x04
_LZ4_HEADER_BYTES = 7
"""Magic, flags, block size and checksum. An optional content size precedes the checksum."""

_LZ4_CHUNK_BYTES = 256 * 1024
"""A multiple of the block size, so that compressing in chunks does not change the frame."""

_LZ4_BLOCK_SIZE = struct.Struct("<I")
_LZ4_BLOCK_MASK = 0x7FFF_FFFF
"""Extracts the size from a block header, whose highest bit marks an uncompressed block."""

_XERIAL_MAGIC = b"\x82SNAPPY\x00"
_XERIAL_HEADER_BYTES = 16
_BLOCK_SIZE = struct.Struct(">i")

_DecompressInto = Callable[[bytes | memoryview, bytearray | memoryview], int]

_FRAMED: dict[int, _DecompressInto] = {
    Compression.GZIP: cramjam.gzip.decompress_into,
    Compression.LZ4: cramjam.lz4.decompress_into,
    Compression.ZSTD: cramjam.zstd.decompress_into,
}

_SAMPLES: dict[int, Callable[[], bytes]] = {
    Compression.GZIP: lambda: bytes(cramjam.gzip.compress(bytes(100))),
    Compression.LZ4: lambda: bytes(cramjam.lz4.compress(bytes(100))),
    Compression.ZSTD: lambda: bytes(cramjam.zstd.compress(bytes(100))),
}
"""Valid frames that decompress to more than one byte."""


class TooManyBytes(InvalidRequest):
    """The decompressed records of a batch exceed the size limit."""


def compress(code: int, data: bytes, level: int | None = None) -> bytes:
    """Compress records. `code` is a `Compression` value, and `level` is valid for that codec."""
    if not code:
        return data
    match code:
        case Compression.GZIP:
            return bytes(cramjam.gzip.compress(data, level))
        case Compression.SNAPPY:
            return bytes(cramjam.snappy.compress_raw(data))
        case Compression.LZ4:
            # Kafka's Java clients refuse a frame whose blocks refer to earlier ones.
            compressor = cramjam.lz4.Compressor(level=level or LZ4_LEVEL, block_linked=False)
            # In chunks, because the compressor holds the GIL.
            for start in range(0, len(data), _LZ4_CHUNK_BYTES):
                compressor.compress(data[start : start + _LZ4_CHUNK_BYTES])
            return bytes(compressor.finish())
        case Compression.ZSTD:
            return bytes(cramjam.zstd.compress(data, level or ZSTD_LEVEL))
        case _:
            return data


class _Scratch(threading.local):
    """A thread's reusable decompression buffer.

    Allocating fresh memory takes longer than decompressing most batches.
    """

    def __init__(self) -> None:
        self.buffer = bytearray(SCRATCH_BYTES_MIN)

    def grow(self) -> bool:
        """Enlarge the buffer; return False if it already has the maximum size."""
        if len(self.buffer) >= SCRATCH_BYTES_MAX:
            return False
        self.buffer = bytearray(SCRATCH_GROWTH * len(self.buffer))
        return True


_scratch = _Scratch()


def decompress(
    code: int, data: memoryview, size_bytes_max: int = DECOMPRESSED_BYTES_MAX
) -> memoryview:
    """Decompress records. `code` is a `Compression` value.

    Raises:
        InvalidRequest: The data is not valid for this codec.
        TooManyBytes: The records exceed `size_bytes_max`.
    """
    records = _decompress(code, data, size_bytes_max)
    needs_no_copy = code == Compression.NONE or len(records) > SCRATCH_BYTES_MAX
    return records if needs_no_copy else memoryview(bytes(records))


def decompress_strictly(
    code: int, data: memoryview, size_bytes_max: int = DECOMPRESSED_BYTES_MAX
) -> memoryview:
    """Return the decompressed records, after checking that every client can decompress them.

    The result is valid only until the next decompression on this thread.

    Raises:
        InvalidRequest: The data is not valid for this codec, or some clients could not read it.
        TooManyBytes: The records exceed `size_bytes_max`.
    """
    if code == Compression.LZ4:
        _check_lz4(data)
    elif code == Compression.SNAPPY and data[: len(_XERIAL_MAGIC)] == _XERIAL_MAGIC:
        _check_xerial(data)
    return _decompress(code, data, min(size_bytes_max, DECOMPRESSED_BYTES_MAX))


def _decompress(code: int, data: memoryview, size_bytes_max: int) -> memoryview:
    """Decompress into the thread's scratch buffer, or into new memory if that is too small."""
    if code == Compression.NONE:
        return data
    try:
        if code == Compression.SNAPPY:
            return _from_snappy(data, size_bytes_max)
        return _from_frame(code, data, size_bytes_max)
    except cramjam.DecompressionError as error:
        raise InvalidRequest(f"invalid {Compression(code).name} data: {error}") from error


def _check_lz4(data: memoryview) -> None:
    """Accept only a single frame of independent blocks, since Java clients read nothing else.

    A Java consumer would get stuck on any other LZ4 batch. `cramjam` and `lz4` write such frames by
    default.
    """
    if len(data) < _LZ4_HEADER_BYTES or data[:4] != _LZ4_MAGIC:
        raise InvalidRequest("invalid LZ4 data: the frame header is missing")
    flags = data[4]
    if flags & _LZ4_VERSION_MASK != _LZ4_VERSION or flags & _LZ4_RESERVED:
        raise InvalidRequest("invalid LZ4 data: Kafka clients do not support these frame flags")
    if not flags & _LZ4_INDEPENDENT:
        raise InvalidRequest(
            "the blocks of the LZ4 frame are linked, which Java clients cannot read: "
            "compress with independent blocks"
        )
    position = _LZ4_HEADER_BYTES + (8 if flags & _LZ4_SIZE else 0)
    while position + _LZ4_BLOCK_SIZE.size <= len(data):
        size = _LZ4_BLOCK_SIZE.unpack_from(data, position)[0] & _LZ4_BLOCK_MASK
        position += _LZ4_BLOCK_SIZE.size
        if not size:
            break
        position += size + (4 if flags & _LZ4_BLOCK_CHECKSUMS else 0)
    position += 4 if flags & _LZ4_CHECKSUM else 0
    if position != len(data):
        raise InvalidRequest("invalid LZ4 data: expected exactly one complete frame")


def _check_xerial(data: memoryview) -> None:
    """Reject trailing bytes after the last block, as librdkafka does."""
    position = _XERIAL_HEADER_BYTES
    while position + _BLOCK_SIZE.size <= len(data):
        position += _BLOCK_SIZE.size + max(_BLOCK_SIZE.unpack_from(data, position)[0], 0)
    if position != len(data):
        raise InvalidRequest("invalid snappy data: it does not end at a block boundary")


def _from_frame(code: int, data: memoryview, size_bytes_max: int) -> memoryview:
    """Decompress a frame, which may not declare its decompressed size.

    The buffer grows only if it is too small, never because the data is invalid.
    """
    decompress_into = _FRAMED[code]
    out = memoryview(_scratch.buffer)[:size_bytes_max]
    while True:
        try:
            return out[: decompress_into(data, out)]
        except cramjam.DecompressionError as error:
            if str(error) != _buffer_full_message(code):
                raise
            if len(out) == size_bytes_max:
                raise _too_large(size_bytes_max) from error
        out = _larger_buffer(size_bytes_max)


def _larger_buffer(size_bytes_max: int) -> memoryview:
    if _scratch.grow():
        return memoryview(_scratch.buffer)[:size_bytes_max]
    # The kernel zeroes these pages on first use. Zeroing a large bytearray would hold the GIL.
    return memoryview(mmap.mmap(-1, size_bytes_max))


@cache
def _buffer_full_message(code: int) -> str:
    """Return cramjam's error message for a full buffer, which has no exception type of its own."""
    try:
        _FRAMED[code](_SAMPLES[code](), bytearray(1))
    except cramjam.DecompressionError as error:
        return str(error)
    raise AssertionError("the sample cannot fit in one byte")


def _from_snappy(data: memoryview, size_bytes_max: int) -> memoryview:
    """Decompress one raw block, or blocks in the framing of snappy-java."""
    blocks = _xerial_blocks(data) if data[: len(_XERIAL_MAGIC)] == _XERIAL_MAGIC else (data,)
    size_bytes = 0
    for block in blocks:
        size_bytes += cramjam.snappy.decompress_raw_len(block)
    if size_bytes > size_bytes_max:
        raise _too_large(size_bytes_max)
    out = memoryview(_scratch.buffer)
    while size_bytes > len(out):
        out = _larger_buffer(size_bytes)
    position = 0
    for block in blocks:
        position += cramjam.snappy.decompress_raw_into(block, out[position:])
    return out[:position]


def _xerial_blocks(data: memoryview) -> Sequence[memoryview]:
    """Return the blocks of a snappy-java (xerial) frame.

    The frame has an 8-byte magic, two 4-byte versions, and then size-prefixed blocks.
    """
    blocks = []
    position = _XERIAL_HEADER_BYTES
    while position + _BLOCK_SIZE.size <= len(data):
        (size,) = _BLOCK_SIZE.unpack_from(data, position)
        position += _BLOCK_SIZE.size
        if not 0 < size <= len(data) - position:
            raise InvalidRequest(f"a snappy block of {size} bytes does not fit its frame")
        blocks.append(data[position : position + size])
        position += size
    return blocks


def _too_large(size_bytes_max: int) -> TooManyBytes:
    return TooManyBytes(f"the decompressed records of a batch exceed {size_bytes_max} bytes")
