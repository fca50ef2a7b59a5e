"""Rewrites a table with wider fields, and moves the values in `raw` into those fields.

Unlike a rebuild, it applies no new hint or format to the stored cells. It casts them, and converts
only the records in `raw` again. It never changes a stored value, and other fields keep their ids.
"""

import logging
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyiceberg.manifest import DataFile

from tidings.data.columns.arrays import (
    Conformed,
    Irregular,
    any_of,
    arrow_type,
    conform,
    row_numbers,
)
from tidings.data.columns.coercion import is_ambiguous
from tidings.data.columns.column import Column, ColumnPurpose
from tidings.data.columns.converter import RAW_COLUMNS, Converter
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.columns.type_order import Needs, add_needs, with_scalars
from tidings.data.columns.types import Scalar
from tidings.data.schemas.json_values import parse_json
from tidings.data.schemas.lookup import origins_of
from tidings.inputs.float32 import nearest_float32
from tidings.inputs.record_formats import parse_formats
from tidings.services.iceberg.addresses import name_in
from tidings.services.iceberg.format import Change, Names, RebuildRefused, TopicInfo
from tidings.services.iceberg.worker.append import current_schema, recall_record_types
from tidings.services.iceberg.worker.data_files import read_labelled, write_rows
from tidings.services.iceberg.worker.metadata import Metadata
from tidings.services.iceberg.worker.narrow_fields import (
    add_causes,
    add_stored_numbers,
    announcements,
    in_raw,
    wider_types,
)
from tidings.services.iceberg.worker.readings import LABELS, Readings, checksum_of
from tidings.services.iceberg.worker.rebuild import fit_recovered
from tidings.services.iceberg.worker.recovery import Recovery
from tidings.services.iceberg.worker.snapshots import (
    SnapshotBuilder,
    change_of,
    data_files,
    raw_rows_in,
)
from tidings.services.iceberg.worker.table_io import Store
from tidings.services.iceberg.worker.types import columns_of, evolved

logger = logging.getLogger(__name__)


class Widening:
    """A widening in steps, each of which examines or rewrites one data file."""

    def __init__(
        self,
        topic: TopicInfo,
        base: bytes,
        needs: Mapping[str, Needs],
        schemas: Schemas,
        store: Store,
    ) -> None:
        """`needs` are those of a commit that waits. The records in `raw` add their own."""
        self._topic = topic
        self._schemas = schemas
        self._store = store
        self._metadata = Metadata.decode(base)
        schema = current_schema(self._metadata, topic, schemas)
        assert schema is not None, "a table has columns from its first commit on"
        self._old_schema = self._schema = schema
        self._last_column_id = self._metadata.last_column_id
        self._types = columns_of(schema)
        self._needs = dict(needs)
        self._widened: dict[str, Scalar] | None = None
        self._old = [*data_files(self._metadata, store.open("", Names("", 0)))]
        # First `raw` shows which fields must widen, and then their cells show how far.
        self._unexamined = [file for file in self._old if raw_rows_in([file], schema)][::-1]
        self._unmeasured = [*self._old]
        self._new: list[DataFile] = []
        self._recoveries = {
            name: Recovery(origin, topic.hints, schema, schemas)
            for name, origin in origins_of(topic.name, parse_formats(topic.formats)).items()
        }

    def step(self, names: Names) -> dict[str, bytes] | None:
        """Return the new files of the next step by name, or None if there is no further step.

        Raises:
            RebuildRefused: The current hints or formats would change a stored value.
        """
        if self._unexamined:
            self._examine(self._unexamined.pop())
            return {}
        if self._unmeasured and not all(needs.needs_string for needs in self._needs.values()):
            for rows in self._read(self._unmeasured.pop(), Readings()):
                add_stored_numbers(self._needs, rows)
            return {}
        if self._widened is None:
            self._widened = wider_types(self._types, self._needs)
            self._types = {n: with_scalars(t, n, self._widened) for n, t in self._types.items()}
            self._schema, self._last_column_id = evolved(
                self._types, self._old_schema, self._last_column_id
            )
        if not self._widened or len(self._new) == len(self._old):
            return None
        io, readings = self._store.open(self._metadata.location, names), Readings()
        rows = self._rewritten(self._old[len(self._new)], readings)
        self._new.append(write_rows(rows, self._schema, io, readings))
        return io.written

    def _columns(self) -> list[Column]:
        """Return the key and value columns, with the types that the table has or will have."""
        topic = self._topic
        converter = Converter(
            topic.name,
            self._schemas,
            ColumnPurpose.TABLE,
            topic.hints,
            self._types,
            formats=topic.formats,
        )
        recall_record_types(self._metadata, converter.columns)
        return [column for column in converter.columns if column.name in self._types]

    def _read(self, file: DataFile, readings: Readings) -> Iterator[pa.RecordBatch]:
        data = self._store.read(name_in(file.file_path))
        return read_labelled(data, self._old_schema, readings)

    def _examine(self, file: DataFile) -> None:
        for rows in self._read(file, readings := Readings()):
            for column in self._columns():
                unfit = rows.filter(in_raw(rows, column))
                recovery = self._recoveries[column.name]
                recovered = recovery.records(column, file.file_path, unfit, readings)
                records = [record for record, _, _ in recovered]
                column.learn(records)
                column.fit(records)
                narrow = column.narrow_fields()
                add_causes(narrow, column, unfit, records)
                for path, needs in narrow.items():
                    add_needs(self._needs, path, needs)

    def _rewritten(self, file: DataFile, readings: Readings) -> Iterator[pa.RecordBatch]:
        old_types = columns_of(self._old_schema)
        columns = [c for c in self._columns() if self._types[c.name] != old_types[c.name]]
        for rows in self._read(file, readings):
            arrays = dict(zip(rows.schema.names, rows.columns, strict=True))
            for column in columns:
                type_ = arrow_type(self._types[column.name])
                arrays[column.name] = _cast(rows[column.name], type_).array
                if (mask := in_raw(rows, column)).true_count:
                    new = self._converted(column, file, rows.filter(mask), readings)
                    arrays |= {name: _replaced(arrays[name], mask, new[name]) for name in new}
            yield pa.record_batch(arrays)

    def _converted(
        self,
        column: Column,
        file: DataFile,
        rows: pa.RecordBatch,
        readings: Readings,
    ) -> dict[str, pa.Array]:
        """Convert records from `raw` again. Return the arrays that replace those of their rows."""
        recovery, raw, label = (
            self._recoveries[column.name],
            RAW_COLUMNS[column.name],
            LABELS[column.name],
        )
        recovered = recovery.records(column, file.file_path, rows, readings)
        for number, data in zip(rows[label].to_pylist(), rows[raw].to_pylist(), strict=True):
            if (reading := readings.readings[number]).format and not reading.is_restored:
                readings.add(reading, -checksum_of([data]))
        array, originals, labels = fit_recovered(column, recovery, recovered, readings)
        array, dropped = _cast(array, arrow_type(self._types[column.name]))
        if not _has_all(array.to_pylist(), rows[column.name].to_pylist()):
            raise RebuildRefused(f"the current hints or formats would change some {column.name}s")
        originals = pc.if_else(any_of([*dropped.values()], len(rows)), rows[raw], originals)
        return {column.name: array, raw: originals, label: labels}

    def onto(self, base: bytes, names: Names, now_ms: int) -> Change | None:
        """Return the change that swaps in the new files, or None if the table has changed."""
        metadata = Metadata.decode(base)
        if metadata.snapshot != self._metadata.snapshot:
            return None
        assert self._widened is not None, "all steps were taken"
        io = self._store.open(metadata.location, names)
        if self._widened:
            metadata.set_schema(self._schema, self._last_column_id)
            snapshot = SnapshotBuilder(metadata, io)
            snapshot.remove(lambda _: True)
            snapshot.add(self._new)
            # A reader that follows the table must not skip this, or it would miss the new field.
            snapshot.finish("overwrite", now_ms)
            former = columns_of(self._old_schema)
            for line in announcements(self._topic, former, self._widened, self._needs):
                logger.info("%s", line)
        return change_of(metadata, io)


def _cast(array: pa.Array, type_: pa.DataType) -> Conformed:
    try:
        return conform(array, type_)
    except (Irregular, pa.ArrowInvalid) as error:
        raise RebuildRefused("the new types would change some stored values") from error


def _replaced(array: pa.Array, mask: pa.BooleanArray, new: pa.Array) -> pa.Array:
    """Like `pyarrow.compute.replace_with_mask`, which does not take nested types."""
    appended = pc.add(row_numbers(len(new)), len(array))
    indices = pc.replace_with_mask(row_numbers(len(array)), mask, appended)
    return pa.concat_arrays([array, new]).take(indices)


def _has_all(new: Any, old: Any) -> bool:  # noqa: ANN401 -- any cell
    """Whether a new cell differs from the old one at most where that is null or rounded."""
    if old is None or new is None:
        return old is None
    if isinstance(old, dict):
        return all(_has_all(new[name], item) for name, item in old.items())
    if isinstance(old, list | tuple):
        return len(new) == len(old) and all(map(_has_all, new, old))
    if isinstance(new, str) and isinstance(old, bool | int | float | Decimal):
        new = parse_json(new) if is_ambiguous(new) else new
        new = Decimal(repr(new)) if isinstance(old, Decimal) and isinstance(new, float) else new
    if isinstance(old, float) and isinstance(new, int | float | Decimal):
        nearest = float(new)
        new = old if nearest_float32(nearest) == old else nearest
    return bool(new == old or repr(new) == repr(old))  # NaN does not equal itself.
