"""The model to which Avro and Protobuf schemas are mapped: a tree of parts.

A part says both which column type its values have, and how they are encoded. Where a schema leaves
the type open, as recursive types and `google.protobuf.Struct` do, the part is `Open`, and the type
is inferred from the values.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import pyarrow as pa

from tidings.data.columns.registered.wire import Node, Values
from tidings.data.columns.types import Scalar
from tidings.data.schemas.parsed_schema import Losses
from tidings.inputs.type_hints import FIELDS_MAX, Path


@dataclass(slots=True)
class Batch:
    """The values of many payloads, and what their conversion has found. Rows index the payloads."""

    values: Mapping[Node, Values]
    misfits: dict[str, list[pa.Array]] = field(default_factory=dict)
    """For each field, the rows in which it differs from the record."""
    rejected: list[pa.Array] = field(default_factory=list)
    """The rows that must be converted one at a time."""
    observed: list[tuple[Path, Sequence[object], Sequence[int]]] = field(default_factory=list)
    """Values that may change the type of a field, and how often each one occurred."""

    def note_misfits(self, node: Node, mask: pa.BooleanArray, path: str) -> None:
        """Note that some values of a node do not fit the field at `path`."""
        if mask.true_count:
            self.misfits.setdefault(path, []).append(self.values[node].rows.filter(mask))

    def reject(self, node: Node, mask: pa.BooleanArray) -> None:
        """Reject the payloads of some values of a node."""
        if mask.true_count:
            self.rejected.append(self.values[node].rows.filter(mask))


ReadLeaf = Callable[[Batch, Node, str], pa.Array]
"""Returns the values of a node. The last argument is the field's path, for misfits."""


class Leaf(NamedTuple):
    """A scalar. `read` returns the Arrow type of `type`, with these exceptions.

    An unsigned long is `uint64`. A decimal is its unscaled value as `decimal128(38, 0)`. A date or
    time that has a `unit` is the count of that unit.
    """

    type: Scalar
    node: Node
    read: ReadLeaf
    unit: str = ""
    is_unsigned: bool = False
    shadowed: range | None = None
    """The integers that another member of the same union could have written."""
    is_open_enum: bool = False
    """Whether a valid value may also be a number that has no name."""


class Constant(NamedTuple):
    """A value that takes no bytes: null, or the default of a Protobuf field."""

    value: object = None
    is_regular: bool = True
    """False if a payload with this value must be converted alone."""


class Open(NamedTuple):
    """A value that only a `Fallback` reads."""

    usual_type: Scalar | None = None
    is_json: bool = False
    """Whether it is arbitrary JSON, for which no schema declares any types."""


class Fallback(NamedTuple):
    """Reads the values of one part with the decoder for single records."""

    node: Node
    """Stores the encoded values."""
    decode: Callable[[bytes, Losses], object]
    """Raises any exception if the bytes are invalid."""


class Slot(NamedTuple):
    """A field of a record, or a member of a union."""

    name: str
    part: Part
    fallback: Fallback | None = None
    needs_fallback: bool = False


class Record(NamedTuple):
    """An Avro record or a Protobuf message."""

    node: Node
    fields: Sequence[Slot]
    scalar: Callable[[Scalar], Leaf | None] | None = None
    """If the record encodes a decimal, date or time: returns it as a leaf for that column type."""


class Items(NamedTuple):
    """A list. With `entry` and `key`, it is a map."""

    node: Node
    item: Part
    entry: Node | None = None
    key: Part | None = None


class Union(NamedTuple):
    """An Avro union, or a Protobuf field that may be missing."""

    node: Node
    members: Sequence[Slot]
    is_mixed: bool = False
    """Whether the members have unrelated types, so that the column is a string."""
    has_type: bool = False
    """Whether records get their name in the field `TYPE`."""


type Part = Leaf | Constant | Open | Record | Items | Union


class Root(NamedTuple):
    """The mapping of an Avro schema or a Protobuf message."""

    part: Part
    measure: Callable[[bytes], tuple[int, int]] | None
    """Returns how many bytes of a payload select its record type, and where its value begins.

    None if the payloads lack the encoding of `part`.
    """


class FieldBudget:
    """Limits the fields of a tree. A few types that each contain the next twice have billions."""

    def __init__(self) -> None:
        self._left = FIELDS_MAX

    def take(self, count: int) -> bool:
        """Return whether there is room for this many more fields."""
        self._left -= count
        return self._left >= 0


def fixed_size(kind: pa.DataType, widened: pa.DataType | None = None) -> ReadLeaf:
    """Return a reader for values that are stored as an Arrow type, and optionally cast."""
    if widened is None:
        return lambda batch, node, _: batch.values[node].fixed(kind)
    return lambda batch, node, _: batch.values[node].fixed(kind).cast(widened)


def variable_size(kind: pa.DataType) -> ReadLeaf:
    """Return a reader for strings or bytes."""
    return lambda batch, node, _: batch.values[node].sized(kind)
