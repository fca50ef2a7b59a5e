"""Shapes as types of Iceberg and of Arrow."""

import itertools
import re
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import pyarrow as pa
from pyiceberg.schema import Schema
from pyiceberg.types import (
    BinaryType,
    BooleanType,
    DateType,
    DecimalType,
    DoubleType,
    FloatType,
    IcebergType,
    IntegerType,
    ListType,
    LongType,
    MapType,
    NestedField,
    PrimitiveType,
    StringType,
    StructType,
    TimestampType,
    TimestamptzType,
)

from tidings.services.iceberg.worker.shapes import DECIMAL, Leaf, List, Map, Shape, Struct

_PRIMITIVES: dict[str, tuple[PrimitiveType, pa.DataType]] = {
    "boolean": (BooleanType(), pa.bool_()),
    "int": (IntegerType(), pa.int32()),
    "long": (LongType(), pa.int64()),
    "float": (FloatType(), pa.float32()),
    "double": (DoubleType(), pa.float64()),
    "string": (StringType(), pa.string()),
    "binary": (BinaryType(), pa.binary()),
    "date": (DateType(), pa.date32()),
    "timestamp": (TimestampType(), pa.timestamp("us")),
    "timestamptz": (TimestamptzType(), pa.timestamp("us", "UTC")),
}

_FIELD_ID = b"PARQUET:field_id"


def arrow_type(shape: Shape) -> pa.DataType:
    """Return the Arrow type of a storable shape."""
    match shape:
        case Struct(fields):
            return pa.struct([(name, arrow_type(each)) for name, each in fields.items() if each])
        case List(item):
            assert item is not None, "it is storable"
            return pa.list_(arrow_type(item))
        case Map(value):
            assert value is not None, "it is storable"
            return pa.map_(pa.string(), arrow_type(value))
        case Leaf(name) if name.startswith(DECIMAL):
            return pa.decimal128(*_digits(name))
        case Leaf(name):
            return _PRIMITIVES[name][1]


def seen_type(shape: Shape | None) -> pa.DataType:
    """Return the Arrow type of a shape with what has no type yet: null, or a struct without fields.

    Only for JSON objects as a whole.
    """
    match shape:
        case None:
            return pa.null()
        case Struct(fields):
            return pa.struct([(name, seen_type(each)) for name, each in fields.items()])
        case List(item):
            return pa.list_(seen_type(item))
        case _:
            return arrow_type(shape)


def _digits(name: str) -> tuple[int, int]:
    precision, scale = name.removeprefix(f"{DECIMAL}(").removesuffix(")").split(",")
    return int(precision), int(scale)


def shape_of(kind: IcebergType) -> Shape:
    """Return the shape of a column."""
    match kind:
        case StructType():
            return Struct({field.name: shape_of(field.field_type) for field in kind.fields})
        case ListType():
            return List(shape_of(kind.element_type))
        case MapType():
            return Map(shape_of(kind.value_type))
        case _:
            return Leaf(str(kind))


class Column(NamedTuple):
    """A column of a table."""

    name: str
    shape: Shape


def evolved(columns: list[Column], before: Schema | None, last_id: int) -> tuple[Schema, int]:
    """Return a schema with these columns, and the highest id that a field has ever had.

    What was there before keeps its id, and nothing is ever removed.
    """
    ids = itertools.count(last_id + 1)
    known = {field.name: field for field in before.fields} if before else {}
    fields = [_field(column.name, column.shape, known.get(column.name), ids) for column in columns]
    schema = Schema(*fields, schema_id=before.schema_id + 1 if before else 0)
    if before is not None and schema.fields == before.fields:
        return before, last_id
    return schema, next(ids) - 1


def _field(name: str, shape: Shape, before: NestedField | None, ids: Iterator[int]) -> NestedField:
    field_id = before.field_id if before else next(ids)
    kind = _iceberg_type(shape, before.field_type if before else None, ids)
    return NestedField(field_id=field_id, name=name, field_type=kind, required=False)


def _iceberg_type(shape: Shape, before: IcebergType | None, ids: Iterator[int]) -> IcebergType:
    match shape:
        case Struct(fields):
            known = {field.name: field for field in getattr(before, "fields", ())}
            return StructType(
                *(_field(name, each, known.get(name), ids) for name, each in fields.items() if each)
            )
        case List(item):
            assert item is not None, "it is storable"
            element_id = before.element_id if isinstance(before, ListType) else next(ids)
            inner = before.element_type if isinstance(before, ListType) else None
            return ListType(
                element_id=element_id,
                element_type=_iceberg_type(item, inner, ids),
                element_required=False,
            )
        case Map(value):
            assert value is not None, "it is storable"
            known_map = before if isinstance(before, MapType) else None
            key_id = known_map.key_id if known_map else next(ids)
            value_id = known_map.value_id if known_map else next(ids)
            inner = known_map.value_type if known_map else None
            return MapType(
                key_id=key_id,
                key_type=StringType(),
                value_id=value_id,
                value_type=_iceberg_type(value, inner, ids),
                value_required=False,
            )
        case Leaf(name) if name.startswith(DECIMAL):
            return DecimalType(*_digits(name))
        case Leaf(name):
            return _PRIMITIVES[name][0]


def file_schema(schema: Schema) -> Schema:
    """Return the schema with the names that a data file has: some readers take no others."""
    return Schema(*_plainly_named(schema.fields), schema_id=schema.schema_id)


def _plainly_named(fields: Sequence[NestedField]) -> list[NestedField]:
    """Return fields whose names have only letters, digits and underscores of ASCII."""
    found: dict[str, NestedField] = {}
    for field in fields:
        name = _UNUSUAL.sub(lambda sign: f"_x{ord(sign[0]):X}", field.name)
        name = f"_{name}" if name[0].isdigit() else name
        while name in found:
            name = f"{name}_{field.field_id}"
        kind = _with_plain_names(field.field_type)
        found[name] = NestedField(
            field_id=field.field_id, name=name, field_type=kind, required=field.required
        )
    return list(found.values())


def _with_plain_names(kind: IcebergType) -> IcebergType:
    match kind:
        case StructType():
            return StructType(*_plainly_named(kind.fields))
        case ListType():
            return ListType(
                element_id=kind.element_id,
                element_type=_with_plain_names(kind.element_type),
                element_required=kind.element_required,
            )
        case MapType():
            return MapType(
                key_id=kind.key_id,
                key_type=kind.key_type,
                value_id=kind.value_id,
                value_type=_with_plain_names(kind.value_type),
                value_required=kind.value_required,
            )
        case _:
            return kind


_UNUSUAL = re.compile(r"[^A-Za-z0-9_]")


def arrow_schema(schema: Schema) -> pa.Schema:
    """Return the columns of a data file, with the ids by which readers find them."""
    return pa.schema([_arrow_field(field) for field in schema.fields])


def _arrow_field(field: NestedField) -> pa.Field:
    return _with_id(field.name, _arrow_with_ids(field.field_type), field.field_id)


def _with_id(name: str, kind: pa.DataType, field_id: int, *, is_null: bool = True) -> pa.Field:
    return pa.field(name, kind, is_null, {_FIELD_ID: str(field_id).encode()})


def _arrow_with_ids(kind: IcebergType) -> pa.DataType:
    match kind:
        case StructType():
            return pa.struct([_arrow_field(field) for field in kind.fields])
        case ListType():
            item = _arrow_with_ids(kind.element_type)
            return pa.list_(_with_id("element", item, kind.element_id))
        case MapType():
            return pa.map_(
                _with_id("key", _arrow_with_ids(kind.key_type), kind.key_id, is_null=False),
                _with_id("value", _arrow_with_ids(kind.value_type), kind.value_id),
            )
        case _:
            return arrow_type(Leaf(str(kind)))


def by_name(field: pa.Field) -> object:
    """Find fields by their names."""
    return field.name


def by_id(field: pa.Field) -> object:
    """Find fields by their ids: they may have other names."""
    return (field.metadata or {}).get(_FIELD_ID)


def conformed(
    array: pa.Array, kind: pa.DataType, key: Callable[[pa.Field], object] = by_name
) -> pa.Array:
    """Return an array with a type that has the same fields, and perhaps more."""
    if array.type.equals(kind, check_metadata=True):
        return array
    if pa.types.is_struct(kind):
        places = {key(array.type.field(place)): place for place in range(array.type.num_fields)}
        parts = [
            conformed(array.field(places[key(field)]), field.type, key)
            if key(field) in places
            else pa.nulls(len(array), field.type)
            for field in kind
        ]
        return pa.StructArray.from_arrays(parts, fields=list(kind), mask=_nulls(array))
    if pa.types.is_list(kind):
        values = conformed(array.values, kind.value_type, key)
        return pa.ListArray.from_arrays(array.offsets, values, type=kind, mask=_nulls(array))
    if pa.types.is_map(kind):
        items = conformed(array.items, kind.item_type, key)
        return pa.MapArray.from_arrays(array.offsets, array.keys, items, kind, mask=_nulls(array))
    return array.cast(kind)


def _nulls(array: pa.Array) -> pa.Array | None:
    return array.is_null() if array.null_count else None
