"""Maps a Protobuf message type to parts."""

from collections.abc import Sequence
from functools import partial

import pyarrow as pa
import pyarrow.compute as pc
from google.protobuf.descriptor import FieldDescriptor

from tidings.data.columns import types
from tidings.data.columns.registered import well_known
from tidings.data.columns.registered.parts import (
    Batch,
    Constant,
    Fallback,
    FieldBudget,
    Items,
    Leaf,
    Open,
    Part,
    Record,
    Root,
    Slot,
    Union,
    fixed_size,
    variable_size,
)
from tidings.data.columns.registered.wire import Node, Op
from tidings.data.schemas.protobuf.reader import (
    OPEN_TYPES,
    WRAPPERS,
    Field,
    MessageType,
    is_map,
    special_name,
)
from tidings.data.schemas.protobuf.schema import ProtobufSchema
from tidings.data.schemas.protobuf.varints import read_indexes
from tidings.inputs.float32 import Float32
from tidings.inputs.type_hints import DEPTH_MAX

_INT32, _UINT32, _INT64 = (-(2**31), 2**31 - 1), (0, 2**32 - 1), (-(2**63), 2**63 - 1)

_VARINTS = {
    FieldDescriptor.TYPE_INT32: (Op.VARINT, _INT32),
    FieldDescriptor.TYPE_INT64: (Op.VARINT, _INT64),
    FieldDescriptor.TYPE_UINT32: (Op.VARINT, _UINT32),
    FieldDescriptor.TYPE_SINT32: (Op.ZIGZAG, _INT32),
    FieldDescriptor.TYPE_SINT64: (Op.ZIGZAG, _INT64),
}
_FIXED_INTEGERS = {
    FieldDescriptor.TYPE_FIXED32: pa.uint32(),
    FieldDescriptor.TYPE_SFIXED32: pa.int32(),
    FieldDescriptor.TYPE_SFIXED64: pa.int64(),
}


def root_of(schema: ProtobufSchema, payload: bytes, *, names_types: bool) -> Root:
    """Map the message type of a payload."""
    del names_types
    part = _Mapping(schema).message(schema.message_type(payload), ())
    return Root(part, _measure)


def _measure(payload: bytes) -> tuple[int, int]:
    _, start = read_indexes(payload)
    return start, start


class _Mapping:
    def __init__(self, schema: ProtobufSchema) -> None:
        self._schema = schema
        self._budget = FieldBudget()

    def message(self, kind: MessageType, parents: tuple[str, ...]) -> Part:
        name, special = kind.full_name, special_name(kind)
        if name in parents or special in OPEN_TYPES or 2 * len(parents) >= DEPTH_MAX:
            return Open(is_json=special in ("Struct", "ListValue", "Value"))
        if special == "FieldMask":
            return Open(types.STRING)
        if special in WRAPPERS:
            return well_known.wrapper(_scalar(kind.fields[0]), kind.fields[0].default_value)
        if special in well_known.LEAVES:
            return well_known.LEAVES[special]()
        if not self._budget.take(len(kind.fields)):
            return Open()
        fields = [self._field(field, (*parents, name)) for field in kind.fields]
        # What looks like an unknown field may be an extension.
        node = Node(Op.MESSAGE, skips_unknown=not kind.is_extendable)
        return Record(node, fields, well_known.scalar_of(kind))

    def _field(self, field: Field, parents: tuple[str, ...]) -> Slot:
        part: Part
        if is_map(field):
            key, value = (field.message_type.fields_by_name[name] for name in ("key", "value"))
            # The decoder for single records supplies an empty message for a missing value.
            missing = Constant(is_regular=False) if value.message_type else _default_of(value)
            part = Items(
                _node(Op.REPEATED, field),
                self._singular(value, missing, parents),
                Node(Op.MESSAGE),
                self._singular(key, _default_of(key), parents),
            )
        elif field.is_repeated:
            part = Items(_node(Op.REPEATED, field), self._value(field, parents))
        else:
            missing = Constant() if field.has_presence else _default_of(field)
            part = self._singular(field, missing, parents)
        decode = partial(self._schema.read_field, field)
        # No plan reads a group, so a payload that has one is rejected.
        is_group = field.type == FieldDescriptor.TYPE_GROUP
        return Slot(field.name, part, Fallback(_node(Op.OCCURRENCES, field), decode), is_group)

    def _singular(self, field: Field, missing: Constant, parents: tuple[str, ...]) -> Union:
        members = [Slot("", missing), Slot("", self._value(field, parents))]
        return Union(_node(Op.OPTIONAL if missing == Constant() else Op.SINGULAR, field), members)

    def _value(self, field: Field, parents: tuple[str, ...]) -> Part:
        kind = field.message_type
        return _scalar(field) if kind is None else self.message(kind, parents)


def _node(op: Op, field: Field) -> Node:
    oneof = field.containing_oneof
    is_exclusive = oneof is not None and len(oneof.fields) > 1
    return Node(op, number=field.number, oneof=oneof.index + 1 if is_exclusive else 0)


def _default_of(field: Field) -> Constant:
    if field.enum_type is not None:
        return Constant(field.enum_type.values_by_number[field.default_value].name)
    is_float = field.type == FieldDescriptor.TYPE_FLOAT
    return Constant(Float32(field.default_value) if is_float else field.default_value)


def _scalar(field: Field) -> Leaf:
    match field.type:
        case kind if kind in _VARINTS:
            op, (low, high) = _VARINTS[kind]
            return Leaf(types.LONG, Node(op, low=low, high=high), fixed_size(pa.int64()))
        case kind if kind in _FIXED_INTEGERS:
            node = Node(Op.FIXED, size=_FIXED_INTEGERS[kind].byte_width)
            return Leaf(types.LONG, node, fixed_size(_FIXED_INTEGERS[kind], pa.int64()))
        case FieldDescriptor.TYPE_UINT64 | FieldDescriptor.TYPE_FIXED64 as kind:
            node = Node(Op.VARINT if kind == FieldDescriptor.TYPE_UINT64 else Op.FIXED, size=8)
            return Leaf(types.LONG, node, fixed_size(pa.uint64()), is_unsigned=True)
        case FieldDescriptor.TYPE_FLOAT:
            return Leaf(types.FLOAT, Node(Op.FIXED, size=4), fixed_size(pa.float32()))
        case FieldDescriptor.TYPE_DOUBLE:
            return Leaf(types.DOUBLE, Node(Op.FIXED, size=8), fixed_size(pa.float64()))
        case FieldDescriptor.TYPE_BOOL:
            node = Node(Op.VARINT, low=0, high=1)
            return Leaf(types.BOOLEAN, node, fixed_size(pa.int64(), pa.bool_()))
        case FieldDescriptor.TYPE_STRING:
            return Leaf(types.STRING, Node(Op.STRING), variable_size(pa.string()))
        case FieldDescriptor.TYPE_BYTES:
            return Leaf(types.BINARY, Node(Op.BYTES), variable_size(pa.binary()))
        case _:
            members = field.enum_type.values_by_number
            names = [members[number].name for number in members]
            return Leaf(
                types.STRING, Node(Op.VARINT), partial(_enum, [*members], names), is_open_enum=True
            )


def _enum(
    numbers: Sequence[int], names: Sequence[str], batch: Batch, node: Node, _path: str
) -> pa.Array:
    indexes = pc.index_in(batch.values[node].fixed(pa.int64()), pa.array(numbers, pa.int64()))
    if indexes.null_count:
        batch.reject(node, indexes.is_null())
    return pa.array(names, pa.string()).take(indexes)
