"""Encodes and decodes many records at once, without an object for each record."""

from collections.abc import Callable, Sequence

import msgspec

from tidings.compiled import memory
from tidings.compiled.output import Output
from tidings.errors import InvalidRequest
from tidings.protocol.batches.compression import decompress
from tidings.protocol.batches.headers import Headers, name_bytes, name_of
from tidings.protocol.batches.record_batch import (
    AT_ATTRIBUTES,
    AT_BASE_TIMESTAMP,
    AT_MAX_TIMESTAMP,
    AT_RECORD_COUNT,
    COMPRESSION_MASK,
    CONTROL,
    HEADER_BYTES,
    LOG_APPEND_TIME_BIT,
)
from tidings.protocol.batches.walk import TIMESTAMP_MS_MAX, TIMESTAMP_MS_MIN, RecordCursor

Finder = Callable[[bytes], list[int] | None]
"""Returns ascending positions in uncompressed records, or None to stand for all positions."""


class RecordColumns(msgspec.Struct, gc=False):
    """The fields of some records, with one list for each field."""

    timestamps_ms: list[int] = []
    keys: list[bytes | None] = []
    values: list[bytes | None] = []
    headers: list[Headers] = []
    offsets: list[int] = []
    """Empty for records that are not stored yet."""

    def select(self, indexes: Sequence[int]) -> RecordColumns:
        """Return the stored records at these indexes."""
        columns = msgspec.structs.astuple(self)
        return RecordColumns(*[list(map(column.__getitem__, indexes)) for column in columns])


def open_batch(data: bytes) -> RecordCursor:
    """Return a cursor before the first record of a stored batch.

    Raises:
        InvalidRequest: The records cannot be decompressed.
    """
    return _to_records(RecordCursor(data), data)


def _to_records(cursor: RecordCursor, data: bytes) -> RecordCursor:
    code = memory.number(cursor.data, AT_ATTRIBUTES, 2) & COMPRESSION_MASK
    base_ms = memory.number(cursor.data, AT_BASE_TIMESTAMP, 8)
    if code:
        cursor = RecordCursor(decompress(code, memoryview(data)[HEADER_BYTES:]), 0, base_ms)
    else:
        cursor.seek(HEADER_BYTES, len(data), base_ms)
    cursor.is_strict = False
    return cursor


def add_batch(
    columns: RecordColumns,
    data: bytes,
    base_offset: int,
    span: range,
    find: Finder | None = None,
    with_control: bool = False,  # noqa: FBT001, FBT002 -- Cython has no keyword-only C functions
) -> int:
    """Decode the records of a batch that have an offset in `span`, and add them to the columns.

    With `find`, only the records that contain one of its positions are added, and those that may
    have a schema id, since their bytes do not show their text.

    Returns:
        The size of all records of the batch, uncompressed.

    Raises:
        InvalidRequest: The records do not match the header. Those before the fault are added.
    """
    header = RecordCursor(data)
    attributes = memory.number(header.data, AT_ATTRIBUTES, 2)
    if attributes & CONTROL and not with_control:
        return 0
    has_own_times = not attributes & LOG_APPEND_TIME_BIT
    time = time_ms = memory.number(header.data, AT_MAX_TIMESTAMP, 8)
    count = memory.number(header.data, AT_RECORD_COUNT, 4)
    cursor = _to_records(header, data)
    marks = None if find is None else find(memory.part(cursor.data, 0, len(cursor.data)))
    timestamps_ms, keys, values, headers, offsets = msgspec.structs.astuple(columns)
    first, stop, passed_marks = span.start - base_offset, span.stop - base_offset, 0
    for _ in range(count):
        cursor.advance()
        if marks is not None:
            former = passed_marks
            while passed_marks < len(marks) and marks[passed_marks] < cursor.end:
                passed_marks += 1
            if passed_marks == former and not _may_have_schema_id(cursor):
                continue
        if not first <= cursor.offset_delta < stop:
            continue
        if has_own_times and cursor.timestamp_ms != time_ms:
            time = time_ms = cursor.timestamp_ms  # Records with the same time share the object.
        timestamps_ms.append(time)
        keys.append(cursor.field(cursor.key_start, cursor.key_bytes))
        values.append(cursor.field(cursor.value_start, cursor.value_bytes))
        headers.append(_read_headers(cursor) if cursor.header_count else ())
        offsets.append(base_offset + cursor.offset_delta)
    return len(cursor.data)


def _may_have_schema_id(cursor: RecordCursor) -> bool:
    return (cursor.key_bytes > 0 and cursor.data[cursor.key_start] == 0) or (
        cursor.value_bytes > 0 and cursor.data[cursor.value_start] == 0
    )


def _read_headers(cursor: RecordCursor) -> Headers:
    headers = []
    for _ in range(cursor.header_count):
        cursor.next_header()
        name = name_of(memory.part(cursor.data, cursor.name_start, cursor.name_end))
        headers.append((name, cursor.field(cursor.content_start, cursor.content_bytes)))
    return tuple(headers)


def encode_records(columns: RecordColumns, indexes: list[int]) -> tuple[bytes, int, int]:
    """Return the encoded records at these indexes, their first timestamp and their highest one.

    Raises:
        InvalidRequest: A header's name is not valid text, or a timestamp does not fit.
    """
    timestamps_ms, keys, values, all_headers, _ = msgspec.structs.astuple(columns)
    base = highest = time = timestamps_ms[indexes[0]]
    delta_ms = _time_delta(time, base)
    headers: Headers = ()
    encoded_headers = b"\0"
    out = Output(len(indexes) * (16 + len(values[indexes[0]] or b"") % 1024))
    for offset_delta, index in enumerate(indexes):
        # Most records share these objects with the record before them.
        if timestamps_ms[index] is not time:
            time = timestamps_ms[index]
            delta_ms, highest = _time_delta(time, base), max(highest, time)
        if all_headers[index] is not headers:
            headers = all_headers[index]
            encoded_headers = _encode_headers(headers)
        key, value = keys[index], values[index]
        key_bytes = -1 if key is None else len(key)
        value_bytes = -1 if value is None else len(value)
        out.add_varint(
            1
            + out.varint_bytes(delta_ms)
            + out.varint_bytes(offset_delta)
            + (out.varint_bytes(key_bytes) + max(key_bytes, 0))
            + (out.varint_bytes(value_bytes) + max(value_bytes, 0))
            + len(encoded_headers)
        )
        out.add_byte(0)  # the attributes
        out.add_varint(delta_ms)
        out.add_varint(offset_delta)
        _add_field(out, key)
        _add_field(out, value)
        out.add_bytes(encoded_headers)
    return out.take(), base, highest


def _time_delta(time: int, base: int) -> int:
    if not TIMESTAMP_MS_MIN <= time <= TIMESTAMP_MS_MAX:
        raise InvalidRequest(f"the timestamp {time} does not fit in 64 bits")
    if not TIMESTAMP_MS_MIN <= time - base <= TIMESTAMP_MS_MAX:
        raise InvalidRequest(f"the timestamps {base} and {time} are too far apart for one batch")
    return time - base


def _encode_headers(headers: Headers) -> bytes:
    if not headers:
        return b"\0"
    out = Output(256)
    out.add_varint(len(headers))
    for name, value in headers:
        _add_field(out, name_bytes(name))
        _add_field(out, value)
    return out.take()


def _add_field(out: Output, content: bytes | None) -> None:
    if content is None:
        out.add_varint(-1)
    else:
        out.add_varint(len(content))
        out.add_bytes(content)


def content_bytes(key: bytes | None, value: bytes | None, headers: Headers) -> int:
    """Return the size of a record's key, value and headers, if header names are ASCII."""
    size = (0 if key is None else len(key)) + (0 if value is None else len(value))
    if headers:
        for name, content in headers:
            size += len(name) + (0 if content is None else len(content))
    return size


def sizes_of(
    keys: list[bytes | None], values: list[bytes | None], headers: list[Headers], overhead: int
) -> list[int]:
    """Return the `content_bytes` of each record, plus `overhead`."""
    return [
        overhead + content_bytes(keys[index], values[index], headers[index])
        for index in range(len(values))
    ]


def cut(
    indexes: list[int], sizes: list[int], bytes_max: int, count_max: int
) -> list[tuple[list[int], int]]:
    """Split the indexes of records into runs within both limits, and return each with its size.

    A record above `bytes_max` is alone.
    """
    runs, start, total = [], 0, 0
    for position in range(len(indexes)):
        index = indexes[position]
        size = sizes[index]
        if position > start and (total + size > bytes_max or position - start == count_max):
            runs.append((indexes[start:position], total))
            start, total = position, 0
        total += size
    return [*runs, (indexes[start:], total)] if indexes else []
