"""Decodes messages of any version into objects.

An object has the attributes of kio's class, with the same values as from kio's readers: `timedelta`
for durations, None for the zero id. Tagged fields that the schema does not know are skipped
(KIP-482).

kio's native readers are faster, but unsafe for a server. They refuse unknown tagged fields, and
allocate arrays by their count before reading an item, so a few malformed bytes end the process
(docs/decisions/0008-kafka-schemas.md). Here every array must fit into the rest of its request, and
a request may have at most `ITEMS_MAX` array items in total.
"""

import asyncio
import struct
import uuid
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from functools import cache, lru_cache
from itertools import groupby
from typing import Any

import msgspec

from tidings.errors import InvalidRequest
from tidings.protocol.wire.schema import ENTITY_KIND, Entity, Field, fields_of

ITEMS_MAX = 250_000
"""The limit on array items per request; decoded objects take far more memory than their bytes."""

DROP_ITERATIONS_MAX = 100
"""The maximum number of event loop iterations over which an array is freed."""

FEW_ITEMS = 10
"""Arrays up to this length are freed item by item, because each item may be large."""

CACHED_IDS_MAX = 1024
"""The number of decoded topic ids to keep, because creating a `UUID` is slow."""

_UVARINT_BYTES_MAX = 5
_UUID_BYTES = 16
_MILLISECOND = timedelta(milliseconds=1)
_DURATION_MS_MAX = -timedelta.min // _MILLISECOND
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

_FORMATS = {
    "bool": ">?",
    "error_code": ">h",
    "int8": ">b",
    "int16": ">h",
    "int32": ">i",
    "int64": ">q",
    "uint16": ">H",
    "float64": ">d",
}


class TooManyItems(InvalidRequest):
    """A request has more array items than the limit allows."""


class Cursor(msgspec.Struct, gc=False):
    """The current read position in a request."""

    data: bytes | memoryview
    position: int = 0
    items_left: int = ITEMS_MAX

    def take(self, size: int) -> bytes | memoryview:
        """Return the next `size` bytes and advance.

        Raises:
            InvalidRequest: The request is too short.
        """
        start = self.position
        end = start + size
        if size < 0 or end > len(self.data):
            raise InvalidRequest("it ends in the middle of a field, or a size is negative")
        self.position = end
        return self.data[start:end]

    def uvarint(self) -> int:
        """Read an unsigned varint: seven bits per byte, least significant first.

        Raises:
            InvalidRequest: The varint is truncated or too long.
        """
        data, start = self.data, self.position
        if start < len(data) and data[start] < 0x80:
            # Nearly all have one byte.
            self.position = start + 1
            return data[start]
        value = 0
        for index, byte in enumerate(data[start : start + _UVARINT_BYTES_MAX]):
            value |= (byte & 0x7F) << (7 * index)
            if byte < 0x80:
                self.position = start + index + 1
                return value
        raise InvalidRequest("a varint is truncated or too long")

    def skip_tagged(self) -> None:
        """Skip a section of tagged fields."""
        for _ in range(self.uvarint()):
            self.uvarint()
            self.take(self.uvarint())


type Number = Any
"""An int, a float or a bool."""

Reader = Callable[[Cursor], Any]


@cache
def reader_of(entity: Entity) -> Reader:
    """Return a function that reads an entity at a cursor, and advances the cursor.

    The reader raises InvalidRequest, `struct.error` or a ValueError for malformed input.
    """
    entity_class, flexible = _object_class(entity), entity.__flexible__
    plain = [field for field in fields_of(entity) if field.tag is None]
    tagged = {
        field.tag: (field.name, field_reader(field, flexible=flexible))
        for field in fields_of(entity)
        if field.tag is not None
    }
    if plain and all(map(_is_number, plain)):
        return _numbers_entity_reader(entity_class, _layout(plain), tagged, flexible=flexible)

    steps = list(_steps(plain, flexible=flexible))

    # A call costs as much as reading a field, so numbers and short strings are read in place.
    def read_entity(cursor: Cursor) -> Entity:
        data, position = cursor.data, cursor.position
        end = len(data)
        values: list[Any] = []
        for read, size, is_compact_string, is_nullable in steps:
            if size:
                values += read(data, position)
                position += size
                continue
            if is_compact_string and position < end:
                # The size plus 1, or 0 for null.
                prefix = data[position]
                if 0 < prefix < 0x80 and (after := position + prefix) <= end:
                    values.append(str(data[position + 1 : after], "utf-8"))
                    position = after
                    continue
                if is_nullable and not prefix:
                    values.append(None)
                    position += 1
                    continue
            cursor.position = position
            values.append(read(cursor))
            position = cursor.position
        if flexible and (position >= end or data[position]):
            cursor.position = position
            return entity_class(*values, **_read_tagged(cursor, tagged))
        cursor.position = position + flexible
        return entity_class(*values)

    return read_entity


def _steps(
    fields: Iterable[Field], *, flexible: bool
) -> Iterator[tuple[Callable[..., Any], int, bool, bool]]:
    """Yield the steps that read these fields: (read, size, is_compact_string, is_nullable).

    Adjacent numbers are one step, with their `unpack_from` and size. Any other field has its reader
    and the size 0.
    """
    for is_number, group in groupby(fields, _is_number):
        if is_number:
            packed = struct.Struct(f">{_layout(group)}")
            yield packed.unpack_from, packed.size, False, False
            continue
        for field in group:
            is_compact_string = flexible and field.kind == "string" and not field.is_array
            yield field_reader(field, flexible=flexible), 0, is_compact_string, field.is_nullable


def _is_number(field: Field) -> bool:
    return field.kind in _FORMATS and not field.is_array


def _layout(numbers: Iterable[Field]) -> str:
    """Return the `struct` format of adjacent numeric fields, without the byte order."""
    return "".join(_FORMATS[field.kind][1] for field in numbers)


def _numbers_entity_reader(
    entity_class: type[msgspec.Struct],
    numbers: str,
    tagged: dict[int, tuple[str, Reader]],
    *,
    flexible: bool,
) -> Reader:
    """Return a reader for an entity whose regular fields are all numeric, using a single unpack.

    Requests for many partitions consist of such entities.
    """
    packed = struct.Struct(f">{numbers}B" if flexible else f">{numbers}")
    unpack_from, size = packed.unpack_from, packed.size

    def read_plain(cursor: Cursor) -> Entity:
        position = cursor.position
        cursor.position = position + size
        return entity_class(*unpack_from(cursor.data, position))

    def read_flexible(cursor: Cursor) -> Entity:
        position = cursor.position
        cursor.position = position + size
        # The last byte is the count of tagged fields.
        *values, tags = unpack_from(cursor.data, position)
        if not tags:
            return entity_class(*values)
        cursor.position -= 1
        return entity_class(*values, **_read_tagged(cursor, tagged))

    return read_flexible if flexible else read_plain


@cache
def _object_class(entity: Entity) -> type[msgspec.Struct]:
    """Create a struct class with the fields of an entity.

    The garbage collector does not track its instances: a request may have 250,000 of them, and they
    form no cycles.
    """
    plain = [field.name for field in fields_of(entity) if field.tag is None]
    tagged = [(f.name, Any, _absent(f)) for f in fields_of(entity) if f.tag is not None]
    return msgspec.defstruct(entity.__name__, [*plain, *tagged], frozen=True, gc=False)


async def drop_items(entity: Entity) -> None:
    """Free the arrays of a large request over many event loop iterations.

    The request must not be used afterwards.
    """
    for name in entity.__struct_fields__:
        items = getattr(entity, name)
        if not isinstance(items, tuple):
            continue
        if len(items) <= FEW_ITEMS:
            for item in items:
                if isinstance(item, msgspec.Struct):
                    await drop_items(item)
            continue
        remaining = list(items)
        msgspec.structs.force_setattr(entity, name, ())
        del items
        size = 1 + len(remaining) // DROP_ITERATIONS_MAX
        while remaining:
            del remaining[-size:]
            await asyncio.sleep(0)


def _read_tagged(cursor: Cursor, readers: dict[int, tuple[str, Reader]]) -> dict[str, Any]:
    values: dict[str, Any] = {}
    for _ in range(cursor.uvarint()):
        tag = cursor.uvarint()
        content = Cursor(cursor.take(cursor.uvarint()))
        if tag in readers:
            name, read = readers[tag]
            content.items_left = cursor.items_left
            values[name] = read(content)
            cursor.items_left = content.items_left
    return values


def _absent(field: Field) -> object:
    """Return the value of an absent tagged field."""
    if not isinstance(field.default, dict):
        return field.default
    inner = fields_of(field.entity)
    return _object_class(field.entity)(**{member.name: _absent(member) for member in inner})


def field_reader(field: Field, *, flexible: bool) -> Reader:
    """Return a function that reads a field at a cursor."""
    nullable_value = field.is_nullable and not field.is_array and field.tag is None
    read = _value_reader(field, flexible=flexible, nullable=nullable_value)
    if not field.is_array:
        return read
    read_count = _count_reader(flexible=flexible, nullable=field.is_nullable)
    if field.kind in _FORMATS:
        return _numbers_reader(read_count, _FORMATS[field.kind])
    return _array_reader(read_count, read)


def _value_reader(field: Field, *, flexible: bool, nullable: bool) -> Reader:
    match field.kind:
        case "string":
            return _string_reader(_size_reader(">h", flexible=flexible), nullable=nullable)
        case "bytes" | "records":
            return _bytes_reader(_size_reader(">i", flexible=flexible), nullable=nullable)
        case "uuid":
            return _read_uuid
        case "timedelta_i32":
            return _duration_reader(">i")
        case "timedelta_i64":
            return _duration_reader(">q")
        case "datetime_i64":
            return _read_time
        case kind if kind == ENTITY_KIND:
            read = reader_of(field.entity)
            return _nullable_entity_reader(read) if nullable else read
        case kind:
            return _number_reader(_FORMATS[kind])


def _number_reader(layout: str) -> Callable[[Cursor], Number]:
    packed = struct.Struct(layout)
    unpack_from, size = packed.unpack_from, packed.size

    def read_number(cursor: Cursor) -> Number:
        position = cursor.position
        cursor.position = position + size
        number: Number = unpack_from(cursor.data, position)[0]
        return number

    return read_number


def _size_reader(layout: str, *, flexible: bool) -> Callable[[Cursor], int]:
    """Return a function that reads a length prefix. The function returns -1 for null."""
    if flexible:
        return _read_compact_size
    return _number_reader(layout)


def _read_compact_size(cursor: Cursor) -> int:
    return cursor.uvarint() - 1


def _string_reader(read_size: Callable[[Cursor], int], *, nullable: bool) -> Reader:
    def read_string(cursor: Cursor) -> str | None:
        size = read_size(cursor)
        if size == -1 and nullable:
            return None
        return str(cursor.take(size), "utf-8")

    return read_string


def _bytes_reader(read_size: Callable[[Cursor], int], *, nullable: bool) -> Reader:
    def read_bytes(cursor: Cursor) -> bytes | None:
        size = read_size(cursor)
        if size == -1 and nullable:
            return None
        return bytes(cursor.take(size))

    return read_bytes


def _count_reader(*, flexible: bool, nullable: bool) -> Callable[[Cursor], int | None]:
    """Return a function that reads the length of an array, or None for a null array."""

    def read_count(cursor: Cursor) -> int | None:
        count = cursor.uvarint() - 1 if flexible else _read_int32(cursor)
        if count == -1 and nullable:
            return None
        # Every item has at least one byte.
        if not 0 <= count <= len(cursor.data) - cursor.position:
            raise InvalidRequest(f"an array of {count} items does not fit in the request")
        cursor.items_left -= count
        if cursor.items_left < 0:
            raise TooManyItems("too many items in one request")
        return count

    return read_count


def _array_reader(read_count: Callable[[Cursor], int | None], read_item: Reader) -> Reader:
    def read_array(cursor: Cursor) -> Sequence[Any] | None:
        count = read_count(cursor)
        if count == 1:
            return (read_item(cursor),)
        return None if count is None else tuple([read_item(cursor) for _ in range(count)])

    return read_array


def _numbers_reader(read_count: Callable[[Cursor], int | None], layout: str) -> Reader:
    """Return a function that reads an array of numbers, all at once."""
    order, item = layout[0], layout[1]

    def read_numbers(cursor: Cursor) -> Sequence[Number] | None:
        count = read_count(cursor)
        if count is None:
            return None
        packed = f"{order}{count}{item}"
        return struct.unpack(packed, cursor.take(struct.calcsize(packed)))

    return read_numbers


def _nullable_entity_reader(read: Reader) -> Reader:
    def read_nullable(cursor: Cursor) -> Entity:
        # -1 for null, 1 for an entity that follows (KIP-893).
        return read(cursor) if cursor.take(1)[0] == 1 else None

    return read_nullable


def _duration_reader(layout: str) -> Reader:
    read_number = _number_reader(layout)
    return lambda cursor: duration(read_number(cursor))


@lru_cache(maxsize=64)
def duration(time_ms: int) -> timedelta:
    """Convert milliseconds to a `timedelta`, saturating: clients send 2**63 - 1 for no limit.

    Results are cached, because clients use few distinct values and creating a `timedelta` is slow.
    """
    return timedelta(milliseconds=max(-_DURATION_MS_MAX, min(time_ms, _DURATION_MS_MAX)))


def _read_uuid(cursor: Cursor) -> uuid.UUID | None:
    return _uuid_of(bytes(cursor.take(_UUID_BYTES)))


@lru_cache(maxsize=CACHED_IDS_MAX)
def _uuid_of(data: bytes) -> uuid.UUID | None:
    value = uuid.UUID(bytes=data)
    return value if value.int else None


def _read_time(cursor: Cursor) -> datetime | None:
    time_ms: int = _read_int64(cursor)
    return None if time_ms == -1 else _EPOCH + time_ms * _MILLISECOND


_read_int32 = _number_reader(">i")
_read_int64 = _number_reader(">q")
