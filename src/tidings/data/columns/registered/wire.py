"""Splits many Avro or Protobuf payloads into one array of values for each node of a plan.

`_wire.c` does the work. Without compiled code, no `Plan` can be used, and all records are decoded
one at a time.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import NamedTuple

import pyarrow as pa

from tidings.compiled import IS_COMPILED

if IS_COMPILED:
    from tidings.data.columns.registered import _wire


class Op(IntEnum):
    """How a node is encoded, and what it stores for each value."""

    NOTHING = 0
    VARINT = 1
    """Stores 64 bits, as does `ZIGZAG`. A number outside the node's range rejects the payload."""
    ZIGZAG = 2
    FIXED = 3
    """Stores `size` bytes."""
    BYTES = 4
    """Stores bytes and their offsets, as do `STRING`, `SPAN` and `OCCURRENCES`."""
    STRING = 5
    DECIMAL = 6
    """Stores a big-endian integer of `size` bytes, or of any length, as Arrow's 128 bits."""
    RECORD = 7
    UNION = 8
    """Stores the index of the child, and the value's position in that child."""
    BLOCKS = 9
    """An Avro array or map. Stores offsets into its child, as does `REPEATED`."""
    SPAN = 10
    """Stores the encoded form of its child, which may be recursive."""
    MESSAGE = 11
    """Its children are fields, which have one of the next ops, in order of their numbers.

    Stores the index of the payload for each unknown field that it skips.
    """
    SINGULAR = 12
    """Like a `UNION` of the missing and the present value."""
    REPEATED = 13
    OCCURRENCES = 14
    """Stores the encoded form of a field, with its tags."""
    OPTIONAL = 15
    """Like `SINGULAR`, but stores only the present values, each with the index of its message."""


@dataclass(eq=False, slots=True)
class Node:
    """A step of a plan."""

    op: Op
    children: Sequence[Node] = ()
    low: int = -(2**63)
    high: int = 2**63 - 1
    size: int = 0
    number: int = 0
    """The number of a Protobuf field."""
    oneof: int = 0
    """Equal and positive for the Protobuf fields that exclude each other."""
    skips_unknown: bool = False
    """Whether a message may have fields that the plan lacks."""

    def having(self, children: Sequence[Node]) -> Node:
        """Return a copy with these children."""
        if self.op is Op.MESSAGE:
            children = sorted(children, key=lambda field: field.number)
        return replace(self, children=children)


class Values(NamedTuple):
    """What a node has stored; see `Op`."""

    length: int
    data: bytes
    index_data: bytes
    row_data: bytes

    def fixed(self, kind: pa.DataType) -> pa.Array:
        """Return the data as values of a fixed-size type."""
        return _array(kind, self.length, self.data)

    def sized(self, kind: pa.DataType) -> pa.Array:
        """Return the data as strings or bytes."""
        return _array(kind, self.length, self.index_data, self.data)

    @property
    def indexes(self) -> pa.Int32Array:
        """The offsets, or the positions in the children."""
        return _array(pa.int32(), len(self.index_data) // 4, self.index_data)

    @property
    def skipped(self) -> pa.Int32Array:
        """The payloads in which a message has an unknown field."""
        return _array(pa.int32(), len(self.data) // 4, self.data)

    @property
    def rows(self) -> pa.Int32Array:
        """The index of the payload that each value comes from."""
        return _array(pa.int32(), self.length, self.row_data)


def _array(kind: pa.DataType, length: int, *buffers: bytes) -> pa.Array:
    return pa.Array.from_buffers(kind, length, [None, *map(pa.py_buffer, buffers)])


class Plan:
    """A tree of nodes, in the form that `_wire.c` takes."""

    def __init__(self, root: Node) -> None:
        self._nodes, numbers = [root], {root: 0}
        self._steps = []
        for node in self._nodes:
            for child in node.children:
                if child not in numbers:
                    numbers[child] = len(self._nodes)
                    self._nodes.append(child)
            children = [numbers[child] for child in node.children]
            field = node.number, node.oneof, node.skips_unknown
            self._steps.append((node.op, node.low, node.high, node.size, *field, children))

    def split(self, records: pa.BinaryArray, start: int) -> dict[Node, Values]:
        """Read the payloads that begin `start` bytes into the records, which must not be null.

        Payloads that are invalid or unusual are omitted. The rows of the root are the others.
        """
        _, offsets, data = records.buffers()
        offsets = offsets.slice(4 * records.offset, 4 * (len(records) + 1))
        is_avro = self._nodes[0].op is not Op.MESSAGE
        results = _wire.split(self._steps, is_avro, data or b"", offsets, start)
        return dict(zip(self._nodes, map(Values._make, results), strict=True))
