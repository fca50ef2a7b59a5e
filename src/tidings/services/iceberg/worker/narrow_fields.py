"""Chooses wider types for the fields of a table, and says which record required each."""

import shlex
from collections.abc import Iterable, Mapping

import pyarrow as pa
import pyarrow.compute as pc
from msgspec.structs import replace

from tidings.data.columns import types
from tidings.data.columns.column import Column, Datum
from tidings.data.columns.converter import RAW_COLUMNS
from tidings.data.columns.type_order import (
    Needs,
    add_needs,
    needs_of,
    scalar_fields,
    scalars_in,
    wider,
)
from tidings.data.columns.types import MIXED, Scalar, Type, spelled
from tidings.data.schemas.lookup import PARTS
from tidings.inputs.query_hints import hint_text
from tidings.services.iceberg.format import TopicInfo


def scalars_of(columns: Mapping[str, Type]) -> dict[str, Scalar]:
    """Return the scalar fields of the keys and values, by path."""
    return {
        path: type_ for part in PARTS for path, type_ in scalars_in(columns.get(part), part).items()
    }


def wider_types(columns: Mapping[str, Type], needs: Mapping[str, Needs]) -> dict[str, Scalar]:
    """Return the new type of each field in `needs` that has one."""
    current = scalars_of(columns)
    chosen = {path: wider(current[path], needs[path]) for path in needs if path in current}
    return {path: wide for path, wide in chosen.items() if wide is not None}


def in_raw(rows: pa.RecordBatch, column: Column) -> pa.BooleanArray:
    """Return a mask of the rows whose key or value did not convert exactly."""
    name = RAW_COLUMNS[column.name]
    if name in rows.schema.names:
        return rows[name].is_valid()
    return pa.repeat(pa.scalar(value=False), len(rows))


def add_causes(
    needs: dict[str, Needs], column: Column, rows: pa.RecordBatch, records: Iterable[Datum | None]
) -> None:
    """Look among some rows for the causes that `needs` lacks. `records` are theirs, decoded."""
    positions = zip(rows["partition"].to_pylist(), rows["offset"].to_pylist(), strict=True)
    for position, record in zip(positions, records, strict=True):
        if all(field.cause for field in needs.values()):
            return
        for path, own in column.needs_of(record).items():
            if path in needs and not needs[path].cause and own.rank == needs[path].rank:
                needs[path] = replace(needs[path], cause=position)


def add_stored_numbers(needs: dict[str, Needs], rows: pa.RecordBatch) -> None:
    """Make the `needs` of some fields cover the numbers that they have in some rows."""
    waiting = [(part, rows[part]) for part in PARTS if part in rows.schema.names]
    while waiting:
        path, array = waiting.pop()
        if pa.types.is_struct(array.type):
            waiting += zip((f"{path}.{n}" for n in array.type.names), array.flatten(), strict=True)
        elif pa.types.is_map(array.type):
            start, stop = array.offsets[0].as_py(), array.offsets[-1].as_py()
            waiting.append((f"{path}[]", array.items[start:stop]))
        elif pa.types.is_list(array.type):
            waiting.append((f"{path}[]", array.flatten()))
        elif path in needs and not needs[path].needs_string:
            if pa.types.is_floating(array.type):
                numbers = pc.unique(array).to_pylist()
            else:
                numbers = pc.min_max(array).as_py().values()
            for more in {*map(needs_of, filter(None, numbers))}:
                add_needs(needs, path, more)


def announcements(
    topic: TopicInfo,
    columns: Mapping[str, Type],
    widened: Mapping[str, Scalar],
    needs: Mapping[str, Needs],
) -> list[str]:
    """Return a line for the log about each widened field. `columns` has the former types."""
    lines = []
    for part in PARTS:
        hinted = scalars_in(types.hinted_type(types.hints_for(part, topic.hints)), part)
        for steps, former in scalar_fields(columns.get(part)):
            if (path := spelled(part, steps)) not in widened:
                continue
            line = (
                f"the table of {topic.name} widens {path} from {_name(former)} to "
                f"{_name(widened[path])}"
            )
            if cause := needs[path].cause:
                line += f", for the record at offset {cause[1]} in partition {cause[0]}"
            if path not in hinted and (hint := hint_text((part, *steps), _name(former))):
                hints = ", ".join(filter(None, (topic.hints.strip(" ,"), hint)))
                command = f"tidings tables rebuild {topic.name} --types {shlex.quote(hints)}"
                line += f". To undo that, run `{command}`"
            lines.append(line)
    return lines


def _name(type_: Scalar) -> str:
    if type_.name == types.DECIMAL:
        return f"decimal({type_.precision},{type_.scale})"
    return "string" if type_ == MIXED else type_.name
