"""Reads Avro values with fastavro, which is fast but strict about schemas.

It gets each schema in a form that it takes: with names that Avro allows, and without defaults and
logical types that do not fit. Our own conversions of logical types leave a value as it is if Python
has none for it: one date must not cost a record.
"""

from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import MAX_PREC, Context, Decimal
from typing import Final
from uuid import UUID

from fastavro.read import LOGICAL_READERS

from tidings.data.schemas.avro_types import NAMED, PRIMITIVES, AvroType
from tidings.data.schemas.parsed import FarTime
from tidings.types import Json

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_NAIVE: Final = datetime(1970, 1, 1)  # noqa: DTZ001 -- local timestamps have no zone
_EXACT: Final = Context(prec=MAX_PREC)
_PREFIX: Final = "tidings-"


def runtime_schema(schema: AvroType) -> Json:
    """Return a schema for fastavro that reads what `schema` wrote."""
    return _runtime(schema, {})


def _runtime(schema: AvroType, names: dict[int, str]) -> Json:
    kind = schema.kind
    if kind == "union":
        return [_runtime(part, names) for part in schema.parts]
    if kind in NAMED and id(schema) in names:
        return names[id(schema)]
    found: dict[str, Json] = {"type": kind}
    if kind in NAMED:
        found["name"] = names.setdefault(id(schema), f"T{len(names)}")
    if kind == "record":
        found["fields"] = [
            {"name": field.name, "type": _runtime(part, names)}
            for field, part in zip(schema.fields, schema.parts, strict=True)
        ]
    elif kind == "enum":
        # Old schemas may have symbols that Avro forbids.
        found["symbols"] = [f"S{place}" for place in range(len(schema.symbols))]
        found |= {"logicalType": f"{_PREFIX}symbol", "told": schema.symbols}
    elif kind == "fixed":
        found["size"] = schema.size
    elif kind not in PRIMITIVES:
        found["items" if kind == "array" else "values"] = _runtime(schema.parts[0], names)
    if f"{kind}-{_PREFIX}{schema.logical}" in _READERS:
        found["logicalType"] = _PREFIX + schema.logical
        found["scale"] = schema.attributes.get("scale", 0)
    return found


def is_endless(schema: AvroType) -> bool:
    """Return whether a short record can claim any number of values, or any depth.

    fastavro then takes all memory, or more stack than there is, which ends the process.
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
    # The null of a union takes a byte.
    parts = [each for each in schema.parts if schema.kind != "union" or each.kind != "null"]
    return any(_is_endless(each, around | {id(schema)}, seen) for each in parts)


def unscaled(data: bytes, scale: int) -> Decimal:
    """Return the decimal that bytes hold."""
    return Decimal(int.from_bytes(data, signed=True)).scaleb(-scale, _EXACT)


def _or_far(convert: Callable[[int], object]) -> Callable[..., object]:
    def read(count: int, *_: object) -> object:
        try:
            return convert(count)
        except (OverflowError, ValueError):
            return FarTime(count)

    return read


def _uuid(text: str, *_: object) -> object:
    try:
        found = UUID(text)
    except ValueError:
        return text
    return found if str(found) == text else text


def _time(microseconds: int) -> time:
    if not 0 <= microseconds < 86_400_000_000:
        raise ValueError("a day is shorter")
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
"""Convert the numbers of logical types; those in nanoseconds stay numbers, as Python has none."""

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
