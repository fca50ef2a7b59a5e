"""Turns JSON objects into structs: many at once where pyarrow can, and the others one by one.

pyarrow gives up at the first value that it cannot read. `fit_objects` then divides the values until
the others are read together.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import reduce
from typing import Any, NamedTuple

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.json as pj

from tidings.data.columns.kinds import (
    EXACT_MAX,
    FLOAT,
    LARGE,
    NOTHING,
    TEXT,
    WHOLE,
    grown,
    settled,
    widest,
)
from tidings.data.columns.shapes import Shape, array_of, fit

ALONE_MIN, ALONE_MAX = 64, 8192
"""So many values are read one by one if pyarrow cannot read them together."""

_ROW = re.compile(r"in row (\d+)")

_EMPTY = b"{}"

UNFIT = object()
"""Stands for a value that is there, but has no place in its column."""

_BOOL = pa.bool_()


class Fitted(NamedTuple):
    """Values as a column."""

    values: pa.Array
    """Of the wanted type; null where there is none, or where it does not fit."""

    fits: pa.BooleanArray
    """False for what does not fit, and null where there is no value."""

    seen: pa.DataType
    """The kind that was given, grown by what the objects add to it; see `kinds`."""


class _Unclear(Exception):
    """Only reading each value alone shows what it is."""


def fit_objects(values: pa.BinaryArray, kind: pa.DataType) -> Fitted:
    """Return JSON objects as a column of the type `settled(kind)`.

    `kind` is what was seen of others before. With `NOTHING`, the kind that fits all is found out,
    and there are no values.
    """
    parts = list(_fit(values, kind))
    if not parts:
        return Fitted(pa.nulls(0, settled(kind)), pa.array([], pa.bool_()), kind)
    return Fitted(
        pa.concat_arrays([part.values for part in parts]),
        pa.concat_arrays([part.fits for part in parts]),
        reduce(_merge_for(kind), [part.seen for part in parts], kind),
    )


def _merge_for(kind: pa.DataType) -> Callable[[pa.DataType, pa.DataType], pa.DataType]:
    return widest if kind == NOTHING else grown


def _fit(values: pa.BinaryArray, kind: pa.DataType) -> Iterator[Fitted]:
    """Yield the values in some parts."""
    waiting = [values]  # the last one is next
    alone = ALONE_MIN
    while waiting:
        part = waiting.pop()
        try:
            if len(part):
                yield _read_together(part, kind)
                alone = ALONE_MIN
        except (pa.ArrowException, UnicodeDecodeError, _Unclear) as error:
            if len(part) <= alone:
                yield _read_alone(part, kind)
                # There may be more of them than of the others.
                alone = min(2 * alone, ALONE_MAX)
                continue
            row = _ROW.search(str(error))
            at = int(row[1]) if row else len(part)
            if at < len(part):
                waiting += [part[at + alone :], part[at : at + alone], part[:at]]
            else:
                waiting += [part[len(part) // 2 :], part[: len(part) // 2]]


def are_objects(values: pa.BinaryArray) -> pa.BooleanArray:
    """Return which values begin and end as a JSON object."""
    found = pc.and_(pc.starts_with(values, b"{"), pc.ends_with(values, b"}"))
    if pc.all(found, skip_nulls=True).as_py():
        return found
    begun = pc.match_substring_regex(values, r"^[ \t\r\n]*\{")
    return pc.and_(begun, pc.match_substring_regex(values, r"\}[ \t\r\n]*$"))


def _read_together(values: pa.BinaryArray, kind: pa.DataType) -> Fitted:
    is_object = are_objects(values)
    objects = values
    if values.null_count or not pc.all(is_object).as_py():
        objects = pc.if_else(pc.fill_null(is_object, fill_value=False), values, _EMPTY)
    read = _parse(objects, _known(kind))
    plain = _without_times(read.type)
    if plain != read.type:
        read = _parse(objects, plain)
    seen, wanted = _kind_of(read), settled(kind)
    found = pa.nulls(len(read), wanted) if kind == NOTHING else _as(read, wanted)
    if objects is not values:
        found = pc.if_else(is_object, found, pa.scalar(None, wanted))
    return Fitted(found, is_object, seen)


def _parse(objects: pa.BinaryArray, wanted: pa.DataType | None) -> pa.StructArray:
    """Return objects as structs that have the wanted fields, and others of inferred types."""
    # JSON has no line break within a string, and each of these begins and ends with a brace. So
    # two of them never read as one, and one that reads as two is noticed by their number.
    texts = pa.ListArray.from_arrays(pa.array([0, len(objects)], pa.int32()), _as_text(objects))
    data = pc.binary_join(texts, "\n")[0].as_buffer()
    table = pj.read_json(
        pa.BufferReader(data),
        read_options=pj.ReadOptions(use_threads=False, block_size=data.size + 1),
        parse_options=pj.ParseOptions(
            explicit_schema=None if wanted is None else pa.schema(list(wanted)),
            unexpected_field_behavior="infer",
        ),
    )
    if table.num_rows != len(objects):
        raise _Unclear
    if not table.num_columns:
        return pa.repeat(pa.scalar({}, pa.struct([])), len(objects))
    columns = [column.combine_chunks() for column in table.columns]
    return pa.StructArray.from_arrays(columns, fields=list(table.schema))


def _as_text(values: pa.BinaryArray) -> pa.StringArray:
    """Return bytes as text; ArrowInvalid if they are none."""
    return values.cast(TEXT)


def _known(kind: pa.DataType) -> pa.DataType | None:
    """Return what pyarrow should read a kind as; None if it has to find out again."""
    if pa.types.is_struct(kind):
        fields = [(field.name, _known(field.type)) for field in kind]
        known = [(name, each) for name, each in fields if each is not None]
        return pa.struct(known) if known else None
    if pa.types.is_list(kind):
        item = _known(kind.value_type)
        return None if item is None else pa.list_(item)
    return {TEXT: TEXT, WHOLE: WHOLE, LARGE: WHOLE, FLOAT: FLOAT, _BOOL: _BOOL}.get(kind)


def _without_times(kind: pa.DataType) -> pa.DataType:
    """Return a type in which text that looks like a time stays text."""
    if pa.types.is_struct(kind):
        return pa.struct([(field.name, _without_times(field.type)) for field in kind])
    if pa.types.is_list(kind):
        return pa.list_(_without_times(kind.value_type))
    return TEXT if pa.types.is_temporal(kind) else kind


def _kind_of(column: pa.Array) -> pa.DataType:
    """Return the kind of what pyarrow has read; `_Unclear` if it may have lost digits."""
    kind = column.type
    if pa.types.is_struct(kind):
        fields = zip(kind, column.flatten(), strict=True)
        return pa.struct([(field.name, _kind_of(each)) for field, each in fields])
    if pa.types.is_list(kind):
        return pa.list_(_kind_of(column.flatten()))
    if kind not in {WHOLE, FLOAT}:
        return kind
    ends = [each for each in pc.min_max(column).as_py().values() if each is not None]
    if kind == FLOAT and any(abs(end) >= EXACT_MAX for end in ends):
        raise _Unclear
    return LARGE if any(abs(end) > EXACT_MAX for end in ends) else kind


def _as(column: pa.Array, kind: pa.DataType) -> pa.Array:
    """Return what pyarrow has read with a settled type; fields that this lacks are left out."""
    found = column.type
    if found == kind:
        return column
    if found == NOTHING:
        return pa.nulls(len(column), kind)
    if pa.types.is_struct(found) and pa.types.is_struct(kind):
        return with_fields(column, kind, _as)
    if pa.types.is_list(found) and pa.types.is_list(kind):
        items = _as(column.values, kind.value_type)
        buffers = column.buffers()[:2]
        return pa.Array.from_buffers(
            kind, len(column), buffers, offset=column.offset, children=[items]
        )
    if kind == TEXT and found == pa.struct([]):
        return pc.if_else(column.is_valid(), "{}", pa.scalar(None, TEXT))
    raise _Unclear


def with_fields(
    column: pa.StructArray,
    kind: pa.StructType,
    convert: Callable[[pa.Array, pa.DataType], pa.Array],
) -> pa.StructArray:
    """Return objects with the fields of another type, each converted to its own."""
    named = dict(zip(column.type.names, column.flatten(), strict=True))
    fields = [
        convert(named[field.name], field.type)
        if field.name in named
        else pa.nulls(len(column), field.type)
        for field in kind
    ]
    return pa.StructArray.from_arrays(fields, fields=list(kind), mask=column.is_null())


def _read_alone(values: pa.BinaryArray, kind: pa.DataType) -> Fitted:
    objects = [None if data is None else object_of(data) for data in values.to_pylist()]
    return fit_values(objects, kind)


def fit_values(values: Sequence[Any], kind: pa.DataType) -> Fitted:
    """Do the same with decoded values; `UNFIT` stands for one that could not be decoded."""
    wanted = settled(kind)
    fits = [None if value is None else value is not UNFIT for value in values]
    shape = shape_of(values)
    seen = widest(kind, shape.kind())
    if kind == NOTHING:
        return Fitted(pa.nulls(len(values), wanted), pa.array(fits, pa.bool_()), seen)
    if seen != kind:
        fits = [None if value is None else takes(wanted, value) for value in values]
        seen = reduce(grown, [shape_of([value]).kind() for value in values], kind)
    found = [value if does_fit else None for value, does_fit in zip(values, fits, strict=True)]
    if not shape.fits_as_is(wanted):
        found = [fit(value, wanted) for value in found]
    column = array_of(found, wanted)
    return Fitted(column, pc.and_(pa.array(fits, pa.bool_()), column.is_valid()), seen)


def shape_of(values: Iterable[Any]) -> Shape:
    """Return the shape of decoded values."""
    shape = Shape()
    for value in values:
        if value is not UNFIT:
            shape.see(value)
    return shape


def object_of(data: bytes) -> Any:  # noqa: ANN401 -- see `UNFIT`
    """Return a JSON object; `UNFIT` if the data are none."""
    if data.lstrip()[:1] != b"{":
        return UNFIT
    try:
        value = msgspec.json.decode(data)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        try:
            value = json.loads(data)  # It also reads NaN, as pyarrow does.
        except (ValueError, RecursionError):
            return UNFIT
    return value if isinstance(value, dict) else UNFIT


def takes(kind: pa.DataType, value: Any) -> bool:  # noqa: ANN401 -- see `Shape.see`
    """Return whether a value fits a settled type without a loss, but for unknown fields."""
    if value is None or kind == TEXT:
        return value is not UNFIT
    if pa.types.is_struct(kind):
        return isinstance(value, dict) and all(
            takes(field.type, value.get(field.name)) for field in kind
        )
    if pa.types.is_list(kind):
        return isinstance(value, list) and all(takes(kind.value_type, item) for item in value)
    return value is not UNFIT and settled(widest(kind, shape_of([value]).kind())) == kind
