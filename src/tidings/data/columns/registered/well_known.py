"""Reads the Protobuf messages that stand for one scalar, such as a timestamp or a decimal."""

from collections.abc import Callable
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns import types
from tidings.data.columns.registered.casts import UNSCALED, counted, rescaled, without
from tidings.data.columns.registered.parts import Batch, Leaf
from tidings.data.columns.registered.wire import Node, Op
from tidings.data.columns.types import Scalar
from tidings.data.schemas.protobuf.reader import DURATION_S_MAX
from tidings.data.schemas.protobuf.scalars import DATE, DECIMAL, TIME_OF_DAY, scalar_name

_NANOS_MAX = 10**9 - 1


def _field(number: int, value: Node) -> Node:
    return Node(Op.SINGULAR, [Node(Op.NOTHING), value], number=number)


def _integers(*ranges: tuple[int, int]) -> Node:
    """Return a message whose fields 1, 2, … are integers. Values outside a range are rejected."""
    values = [Node(Op.VARINT, low=low, high=high) for low, high in ranges]
    return Node(Op.MESSAGE, [_field(number, value) for number, value in enumerate(values, 1)])


def _with_default(batch: Batch, field: Node, present: pa.Array, default: object) -> pa.Array:
    """Return a field's value in every message, given the values that are present."""
    stored = batch.values[field]
    if len(present) == stored.length:
        return present
    indexes = pc.add(stored.fixed(pa.int32()), stored.indexes)
    return pa.concat_arrays([pa.array([default], present.type), present]).take(indexes)


def _integer(batch: Batch, field: Node) -> pa.Int64Array:
    return _with_default(batch, field, batch.values[field.children[1]].fixed(pa.int64()), 0)


def wrapper(inner: Leaf, default: object) -> Leaf:
    """Return a message such as `Int32Value`, given its field."""
    field = _field(1, inner.node)

    def read(batch: Batch, _node: Node, path: str) -> pa.Array:
        return _with_default(batch, field, inner.read(batch, inner.node, path), default)

    return inner._replace(node=Node(Op.MESSAGE, [field]), read=read)


def _timestamp() -> Leaf:
    def read(batch: Batch, node: Node, path: str) -> pa.Array:
        seconds, nanos = (_integer(batch, field) for field in node.children)
        whole = counted(batch, node, seconds, path, unit="s", kind=types.TIMESTAMPTZ)
        fraction = counted(batch, node, nanos, path, unit="ns", kind=types.TIME)
        return pc.add(whole.view(pa.int64()), fraction.view(pa.int64())).view(whole.type)

    return Leaf(types.TIMESTAMPTZ, _integers((-(2**63), 2**63 - 1), (0, _NANOS_MAX)), read)


def _duration() -> Leaf:
    def read(batch: Batch, node: Node, _path: str) -> pa.Array:
        seconds, nanos = (_integer(batch, field) for field in node.children)
        batch.reject(node, pc.less(pc.multiply(pc.sign(seconds), pc.sign(nanos)), 0))
        sign = pc.if_else(pc.less(pc.min_element_wise(seconds, nanos), 0), "-", "")
        whole = pc.abs(seconds).cast(pa.string())
        fraction = pc.utf8_lpad(pc.abs(nanos).cast(pa.string()), 9, "0")
        text = pc.binary_join_element_wise(sign, whole, ".", fraction, "s", "")
        for zeros in ".000000000s", "000000s", "000s":
            # The capital keeps the later patterns from matching the same string again.
            text = pc.replace_substring(text, zeros, "S")
        return pc.ascii_lower(text)

    ranges = (-DURATION_S_MAX, DURATION_S_MAX), (-_NANOS_MAX, _NANOS_MAX)
    return Leaf(types.STRING, _integers(*ranges), read)


LEAVES: dict[str, Callable[[], Leaf]] = {"Timestamp": _timestamp, "Duration": _duration}
"""The types in the package `google.protobuf` that are always scalars."""


def _decimal(target: Scalar) -> Leaf | None:
    if target.name != types.DECIMAL:
        return None
    digits, scale = _field(1, Node(Op.DECIMAL)), _field(3, Node(Op.VARINT))

    def read(batch: Batch, node: Node, _path: str) -> pa.Array:
        present = batch.values[digits.children[1]].fixed(UNSCALED)
        unscaled = _with_default(batch, digits, present, 0)
        return rescaled(batch, node, unscaled, _integer(batch, scale), target.scale)

    return Leaf(target, Node(Op.MESSAGE, [digits, _field(2, Node(Op.VARINT)), scale]), read)


def _date(target: Scalar) -> Leaf | None:
    def read(batch: Batch, node: Node, _path: str) -> pa.Array:
        year, month, day = (_integer(batch, field) for field in node.children)
        # Zero stands for a part that is not specified.
        is_partial = pc.equal(pc.min_element_wise(year, month, day), 0)
        text = pc.binary_join_element_wise(
            pc.utf8_lpad(year.cast(pa.string()), 4, "0"),
            pc.utf8_lpad(month.cast(pa.string()), 2, "0"),
            "01",
            "-",
        )
        first = without(text, is_partial).cast(pa.date32()).view(pa.int32())
        dates = pc.add(first, pc.subtract(day, 1).cast(pa.int32())).view(pa.date32())
        batch.reject(node, pc.not_equal(pc.day(dates), day).fill_null(fill_value=True))
        return dates

    node = _integers((0, 9999), (0, 12), (0, 31))
    return Leaf(target, node, read) if target == types.DATE else None


def _time_of_day(target: Scalar) -> Leaf | None:
    def read(batch: Batch, node: Node, _path: str) -> pa.Array:
        count, *smaller = (_integer(batch, field) for field in node.children)
        for factor, part in zip((60, 60, 10**9), smaller, strict=True):
            count = pc.add(pc.multiply(count, factor), part)
        return count

    node = _integers((0, 23), (0, 59), (0, 59), (0, _NANOS_MAX))
    return Leaf(target, node, read, "ns") if target == types.TIME else None


def scalar_of(message: Any) -> Callable[[Scalar], Leaf | None] | None:  # noqa: ANN401 -- a descriptor
    """Return the value of `Record.scalar` for a message type."""
    return {DECIMAL: _decimal, DATE: _date, TIME_OF_DAY: _time_of_day}.get(scalar_name(message))
