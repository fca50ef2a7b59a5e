"""Converts column types to Iceberg schemas, and Iceberg schemas to data file schemas."""

import itertools
import re
from collections.abc import Iterator, Mapping, Sequence

import pyarrow as pa
from pyiceberg import types as iceberg
from pyiceberg.schema import Schema
from pyiceberg.types import IcebergType, ListType, MapType, NestedField, StructType

from tidings.data.columns import types
from tidings.data.columns.arrays import arrow_type
from tidings.data.columns.types import List, Map, Scalar, Struct, Type
from tidings.data.schemas.renames import Renames
from tidings.inputs.type_hints import ItemStep

INT = Scalar("int")
"""The type of the `partition` column. No other column uses it."""

_PRIMITIVES: Mapping[Type, IcebergType] = {
    INT: iceberg.IntegerType(),
    types.BOOLEAN: iceberg.BooleanType(),
    types.LONG: iceberg.LongType(),
    types.FLOAT: iceberg.FloatType(),
    types.DOUBLE: iceberg.DoubleType(),
    types.BINARY: iceberg.BinaryType(),
    types.DATE: iceberg.DateType(),
    types.TIMESTAMP: iceberg.TimestampType(),
    types.TIMESTAMPTZ: iceberg.TimestamptzType(),
    **dict.fromkeys((*types.STRINGS, types.UNTYPED, types.EMPTY), iceberg.StringType()),
}

_DOCS: Mapping[Type, str] = {
    types.JSON: "Strings; other values are encoded as JSON",
    types.MIXED: "Strings, and the text of values of other types",
    types.UNTYPED: "No type yet: only nulls or empty lists so far",
    types.EMPTY: "No type yet: only empty objects so far",
}
"""Field doc strings that identify the type stored in a string field. Persisted in table schemas."""

_DOCUMENTED = {doc: type_ for type_, doc in _DOCS.items()}

_PROMOTIONS = ((INT, types.LONG), (types.FLOAT, types.DOUBLE))
"""The changes of type that Iceberg's format version 2 allows, besides a larger precision."""

_FIELD_ID = b"PARQUET:field_id"

_UNUSUAL = re.compile(r"[^A-Za-z0-9_]")


def columns_of(schema: Schema | None) -> dict[str, Type]:
    """Return the type of each column of a table."""
    return (
        {field.name: _type_of(field.field_type, field.doc) for field in schema.fields}
        if schema
        else {}
    )


def _type_of(type_: IcebergType, doc: str | None = None) -> Type:
    match type_:
        case StructType():
            return Struct(
                {field.name: _type_of(field.field_type, field.doc) for field in type_.fields}
            )
        case ListType():
            return List(_type_of(type_.element_type, doc))
        case MapType():
            return Map(_type_of(type_.value_type, doc))
        case iceberg.DecimalType():
            return Scalar(types.DECIMAL, type_.precision, type_.scale)
        case _:
            return _DOCUMENTED.get(doc or "") or Scalar(str(type_))


def evolved(columns: Mapping[str, Type], before: Schema | None, last_id: int) -> tuple[Schema, int]:
    """Return a schema with these columns, and the highest field id that was ever assigned.

    The fields of `before` keep their ids, except for those whose type changes in a way that
    Iceberg does not allow.
    The caller assigns the schema id.
    """
    ids = itertools.count(last_id + 1)
    struct = _iceberg_type(Struct(columns), before.as_struct() if before else None, ids)
    assert isinstance(struct, StructType), "it was given a struct"
    return Schema(*struct.fields), next(ids) - 1


def _iceberg_type(type_: Type, before: IcebergType | None, ids: Iterator[int]) -> IcebergType:
    def field(name: str, part: Type, existing: NestedField | None) -> NestedField:
        if existing is not None and _is_retyped(existing, part):
            existing = None
        field_id = existing.field_id if existing else next(ids)
        part_type = _iceberg_type(part, existing.field_type if existing else None, ids)
        return NestedField(field_id, name, part_type, required=False, doc=_doc(part))

    match type_:
        case Struct(fields):
            old_fields = {old.name: old for old in getattr(before, "fields", ())}
            return StructType(*(field(name, fields[name], old_fields.get(name)) for name in fields))
        case List(item):
            element = field("element", item, getattr(before, "element_field", None))
            return ListType(element.field_id, element.field_type, element_required=False)
        case Map(item):
            key = field("key", types.STRING, getattr(before, "key_field", None))
            value = field("value", item, getattr(before, "value_field", None))
            return MapType(
                key.field_id, key.field_type, value.field_id, value.field_type, value_required=False
            )
        case Scalar("decimal", precision, scale):
            return iceberg.DecimalType(precision, scale)
        case _:
            return _PRIMITIVES[type_]


def _doc(type_: Type) -> str | None:
    if isinstance(type_, List | Map):
        return _doc(type_.item)
    return _DOCS.get(type_) if isinstance(type_, Scalar) else None


def _is_retyped(field: NestedField, new: Type) -> bool:
    """Whether a field needs a new id, because Iceberg cannot promote its type to the new one."""
    old = _type_of(field.field_type, field.doc)
    while isinstance(old, List | Map) and isinstance(new, type(old)):
        old, new = old.item, new.item
    match old, new:
        case Struct(), Struct():
            return False
        case Scalar("decimal", precision, scale), Scalar("decimal", new_precision, new_scale):
            return new_scale != scale or new_precision < precision
        case Scalar(), Scalar():
            is_same = _PRIMITIVES.get(old) == _PRIMITIVES.get(new)
            return not is_same and (old, new) not in _PROMOTIONS
        case _:
            return True


def renamed(schema: Schema, renames: Renames) -> Schema:
    """Rename fields and keep their ids, so that existing rows follow. Taken names are skipped."""
    return Schema(*_renamed_fields(schema.fields, renames))


def _renamed_fields(fields: Sequence[NestedField], renames: Renames) -> Iterator[NestedField]:
    taken = {field.name.casefold() for field in fields}
    for field in fields:
        name = renames.names.get(field.name, field.name)
        if name.casefold() in taken - {field.name.casefold()}:
            name = field.name
        taken.add(name.casefold())
        type_ = _renamed_type(field.field_type, renames.inner.get(field.name))
        yield NestedField(field.field_id, name, type_, required=False, doc=field.doc)


def _renamed_type(type_: IcebergType, renames: Renames | None) -> IcebergType:
    match type_:
        case StructType() if renames:
            return StructType(*_renamed_fields(type_.fields, renames))
        case ListType() if renames:
            item = _renamed_type(type_.element_type, renames.inner.get(ItemStep.LIST))
            return ListType(type_.element_id, item, element_required=False)
        case MapType() if renames:
            value = _renamed_type(type_.value_type, renames.inner.get(ItemStep.MAP))
            return MapType(
                type_.key_id, type_.key_type, type_.value_id, value, value_required=False
            )
        case _:
            return type_


def file_schema(schema: Schema) -> Schema:
    """Return the schema with the sanitized field names that some readers require in data files."""
    return Schema(*_sanitized_fields(schema.fields))


def _sanitized_fields(fields: Sequence[NestedField]) -> list[NestedField]:
    """Return fields whose names have only ASCII letters, digits and underscores."""
    sanitized: dict[str, NestedField] = {}
    for field in fields:
        name = _UNUSUAL.sub(lambda character: f"_x{ord(character[0]):X}", field.name)
        name = f"_{name}" if name[0].isdigit() else name
        while name in sanitized:
            name = f"{name}_{field.field_id}"
        type_ = _sanitized(field.field_type)
        sanitized[name] = NestedField(field.field_id, name, type_, required=False)
    return list(sanitized.values())


def _sanitized(type_: IcebergType) -> IcebergType:
    match type_:
        case StructType():
            return StructType(*_sanitized_fields(type_.fields))
        case ListType():
            return ListType(
                type_.element_id, _sanitized(type_.element_type), element_required=False
            )
        case MapType():
            value = _sanitized(type_.value_type)
            return MapType(
                type_.key_id, type_.key_type, type_.value_id, value, value_required=False
            )
        case _:
            return type_


def arrow_schema(schema: Schema) -> pa.Schema:
    """Return the Arrow schema of a table, with the field ids by which readers find columns."""
    return pa.schema(map(_arrow_field, schema.fields))


def _arrow_field(field: NestedField) -> pa.Field:
    match type_ := field.field_type:
        case StructType():
            arrow = pa.struct(map(_arrow_field, type_.fields))
        case ListType():
            arrow = pa.list_(_arrow_field(type_.element_field))
        case MapType():
            arrow = pa.map_(_arrow_field(type_.key_field), _arrow_field(type_.value_field))
        case iceberg.IntegerType():
            arrow = pa.int32()
        case _:
            arrow = arrow_type(_type_of(type_))
    return pa.field(field.name, arrow, not field.required, {_FIELD_ID: str(field.field_id)})


def field_id(field: pa.Field) -> object:
    """Return the Iceberg field id of an Arrow field from `arrow_schema` or a data file."""
    return field.metadata[_FIELD_ID]
