"""Arrow types that fit the values of several columns.

A kind is a type that was found by looking at values, and may not be the last word: a column without
values is `null`, an object without fields is a struct without any, and `LARGE` stands for whole
numbers that a float lacks. `settled` makes a type for a table of it.

Objects become structs with the fields of all of them, and lists become lists of a type that fits
all items. Whole numbers and floats become floats if no digit is lost. If nothing else fits, all
values become text: strings unchanged, and other values in JSON.
"""

import pyarrow as pa

FIELDS_MAX = 1000
"""Fields of a struct; objects with more are dictionaries by some key, and become text."""

DEPTH_MAX = 32
"""Structs and lists inside each other; what is deeper becomes text."""

EXACT_MAX = 2**53
"""Up to here a float has every whole number."""

DIGITS_MAX = 76
"""Of Arrow's largest decimal."""

TEXT, WHOLE, FLOAT, NOTHING = pa.string(), pa.int64(), pa.float64(), pa.null()

LARGE = pa.uint64()
"""Stands for `int64` with numbers beyond `EXACT_MAX`. No value has this type itself."""


def widest(one: pa.DataType, other: pa.DataType, depth: int = 0) -> pa.DataType:
    """Return the kind that fits the values of both."""
    if other in {one, NOTHING}:
        return one
    if one == NOTHING:
        return other
    if pa.types.is_struct(one) and pa.types.is_struct(other):
        return _with_all_fields(one, other, depth)
    if pa.types.is_list(one) and pa.types.is_list(other):
        return pa.list_(widest(one.value_type, other.value_type, depth + 1))
    if pa.types.is_decimal(one) and pa.types.is_decimal(other):
        before = max(one.precision - one.scale, other.precision - other.scale)
        return decimal(before, max(one.scale, other.scale))
    match {one, other}:
        case numbers if numbers == {WHOLE, FLOAT}:
            return FLOAT
        case numbers if numbers == {WHOLE, LARGE}:
            return LARGE
    return TEXT


def agree(one: pa.DataType, other: pa.DataType) -> bool:
    """Return whether values of both can be in one column, with the type of neither lost."""
    if pa.types.is_struct(one) and pa.types.is_struct(other):
        kinds = {field.name: field.type for field in one}
        return all(agree(kinds.get(field.name, NOTHING), field.type) for field in other)
    if pa.types.is_list(one) and pa.types.is_list(other):
        return agree(one.value_type, other.value_type)
    if pa.types.is_decimal(one) and pa.types.is_decimal(other):
        # The digits before the point are those of a schema in one, and of some values in the other.
        return bool(one.scale == other.scale)
    numbers = {WHOLE, LARGE, FLOAT}
    return one == other or NOTHING in {one, other} or {one, other} <= numbers


def grown(kind: pa.DataType, seen: pa.DataType) -> pa.DataType:
    """Return a kind with what newer values add to it: fields, and fractions of whole numbers.

    What contradicts the kind does not change it.
    """
    if kind == NOTHING:
        return seen
    if pa.types.is_struct(kind) and pa.types.is_struct(seen):
        kinds = {field.name: field.type for field in kind}
        for field in seen:
            kinds[field.name] = grown(kinds.get(field.name, NOTHING), field.type)
        return pa.struct(kinds.items()) if len(kinds) <= FIELDS_MAX else kind
    if pa.types.is_list(kind) and pa.types.is_list(seen):
        return pa.list_(grown(kind.value_type, seen.value_type))
    if pa.types.is_decimal(kind) and pa.types.is_decimal(seen):
        both = widest(kind, seen)
        return both if both != TEXT else kind
    return FLOAT if (kind, seen) == (WHOLE, FLOAT) else kind


def _with_all_fields(one: pa.StructType, other: pa.StructType, depth: int) -> pa.DataType:
    kinds = {field.name: field.type for field in one}
    for field in other:
        kinds[field.name] = widest(kinds.get(field.name, NOTHING), field.type, depth + 1)
    return pa.struct(kinds.items()) if len(kinds) <= FIELDS_MAX else TEXT


def decimal(digits_before: int, digits_after: int) -> pa.DataType:
    """Return the type of decimals with so many digits; text if there is none."""
    digits = digits_before + digits_after
    if digits > DIGITS_MAX:
        return TEXT
    return (pa.decimal256 if digits > 38 else pa.decimal128)(digits, digits_after)


def settled(kind: pa.DataType) -> pa.DataType:
    """Return the type of a column of this kind, in which every field has a type of its own."""
    if pa.types.is_struct(kind):
        return (
            pa.struct([(field.name, settled(field.type)) for field in kind]) if len(kind) else TEXT
        )
    if pa.types.is_list(kind):
        return pa.list_(settled(kind.value_type))
    if kind == LARGE:
        return WHOLE
    return TEXT if kind == NOTHING else kind
