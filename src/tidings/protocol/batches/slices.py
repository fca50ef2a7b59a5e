"""Builds a batch with only some records of another, as compaction leaves it."""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator

from tidings.errors import InvalidRequest
from tidings.protocol.batches.compression import DECOMPRESSED_BYTES_MAX, compress, decompress
from tidings.protocol.batches.record_batch import (
    COMPRESSION_MASK,
    HEADER_BYTES,
    read_header,
    rewritten,
)
from tidings.protocol.batches.walk import RecordCursor


class IndexedBatch:
    """A batch that is decoded once, so that a slice costs only as much as its own records."""

    def __init__(self, data: bytes, decompressed_bytes_max: int = DECOMPRESSED_BYTES_MAX) -> None:
        """Index a stored batch.

        Raises:
            InvalidRequest: The batch is malformed.
            TooManyBytes: Its records exceed `decompressed_bytes_max`.
        """
        self._data = data
        self._header = header = read_header(data)
        records = memoryview(data)[HEADER_BYTES:]
        self._records = decompress(header.compression_code, records, decompressed_bytes_max)
        self._deltas, self._positions = array("i"), array("I", [0])
        cursor = RecordCursor(self._records)
        cursor.is_strict, delta = False, -1
        for _ in range(header.record_count):
            cursor.advance()
            if cursor.offset_delta <= delta:
                raise InvalidRequest("the offsets of its records do not ascend")
            self._deltas.append(delta := cursor.offset_delta)
            self._positions.append(cursor.end)

    @property
    def size_bytes(self) -> int:
        """The memory that the index takes, besides the batch."""
        is_compressed = bool(self._header.compression_code)
        return is_compressed * len(self._records) + 2 * self._deltas.itemsize * len(self._deltas)

    def delta_ranges(self, from_delta: int) -> Iterator[tuple[int, int]]:
        """Yield the first and last offset delta of each range of consecutive records."""
        deltas = self._deltas
        index = bisect_left(deltas, from_delta)
        while index < len(deltas):
            # Within a range, the difference between a delta and its index is constant.
            places, missing = range(len(deltas)), deltas[index] - index
            end = bisect_right(places, missing, index, key=lambda place: deltas[place] - place)
            yield deltas[index], deltas[end - 1]
            index = end

    def records_in(self, delta_ranges: Iterable[tuple[int, int]]) -> tuple[bytes, int]:
        """Return the encoded records in ranges of offset deltas, and their number."""
        parts, count = [], 0
        for first, last in delta_ranges:
            low, high = bisect_left(self._deltas, first), bisect_right(self._deltas, last)
            parts.append(self._records[self._positions[low] : self._positions[high]])
            count += high - low
        return b"".join(parts), count

    def slice(self, records: bytes, count: int, *, compresses: bool) -> bytes:
        """Return the batch with only these records. It covers the same offsets."""
        header, attributes = self._header, self._header.attributes
        if compresses:
            records = compress(header.compression_code, records)
        return rewritten(
            self._data,
            header._replace(record_count=count),
            attributes=attributes if compresses else attributes & ~COMPRESSION_MASK,
            max_timestamp_ms=header.max_timestamp_ms,
            records=records,
        )
