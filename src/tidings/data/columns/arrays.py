"""Maps column types to Arrow, and converts whole arrays from one type to another."""

import json
from collections.abc import Callable
from decimal import Decimal
from functools import reduce
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns import types
from tidings.data.columns.types import List, Map, Scalar, Struct, Type

_SCALARS = {
    types.NULL: pa.null(),
    types.BOOLEAN: pa.bool_(),
    types.LONG: pa.int64(),
    types.FLOAT: pa.float32(),
    types.DOUBLE: pa.float64(),
    types.BINARY: pa.binary(),
    types.DATE: pa.date32(),
    types.TIME: pa.time64("us"),
    types.TIMESTAMP: pa.timestamp("us"),
    types.TIMESTAMPTZ: pa.timestamp("us", "UTC"),
    **dict.fromkeys((*types.STRINGS, types.UNTYPED, types.EMPTY), pa.string()),
}

_NO_FIELDS = pa.struct([])


class Irregular(Exception):
    """At least one record cannot be converted in bulk."""


class Conformed(NamedTuple):
    """The result of casting an array to the requested type."""

    array: pa.Array
    dropped: dict[str, pa.BooleanArray]
    """For each field that the target type lacks, a mask of the rows in which that field had a
    value.
    """


def arrow_type(type_: Type) -> pa.DataType:
    """Return the Arrow type of a column type."""
    match type_:
        case None:
            return pa.null()
        case Struct(fields):
            return pa.struct([(name, arrow_type(field)) for name, field in fields.items()])
        case List(item):
            return pa.list_(arrow_type(item))
        case Map(item):
            return pa.map_(pa.string(), arrow_type(item))
        case Scalar(name, precision, scale):
            return pa.decimal128(precision, scale) if name == types.DECIMAL else _SCALARS[type_]


def conform(
    array: pa.Array,
    target: pa.DataType,
    path: str = "",
    identify: Callable[[pa.Field], object] = lambda field: field.name,
) -> Conformed:
    """Cast an array to a type that has different fields, or wider types for numbers and booleans.

    `identify` is used to match source fields to target fields.

    Raises:
        Irregular, ArrowInvalid: The cast would change a value.
    """
    source = array.type
    if source.equals(target, check_metadata=True):
        return Conformed(array, {})
    if array.null_count == len(array):
        return Conformed(pa.nulls(len(array), target), {})
    if pa.types.is_null(target):
        return Conformed(pa.nulls(len(array)), {path: array.is_valid()})
    if pa.types.is_struct(source) and pa.types.is_struct(target):
        return _conform_struct(array, target, path, identify)
    if source.id == target.id and (pa.types.is_list(source) or pa.types.is_map(source)):
        return _conform_items(array, target, path, identify)
    if _NO_FIELDS in (source, target):
        return Conformed(_empty_objects(array, target), {})
    is_exact = pa.types.is_decimal(source) or source == pa.int64()
    is_floating = pa.types.is_floating(source)
    if is_floating and pa.types.is_decimal(target):
        return Conformed(_as_text(array).cast(target), {})
    if target == pa.string() and (is_exact or is_floating or source == pa.bool_()):
        return Conformed(_as_text(array), {})
    is_wider = (is_exact and pa.types.is_decimal(target)) or (
        source in (pa.int64(), pa.float32()) and target == pa.float64()
    )
    if not is_wider:
        raise Irregular
    return Conformed(array.cast(target), {})


def _as_text(array: pa.Array) -> pa.StringArray:
    """Return numbers or booleans as their records are most likely to have spelled them."""
    if array.type in (pa.int64(), pa.bool_()):
        return array.cast(pa.string())
    distinct = array.drop_null().unique()
    texts = pa.array(map(_spelling, distinct.to_pylist()), pa.string())
    return texts.take(pc.index_in(array, distinct))


def _spelling(number: float | Decimal) -> str:
    if isinstance(number, Decimal):
        text = f"{number:f}"
        return text.rstrip("0").removesuffix(".") if "." in text else text
    # The shortest digits of a 64-bit id are those of another integer.
    return f"{number:.0f}" if number.is_integer() and abs(number) <= 2**64 else json.dumps(number)


def _empty_objects(array: pa.Array, target: pa.DataType) -> pa.Array:
    """Convert an array of empty objects to the target type: a string, a struct or a map."""
    if target != pa.string() and target != _NO_FIELDS and not pa.types.is_map(target):
        raise Irregular
    forms = pa.array(["{}" if target == pa.string() else {}, None], target)
    return forms.take(array.is_null().cast(pa.int8()))


def _conform_struct(
    array: pa.StructArray, target: pa.StructType, path: str, identify: Callable[[pa.Field], object]
) -> Conformed:
    targets = {identify(field): field.type for field in target}
    children: dict[object, pa.Array] = {}
    dropped: dict[str, pa.BooleanArray] = {}
    for field, child in zip(array.type, array.flatten(), strict=True):
        child_type = targets.get(identify(field), pa.null())
        conformed = conform(child, child_type, f"{path}.{field.name}", identify)
        children[identify(field)] = conformed.array
        dropped |= conformed.dropped
    arrays = [
        children[key] if key in children else pa.nulls(len(array), child_type)
        for key, child_type in targets.items()
    ]
    struct = pa.StructArray.from_arrays(arrays, fields=list(target), mask=_nulls(array))
    return Conformed(struct, dropped)


def _conform_items(
    array: pa.ListArray, target: pa.DataType, path: str, identify: Callable[[pa.Field], object]
) -> Conformed:
    start, stop = array.offsets[0].as_py(), array.offsets[-1].as_py()
    offsets = pc.subtract(array.offsets, array.offsets[0])
    items = array.values[start:stop]
    if pa.types.is_map(target):
        keys, values = items.flatten()
        values, dropped = conform(values, target.item_type, f"{path}[]", identify)
        result = pa.MapArray.from_arrays(offsets, keys, values, target, mask=_nulls(array))
    else:
        values, dropped = conform(items, target.value_type, f"{path}[]", identify)
        result = pa.ListArray.from_arrays(offsets, values, target, mask=_nulls(array))
    if dropped:
        parents = pc.list_parent_indices(pa.ListArray.from_arrays(offsets, items))
        dropped = {
            name: rows_in(parents.filter(mask), len(array)) for name, mask in dropped.items()
        }
    return Conformed(result, dropped)


def _nulls(array: pa.Array) -> pa.BooleanArray | None:
    return array.is_null() if array.null_count else None


def row_numbers(count: int) -> pa.Int64Array:
    """Return the integers from 0 to `count` - 1."""
    return pc.cumulative_sum(pa.repeat(pa.scalar(1, pa.int64()), count), start=-1)


def rows_in(rows: pa.Array, count: int) -> pa.BooleanArray:
    """Return a mask of length `count` that is true at these row numbers."""
    return pc.is_in(row_numbers(count), value_set=rows.cast(pa.int64()))


def any_of(masks: list[pa.BooleanArray], count: int) -> pa.BooleanArray:
    """Return the logical OR of the masks, with length `count`."""
    return reduce(pc.or_, masks, pa.repeat(pa.scalar(value=False), count))
