"""Detects the format of a data file, and opens it."""

import os
from pathlib import PurePath
from typing import BinaryIO

from tidings.errors import InvalidRequest
from tidings.inputs.rows.json_rows import open_json, open_json_lines, starts_with_json_lines
from tidings.inputs.rows.model import RowFile, RowOptions
from tidings.inputs.text import CHUNK_BYTES, as_utf8, utf8_chunks

ROW_FORMATS = ("csv", "json", "jsonl", "parquet")

_BY_SUFFIX = {
    **dict.fromkeys((".csv", ".tsv", ".tab"), "csv"),
    **dict.fromkeys((".jsonl", ".ndjson"), "jsonl"),
    **dict.fromkeys((".parquet", ".parq", ".pq"), "parquet"),
    ".json": "json",
}

_PARQUET = b"PAR1"
_SAMPLE_BYTES = 1024 * 1024

_UNSUPPORTED = {
    b"PK\x03\x04": "a ZIP archive or a workbook. Unpack it, or save the sheet as CSV",
    b"\xd0\xcf\x11\xe0": "an Excel workbook. Save the sheet as CSV",
    b"\x1f\x8b\x08": "compressed with gzip. Decompress it first",
    b"\x28\xb5\x2f\xfd": "compressed with zstd. Decompress it first",
    b"Obj\x01": "an Avro container. Convert it to JSON or Parquet",
}
"""Binary formats that are mistaken for data files, by their magic bytes."""


def detect_format(name: str, file: BinaryIO) -> str | None:
    """Return the format of a seekable file, or None if it is not one of `ROW_FORMATS`.

    Raises:
        InvalidRequest: The file is in a binary format that cannot be read, or is invalid in the
            encoding that its byte-order mark names.
    """
    position = file.tell()
    start = file.read(len(_PARQUET))
    file.seek(max(file.seek(0, os.SEEK_END) - len(_PARQUET), 0))
    is_parquet = start == file.read() == _PARQUET
    file.seek(position)
    for magic, description in _UNSUPPORTED.items():
        if start.startswith(magic):
            raise InvalidRequest(f"the file is {description}.")
    by_name = _BY_SUFFIX.get(PurePath(name).suffix.lower())
    if by_name == "json":
        sample = as_utf8(file).read(_SAMPLE_BYTES)
        file.seek(position)
        if starts_with_json_lines(sample):
            return "jsonl"
    return "parquet" if is_parquet else by_name


def open_rows(file: BinaryIO, row_format: str, options: RowOptions) -> RowFile:
    """Open a seekable file in one of `ROW_FORMATS`. An empty file has no rows in any format.

    Raises:
        InvalidRequest: The file is invalid or ambiguous, or an option does not apply to it.
    """
    if row_format == "parquet" and options.encoding is not None:
        raise InvalidRequest("--encoding does not apply to Parquet files.")
    if row_format != "csv":
        check_no_csv_options(options)
    may_be_blank = row_format != "parquet" and not (options.columns and options.keeps_empty_rows)
    if _is_blank(file, options.encoding) if may_be_blank else not file.seek(0, os.SEEK_END):
        return RowFile(lambda: iter(()))
    if row_format == "csv":
        from tidings.inputs.rows.delimited import open_delimited  # noqa: PLC0415 -- a faster start

        return open_delimited(file, options)
    if row_format == "json":
        return open_json(file, options.encoding)
    if row_format == "jsonl":
        return open_json_lines(file, options.encoding)
    from tidings.inputs.rows.parquet import open_parquet  # noqa: PLC0415 -- an optional extra

    return open_parquet(file)


def _is_blank(file: BinaryIO, encoding: str | None) -> bool:
    """Return whether a file has at most a byte-order mark and whitespace, as editors save it."""
    file.seek(0)
    return not any(map(bytes.strip, utf8_chunks(file, encoding, CHUNK_BYTES)))


def check_no_csv_options(options: RowOptions) -> None:
    """Raise InvalidRequest if an option is set that applies only to CSV."""
    if options != RowOptions(options.encoding, schema_types=options.schema_types):
        raise InvalidRequest(
            "--delimiter, --decimal, --skip-lines, --skip-footer, --columns, --type, --no-quoting "
            "and --keep-empty-rows apply only to CSV. Add --format csv."
        )
