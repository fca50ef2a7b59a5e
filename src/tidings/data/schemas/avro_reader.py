"""Reads Avro values with fastavro, which is fast but strict about schemas.

Each schema is rewritten into a form that fastavro accepts: with valid names, and without defaults
or invalid logical types. Custom converters for logical types keep the raw value if Python cannot
represent it, so that one out-of-range date does not make a record unreadable.
"""

from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import MAX_PREC, Context, Decimal
from typing import Final
from uuid import UUID

from fastavro.read import LOGICAL_READERS

from tidings.data.schemas.avro_types import NAMED, PRIMITIVES, AvroType
from tidings.data.schemas.parsed_schema import OutOfRangeTime
from tidings.types import Json

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_NAIVE: Final = datetime(1970, 1, 1)  # noqa: DTZ001 -- local timestamps have no zone
_EXACT: Final = Context(prec=MAX_PREC)
_PREFIX: Final = "tidings-"


def runtime_schema(schema: AvroType) -> Json:
    """Return a fastavro schema that reads data written with `schema`."""
    return _runtime(schema, {})


def _runtime(schema: AvroType, names: dict[int, str]) -> Json:
    kind = schema.kind
    if kind == "union":
        return [_runtime(part, names) for part in schema.parts]
    if kind in NAMED and id(schema) in names:
        return names[id(schema)]
    rewritten: dict[str, Json] = {"type": kind}
    if kind in NAMED:
        rewritten["name"] = names.setdefault(id(schema), f"T{len(names)}")
    if kind == "record":
        rewritten["fields"] = [
            {"name": field.name, "type": _runtime(part, names)}
            for field, part in zip(schema.fields, schema.parts, strict=True)
        ]
    elif kind == "enum":
        # Old schemas may have symbols that Avro forbids.
        rewritten["symbols"] = [f"S{index}" for index in range(len(schema.symbols))]
        rewritten |= {"logicalType": f"{_PREFIX}symbol", "told": schema.symbols}
    elif kind == "fixed":
        rewritten["size"] = schema.size
    elif kind not in PRIMITIVES:
        rewritten["items" if kind == "array" else "values"] = _runtime(schema.parts[0], names)
    if f"{kind}-{_PREFIX}{schema.logical}" in _READERS:
        rewritten["logicalType"] = _PREFIX + schema.logical
        rewritten["scale"] = schema.attributes.get("scale", 0)
    return rewritten


def is_endless(schema: AvroType) -> bool:
    """Return whether a short record could expand to an unbounded number or depth of values.

    Such a record would make fastavro exhaust the memory, or overflow the stack and crash.
    """
    return _is_endless(schema, frozenset(), set())


def _is_endless(schema: AvroType, around: frozenset[int], seen: set[int]) -> bool:
    has_no_bytes = (
        schema.kind == "null"
        or (schema.kind == "fixed" and not schema.size)
        or (schema.kind == "record" and not schema.parts)
    )
    if id(schema) in around or has_no_bytes:
        return True
    if id(schema) in seen:
        return False
    seen.add(id(schema))
    # A union's null takes one byte.
    parts = [part for part in schema.parts if schema.kind != "union" or part.kind != "null"]
    return any(_is_endless(part, around | {id(schema)}, seen) for part in parts)


def unscaled(data: bytes, scale: int) -> Decimal:
    """Decode a decimal from its two's-complement unscaled value."""
    return Decimal(int.from_bytes(data, signed=True)).scaleb(-scale, _EXACT)


def _or_far(convert: Callable[[int], object]) -> Callable[..., object]:
    def read(count: int, *_: object) -> object:
        try:
            return convert(count)
        except (OverflowError, ValueError):
            return OutOfRangeTime(count)

    return read


def _uuid(text: str, *_: object) -> object:
    try:
        parsed = UUID(text)
    except ValueError:
        return text
    return parsed if str(parsed) == text else text


def _time(microseconds: int) -> time:
    if not 0 <= microseconds < 86_400_000_000:
        raise ValueError("time of day out of range")
    return (_NAIVE + timedelta(microseconds=microseconds)).time()


TIMES: Final[Mapping[str, Callable[[int], date | datetime | time]]] = {
    "date": lambda days: _NAIVE.date() + timedelta(days=days),
    "time-millis": lambda count: _time(count * 1000),
    "time-micros": _time,
    "timestamp-millis": lambda count: _EPOCH + timedelta(milliseconds=count),
    "timestamp-micros": lambda count: _EPOCH + timedelta(microseconds=count),
    "local-timestamp-millis": lambda count: _NAIVE + timedelta(milliseconds=count),
    "local-timestamp-micros": lambda count: _NAIVE + timedelta(microseconds=count),
}
"""Converters for temporal logical types. Nanoseconds stay integers, as Python has no such type."""

_READERS: Final[dict[str, Callable[..., object]]] = {
    **{
        f"{'int' if name in ('date', 'time-millis') else 'long'}-{_PREFIX}{name}": _or_far(convert)
        for name, convert in TIMES.items()
    },
    **{
        f"{kind}-{_PREFIX}decimal": lambda data, schema, *_: unscaled(data, schema["scale"])
        for kind in ("bytes", "fixed")
    },
    f"string-{_PREFIX}uuid": _uuid,
    f"enum-{_PREFIX}symbol": lambda name, schema, *_: schema["told"][int(name[1:])],
}
LOGICAL_READERS.update(_READERS)
