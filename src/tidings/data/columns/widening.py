"""The rule that merges the types that schemas declare for a field.

The field gets the narrowest type that holds all of them. If only a string does, the types of which
no value has occurred are left out, so that a field is a number for as long as its values are.
"""

from collections.abc import Collection, Sequence

from tidings.data.columns import types
from tidings.data.columns.type_counts import ANY, ARRAY, DECIMAL, INTEGER, OBJECT, UNION, TypeCounts
from tidings.data.columns.type_order import RESERVED_DIGITS
from tidings.data.columns.types import DOUBLE, FLOAT, JSON, LONG, TEXT, List, Map, Scalar, Struct
from tidings.inputs.type_hints import PRECISION_MAX

_INTEGERS = frozenset((INTEGER, LONG, JSON))
_NUMBERS = _INTEGERS | {FLOAT, DOUBLE, DECIMAL}


def kind_of(type_: Scalar | Struct | List | Map) -> Scalar:
    """Return the kind under which a profile counts the values of a column type."""
    if isinstance(type_, Scalar):
        return DECIMAL if type_.name == types.DECIMAL else type_
    return ARRAY if isinstance(type_, List) else OBJECT


def valid_kinds(profile: TypeCounts, allowed: Sequence[TypeCounts] = ()) -> list[Scalar]:
    """Return the kinds that have occurred in a field, and that a schema permits there."""
    permitted = {kind for source in (profile, *allowed) for kind in source.declared}
    if permitted & {ANY, UNION}:
        return [*profile.counts]
    if permitted & {INTEGER, DOUBLE}:
        permitted |= _INTEGERS
    return [kind for kind in profile.counts if kind in permitted]


def common_kind(kinds: Collection[Scalar], profile: TypeCounts) -> Scalar | None:
    """Return the narrowest kind that holds a field's values of these kinds, other than as JSON."""
    distinct = {LONG if kind == INTEGER else kind for kind in kinds}
    if not distinct or UNION in distinct:
        return None
    if len(distinct) == 1 and JSON not in distinct:
        return distinct.pop()
    if distinct <= _INTEGERS | {DECIMAL}:
        return DECIMAL
    if distinct <= _NUMBERS:
        return None if profile.exceeds_double else DOUBLE
    return types.TIMESTAMP if distinct == {types.DATE, types.TIMESTAMP} else None


def decimal_for(profile: TypeCounts, current: Scalar, *, is_permanent: bool) -> Scalar:
    """Widen a decimal type for a field's decimals and integers. Return `TEXT` if none holds them.

    Beyond the maximum precision, it gives up the digits that no value needs.
    """
    needed, current_digits = profile.needed, current.precision - current.scale
    integer, scale = profile.digits.covering(current_digits, current.scale).covering(*needed)
    if profile.is_unsigned:
        integer = max(integer, types.UNSIGNED.precision)
    if integer + scale <= PRECISION_MAX:
        return types.decimal(integer, scale)
    if sum(needed) > PRECISION_MAX:
        return TEXT
    if not is_permanent:
        # The smallest scale leaves the most room for sums.
        scale = scale if needed.integer + scale <= PRECISION_MAX else needed.scale
    elif current.precision and needed.scale <= current.scale <= PRECISION_MAX - needed.integer:
        scale = current.scale
    else:
        reserved = max(needed.integer, min(integer, RESERVED_DIGITS))
        scale = max(needed.scale, min(scale, PRECISION_MAX - reserved))
    return types.decimal(integer, scale)
