"""Encodes JSON as Avro. It accepts the dialects that `reader` writes.

In the readable dialects, times are ISO 8601, bytes are base64, and a union value is tagged with its
type only if it is ambiguous, as with {"long": 5} in ["int", "long"].

The standard dialect is the JSON encoding of the Avro specification: logical types appear as their
underlying type, bytes are a string with one character for each byte, and union values are tagged
with their type.
"""

import binascii
import json
import re
import struct
from base64 import b64decode
from collections.abc import Callable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal, InvalidOperation
from itertools import chain
from math import isfinite
from typing import Final

from tidings.data.schemas.avro.logical import DURATION, TIMES, json_time
from tidings.data.schemas.avro.types import MISSING, AvroType, branch_name
from tidings.data.schemas.literals import FLOATS, NON_FINITE, ValuePath, is_unchanged, stored_as
from tidings.data.schemas.parsed_schema import Losses
from tidings.types import Json

BYTES_MAX: Final = 64 * 1024 * 1024
"""The maximum size of an encoded value. Nested defaults can expand without bound."""

DIGITS_MAX: Final = 4000
"""The maximum number of zeros appended when scaling a decimal. Without a limit, a schema could
require billions.
"""

_NANOSECONDS: Final = re.compile(r"[.,][0-9]{6}0*[1-9]")
_BEYOND_MICROSECONDS: Final = re.compile(r"[.,][0-9]{6}([0-9]+)")

_UUID: Final = re.compile(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")

_LOOKALIKES: Final = (*TIMES, "decimal", "duration")
"""The logical types whose JSON has another form than that of their underlying type."""

_ACCEPTED: Final[Mapping[str, type | tuple[type, ...]]] = {
    "null": type(None),
    "boolean": bool,
    **dict.fromkeys(("int", "long"), (int, str)),
    **dict.fromkeys(("string", "enum"), str),
}


def payload_of(value: Json, schema: AvroType, losses: Losses) -> bytes:
    """Encode a value as Avro. The value is in the readable dialect or comes from `from_standard`.

    Raises:
        ValueError: The value does not match the schema. The message gives the location.
    """
    payload = bytearray()
    _write(payload, value, schema, ValuePath("the value", losses))
    return bytes(payload)


def _write(out: bytearray, value: Json, schema: AvroType, where: ValuePath) -> None:
    match schema.kind, value:
        case "null", None:
            pass
        case "boolean", bool():
            out.append(value)
        case (("int" | "long"), int() | str()) if type(value) is not bool:
            number = _count(value, schema, where)
            bits = 31 if schema.kind == "int" else 63
            if not -(2**bits) <= number < 2**bits:
                raise ValueError(f"{where}: {value} is too large for the type {schema.kind}")
            _write_number(out, number)
        case (("float" | "double" as kind), int() | float() | str()) if type(value) is not bool:
            out += FLOATS[kind].pack(_float(value, schema, where))
        case "string", str():
            _write_bytes(out, value.encode())
        case "bytes", _:
            _write_bytes(out, _raw(value, schema, where))
        case "fixed", _:
            data = _raw(value, schema, where)
            if len(data) != schema.size:
                raise ValueError(f"{where}: {len(data)} bytes, expected {schema.size}")
            out += data
        case "enum", str() if value in schema.symbols:
            _write_number(out, schema.symbols.index(value))
        case "array", list():
            if value:
                _write_number(out, len(value))
            for index, item in enumerate(value):
                _write(out, item, schema.parts[0], where.inside(f"item {index}"))
            out.append(0)
        case "map", dict():
            if value:
                _write_number(out, len(value))
            for key, entry in value.items():
                _write_bytes(out, key.encode())
                _write(out, entry, schema.parts[0], where.inside(f"key {key}"))
            out.append(0)
        case "record", dict():
            _write_record(out, value, schema, where)
        case "union", _:
            member, inner = exact_branch(value, schema)
            member = member or _parsing_branch(value, schema)
            if member is None:
                raise _misfit(value, schema, where)
            _write_number(out, schema.parts.index(member))
            _write(out, inner, member, where)
        case _:
            raise _misfit(value, schema, where)


def _write_record(
    out: bytearray, value: Mapping[str, Json], schema: AvroType, where: ValuePath
) -> None:
    unknown = [name for name in value if name not in schema.by_name]
    if unknown:
        raise ValueError(f"{where}: {schema.name} has no field {unknown[0]}")
    for field, part in zip(schema.fields, schema.parts, strict=True):
        field_path = where.inside(f"field {field.name}")
        if field.name in value:
            _write(out, value[field.name], part, field_path)
        elif field.default is MISSING:
            raise ValueError(f"{field_path}: the field is missing and has no default")
        else:
            if field.written is None:
                default = bytearray()
                _write(
                    default,
                    from_standard(field.default, part),
                    part,
                    field_path._replace(losses={}),
                )
                field.written = bytes(default)
            out += field.written
            if len(out) > BYTES_MAX:
                raise ValueError(f"{field_path}: the value is too large once defaults are applied")


def from_standard(value: Json, schema: AvroType) -> Json:
    """Convert a standard-dialect value or a field default to the form that `payload_of` accepts.

    Union values need not be tagged with their type. Most invalid values are left for `payload_of`
    to report; the others raise ValueError.
    """
    match schema.kind, value:
        case (("bytes" | "fixed"), str()):
            # Base64 never has a character above U+00FF, so such a string is rejected later.
            return value.encode("latin-1") if max(value, default="") <= "\xff" else value
        case "record", dict():
            indexes = schema.by_name
            return {
                name: from_standard(member, schema.parts[indexes[name]])
                if name in indexes
                else member
                for name, member in value.items()
            }
        case "array", list():
            return [from_standard(item, schema.parts[0]) for item in value]
        case "map", dict():
            return {key: from_standard(item, schema.parts[0]) for key, item in value.items()}
        case "union", str():
            for part in schema.parts:
                if _suits(converted := from_standard(value, part), part):
                    return {branch_name(part): converted}
            raise _misfit(value, schema, "a union")
        case "union", _ if value is not None:
            member, inner = exact_branch(value, schema)
            return value if member is None else {branch_name(member): from_standard(inner, member)}
        case _:
            return value


def _misfit(value: Json, schema: AvroType, where: ValuePath | str) -> ValueError:
    shown = json.dumps(value, ensure_ascii=False, default=lambda data: data.decode("latin-1"))
    shown = shown if len(shown) < 100 else f"{shown[:100]}…"
    return ValueError(f"{where}: {shown} is not of the type {branch_name(schema)}")


def _write_number(out: bytearray, number: int) -> None:
    rest = number << 1 if number >= 0 else ~(number << 1)
    while rest > 0x7F:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    out.append(rest)


def _write_bytes(out: bytearray, data: bytes) -> None:
    _write_number(out, len(data))
    out += data


def _float(value: float | str, schema: AvroType, where: ValuePath) -> float:
    if isinstance(value, str) and value not in NON_FINITE:
        raise _misfit(value, schema, where)
    try:
        stored = stored_as(value, schema.kind)
    except OverflowError as error:
        raise ValueError(f"{where}: {value} is too large for the type {schema.kind}") from error
    if not is_unchanged(value, stored):
        where.note_rounded(value, stored)
    return stored


def _count(value: int | str, schema: AvroType, where: ValuePath) -> int:
    """Convert a date or time to the integer that Avro stores for it."""
    if isinstance(value, int):
        return value
    logical = schema.logical.replace("nanos", "micros")
    if logical not in TIMES:
        raise _misfit(value, schema, where)
    try:
        count, rest = divmod(_since_zero(value, logical), _unit(logical))
    except ValueError as error:
        raise ValueError(f"{_misfit(value, schema, where)}: {error}") from error
    if logical != schema.logical:
        digits = match[1] if (match := _BEYOND_MICROSECONDS.search(value)) else ""
        count = 1000 * count + int(digits[:3].ljust(3, "0"))
        if digits[3:].strip("0"):
            where.note_rounded(value, count)
        return count
    if rest or _NANOSECONDS.search(value):
        where.note_rounded(value, json_time(schema.logical, count))
    return count


def _unit(logical: str) -> timedelta:
    microseconds = 1 if logical.endswith("micros") else 1000
    return timedelta(days=1) if logical == "date" else timedelta(microseconds=microseconds)


def _since_zero(text: str, logical: str) -> timedelta:
    """Return the time from the epoch, or from midnight."""
    match TIMES[logical](0):
        case datetime() as start:
            moment = datetime.fromisoformat(text)
        case date() as day:
            return date.fromisoformat(text) - day
        case midnight:
            start = datetime.combine(date.min, midnight)
            moment = datetime.combine(date.min, time.fromisoformat(text))
    if (moment.tzinfo is None) != (start.tzinfo is None):
        problem = "requires" if start.tzinfo else "cannot store"
        raise ValueError(f"{logical} {problem} a UTC offset")
    return moment - start


def _raw(value: Json, schema: AvroType, where: ValuePath) -> bytes:
    """Convert a JSON value to the raw bytes of an Avro `bytes` or `fixed` type."""
    try:
        match schema.logical, value:
            case "decimal", str() | int() | float() if type(value) is not bool:
                return _scaled(Decimal(str(value)), schema)
            case _, bytes():
                _check_precision(value, schema)
                return bytes(value)
            case "duration", {"months": int(months), "days": int(days), "millis": int(millis)}:
                return DURATION.pack(months, days, millis)
            case "uuid", str() if _UUID.fullmatch(value):
                return bytes.fromhex(value.replace("-", ""))
            case _, str():
                return b64decode(value, validate=True)
            case _:
                pass
    except (binascii.Error, ValueError, InvalidOperation, OverflowError, struct.error) as error:
        raise ValueError(f"{_misfit(value, schema, where)}: {error}") from error
    raise _misfit(value, schema, where)


def _check_precision(data: bytes, schema: AvroType) -> None:
    """Reject decimal bytes that exceed the precision.

    This catches most decimals that were written as text, such as "12.34", instead of as bytes.
    """
    precision = schema.attributes["precision"] if schema.logical == "decimal" else DIGITS_MAX
    if precision < DIGITS_MAX and abs(int.from_bytes(data, signed=True)) >= 10**precision:
        raise ValueError(
            f"the bytes encode more than {precision} digits. Give a decimal as a number, or as "
            "the bytes of its unscaled value"
        )


def _scaled(number: Decimal, schema: AvroType) -> bytes:
    scale = schema.attributes.get("scale", 0)
    sign, digits, exponent = number.as_tuple()
    whole = schema.attributes["precision"] - scale
    if not isinstance(exponent, int) or (number and exponent + len(digits) > whole):
        raise ValueError(f"more than {whole} digits before the decimal point")
    shift = exponent + scale
    if shift > DIGITS_MAX:
        raise ValueError(f"too many trailing zeros: at most {DIGITS_MAX} can be added")
    if shift < 0 and any(digits[shift:]):
        raise ValueError(f"more than {scale} digits after the decimal point")
    integer = int("".join(map(str, digits[: shift or None] if shift < 0 else digits)) or "0")
    integer = (-1 if sign else 1) * integer * 10 ** max(shift, 0)
    size = (
        schema.size if schema.kind == "fixed" else (integer + (integer < 0)).bit_length() // 8 + 1
    )
    return int.to_bytes(integer, size, signed=True)


def exact_branch(value: Json, union: AvroType) -> tuple[AvroType | None, Json]:
    """Like `first_branch`, but prefer a later member if the first would round an untagged value."""
    first, inner = first_branch(value, union)
    if first is None or first.kind not in ("float", "double", "int", "long") or inner is not value:
        return first, inner
    members = [part for part in union.parts if part.kind != "null"]
    if len(members) == 1:
        return first, inner
    members = [member for member in members if _suits(value, member)]
    doubles = [member for member in members if member.kind == "double"]
    return next(chain((m for m in members if _is_exact(value, m)), doubles, members)), value


def _parsing_branch(value: Json, union: AvroType) -> AvroType | None:
    """Return the member that accepts a string as input, although it is not printed as one."""
    if not isinstance(value, str):
        return None
    suffix = "uuid" if _UUID.fullmatch(value) else "nanos"
    return next((member for member in union.parts if member.logical.endswith(suffix)), None)


def can_hold(member: AvroType, value: Json) -> bool:
    """Return whether a scalar type can store a JSON value unchanged."""
    return _suits(value, member) and _is_exact(value, member)


def _is_exact(value: Json, member: AvroType) -> bool:
    losses: Losses = {}
    payload = payload_of(value, member, losses)
    # Readers widen a float, so 0.1 would come back as 0.10000000149011612.
    is_widened = member.kind == "float" and isinstance(value, float) and isfinite(value)
    return not losses and not (is_widened and FLOATS["float"].unpack(payload) != (value,))


def first_branch(value: Json, union: AvroType) -> tuple[AvroType | None, Json]:
    """Return the union member that a value selects, and the value for that member."""
    if isinstance(value, dict) and len(value) == 1:
        for member in union.parts:
            if branch_name(member) in value:
                return member, value[branch_name(member)]
    for member in union.parts:
        if _suits(value, member):
            return member, value
    return None, value


def obvious_values(union: AvroType, member: AvroType) -> Callable[[Json], bool] | None:
    """Return a quick test for decoded values that select their member without a tag.

    The test may miss some. None means that all values of the member pass it.
    """
    earlier = union.parts[: union.parts.index(member)]
    kinds = {part.logical if part.logical in _LOOKALIKES else part.kind for part in earlier}
    match member.kind:
        case "boolean" | "array":
            return None
        case "record" if "duration" not in kinds:
            # Only the names of the fields count, and a decoded record has them all.
            probe = dict.fromkeys(member.by_name)
            chosen, inner = first_branch(probe, union)
            return None if chosen is member and inner is probe else lambda _: False
        case "map" if not kinds & {"record", "duration"}:
            return lambda value: len(value) != 1
        case "string" if kinds <= {"null", "boolean", "int", "long", "array", "map", "record"}:
            return None
        case "string" if not kinds & {"enum", "bytes", "fixed", *_LOOKALIKES}:
            return lambda value: value not in NON_FINITE
        case "int" | "long" if not kinds & {"int", "long", "float", "double", *_LOOKALIKES}:
            limit = 2**31 if member.kind == "int" else 2**63
            return lambda value: type(value) is int and -limit <= value < limit
        case "float" | "double" if not kinds & {"float", "double", "decimal"}:
            return lambda value: type(value) is float
        case _:
            return lambda _: False


def _suits(value: Json, member: AvroType) -> bool:
    """Return whether a value has the shape of a type. Nested values are not checked."""
    match member.kind, value:
        case "record", dict():
            return value.keys() <= member.by_name.keys() and all(
                field.name in value or field.default is not MISSING for field in member.fields
            )
        case ("map", dict()) | ("array", list()):
            return True
        case (("record" | "map" | "array"), _):
            return False
        case kind, _ if not isinstance(value, _ACCEPTED.get(kind, object)):
            return False  # `payload_of` would say the same, but slowly.
        case (("int" | "long"), str()) if member.logical not in TIMES:
            return False  # See `_parsing_branch`.
        case "fixed", str() if _UUID.fullmatch(value):
            return False  # See `_parsing_branch`.
        case _:
            try:
                payload_of(value, member, {})
            except ValueError:
                return False
            return True
