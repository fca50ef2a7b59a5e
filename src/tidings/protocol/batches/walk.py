"""Parses the records inside a batch. Every reader of records uses `RecordCursor`.

A record is its length (a zigzag varint), one byte of attributes, the timestamp delta and the offset
delta (varints), key and value (a length and bytes; -1 for null), and headers: a count, then each
header's name and value. Lengths and counts have 32 bits, timestamps 64.
"""

from time import sleep

from tidings.compiled import IS_COMPILED, memory
from tidings.compiled.memory import Bytes
from tidings.compiled.output import Output
from tidings.errors import InvalidRequest

NO_TIMESTAMP_MS = -1
"""The timestamp value of a record that has none. It is exempt from timestamp limits."""

TIMESTAMP_MS_MIN, TIMESTAMP_MS_MAX = -(2**63), 2**63 - 1

FAULTS_MAX = 100
"""Validation stops after this many invalid records."""

RECORDS_ON_LOOP_MAX = 200_000 if IS_COMPILED else 2_000
"""Batches with more records are validated on a worker thread."""

WalkError = tuple[int, int]
"""An invalid record: its index in the batch, and its byte position in the data.

For trailing bytes after the last record, the index equals the record count.
"""

WalkResult = tuple[int, bool, list[WalkError] | None]
"""The max timestamp, whether the offset deltas are consecutive from 0, and any invalid records.

The max timestamp is at least -1, as in the headers that Kafka writes.
"""

WalkLimits = tuple[int, int, bool]
"""The oldest and newest allowed timestamp, and whether records must have a key."""

NO_LIMITS = TIMESTAMP_MS_MIN, TIMESTAMP_MS_MAX, False

_INT64_MAX = TIMESTAMP_MS_MAX

_ITEMS_PER_PAUSE = 50_000
"""Compiled code keeps the GIL, so it pauses for other threads after so many records or headers."""


class RecordCursor:
    """Moves over uncompressed records. Its attributes describe the current one.

    Attributes:
        start, end: The positions of the record, including its length.
        key_bytes, value_bytes, content_bytes: The size of the key, the value and the current
            header's value. It is negative for null.
        max_timestamp_ms, is_consecutive: The results of `validate`; see `WalkResult`.
    """

    def __init__(self, data: Bytes, start: int = 0, base_ms: int = 0) -> None:
        """Stand before the record at `start`. `base_ms` is the batch's base timestamp."""
        self.open(data)
        self.seek(start, len(self.data), base_ms)

    def open(self, data: Bytes) -> None:
        """Take other data. Call `seek` next."""
        self.data = data
        self.is_strict = True
        """If False, accept invalid lengths and spare bytes, which old brokers have stored."""
        self._items_left = _ITEMS_PER_PAUSE

    def seek(self, start: int, limit: int, base_ms: int) -> None:
        """Stand before the records of another batch, which end at `limit`."""
        if not 0 <= start <= limit <= len(self.data):
            raise ValueError("the records are outside of the buffer")
        self.end, self._limit, self._base_ms = start, limit, base_ms

    def advance(self) -> None:
        """Move to the next record.

        Raises:
            InvalidRequest: The record is malformed; the message says why.
        """
        self._count_item()
        self.start = self._position = self.end
        length = self._varint(32)
        if not 1 <= length <= self._limit - self._position:
            raise InvalidRequest(f"a record of {length} bytes does not fit its batch")
        self.body_start = self._position
        self.end = self._position + length
        self._position += 1
        delta_ms = self._varint(64)
        self.offset_delta = self._varint(32)
        self._fields_start = self._position
        self.key_bytes = self._varint(32)
        self.key_start = self._skip(self.key_bytes, "key")
        self.value_bytes = self._varint(32)
        self.value_start = self._skip(self.value_bytes, "value")
        self.header_count = self._varint(32)
        headers_start = self._position
        if self.header_count < 0 and self.is_strict:
            raise InvalidRequest(f"its header count is negative: {self.header_count}")
        for _ in range(self.header_count):
            self.next_header()
        spare_bytes = self.end - self._position
        if spare_bytes and (spare_bytes < 0 or self.is_strict):
            raise InvalidRequest(f"its length and its fields differ by {abs(spare_bytes)} bytes")
        self._position = headers_start
        base_ms = self._base_ms
        if base_ms > _INT64_MAX - delta_ms if delta_ms > 0 else base_ms < ~_INT64_MAX - delta_ms:
            time_ms = sum((base_ms, delta_ms))  # Python's integers do not overflow.
            raise InvalidRequest(f"its timestamp {time_ms} does not fit in 64 bits")
        self.timestamp_ms = base_ms + delta_ms

    def next_header(self) -> None:
        """Move to the next of the record's `header_count` headers."""
        self._count_item()
        name_bytes = self._varint(32)
        if name_bytes < 0 and self.is_strict:
            raise InvalidRequest("a header has a null name")
        self.name_start = self._skip(name_bytes, "header")
        self.name_end = self._position
        self.content_bytes = self._varint(32)
        self.content_start = self._skip(self.content_bytes, "header")

    def skip_older(self, count: int, time_ms: int) -> int:
        """Pass up to `count` records that are older than a time, and return their number."""
        for index in range(count):
            self.advance()
            if self.timestamp_ms >= time_ms:
                self.end = self.start
                return index
        return count

    def field(self, start: int, size: int) -> bytes | None:
        """Return a key or a value, given its position and size."""
        return None if size < 0 else memory.part(self.data, start, start + size)

    def rewritten(self, delta_ms: int, offset_delta: int) -> bytes:
        """Return the record with another timestamp delta and offset delta."""
        out = Output(self.end - self.start)
        deltas_bytes = out.varint_bytes(delta_ms) + out.varint_bytes(offset_delta)
        out.add_varint(1 + deltas_bytes + self.end - self._fields_start)
        out.add_byte(self.data[self.body_start])
        out.add_varint(delta_ms)
        out.add_varint(offset_delta)
        out.add_part(self.data, self._fields_start, self.end)
        return out.take()

    def validate(
        self,
        count: int,
        oldest_ms: int,
        newest_ms: int,
        needs_key: bool,  # noqa: FBT001
    ) -> list[WalkError] | None:
        """Move over the `count` records of a batch, and return the invalid ones, if any.

        Validation stops at the first malformed record.
        """
        faults: list[WalkError] | None = None
        self.max_timestamp_ms, self.is_consecutive = -1, True
        index = 0
        try:
            for index in range(count):
                self.advance()
                time_ms = self.timestamp_ms
                if self.offset_delta != index:
                    self.is_consecutive = False
                self.max_timestamp_ms = max(time_ms, self.max_timestamp_ms)
                is_in_range = time_ms == -1 or oldest_ms <= time_ms <= newest_ms
                if not is_in_range or (needs_key and self.key_bytes < 0):
                    faults = [*(faults or ()), (index, self.start)]
                    if len(faults) == FAULTS_MAX:
                        break
        except InvalidRequest:
            return [*(faults or ()), (index, self.start)]
        if faults is None and self.end != self._limit:
            return [(count, self.end)]
        return faults

    def _varint(self, bits: int) -> int:
        position = self._position
        if position + 1 < self._limit:
            low = self.data[position]
            if low < 0x80:
                self._position = position + 1
                return low >> 1 ^ -(low & 1)
            high = self.data[position + 1]
            if high < 0x80:
                self._position = position + 2
                return (high * 64 | low >> 1 & 0x3F) ^ -(low & 1)
        return self._any_varint(bits)

    def _any_varint(self, bits: int) -> int:
        position, shift, zigzag = self._position, 0, 0
        while position < self._limit and shift < bits:
            byte = self.data[position]
            position += 1
            payload = byte & 0x7F
            if shift + 7 > bits and payload >> (bits - shift):
                break
            zigzag |= payload << shift
            if byte < 0x80:
                self._position = position
                magnitude = zigzag >> 1
                return ~magnitude if zigzag & 1 else magnitude
            shift += 7
        raise InvalidRequest(f"a varint is truncated or has more than {bits} bits")

    def _skip(self, size: int, field: str) -> int:
        """Move past a field, and return its position.

        Java treats any negative length as null, but librdkafka accepts only -1.
        """
        start = self._position
        if size > 0:
            self._position += size
        if self._position > self.end or (size < -1 and self.is_strict):
            self._refuse(size, field)
        return start

    def _refuse(self, size: int, field: str) -> None:
        if size < -1:
            raise InvalidRequest(f"its {field} has the invalid length {size}")
        raise InvalidRequest(f"its {field} ends {self._position - self.end} bytes after the record")

    def _count_item(self) -> None:
        self._items_left -= 1
        if not self._items_left:
            self._items_left = _ITEMS_PER_PAUSE
            sleep(0)


def walk_records(
    data: Bytes, start: int, count: int, base_ms: int, limits: WalkLimits
) -> WalkResult:
    """Validate `count` records, from position `start` to the end of the data.

    A record is invalid if it violates `limits` or is malformed.
    """
    oldest_ms, newest_ms, needs_key = limits
    cursor = RecordCursor(data, start, base_ms)
    faults = cursor.validate(count, oldest_ms, newest_ms, needs_key)
    return cursor.max_timestamp_ms, cursor.is_consecutive, faults
