"""Maps an Avro schema to parts."""

from functools import cache, partial

import pyarrow as pa

from tidings.data.columns import types
from tidings.data.columns.registered.casts import UNSCALED, rescaled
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
from tidings.data.columns.types import Scalar
from tidings.data.schemas.avro.reader import PayloadReader, has_type_field, owners_of
from tidings.data.schemas.avro.schema import AvroSchema
from tidings.data.schemas.avro.types import AvroType, branch_name
from tidings.data.schemas.parsed_schema import Losses
from tidings.inputs.type_hints import DEPTH_MAX

_TIMES = {
    "date": (types.DATE, "days"),
    "time-millis": (types.TIME, "ms"),
    "time-micros": (types.TIME, "us"),
    "timestamp-millis": (types.TIMESTAMPTZ, "ms"),
    "timestamp-micros": (types.TIMESTAMPTZ, "us"),
    "local-timestamp-millis": (types.TIMESTAMP, "ms"),
    "local-timestamp-micros": (types.TIMESTAMP, "us"),
}
"""The column type and the unit of each logical type."""

_INTEGERS = {"int": range(-(2**31), 2**31), "long": range(-(2**63), 2**63)}
_SIZES = {"boolean": 1, "float": 4, "double": 8}
_OPS = {
    "null": Op.NOTHING,
    **dict.fromkeys(("int", "long", "enum"), Op.ZIGZAG),
    **dict.fromkeys(("boolean", "float", "double", "fixed"), Op.FIXED),
    **dict.fromkeys(("bytes", "string"), Op.BYTES),
    "record": Op.RECORD,
    "union": Op.UNION,
    **dict.fromkeys(("array", "map"), Op.BLOCKS),
}
_CONTAINERS = ("record", "array", "map")


def root_of(schema: AvroSchema, _payload: bytes, *, names_types: bool) -> Root:
    """Map a schema. For `names_types`, see `ParsedSchema.decode`."""
    part = _Mapping(names_types=names_types).part(schema.schema, ())
    if schema.schema.kind == "union":
        return Root(part, lambda payload: (1 if payload[0] < 0x80 else 2, 0))
    return Root(part, None if schema.is_bytes else lambda _: (0, 0))


class _Mapping:
    def __init__(self, *, names_types: bool) -> None:
        self._names_types = names_types
        self._budget = FieldBudget()
        self._outlines: dict[int, Node] = {}

    def part(self, schema: AvroType, parents: tuple[int, ...]) -> Part:
        if id(schema) in parents or len(parents) >= DEPTH_MAX:
            return Open()
        parents = (*parents, id(schema))
        match schema.kind:
            case "null":
                return Constant()
            case "union":
                return self._union(schema, parents)
            case "record" if self._budget.take(len(schema.fields)):
                fields = [
                    Slot(field.name, self.part(part, parents), self._fallback(part))
                    for field, part in zip(schema.fields, schema.parts, strict=True)
                ]
                is_decimal = _is_variable_decimal(schema)
                return Record(Node(Op.RECORD), fields, _variable_decimal if is_decimal else None)
            case "record":
                return Open()
            case "array":
                return Items(Node(Op.BLOCKS), self.part(schema.parts[0], parents))
            case "map":
                item = self.part(schema.parts[0], parents)
                return Items(Node(Op.BLOCKS), item, Node(Op.RECORD), _leaf(AvroType("string")))
            case _:
                return _leaf(schema)

    def _union(self, union: AvroType, parents: tuple[int, ...]) -> Union:
        kinds = {_kind_of(member) for member in union.parts if member.kind != "null"}
        is_mixed = len(kinds) > 1 and kinds != {types.LONG, types.DOUBLE}
        has_type = (
            not is_mixed
            and has_type_field(union, names_types=self._names_types)
            and self._budget.take(1)
        )
        members = []
        for member in union.parts:
            is_open = is_mixed and member.kind in _CONTAINERS
            part = Open() if is_open else self.part(member, parents)
            owners = owners_of(union, member)
            integers = [_INTEGERS[owner.kind] for owner in owners if _kind_of(owner) == types.LONG]
            is_simple = len(integers) == len(owners)
            if integers and is_simple and isinstance(part, Leaf):
                part = part._replace(shadowed=integers[-1])
            fallback = self._fallback(member, union)
            members.append(Slot(branch_name(member), part, fallback, needs_fallback=not is_simple))
        return Union(Node(Op.UNION), members, is_mixed, has_type)

    def _fallback(self, schema: AvroType, union: AvroType | None = None) -> Fallback:
        @cache
        def reader() -> PayloadReader:
            return PayloadReader(schema, None, names_types=self._names_types, union=union)

        def decode(data: bytes, losses: Losses) -> object:
            return reader().read(data, losses)

        return Fallback(Node(Op.SPAN, [self._outline(schema)]), decode)

    def _outline(self, schema: AvroType) -> Node:
        """Return the plan that skips a value. It is a cycle if the type is recursive."""
        # A chain of named types can be longer than Python's stack allows.
        added: list[AvroType] = []

        def node_of(part: AvroType) -> Node:
            if id(part) not in self._outlines:
                size = _SIZES.get(part.kind, part.size)
                self._outlines[id(part)] = Node(_OPS[part.kind], size=size)
                added.append(part)
            return self._outlines[id(part)]

        root = node_of(schema)
        for part in added:
            children = [*map(node_of, part.parts)]
            entry = Node(Op.RECORD, [Node(Op.BYTES), *children])
            node_of(part).children = [entry] if part.kind == "map" else children
        return root


def _kind_of(member: AvroType) -> Scalar | str:
    """Return a value that is equal for the members of a union that share a column type."""
    if member.kind in _CONTAINERS or member.logical == "decimal":
        return member.kind
    return types.DOUBLE if member.kind == "float" else _leaf(member).type


def _leaf(schema: AvroType) -> Leaf:
    size = _SIZES.get(schema.kind, schema.size)
    if schema.logical == "decimal":
        digits = schema.attributes["precision"], schema.attributes.get("scale", 0)
        node = Node(Op.DECIMAL, size=size)
        return Leaf(Scalar(types.DECIMAL, *digits), node, fixed_size(UNSCALED))
    node = Node(_OPS[schema.kind], size=size)
    match schema.kind:
        case "int" | "long":
            type_, unit = _TIMES.get(schema.logical, (types.LONG, ""))
            return Leaf(type_, node, fixed_size(pa.int64()), unit)
        case "boolean":
            return Leaf(types.BOOLEAN, node, fixed_size(pa.uint8(), pa.bool_()))
        case "float":
            return Leaf(types.FLOAT, node, fixed_size(pa.float32()))
        case "double":
            return Leaf(types.DOUBLE, node, fixed_size(pa.float64()))
        case "string":
            return Leaf(types.STRING, Node(Op.STRING), variable_size(pa.string()))
        case "bytes":
            return Leaf(types.BINARY, node, variable_size(pa.binary()))
        case "fixed":
            return Leaf(types.BINARY, node, fixed_size(pa.binary(size), pa.binary()))
        case _:
            node.low, node.high = 0, len(schema.symbols) - 1
            return Leaf(types.STRING, node, partial(_symbols, schema.symbols))


def _symbols(symbols: list[str], batch: Batch, node: Node, _path: str) -> pa.Array:
    return pa.array(symbols, pa.string()).take(batch.values[node].fixed(pa.int64()))


def _is_variable_decimal(record: AvroType) -> bool:
    fields = [
        (field.name, part.kind, part.logical)
        for field, part in zip(record.fields, record.parts, strict=True)
    ]
    return fields == [("scale", "int", ""), ("value", "bytes", "")]


def _variable_decimal(target: Scalar) -> Leaf | None:
    """Read Debezium's decimals that each have their own scale."""
    if target.name != types.DECIMAL:
        return None
    scale, digits = Node(Op.ZIGZAG), Node(Op.DECIMAL)

    def read(batch: Batch, node: Node, _path: str) -> pa.Array:
        scales, unscaled = batch.values[scale].fixed(pa.int64()), batch.values[digits]
        return rescaled(batch, node, unscaled.fixed(UNSCALED), scales, target.scale)

    return Leaf(target, Node(Op.RECORD, [scale, digits]), read)
