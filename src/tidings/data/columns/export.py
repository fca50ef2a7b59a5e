"""Exports records as an Arrow table or a Parquet file, with column types that fit all records."""

from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path

import pyarrow as pa

from tidings.data.columns.batches import RAW
from tidings.data.columns.converter import Converter
from tidings.errors import InvalidRequest


def to_table(converter: Converter, batches: Iterable[pa.RecordBatch]) -> pa.Table:
    """Convert `RAW` batches to an in-memory Arrow table."""
    buffered = list(batches)
    converter.learn(buffered)
    return converter.until_stable(
        lambda: pa.Table.from_batches(converter.convert_all(buffered), converter.schema)
    )


def to_parquet(
    converter: Converter, batches: Iterable[pa.RecordBatch], scratch: Path, file: Path
) -> int:
    """Write `RAW` batches to a Parquet file, and return the number of rows.

    The file appears only once it is complete. Temporary files are named after `scratch`.

    Raises:
        InvalidRequest: The file cannot be written.
    """
    spool = scratch.with_name(f"{scratch.name}.records")
    try:
        # Spool the input: a late record can change a type and force a second pass, by which time
        # retention may have deleted the early records.
        write_spool(spool, batches)
        converter.learn(list(islice(read_spool(spool), 1)))
        count = converter.until_stable(
            lambda: _write(scratch, converter.schema, converter.convert_all(read_spool(spool)))
        )
        scratch.replace(file)
    except OSError as error:
        raise InvalidRequest(f"cannot write {file}: {error}") from error
    finally:
        spool.unlink(missing_ok=True)
        scratch.unlink(missing_ok=True)
    return count


def write_spool(spool: Path, batches: Iterable[pa.RecordBatch]) -> None:
    """Write `RAW` batches to a temporary file. Raises OSError if that fails."""
    options = pa.ipc.IpcWriteOptions(compression="lz4")
    with pa.ipc.new_stream(str(spool), RAW, options=options) as writer:
        for batch in batches:
            writer.write_batch(batch)


def read_spool(spool: Path) -> Iterator[pa.RecordBatch]:
    """Yield the batches that `write_spool` wrote."""
    with pa.OSFile(str(spool)) as file, pa.ipc.open_stream(file) as stream:
        yield from stream


def _write(file: Path, schema: pa.Schema, batches: Iterator[pa.RecordBatch]) -> int:
    count = 0
    import pyarrow.parquet as pq  # noqa: PLC0415 -- slow to import, and queries need only spools

    with pq.ParquetWriter(file, schema, compression="zstd") as writer:
        for batch in batches:
            writer.write_batch(batch)
            count += len(batch)
    return count
