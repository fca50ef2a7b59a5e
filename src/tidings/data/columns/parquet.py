"""Writes a table into a Parquet file, batch by batch."""

from pathlib import Path

import pyarrow.parquet as pq

from tidings.data.columns.builder import TableBuilder
from tidings.errors import InvalidRequest


def write_parquet(builder: TableBuilder, beside: Path, file: Path) -> None:
    """Write all batches of a builder; the file is written as `beside` until it is complete.

    Raises:
        InvalidRequest: The file cannot be written; the text says why.
    """
    try:
        with pq.ParquetWriter(beside, builder.schema(), compression="zstd") as writer:
            for batch in builder.batches():
                writer.write_batch(batch)
        beside.replace(file)
    except OSError as error:
        raise InvalidRequest(f"{file} cannot be written: {error}") from error
    finally:
        beside.unlink(missing_ok=True)
