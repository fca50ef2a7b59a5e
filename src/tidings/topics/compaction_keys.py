"""Selects, by key, the records of a batch that survive compaction.

As in Kafka, a batch keeps its position, producer and compression, and its records keep their
offsets and timestamps. When compaction first finds a tombstone, it stores a delete horizon in the
batch. The horizon replaces the base timestamp, an attribute bit marks that, and the records'
timestamps become relative to it.
"""

from collections.abc import Mapping

from tidings.engine.upkeep.batch_format import Expiry, Left
from tidings.errors import InvalidRequest
from tidings.protocol.batches.compression import compress, decompress
from tidings.protocol.batches.keys import KeptRecord, newest_records, note_keys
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
from tidings.protocol.batches.slices import IndexedBatch
from tidings.protocol.batches.walk import TIMESTAMP_MS_MAX, TIMESTAMP_MS_MIN, RecordCursor

DELETE_HORIZON = 0x40
"""The attribute bit that marks a batch's base timestamp as the delete horizon for tombstones."""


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
        return plain is None or not note_keys(plain, header.record_count, 0, {})

    def transaction_of(self, data: bytes) -> int:
        """See `BatchFormat`."""
        header = read_header(data)
        return header.producer_id if header.is_transactional else NO_PRODUCER_ID

    def note_keys(self, data: bytes, base_offset: int, newest: dict[bytes, int]) -> None:
        """See `BatchFormat`. A malformed batch, which earlier versions accepted, is skipped."""
        header = read_header(data)
        plain = None if header.is_control else _plain(header, data)
        if plain is not None:
            note_keys(plain, header.record_count, base_offset, newest)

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
        kept = newest_records(plain, header.record_count, base_offset, newest)
        if kept is None:
            return whole._replace(is_opaque=True)
        horizon_ms = header.base_timestamp_ms if header.attributes & DELETE_HORIZON else None
        if horizon_ms is not None and horizon_ms <= expiry.now_ms and not expiry.is_suspended:
            kept = [record for record in kept if record[2]]
        if not kept:
            return None
        has_tombstones = not all(has_value for _, _, has_value in kept)
        if horizon_ms is None and has_tombstones:
            horizon_ms = min(expiry.now_ms + expiry.retention_ms, TIMESTAMP_MS_MAX)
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

    def without_first(self, data: bytes, offset_count: int) -> bytes | None:
        """See `BatchFormat`."""
        header = read_header(data)
        if offset_count <= header.last_offset_delta:
            try:
                batch = IndexedBatch(data)
            except InvalidRequest:
                return None
            records, count = batch.records_in([(offset_count, header.last_offset_delta)])
            if count == header.record_count:
                return data
            if count:
                return batch.slice(records, count, compresses=True)
        return self.empty(data) if header.record_count else data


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
    cursor = RecordCursor(plain)
    for position, end, _ in kept:
        cursor.seek(position, end, 0)
        cursor.advance()
        delta_ms = cursor.timestamp_ms
        max_ms = max(max_ms, base_ms + delta_ms)
        if shift_ms:
            # Only a timestamp that is 290 million years old does not fit.
            delta_ms = min(max(delta_ms + shift_ms, TIMESTAMP_MS_MIN), TIMESTAMP_MS_MAX)
            parts.append(cursor.rewritten(delta_ms, cursor.offset_delta))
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
