"""Coerces decoded values to a column type, one value at a time.

This module defines the conversion. The bulk paths either give the same results or fall back to this
module.
"""

import json
import math
import re
from collections.abc import Callable, Iterable, Mapping
from datetime import date, datetime, time
from decimal import Context, Decimal, Inexact, InvalidOperation
from functools import partial
from typing import Any
from uuid import UUID

import msgspec

from tidings.data.columns import types
from tidings.data.columns.conversions import NUMBER, ROUNDED, STRING, TYPED, Conversion
from tidings.data.columns.type_order import Needs, add_needs, needs_of
from tidings.data.columns.types import EXACT_MAX, LONG_MAX, List, Map, Scalar, Struct, Type, spelled
from tidings.data.columns.units import composed, counted_time, unscaled_decimal
from tidings.data.schemas.json_values import (
    DOUBLE_DIGITS,
    LongNumber,
    is_unicode,
    parse_json,
)
from tidings.data.schemas.literals import is_unchanged
from tidings.data.schemas.parsed_schema import OutOfRangeTime, PartialObject, RoundedTime
from tidings.inputs.float32 import Float32, nearest_float32
from tidings.inputs.type_hints import BASE64, NANOSECONDS, TIMES, Hint, Path

Fit = Callable[[Any], Any]
"""Converts a non-null value to the form that `pyarrow.array` expects."""

_NUMBERS = (int, float, Float32, LongNumber, Decimal)

_CONVERTED = (*TIMES, types.DECIMAL, types.FLOAT.name)
"""The types that also take values of other types."""

_PLAIN_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?")

_NANOSECONDS = re.compile(r"[.,][0-9]{6}0*[1-9]")


class TypeMismatch(Exception):
    """A value cannot be represented exactly in the target type."""

    def __init__(self, substitute: object = None, *, number: object = None) -> None:
        super().__init__()
        self.number = number
        """The number that the value stands for, which a wider decimal may represent."""
        self.substitute = substitute
        """The closest value that the target type can represent, if any."""


class Fitter:
    """Coerces values to one type. A type mismatch in one field does not affect the other fields."""

    def __init__(
        self,
        type_: Type,
        path: str,
        hints: Iterable[Hint] = (),
        conversions: dict[Conversion, None] | None = None,
        needs: dict[str, Needs] | None = None,
    ) -> None:
        """The paths of `hints` begin inside the column. The fitter adds to both dictionaries."""
        self._needs = needs
        self._conversions = conversions
        self.type = type_
        self.path = path
        self.logical: Mapping[Path, Hint] = {}
        """The logical types of the record to fit. Their units take precedence over the hints'."""
        self._hints = {spelled(path, hint.path): hint for hint in hints}
        self.misfits: list[str] = []
        """The paths of the fields with a type mismatch. The caller is responsible for clearing the
        list.
        """
        self.fit = self._compile(type_, path)

    def fit_at(self, path: str, type_: Type) -> Callable[[object], tuple[object, list[str]]]:
        """Return a function that fits a value of one field, and also returns its misfits."""
        fit, misfits = self._compile(type_, path), self.misfits

        def fit_one(value: object) -> tuple[object, list[str]]:
            cell = None if value is None else fit(value)
            paths = misfits.copy()
            misfits.clear()
            return cell, paths

        return fit_one

    def hint_at(self, path: str, type_: Scalar) -> Hint | None:
        """Return the hint that decodes a field's values, with the unit that they have."""
        hint = self._hints.get(path)
        if hint is None or not _has_unit(hint, type_):
            return None
        return hint._replace(unit=self._unit_of(hint))

    def has_hints_in(self, path: str) -> bool:
        """Return whether a field, or any field inside it, may have a hint."""
        return any(hinted.startswith(path) for hinted in self._hints)

    def _unit_of(self, hint: Hint) -> str:
        source = self.logical.get(hint.path, hint)
        is_time, was_time = hint.type == "time", source.type == "time"
        is_comparable = source.unit in NANOSECONDS and is_time == was_time
        return source.unit if is_comparable else hint.unit

    def _compile(self, type_: Type, path: str) -> Fit:
        match type_:
            case Struct(fields):
                fits = {name: self._compile(fields[name], f"{path}.{name}") for name in fields}
                return partial(self._struct, fits, path)
            case List(item):
                return partial(self._list, self._compile(item, f"{path}[]"), path)
            case Map(item):
                return partial(self._map, self._compile(item, f"{path}[]"), path)
            case Scalar("decimal", precision, scale):
                context = Context(precision, traps=[Inexact, InvalidOperation])
                convert: Fit = partial(_decimal, Decimal(1).scaleb(-scale), context)
                if self._needs is not None and path not in self._hints:
                    convert = partial(_unless_code, convert)
            case _:
                convert = _SCALARS[type_ or types.NULL]
        hint = self._hints.get(path)
        if hint is not None and isinstance(type_, Scalar) and _has_unit(hint, type_):
            # A table stores a time of day as a string.
            convert = partial(self._from_unit, hint, _text if type_ in types.STRINGS else convert)
        is_converted = hint or (isinstance(type_, Scalar) and type_.name in _CONVERTED)
        if self._conversions is not None and isinstance(type_, Scalar) and is_converted:
            convert = partial(self._noting, convert, path, type_)
        return partial(self._scalar, convert, path)

    def _noting(self, convert: Fit, path: str, type_: Scalar, value: object) -> object:
        if type(value) in TYPED:
            # Even if it does not fit, since a rebuild may keep it as JSON.
            self.note(path, type_, TYPED[type(value)])
            return convert(value)
        cell = convert(value)
        if type_ != types.FLOAT:
            is_number = type(value) in _NUMBERS
            self.note(path, type_, NUMBER if is_number else STRING if type(value) is str else "")
        elif type(value) is not Float32 and cell != value:
            self.note(path, type_, ROUNDED)
        return cell

    def note(self, path: str, type_: Scalar, source: str) -> None:
        """Note the form of a field's value. Its unit, if it has one, follows from the hints."""
        if self._conversions is None or not (path in self._hints or type_.name in _CONVERTED):
            return
        conversion = Conversion(path, source)
        if (hint := self.hint_at(path, type_)) is not None:
            given = self.logical.get(hint.path, hint)
            logical = "" if given is hint else given.type
            if source == NUMBER and hint.type in TIMES and hint.unit:
                conversion = Conversion(
                    path, hint.unit, 0, logical if given.unit == hint.unit else ""
                )
            elif source == STRING and hint.type == types.DECIMAL and given.unit == BASE64:
                conversion = Conversion(path, BASE64, given.scale, logical)
        self._conversions[conversion] = None

    def _from_unit(self, hint: Hint, convert: Fit, value: object) -> object:
        """Convert a value that may be a count of time units, or an encoded decimal."""
        source, unit = self.logical.get(hint.path, hint), self._unit_of(hint)
        is_exact = True
        try:
            if hint.type in TIMES and unit and type(value) in _NUMBERS:
                value, is_exact = counted_time(str(value), unit, hint.type)
            elif hint.type == types.DECIMAL and source.unit == BASE64 and isinstance(value, str):
                value = unscaled_decimal(value, source.scale)
            elif type(value) is dict:
                value, is_exact = composed(value, hint.type)
            elif hint.type == "time":
                value = _time(value)
        except ValueError, OverflowError:
            raise TypeMismatch from None
        except TypeMismatch as misfit:
            raise TypeMismatch(misfit.substitute and convert(misfit.substitute)) from None
        if not is_exact:
            raise TypeMismatch(convert(value))
        return convert(value)

    def _scalar(self, convert: Fit, path: str, value: object) -> object:
        try:
            return convert(value)
        except TypeMismatch as misfit:
            self.misfits.append(path)
            if self._needs is not None:
                unfit = value if misfit.number is None else misfit.number
                add_needs(self._needs, path, needs_of(unfit))
            return misfit.substitute

    def _struct(self, fits: dict[str, Fit], path: str, value: object) -> object:
        if not isinstance(value, dict):
            return self._reject(path, value)
        if type(value) is not dict:
            self.misfits.append(path)
        fields = {}
        for name, item in value.items():
            if item is None:
                continue
            if name in fits:
                fields[name] = fits[name](item)
            else:
                self.misfits.append(f"{path}.{name}")
        return fields

    def _list(self, fit: Fit, path: str, value: object) -> object:
        if isinstance(value, list):
            return [None if item is None else fit(item) for item in value]
        return self._reject(path, value)

    def _reject(self, path: str, value: object) -> object:
        self.misfits.append(path)
        if self._conversions is not None and type(value) in TYPED:
            self._conversions[Conversion(path, TYPED[type(value)])] = None
        return None

    def _map(self, fit: Fit, path: str, value: object) -> object:
        if not isinstance(value, dict):
            return self._reject(path, value)
        entries = [
            (key, None if item is None else fit(item))
            for key, item in value.items()
            if key.isascii() or is_unicode(key)
        ]
        if type(value) is not dict or len(entries) < len(value):
            self.misfits.append(path)
        return entries


def _has_unit(hint: Hint, type_: Scalar) -> bool:
    """Return whether a hint's unit applies. It does not while a table keeps a former type."""
    if hint.type == "time":
        return type_ in (types.TIME, *types.STRINGS)
    if hint.type == types.DECIMAL:
        # A decimal of Kafka Connect can widen to a string.
        return type_.name == types.DECIMAL or type_ == types.TEXT
    return hint.type == type_.name and hint.type in TIMES


def _exactly(kind: type | None, value: object) -> object:
    if type(value) is not kind:
        raise TypeMismatch
    return value


def _empty(value: object) -> str:
    if type(value) is not dict or any(item is not None for item in value.values()):
        raise TypeMismatch
    return "{}"


def _long(value: object) -> int:
    if type(value) is int and -LONG_MAX - 1 <= value <= LONG_MAX:
        return value
    if isinstance(value, float | Decimal) and -EXACT_MAX <= value <= EXACT_MAX and not value % 1:
        return int(value)
    raise TypeMismatch


def _float(value: object) -> float:
    if type(value) is Float32:
        return value
    if type(value) not in _NUMBERS:
        raise TypeMismatch
    number = _double(value)
    nearest = nearest_float32(number)
    if math.isfinite(number) and not math.isfinite(nearest):
        raise TypeMismatch
    if not is_unchanged(value if isinstance(value, int) else number, nearest):
        raise TypeMismatch(nearest)
    return nearest


def _double(value: object) -> float:
    if isinstance(value, float):
        return value
    if type(value) is int and -EXACT_MAX <= value <= EXACT_MAX:
        return float(value)
    if type(value) is not int and not isinstance(value, Decimal):
        raise TypeMismatch
    exact = Decimal(value)
    number = float(exact)
    if not math.isfinite(number) or (exact and not number):
        raise TypeMismatch
    is_printed_double = type(value) is LongNumber and len(exact.as_tuple().digits) <= DOUBLE_DIGITS
    if is_printed_double or exact == Decimal(number if type(value) is int else repr(number)):
        return number
    raise TypeMismatch(number)


def _decimal(unit: Decimal, context: Context, value: object) -> Decimal:
    if isinstance(value, bool) or not isinstance(value, int | float | str | Decimal):
        raise TypeMismatch
    try:
        number = Decimal(repr(value) if isinstance(value, float) else value)
    except ArithmeticError, ValueError:
        raise TypeMismatch from None
    if not number.is_finite():
        raise TypeMismatch
    try:
        return number.quantize(unit, context=context)
    except ArithmeticError:
        raise TypeMismatch(number=number) from None


def _unless_code(convert: Fit, value: object) -> object:
    """Refuse a string such as "007" or "1e5", which may be a code that only looks like a number."""
    if isinstance(value, str) and not _PLAIN_NUMBER.fullmatch(value):
        raise TypeMismatch
    return convert(value)


def _date(value: object) -> object:
    try:
        return date.fromisoformat(value) if isinstance(value, str) else _exactly(date, value)
    except ValueError:
        raise TypeMismatch from None


def _time(value: object) -> time:
    try:
        of_day = time.fromisoformat(value) if isinstance(value, str) else value
    except ValueError:
        raise TypeMismatch from None
    if not isinstance(of_day, time) or of_day.tzinfo is not None:
        raise TypeMismatch
    if isinstance(value, str) and _NANOSECONDS.search(value):
        raise TypeMismatch(of_day)
    return of_day


def _timestamp(value: object, *, has_zone: bool) -> datetime:
    if type(value) is date:
        value = value.isoformat()
    try:
        moment = datetime.fromisoformat(value) if isinstance(value, str) else value
    except ValueError:
        raise TypeMismatch from None
    if not isinstance(moment, datetime) or bool(moment.tzinfo) != has_zone:
        raise TypeMismatch
    if isinstance(moment, RoundedTime) or (isinstance(value, str) and _NANOSECONDS.search(value)):
        raise TypeMismatch(moment)
    return moment


def _string(value: object) -> str:
    if type(value) is str and value.isascii():
        return value
    text = _text(value)
    if not isinstance(value, str | UUID):
        raise TypeMismatch(text)
    return text


def _json(value: object) -> str:
    text = _text(value)
    if isinstance(value, str | bytes) and is_ambiguous(text):
        raise TypeMismatch(text)
    return text


def is_ambiguous(text: str) -> bool:
    """Return whether a string in a `JSON` field would look like a value of another type."""
    try:
        parse_json(text)
    except ValueError:
        return False
    return True


def _text(value: object) -> str:
    """Convert a value to a string.

    Strings are returned unchanged, decimals and times are formatted without quotes, and other
    values are encoded as JSON.
    """
    if isinstance(value, str):
        if not is_unicode(value):
            raise TypeMismatch(value.encode("utf-16", "surrogatepass").decode("utf-16", "replace"))
        return value
    if type(value) is Decimal:
        return format(value, "f")
    if isinstance(value, OutOfRangeTime):
        raise TypeMismatch
    inexact: list[object] = []
    try:
        text = to_json(value, inexact)
    except RecursionError:
        raise TypeMismatch from None
    text = text.removeprefix('"').removesuffix('"')
    if inexact:
        raise TypeMismatch(text)
    return text


def to_json(value: object, inexact: list[object]) -> str:
    """Encode a decoded value as JSON. Parts that lose information are appended to `inexact`."""
    match value:
        case dict():
            if isinstance(value, PartialObject):
                inexact.append(value)
            fields = (f"{to_json(key, inexact)}:{to_json(value[key], inexact)}" for key in value)
            return "{" + ",".join(fields) + "}"
        case list():
            return "[" + ",".join(to_json(item, inexact) for item in value) + "]"
        case str():
            return json.dumps(value, ensure_ascii=not is_unicode(value))
        case None | int() | float():
            return json.dumps(value)
        case LongNumber():
            return str(value)
        case RoundedTime():
            inexact.append(value)
            return to_json(datetime.combine(value.date(), value.timetz()), inexact)
        case bytes() | date() | time() | Decimal() | UUID():
            return msgspec.json.encode(value).decode()
        case _:
            inexact.append(value)
            return "null"


_SCALARS: dict[Type, Fit] = {
    types.NULL: partial(_exactly, None),
    types.UNTYPED: partial(_exactly, None),
    types.EMPTY: _empty,
    types.BOOLEAN: partial(_exactly, bool),
    types.BINARY: partial(_exactly, bytes),
    types.TIME: partial(_exactly, time),
    types.LONG: _long,
    types.FLOAT: _float,
    types.DOUBLE: _double,
    types.DATE: _date,
    types.TIMESTAMP: partial(_timestamp, has_zone=False),
    types.TIMESTAMPTZ: partial(_timestamp, has_zone=True),
    types.STRING: _string,
    types.JSON: _json,
    types.TEXT: _text,
}
