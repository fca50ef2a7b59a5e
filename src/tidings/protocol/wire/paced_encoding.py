"""Encodes responses of any size in steps, so that the event loop is not blocked.

The values are those of `tidings.protocol.wire.encoding`, with some additions. An array of
structures may be any iterable or asynchronous iterable, such as a generator: each item is then
created as it is written, so a large response is never held in memory as objects. An item may be the
bytes of an already encoded structure, and an array may be `EncodedItems`.
"""

import asyncio
from collections.abc import AsyncIterable, Awaitable, Callable, Iterable, Mapping
from functools import cache
from typing import Any

import msgspec

from tidings.pacing import STEPS_PER_TURN, Pace
from tidings.protocol.wire.encoding import (
    AN_ENTITY,
    NO_ENTITY,
    Writer,
    count_writer,
    field_writer,
    write_tagged,
    writer_of,
)
from tidings.protocol.wire.schema import Entity, Field, fields_of

GROWTH_BYTES = 4 * 1024
"""`grow` is called whenever a message has grown by at least this much."""

COPIED_BYTES = 1024 * 1024
"""The maximum number of bytes to copy without yielding to the event loop."""

Grow = Callable[[int], Awaitable[None]]

type PacedWriter = Callable[[bytearray, Any, EncodingPace], Awaitable[None]]


async def encode_paced(
    entity: Entity, values: Mapping[str, Any], pace: EncodingPace | None = None
) -> bytearray:
    """Encode an entity in steps. See `tidings.protocol.wire.encoding.encode` for the errors."""
    out = bytearray()
    await _writer_of(entity)(out, values, pace or EncodingPace())
    return out


class EncodedItems(msgspec.Struct, frozen=True):
    """An already encoded array, which can be written several times."""

    item_count: int
    data: bytes


async def encode_items(
    entity: Entity, items: Iterable[Mapping[str, Any]], pace: EncodingPace
) -> EncodedItems:
    """Encode structures in steps."""
    data, count = bytearray(), 0
    for item in items:
        data += await encode_paced(entity, item, pace)
        count += 1
        await pace.step()
    return EncodedItems(count, bytes(data))


class EncodingPace(Pace):
    """Paces the encoding of one or more messages, and counts their bytes.

    `grow` is awaited with each increase in size before more is written. It may raise to abort.
    """

    __slots__ = ("_grow", "_reported_bytes", "counted_bytes")

    def __init__(self, grow: Grow | None = None) -> None:
        super().__init__()
        self._grow = grow
        self.counted_bytes = 0
        self._reported_bytes = 0

    def count_item(self, size_bytes: int) -> bool:
        """Count an item that was written. Return True if `catch_up` must be awaited now."""
        self.counted_bytes += size_bytes
        done = self._done + 1
        if done < STEPS_PER_TURN and self.counted_bytes - self._reported_bytes < GROWTH_BYTES:
            self._done = done
            return False
        return True

    async def catch_up(self) -> None:
        """Report the growth, and take the step of the last item. This may yield to the loop."""
        growth_bytes = self.counted_bytes - self._reported_bytes
        if self._grow is not None and growth_bytes >= GROWTH_BYTES:
            self._reported_bytes = self.counted_bytes
            await self._grow(growth_bytes)
        await self.step()


@cache
def _writer_of(entity: Entity) -> PacedWriter:
    """Return a paced writer for an entity that contains arrays of structures."""
    flexible = entity.__flexible__
    plain = [
        (field.name, field.default, *_field_writers(field, flexible=flexible))
        for field in fields_of(entity)
        if field.tag is None
    ]
    tagged = [
        (field, field_writer(field, flexible=flexible))
        for field in fields_of(entity)
        if field.tag is not None
    ]

    async def write_entity(out: bytearray, values: Mapping[str, Any], pace: EncodingPace) -> None:
        for name, default, write, write_paced in plain:
            value = values.get(name, default)
            if write_paced is None:
                write(out, value)
            else:
                await write_paced(out, value, pace)
        if tagged:
            write_tagged(out, values, tagged)
        elif flexible:
            out.append(0)

    return write_entity


def _field_writers(field: Field, *, flexible: bool) -> tuple[Writer, PacedWriter | None]:
    """Return a field's regular writer, and its paced writer if the field can be large."""
    write = field_writer(field, flexible=flexible)
    if field.entity is None:
        return write, None
    if field.is_array:
        return write, _array_writer(field, flexible=flexible)
    return write, _structure_writer(field) if _has_structures(field.entity) else None


def _has_structures(entity: Entity) -> bool:
    return any(field.is_array and field.entity is not None for field in fields_of(entity))


def _structure_writer(field: Field) -> PacedWriter:
    write_present = _writer_of(field.entity)

    async def write_structure(
        out: bytearray, value: Mapping[str, Any] | None, pace: EncodingPace
    ) -> None:
        if field.is_nullable:
            out += NO_ENTITY if value is None else AN_ENTITY
        if value is not None:
            await write_present(out, value, pace)

    return write_structure


def _array_writer(field: Field, *, flexible: bool) -> PacedWriter:
    write_count = count_writer(field, flexible=flexible)
    write_small = writer_of(field.entity)
    write_large = _writer_of(field.entity) if _has_structures(field.entity) else None

    async def write_item(
        out: bytearray, item: Mapping[str, Any] | bytes, pace: EncodingPace
    ) -> None:
        # Nested items are counted as they are written, and must not be counted twice.
        before = len(out) - pace.counted_bytes
        if isinstance(item, bytes):
            out += item
        elif write_large is None:
            write_small(out, item)
        else:
            await write_large(out, item, pace)
        if pace.count_item(len(out) - pace.counted_bytes - before):
            await pace.catch_up()

    async def write_array(
        out: bytearray,
        items: EncodedItems | Iterable[Any] | AsyncIterable[Any] | None,
        pace: EncodingPace,
    ) -> None:
        if isinstance(items, EncodedItems):
            write_count(out, items.item_count)
            out += items.data
            return
        if items is None or isinstance(items, (list, tuple)):
            write_count(out, None if items is None else len(items))
            for item in items or ():
                await write_item(out, item, pace)
            return
        content, count = bytearray(), 0
        if hasattr(items, "__aiter__"):
            async for item in items:
                await write_item(content, item, pace)
                count += 1
        else:
            for item in items:
                await write_item(content, item, pace)
                count += 1
        write_count(out, count)
        if len(content) <= COPIED_BYTES:
            out += content
            return
        view = memoryview(content)
        for start in range(0, len(content), COPIED_BYTES):
            out += view[start : start + COPIED_BYTES]
            await asyncio.sleep(0)

    return write_array
