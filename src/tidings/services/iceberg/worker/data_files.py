"""Writes rows into Parquet files, and merges such files."""

from collections.abc import Callable, Iterable, Iterator, Sequence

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

from tidings.services.iceberg.worker.table_io import TableIO
from tidings.services.iceberg.worker.types import (
    arrow_schema,
    by_id,
    by_name,
    conformed,
    file_schema,
)

GROUP_ROWS = 256 * 1024
GROUP_BYTES = 64 * 1024 * 1024
"""Rows that are sorted and written at once; memory holds them."""

SPARSE_ROW_BYTES = 1024
"""Rows that take more are compressed until they are written."""

ORDER = [("partition", "ascending"), ("offset", "ascending")]


def packed(rows: pa.Table) -> pa.Table | pa.Buffer:
    """Return rows in little memory: with many fields, most of it would be for empty ones."""
    if rows.nbytes < SPARSE_ROW_BYTES * len(rows):
        return rows
    sink = pa.BufferOutputStream()
    options = pa.ipc.IpcWriteOptions(compression="lz4")
    with pa.ipc.new_stream(sink, rows.schema, options=options) as stream:
        stream.write_table(rows)
    return sink.getvalue()


def write_rows(parts: Sequence[pa.Table | pa.Buffer], schema: Schema, io: TableIO) -> DataFile:
    """Write tables with columns of this schema, or of earlier ones, into a new file."""
    named = arrow_schema(schema)
    return _write((_conformed(_unpacked(part), named) for part in parts), schema, io)


def _unpacked(rows: pa.Table | pa.Buffer) -> pa.Table:
    return rows if isinstance(rows, pa.Table) else pa.ipc.open_stream(rows).read_all()


def merge_files(files: Iterable[bytes], schema: Schema, io: TableIO) -> DataFile:
    """Write the rows of data files into a new one."""
    return _write(_row_groups(files), schema, io)


def _row_groups(files: Iterable[bytes]) -> Iterator[pa.Table]:
    for data in files:
        file = pq.ParquetFile(pa.BufferReader(data))
        for number in range(file.num_row_groups):
            yield file.read_row_group(number, use_threads=False)


def _write(parts: Iterator[pa.Table], schema: Schema, io: TableIO) -> DataFile:
    in_file = file_schema(schema)
    columns = arrow_schema(in_file)
    output = io.next_output()
    with output.create() as stream:
        writer = pq.ParquetWriter(stream, columns, compression="zstd", write_page_index=True)
        for group in _groups(parts, columns):
            writer.write_table(group, row_group_size=len(group))
        writer.close()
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


def _groups(parts: Iterator[pa.Table], columns: pa.Schema) -> Iterator[pa.Table]:
    """Return the rows in sorted groups."""
    held: list[pa.Table] = []
    for part in parts:
        held.append(_conformed(part, columns, by_id))
        if sum(map(len, held)) >= GROUP_ROWS or sum(each.nbytes for each in held) >= GROUP_BYTES:
            yield _sorted(pa.concat_tables(held))
            held = []
    if held:
        yield _sorted(pa.concat_tables(held))


def _sorted(rows: pa.Table) -> pa.Table:
    order = pc.sort_indices(rows, ORDER)
    is_sorted = order.equals(pa.array(range(len(rows)), pa.uint64()))
    return rows if is_sorted else rows.take(order)


def _conformed(
    rows: pa.Table, columns: pa.Schema, key: Callable[[pa.Field], object] = by_name
) -> pa.Table:
    array = rows.combine_chunks().to_struct_array()
    array = array.combine_chunks() if isinstance(array, pa.ChunkedArray) else array
    found = conformed(array, pa.struct(list(columns)), key)
    return pa.Table.from_arrays(found.flatten(), schema=columns)
