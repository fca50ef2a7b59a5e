"""Casts the arrays of leaves to column types, with the results that `coercion` gives each value."""

import json
from collections.abc import Callable
from decimal import Decimal
from functools import partial

import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns import types
from tidings.data.columns.arrays import arrow_type
from tidings.data.columns.batches import TIME_MS_MAX, TIME_MS_MIN
from tidings.data.columns.coercion import is_ambiguous
from tidings.data.columns.registered.parts import Batch, Leaf
from tidings.data.columns.registered.wire import Node
from tidings.data.columns.types import EXACT_MAX, LONG_MAX, Scalar
from tidings.inputs.type_hints import NANOSECONDS, PRECISION_MAX

UNSCALED = pa.decimal128(PRECISION_MAX, 0)

Cast = Callable[[Batch, Node, pa.Array, str], pa.Array]
"""Converts the values of a node. The last argument is the field's path, for misfits."""

_MAY_BE_JSON = r'^\s*(["\[{]|-?(Infinity|[0-9.eE+-]+)\s*$|(true|false|null|NaN)\s*$)'


def cast_for(leaf: Leaf, target: Scalar) -> Cast | None:
    """Return the cast from a leaf to a column type, or None if there is none."""
    source = leaf.type
    if leaf.unit:
        as_time = partial(counted, unit=leaf.unit, kind=source)
        if source == types.TIME and target in (types.TEXT, types.JSON):
            return lambda *arguments: _time_as_text(as_time(*arguments))
        return as_time if source == target else None
    if target.name == types.DECIMAL:
        is_number = source == types.LONG or source.name == types.DECIMAL
        fits = is_number and source.scale <= target.scale
        return partial(_decimals, source.scale, target) if fits else None
    match source, target:
        case types.LONG, types.LONG if leaf.is_unsigned:
            return _signed
        case _ if source == target:
            return lambda _batch, _node, values, _path: values
        case types.LONG, types.DOUBLE:
            return _integers_as_doubles
        case types.STRING, types.JSON:
            return _strings_as_json
        case (types.FLOAT, types.DOUBLE) | (
            types.STRING | types.LONG | types.BOOLEAN,
            types.TEXT | types.JSON,
        ):
            return lambda _batch, _node, values, _path: values.cast(arrow_type(target))
        case types.FLOAT | types.DOUBLE, types.TEXT | types.JSON:
            return lambda _batch, _node, values, _path: _floats_as_text(values)
        case _:
            return None


def without(values: pa.Array, mask: pa.BooleanArray) -> pa.Array:
    """Replace some values with null."""
    return pc.if_else(mask, pa.scalar(None, values.type), values) if mask.true_count else values


def is_outside(values: pa.Array, low: int, high: int) -> pa.BooleanArray:
    """Return a mask of the integers or unscaled decimals that are below `low` or above `high`."""
    if values.type == UNSCALED:
        bounds = [pa.scalar(Decimal(bound), UNSCALED) for bound in (low, high)]
    else:
        least, most = (0, 2**64 - 1) if values.type == pa.uint64() else (-LONG_MAX - 1, LONG_MAX)
        bounds = [pa.scalar(bound, values.type) for bound in (max(low, least), min(high, most))]
    return pc.or_(pc.less(values, bounds[0]), pc.greater(values, bounds[1]))


def is_integer_in(values: pa.Array, integers: range) -> pa.BooleanArray:
    """Return a mask of the numbers that equal an integer in a range."""
    if pa.types.is_integer(values.type):
        return pc.invert(is_outside(values, integers.start, integers.stop - 1))
    is_inside = pc.and_(
        pc.greater_equal(values, float(integers.start)), pc.less(values, float(integers.stop))
    )
    return pc.and_(is_inside, pc.equal(pc.floor(values), values))


def counted(
    batch: Batch, node: Node, counts: pa.Array, path: str, *, unit: str, kind: Scalar
) -> pa.Array:
    """Convert counts of a unit to dates or times, as `units.counted_time` does."""
    unit_ns = NANOSECONDS[unit]
    first_ns, end_ns = (
        (0, NANOSECONDS["days"])
        if kind == types.TIME
        else (TIME_MS_MIN * 10**6, TIME_MS_MAX * 10**6)
    )
    is_invalid = is_outside(counts, first_ns // unit_ns, min((end_ns - 1) // unit_ns, LONG_MAX))
    if counts.type == pa.uint64():
        batch.reject(node, is_outside(counts, 0, LONG_MAX))
    batch.note_misfits(node, is_invalid, path)
    counts = without(counts, is_invalid).cast(pa.int64())
    tick_ns = NANOSECONDS["days" if kind == types.DATE else "us"]
    if unit_ns >= tick_ns:
        ticks = pc.multiply(counts, pa.scalar(unit_ns // tick_ns, pa.int64()))
    else:
        divisor = pa.scalar(tick_ns // unit_ns, pa.int64())
        ticks = pc.divide(counts, divisor)
        rest = pc.subtract(counts, pc.multiply(ticks, divisor))
        batch.note_misfits(node, rest.cast(pa.bool_()), path)
        # Arrow rounds toward zero.
        ticks = pc.subtract(ticks, pc.less(rest, pa.scalar(0, pa.int64())).cast(pa.int64()))
    return (ticks.cast(pa.int32()) if kind == types.DATE else ticks).view(arrow_type(kind))


def rescaled(
    batch: Batch, node: Node, unscaled: pa.Array, scales: pa.Array, scale: int
) -> pa.Array:
    """Bring unscaled decimals that each have their own scale to one scale."""
    is_irregular = is_outside(scales, 0, scale)
    batch.reject(node, is_irregular)
    result = pa.nulls(len(unscaled), UNSCALED)
    target = types.decimal(PRECISION_MAX, scale)
    for own_scale in without(scales, is_irregular).drop_null().unique().to_pylist():
        is_other = pc.not_equal(scales, pa.scalar(own_scale, pa.int64()))
        values = _decimals(own_scale, target, batch, node, without(unscaled, is_other), "")
        result = pc.if_else(is_other, result, values.view(UNSCALED))
    return result


def _decimals(
    scale: int, target: Scalar, batch: Batch, node: Node, values: pa.Array, _path: str
) -> pa.Array:
    unscaled = values.cast(UNSCALED)
    largest = 10 ** (target.precision - target.scale + scale) - 1
    # The decoder for single records reports these, or widens the type.
    is_too_large = is_outside(unscaled, -largest, largest)
    batch.reject(node, is_too_large)
    decimals = without(unscaled, is_too_large).view(pa.decimal128(PRECISION_MAX, scale))
    return (decimals if scale < target.scale else decimals.view(arrow_type(target))).cast(
        arrow_type(target)
    )


def _signed(batch: Batch, node: Node, values: pa.Array, _path: str) -> pa.Array:
    is_too_large = is_outside(values, 0, LONG_MAX)
    batch.reject(node, is_too_large)
    return without(values, is_too_large).view(pa.int64())


def _integers_as_doubles(batch: Batch, node: Node, values: pa.Array, _path: str) -> pa.Array:
    batch.reject(node, is_outside(values, -EXACT_MAX, EXACT_MAX - 1))
    return values.cast(pa.float64(), safe=False)


def _strings_as_json(batch: Batch, node: Node, values: pa.Array, path: str) -> pa.Array:
    suspects = values.filter(pc.match_substring_regex(values, _MAY_BE_JSON)).unique().to_pylist()
    if ambiguous := [*filter(is_ambiguous, suspects)]:
        batch.note_misfits(node, pc.is_in(values, pa.array(ambiguous, pa.string())), path)
    return values


def _floats_as_text(values: pa.Array) -> pa.Array:
    # Arrow's own cast writes 1.0 as "1".
    texts = json.dumps(values.to_pylist())[1:-1].split(", ") if len(values) else []
    return pa.array(texts, pa.string())


def _time_as_text(times: pa.Array) -> pa.Array:
    return pc.replace_substring(times.cast(pa.string()), ".000000", "")
