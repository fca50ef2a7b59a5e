"""Writes and reads the Parquet files of a table."""

from collections.abc import Callable, Iterable, Iterator

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from pyiceberg.io.pyarrow import (
    compute_statistics_plan,
    data_file_statistics_from_parquet_metadata,
    parquet_path_to_id_mapping,
)
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat
from pyiceberg.schema import Schema
from pyiceberg.typedef import Record

from tidings.data.columns.arrays import arrow_type, conform, row_numbers
from tidings.data.columns.converter import CELLS_MAX
from tidings.data.columns.types import reopened
from tidings.services.iceberg.worker.readings import LABELS, Readings, with_labels
from tidings.services.iceberg.worker.table_io import TableIO
from tidings.services.iceberg.worker.types import arrow_schema, columns_of, field_id, file_schema

GROUP_ROWS = 256 * 1024
GROUP_BYTES = 32 * 1024 * 1024
"""The row and size limits of a row group, which is sorted in memory."""

ORDER = [("partition", "ascending"), ("offset", "ascending")]


def read_rows(file: bytes, schema: Schema) -> Iterator[pa.RecordBatch]:
    """Yield the rows of a data file, with the columns of the table's current schema."""
    columns = arrow_schema(schema)
    parquet = pq.ParquetFile(pa.BufferReader(file))
    count = min(max(CELLS_MAX // len(schema.field_ids), 1), GROUP_ROWS // 16)
    for number in range(parquet.num_row_groups):
        for rows in parquet.iter_batches(count, [number], use_threads=False):
            yield _conformed(rows, columns, field_id)


def read_labels(file: bytes, readings: Readings) -> pa.RecordBatch:
    """Add the readings of a data file to `readings`, and return the `LABELS` of its rows."""
    footer = pq.read_metadata(pa.BufferReader(file))
    return readings.add_file(footer.metadata or {}, footer.num_rows)


def read_labelled(file: bytes, schema: Schema, readings: Readings) -> Iterator[pa.RecordBatch]:
    """Combine `read_rows` and `read_labels`."""
    labels = read_labels(file, readings)
    for rows in read_rows(file, schema):
        yield with_labels(rows, labels[: len(rows)])
        labels = labels[len(rows) :]


def without_placeholders(rows: pa.RecordBatch, schema: Schema) -> pa.RecordBatch:
    """Reset placeholder fields (whose type is still unknown), so they can be cast to any type."""
    types = columns_of(schema)
    return _conformed(
        rows,
        pa.schema(
            (field.name, arrow_type(reopened(types[field.name])))
            if field.name in ("key", "value")
            else field
            for field in rows.schema
        ),
    )


def write_rows(
    batches: Iterable[pa.RecordBatch], schema: Schema, io: TableIO, readings: Readings
) -> DataFile:
    """Write rows with `LABELS` to a new data file. Columns are matched with the schema by name."""
    in_file = file_schema(schema)
    original, sanitized = arrow_schema(schema), arrow_schema(in_file)
    rows = (
        with_labels(_conformed(_conformed(batch, original), sanitized, field_id), batch)
        for batch in batches
    )
    labels = []
    output = io.next_output()
    with (
        output.create() as stream,
        # The specification stores decimals of up to 18 digits as integers.
        pq.ParquetWriter(
            stream,
            sanitized,
            compression="zstd",
            write_page_index=True,
            store_decimal_as_integer=True,
        ) as writer,
    ):
        for group in _row_groups(rows):
            writer.write_table(group.select(sanitized.names), row_group_size=len(group))
            labels.append(group.select([*LABELS.values()]))
        if labels:
            writer.add_key_value_metadata(readings.footer(labels))
    statistics = data_file_statistics_from_parquet_metadata(
        writer.writer.metadata,
        compute_statistics_plan(in_file, {}),
        parquet_path_to_id_mapping(in_file),
    )
    return DataFile.from_args(
        content=DataFileContent.DATA,
        file_path=output.location,
        file_format=FileFormat.PARQUET,
        partition=Record(),
        file_size_in_bytes=len(output),
        sort_order_id=None,
        spec_id=0,
        equality_ids=None,
        key_metadata=None,
        **statistics.to_serialized_dict(),
    )


def _row_groups(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.Table]:
    group: list[pa.RecordBatch] = []
    count = size_bytes = 0
    for batch in filter(len, batches):
        group.append(batch)
        count, size_bytes = count + len(batch), size_bytes + batch.nbytes
        if count >= GROUP_ROWS or size_bytes >= GROUP_BYTES:
            yield _sorted(pa.Table.from_batches(group))
            group, count, size_bytes = [], 0, 0
    if group:
        yield _sorted(pa.Table.from_batches(group))


def _sorted(rows: pa.Table) -> pa.Table:
    order = pc.sort_indices(rows, ORDER).cast(pa.int64())
    return rows if order.equals(row_numbers(len(rows))) else rows.take(order)


def _conformed(
    rows: pa.RecordBatch,
    columns: pa.Schema,
    identify: Callable[[pa.Field], object] = lambda field: field.name,
) -> pa.RecordBatch:
    struct = conform(rows.to_struct_array(), pa.struct(list(columns)), "", identify).array
    return pa.RecordBatch.from_arrays(struct.flatten(), schema=columns)
