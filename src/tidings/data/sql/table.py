"""Exposes a topic as a table. Records are read lazily while DuckDB scans the table."""

from collections.abc import Callable, Collection, Iterator, Sequence
from pathlib import Path as FilePath
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns.batches import TIME_MS_MAX, TIME_MS_MIN, record_batches
from tidings.data.columns.column import ColumnPurpose
from tidings.data.columns.converter import RAW_COLUMNS, Converter
from tidings.data.columns.export import read_spool, write_spool
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.columns.types import FLOAT, walk
from tidings.data.sql.bounds import ALL, Bounds, overlap
from tidings.data.sql.names import Path, distinct, sql_names
from tidings.data.sql.reader import FIRST_BYTES, ScanOvertaken, read_batches, stored_in
from tidings.data.sql.source import BlockingSource
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.type_hints import Hint

SAMPLED_PARTITIONS_MAX = 16
SAMPLED_RECORDS = 200
"""The distance from the end of a partition, in records, at which the second sample starts. Sampling
reads `FIRST_BYTES` there and at the start of the partition.
"""

GROWTH_RECORDS = 100_000
"""The minimum number of additional records that a scan examines after a schema change.

If a scan has already read more records than this, it examines the same number again, so that a
query restarts early and only a few times.
"""


class Annotation(NamedTuple):
    """An additional column of a scan."""

    column: pa.Field
    compute: Callable[[pa.RecordBatch, pa.RecordBatch], pa.Array]
    """Returns the column, given records with the `RAW` schema and their rows."""


class TopicTable:
    """A snapshot of a topic's committed records, taken when this object was created."""

    def __init__(
        self, topic: str, reader: BlockingSource, schemas: Schemas, hints: Sequence[Hint] = ()
    ) -> None:
        """Infer the columns from a sample. `hints` override those of the topic.

        Raises:
            TidingsError: There is no such topic, or the user may not read it.
        """
        self.topic = topic
        self.records_read = 0
        self.is_stopped = False
        """Set this to True to abort running scans."""
        self.failure: Exception | None = None
        """The exception that ended a scan."""
        self.bounds = Bounds()
        """Scans may skip the records outside these bounds."""
        self.spool: FilePath | None = None
        """The file that scans read instead of the topic; see `stage`."""
        self._reader = reader
        self._topic_id = reader.topic_id(topic)
        spans = {number: range(*span) for number, span in reader.spans(topic).items()}
        self._spans = {number: span for number, span in spans.items() if span}
        types, formats = reader.column_configs(topic)
        self.converter = Converter(
            topic, schemas, ColumnPurpose.QUERY, types, formats=formats, overrides=hints
        )
        self.lacked_raw: set[str] = set()
        """The columns that a scan has read without their raw column."""
        self.converter.learn(self._sample())
        self._is_surveyed = False

    @property
    def offset_count(self) -> int:
        """The number of offsets in the topic, including offsets that have no record."""
        return sum(map(len, self._spans.values()))

    @property
    def schema(self) -> pa.Schema:
        """The columns for the current attempt of the query."""
        return pa.schema([(field.name, distinct(field.type)) for field in self.converter.schema])

    @property
    def names(self) -> dict[Path, str]:
        """The name in SQL of each field in the records; see `distinct`."""
        return {
            path: name
            for column in self.converter.columns
            for type_ in [self.converter.schema.field(column.name).type]
            for path, name in sql_names(type_, distinct(type_), (column.name,))
        }

    @property
    def is_complete(self) -> bool:
        """Whether every field that was seen has a type."""
        return all(column.is_complete for column in self.converter.columns)

    @property
    def has_floats(self) -> bool:
        """Whether any field is a 32-bit float."""
        columns = self.converter.columns
        return any(type_ == FLOAT for column in columns for _, type_ in walk(column.type))

    def _sample(self) -> list[pa.RecordBatch]:
        step = -(-len(self._spans) // SAMPLED_PARTITIONS_MAX) or 1
        spans = dict(list(self._spans.items())[::step])
        if not spans:
            return []
        oldest = {number: span.start for number, span in spans.items()}
        parts = self._reader.read(self.topic, oldest, FIRST_BYTES)
        batches = list(record_batches(stored_in(parts), spans))
        # Start after the first read, so that no record is counted twice.
        tails = {
            part.partition: range(max(part.stop, stop - SAMPLED_RECORDS), stop)
            for part in parts
            if part.stop < (stop := spans[part.partition].stop)
        }
        newest = {number: max(tail.start, oldest[number]) for number, tail in tails.items()}
        parts = self._reader.read(self.topic, newest, FIRST_BYTES) if newest else []
        return batches + list(record_batches(stored_in(parts), tails))

    def was_recreated(self) -> bool:
        """Whether the topic was recreated, in which case a scan may mix old and new records."""
        try:
            return self.spool is None and self._reader.topic_id(self.topic) != self._topic_id
        except TidingsError:
            return False  # It was deleted after its records were read.

    def survey(self) -> bool:
        """Infer the columns from a full scan, at most once. Return whether the columns changed."""
        if self._is_surveyed:
            return False
        self._is_surveyed = True
        before = self.schema
        for batch in self._read(Bounds()):
            for _ in self.converter.convert(batch, ("key", "value")):
                pass
        for column in self.converter.columns:
            column.assume_null()
        self.restart()
        return bool(self.schema != before)

    def stage(self, spool: FilePath) -> None:
        """Copy the records within `bounds` to a file, and infer the columns from all of them.

        Afterwards, scans neither fail on the source nor change the columns.

        Raises:
            ScanOvertaken: Records were deleted, or the topic was recreated.
            TidingsError: The source failed, or the file cannot be written.
        """
        try:
            write_spool(spool, self._read(self.bounds))
        except ScanOvertaken as error:
            self.failure = error
            raise
        except OSError as error:
            raise InvalidRequest(f"cannot copy {self.topic} to {spool}: {error}") from error
        if self.was_recreated():
            raise ScanOvertaken(f"{self.topic} was recreated while it was read. Try again.")
        self.spool = spool
        self.converter.until_stable(
            lambda: sum(map(len, self.converter.convert_all(read_spool(spool))))
        )
        lost = self.converter.lost
        self.restart()
        self.converter.lost = lost

    def keep_lost_values_at(self, positions: Collection[tuple[int, int]]) -> None:
        """Forget the values that became null, except at these partitions and offsets."""
        misfits, records_read = self.converter.misfits.copy(), self.records_read
        self.converter.lost = {}
        offsets = [offset for _, offset in positions]
        span = range(min(offsets, default=0), max(offsets, default=-1) + 1)
        for batch in self._read(Bounds(offset=span)):
            rows = zip(batch["partition"].to_pylist(), batch["offset"].to_pylist(), strict=True)
            kept = batch.filter(pa.array([row in positions for row in rows], pa.bool_()))
            sum(map(len, self.converter.convert(kept)))
        self.converter.misfits, self.records_read = misfits, records_read

    def restart(self) -> None:
        """Prepare for another attempt of the query."""
        self.records_read = 0
        self.lacked_raw.clear()
        self.converter.restart()

    def scan(
        self, columns: pa.Schema, annotation: Annotation | None = None
    ) -> Iterator[pa.RecordBatch]:
        """Yield the given columns of the records within `bounds`.

        If `converter.has_changed` afterwards, rows are missing and the query has to restart.
        """
        try:
            yield from self._scan(columns, annotation)
        except Exception as error:
            # Keep the exception, because DuckDB would pass on only its message.
            self.failure = error
            raise

    def _scan(self, columns: pa.Schema, annotation: Annotation | None) -> Iterator[pa.RecordBatch]:
        schema = self.schema
        enough = 0
        self.lacked_raw |= {name for name, raw in RAW_COLUMNS.items() if raw not in columns.names}
        for batch in self._read(self.bounds):
            start = 0
            for converted in self.converter.convert(batch, None if annotation else columns.names):
                rows = _renamed(converted, schema)
                if annotation is not None:
                    records = batch[start : start + len(rows)]
                    rows = rows.append_column(annotation.column, annotation.compute(records, rows))
                rows, start = _selected(rows, columns), start + len(rows)
                assert rows.schema.types == columns.types, "DuckDB reads the memory as these types"
                yield rows
            if self.converter.has_changed:
                enough = enough or self.records_read + max(self.records_read, GROWTH_RECORDS)
                if self.records_read >= enough:
                    return

    def _read(self, bounds: Bounds) -> Iterator[pa.RecordBatch]:
        """Yield a superset of the records within the bounds, with the `RAW` schema."""
        for batch in self._fetch(bounds) if self.spool is None else read_spool(self.spool):
            if self.is_stopped:
                raise InvalidRequest("the query was stopped")
            self.records_read += len(batch)
            yield _near(batch, bounds)

    def _fetch(self, bounds: Bounds) -> Iterator[pa.RecordBatch]:
        spans = {
            number: overlap(span, bounds.offset)
            for number, span in self._spans.items()
            if number in bounds.partition
        }
        if bounds.first_ms > 0 and spans:
            starts = self._reader.offsets_at(self.topic, min(bounds.first_ms, TIME_MS_MAX))
            spans = {
                number: range(max(span.start, starts[number]), span.stop)
                for number, span in spans.items()
                if number in starts
            }
        # An upper time bound cannot end the reading, because any later record may be a backfill.
        return read_batches(self._reader, self.topic, spans)


def _near(batch: pa.RecordBatch, bounds: Bounds) -> pa.RecordBatch:
    """Leave out the records whose times cannot match, so that their values fail no query."""
    if bounds.time == ALL:
        return batch
    times = batch["time"].cast(pa.int64())
    # A time beyond the year 9999 is null, which the converter must see.
    is_unknown = pc.or_(pc.less(times, TIME_MS_MIN), pc.greater_equal(times, TIME_MS_MAX))
    is_within = pc.and_(
        pc.greater_equal(times, bounds.first_ms), pc.less_equal(times, bounds.last_ms)
    )
    return batch.filter(pc.or_(is_within, is_unknown))


def _selected(rows: pa.RecordBatch, columns: pa.Schema) -> pa.RecordBatch:
    """Select columns, and those fields of `value` that they have."""
    rows, index = rows.select(columns.names), columns.get_field_index("value")
    if index < 0 or rows[index].type == columns.types[index]:
        return rows
    value, names = rows[index], columns.types[index].names
    struct = pa.StructArray.from_arrays([*map(value.field, names)], names, mask=value.is_null())
    return rows.set_column(index, "value", struct)


def _renamed(rows: pa.RecordBatch, schema: pa.Schema) -> pa.RecordBatch:
    """Rename the nested fields in `rows` to match `schema`."""
    for name in ("key", "value"):
        if name in rows.schema.names and rows[name].type != schema.field(name).type:
            column = rows[name].view(schema.field(name).type)
            rows = rows.set_column(rows.schema.get_field_index(name), name, column)
    return rows
