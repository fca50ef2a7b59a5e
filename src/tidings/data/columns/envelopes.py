"""JSON records with an embedded schema, as Kafka Connect writes them: {"schema": …, "payload": …}.

The schema is most of such a record, and rarely changes. So it is converted once for all the records
that begin with it.
"""

import json
import re
from collections.abc import Iterator

import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns.inference import candidates
from tidings.data.columns.type_counts import TypeCounts
from tidings.data.columns.types import Struct, Type
from tidings.inputs.type_hints import Hint, ItemStep, Path

SCHEMA, PAYLOAD = "schema", "payload"

_START = r'^\{\s*"schema"\s*:\s*'
_MIDDLE = re.compile(r'\s*,\s*"payload"\s*:')


def is_envelope(type_: Type) -> bool:
    """Return whether a column has the fields of an envelope."""
    return isinstance(type_, Struct) and type_.fields.keys() == {SCHEMA, PAYLOAD}


def first_prefix(records: pa.BinaryArray, mask: pa.BooleanArray) -> bytes | None:
    """Return the bytes before the payload of the first selected record, if it is an envelope."""
    row = pc.index(mask, value=True).as_py()
    try:
        text = "" if row < 0 else records[row].as_py().decode()
        start = re.match(_START, text)
        middle = start and _MIDDLE.match(text, json.JSONDecoder().raw_decode(text, start.end())[1])
    except ValueError, RecursionError:
        return None
    return text[: middle.end()].encode() if middle else None


def without_schemas(records: pa.BinaryArray, prefix: bytes) -> pa.BinaryArray:
    """Remove the schema from records that begin with `prefix`."""
    return pc.binary_replace_slice(records, 0, len(prefix), b'{"payload":')


def with_schema(rows: pa.StructArray, row: pa.StructArray) -> pa.StructArray:
    """Give all rows the schema of the one row in `row`."""
    children = dict(zip(rows.type.names, rows.flatten(), strict=True))
    children[SCHEMA] = row.field(SCHEMA).take(pa.repeat(0, len(rows)))
    return pa.StructArray.from_arrays(
        [*children.values()], fields=[*rows.type], mask=rows.is_null()
    )


def default_hints(profile: TypeCounts) -> Iterator[Hint]:
    """Yield the hint `string` for the defaults in the schema that have several types.

    Each default has the type of its field, but all are in the same field of the column.
    """
    if profile.fields.keys() == {SCHEMA, PAYLOAD}:
        yield from _default_hints(profile.fields[SCHEMA], (SCHEMA,))


def _default_hints(profile: TypeCounts, path: Path) -> Iterator[Hint]:
    for name, field in profile.fields.items():
        if name != "default":
            yield from _default_hints(field, (*path, name))
        elif len(candidates(field)) > 1:
            yield Hint((*path, name), "string")
    if profile.items is not None:
        yield from _default_hints(profile.items, (*path, ItemStep.LIST))


def is_default(path: str) -> bool:
    """Return whether a field path, such as `value.schema.fields[].default`, is in a default."""
    return re.match(r"\w+\.schema\b.*\.default\b", path) is not None
