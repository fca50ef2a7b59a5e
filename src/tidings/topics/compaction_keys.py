"""Selects, by key, the records of a batch that survive compaction.

As in Kafka, a batch keeps its position, producer and compression, and its records keep their
offsets and timestamps. When compaction first finds a tombstone, it stores a delete horizon in the
batch. The horizon replaces the base timestamp, an attribute bit marks that, and the records'
timestamps become relative to it.
"""

from collections.abc import Callable, Iterator, Mapping
from hashlib import blake2b
from typing import TypeVar

from tidings.engine.upkeep.compaction import Expiry, Left
from tidings.errors import InvalidRequest
from tidings.protocol.batches.compression import compress, decompress
from tidings.protocol.batches.record_batch import (
    COMPRESSION_MASK,
    HEADER_BYTES,
    LOG_APPEND_TIME_BIT,
    NO_PRODUCER_ID,
    BatchHeader,
    has_valid_crc,
    read_header,
    rewritten,
)
from tidings.protocol.batches.varints import read_varint, varint
from tidings.protocol.batches.walk import read_record

T = TypeVar("T")

KEY_BYTES_MAX = 32
"""Keys longer than this are replaced by a hash.

The hash is one byte longer than this limit. `_walk.c` has the same value.
"""

DELETE_HORIZON = 0x40
"""The attribute bit that marks a batch's base timestamp as the delete horizon for tombstones."""

_TIME_MS_MAX = 2**63 - 1

KeptRecord = tuple[int, int, bool]
"""A record's start and end positions (including the length prefix), and whether it has a value."""


def digest_of(key: bytes) -> bytes:
    """Return the hash of a key that is longer than `KEY_BYTES_MAX`."""
    return blake2b(key, digest_size=KEY_BYTES_MAX + 1).digest()


def note_keys_in_python(
    data: bytes | memoryview,
    count: int,
    base_offset: int,
    newest: dict[bytes, int],
    digest: Callable[[bytes], bytes],
    /,
) -> bool:
    """Map the key of each of `count` records to its offset. Records without a key are skipped.

    If a record is malformed, nothing is recorded and the result is False.
    """
    try:
        records = list(_records(data, count, digest))
    except InvalidRequest:
        return False
    newest |= {key: base_offset + delta for _, _, delta, key, _ in records if key is not None}
    return True


def newest_records_in_python(
    data: bytes | memoryview,
    count: int,
    base_offset: int,
    newest: Mapping[bytes, int],
    digest: Callable[[bytes], bytes],
    /,
) -> list[KeptRecord] | None:
    """Return the records that are the latest for their key, or None if any record is malformed."""
    try:
        return [
            (position, end, has_value)
            for position, end, delta, key, has_value in _records(data, count, digest)
            if key is not None and newest.get(key, -1) <= base_offset + delta
        ]
    except InvalidRequest:
        return None


def _records(
    data: bytes | memoryview, count: int, digest: Callable[[bytes], bytes]
) -> Iterator[tuple[int, int, int, bytes | None, bool]]:
    """Yield (start, end, offset delta, key or key hash, has value) for each record.

    Raises:
        InvalidRequest: A record is malformed.
    """
    position = 0
    for _ in range(count):
        _, offset_delta, has_key, end = read_record(data, position, 0)
        _, start = read_varint(data, position)
        _, start = read_varint(data, start + 1)
        _, start = read_varint(data, start)
        key_bytes, start = read_varint(data, start)
        key = None
        if has_key:
            key = bytes(data[start : start + key_bytes])
            start += key_bytes
            if key_bytes > KEY_BYTES_MAX:
                key = digest(key)
        value_bytes, _ = read_varint(data, start)
        yield position, end, offset_delta, key, value_bytes >= 0
        position = end


def _fastest(name: str, in_python: T) -> T:
    """Return the C implementation of `name` if it is available, otherwise `in_python`."""
    try:
        from tidings.protocol.batches import _walk  # noqa: PLC0415 -- optional extension
    except ImportError:
        return in_python
    compiled: T = getattr(_walk, name, in_python)
    return compiled


note_keys = _fastest("note_keys", note_keys_in_python)
newest_records = _fastest("newest_records", newest_records_in_python)


class KeyedBatches:
    """The `BatchFormat` through which compaction reads and writes Kafka's batches."""

    def is_intact(self, data: bytes | memoryview) -> bool:
        """See `BatchFormat`."""
        return has_valid_crc(data)

    def is_empty(self, data: bytes) -> bool:
        """See `BatchFormat`."""
        return read_header(data).record_count == 0

    def is_opaque(self, data: bytes) -> bool:
        """Whether `compact` keeps a batch because it cannot decode it."""
        header = read_header(data)
        plain = _plain(header, data)
        return plain is None or not note_keys(plain, header.record_count, 0, {}, digest_of)

    def transaction_of(self, data: bytes) -> int:
        """See `BatchFormat`."""
        header = read_header(data)
        return header.producer_id if header.is_transactional else NO_PRODUCER_ID

    def note_keys(self, data: bytes, base_offset: int, newest: dict[bytes, int]) -> None:
        """See `BatchFormat`. A malformed batch, which earlier versions accepted, is skipped."""
        header = read_header(data)
        plain = None if header.is_control else _plain(header, data)
        if plain is not None:
            note_keys(plain, header.record_count, base_offset, newest, digest_of)

    def compact(
        self, data: bytes, base_offset: int, newest: Mapping[bytes, int], expiry: Expiry
    ) -> Left | None:
        """See `BatchFormat`. A batch that is malformed or too large to decompress is kept."""
        header = read_header(data)
        if header.is_control or not header.record_count:
            return None
        whole = Left(data, header.max_timestamp_ms)
        plain = _plain(header, data)
        if plain is None:
            return whole._replace(is_opaque=True)
        kept = newest_records(plain, header.record_count, base_offset, newest, digest_of)
        if kept is None:
            return whole._replace(is_opaque=True)
        horizon_ms = header.base_timestamp_ms if header.attributes & DELETE_HORIZON else None
        if horizon_ms is not None and horizon_ms <= expiry.now_ms and not expiry.is_suspended:
            kept = [record for record in kept if record[2]]
        if not kept:
            return None
        has_tombstones = not all(has_value for _, _, has_value in kept)
        if horizon_ms is None and has_tombstones:
            horizon_ms = min(expiry.now_ms + expiry.retention_ms, _TIME_MS_MAX)
            left = _rewrite(data, header, bytes(plain), kept, horizon_ms)
        elif len(kept) == header.record_count:
            left = whole
        else:
            left = _rewrite(data, header, bytes(plain), kept, horizon_ms)
        return left._replace(horizon_ms=horizon_ms) if has_tombstones else left

    def empty(self, data: bytes) -> bytes:
        """See `BatchFormat`. Control batches are kept: some clients cannot skip an empty batch."""
        header = read_header(data)
        if header.is_control:
            return data
        bare = header._replace(
            base_timestamp_ms=-1,
            producer_id=NO_PRODUCER_ID,
            producer_epoch=-1,
            base_sequence=-1,
            record_count=0,
        )
        max_ms = header.max_timestamp_ms
        return rewritten(data, bare, attributes=0, max_timestamp_ms=max_ms, records=b"")


def _plain(header: BatchHeader, data: bytes) -> memoryview | None:
    """Return the decompressed records of a batch; None if that fails."""
    try:
        return decompress(header.compression_code, memoryview(data)[HEADER_BYTES:])
    except InvalidRequest:
        return None


def _rewrite(
    data: bytes, header: BatchHeader, plain: bytes, kept: list[KeptRecord], horizon_ms: int | None
) -> Left:
    """Rebuild a batch with only the records in `kept`."""
    base_ms = header.base_timestamp_ms
    attributes = header.attributes
    shift_ms = 0
    if horizon_ms is not None:
        shift_ms = base_ms - horizon_ms
        attributes |= DELETE_HORIZON
    parts: list[bytes] = []
    max_ms = -1
    for position, end, _ in kept:
        _, start = read_varint(plain, position)
        delta_ms, rest = read_varint(plain, start + 1)
        max_ms = max(max_ms, base_ms + delta_ms)
        if shift_ms:
            body = b"".join(
                (plain[start : start + 1], varint(delta_ms + shift_ms), plain[rest:end])
            )
            parts += (varint(len(body)), body)
        else:
            parts.append(plain[position:end])
    if attributes & LOG_APPEND_TIME_BIT:
        max_ms = header.max_timestamp_ms
    left = rewritten(
        data,
        header._replace(base_timestamp_ms=base_ms - shift_ms, record_count=len(kept)),
        attributes=attributes,
        max_timestamp_ms=max_ms,
        records=compress(attributes & COMPRESSION_MASK, b"".join(parts)),
    )
    return Left(left, max_ms)
