"""Copies records into buffers that have the layout of Arrow's arrays."""

from tidings.compiled.output import Output
from tidings.protocol.batches.walk import RecordCursor


class BinaryBuffers:
    """A column of nullable bytes: where each value ends, the values, and one bit for each value."""

    def __init__(self, count: int = 0, size_bytes: int = 0) -> None:
        """The arguments are what to make room for at first."""
        self.ends, self.data, self.valid = Output(4 * count + 4), Output(size_bytes), Output()
        self.ends.add_native(4, 0)
        self.count = self._bits = 0

    def add(self, cursor: RecordCursor, start: int, size: int) -> None:
        """Add a field of the current record. A negative size stands for null."""
        if size >= 0:
            self.data.add_part(cursor.data, start, start + size)
            self._bits |= 1 << (self.count & 7)
        self.ends.add_native(4, self.data.size)
        self.count += 1
        if not self.count & 7:
            self.valid.add_byte(self._bits)
            self._bits = 0

    def finish(self) -> list[memoryview]:
        """Return the buffers in Arrow's order. Nothing may be added afterwards."""
        self.valid.add_byte(self._bits)
        return [self.valid.view(), self.ends.view(), self.data.view()]


class RecordBuffers:
    """The offsets, timestamps, keys, values and headers of some records."""

    def __init__(self, count: int, size_bytes: int) -> None:
        """Make room for `count` records that have this size together."""
        self.offsets, self.times = Output(8 * count), Output(8 * count)
        self.keys, self.values = BinaryBuffers(count), BinaryBuffers(count, size_bytes)
        self.header_ends = Output(4 * count + 4)
        self.header_ends.add_native(4, 0)
        self.names, self.contents = BinaryBuffers(), BinaryBuffers()

    def add(
        self, cursor: RecordCursor, count: int, base_offset: int, span: range, append_ms: int | None
    ) -> None:
        """Add those of the next `count` records that have an offset in `span`.

        `append_ms` replaces their timestamps.

        Raises:
            InvalidRequest: A record is malformed.
        """
        first, stop = span.start - base_offset, span.stop - base_offset
        for _ in range(count):
            cursor.advance()
            if not first <= cursor.offset_delta < stop:
                continue
            self.offsets.add_native(8, base_offset + cursor.offset_delta)
            self.times.add_native(8, cursor.timestamp_ms if append_ms is None else append_ms)
            self.keys.add(cursor, cursor.key_start, cursor.key_bytes)
            self.values.add(cursor, cursor.value_start, cursor.value_bytes)
            for _header in range(cursor.header_count):
                cursor.next_header()
                self.names.add(cursor, cursor.name_start, cursor.name_end - cursor.name_start)
                self.contents.add(cursor, cursor.content_start, cursor.content_bytes)
            self.header_ends.add_native(4, self.names.count)
