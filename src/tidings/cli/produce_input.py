"""The input formats of `tidings produce`, each of which yields chunks of records."""

import os
import shutil
import stat
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from typing import BinaryIO, NamedTuple, cast

from tidings.client.file_loader import Encoders, Outgoing, in_chunks, open_file, record_of_row
from tidings.client.record_lines import NULL, bytes_of, read_record
from tidings.errors import InvalidRequest
from tidings.inputs.lines import read_lines, split_line
from tidings.inputs.rows.formats import ROW_FORMATS, check_no_csv_options, detect_format, open_rows
from tidings.inputs.rows.json_rows import json_line
from tidings.inputs.rows.model import Row, RowFile, RowOptions, resembles_field

LINES, WHOLE = "lines", "whole"
FORMATS = (LINES, *ROW_FORMATS, WHOLE)

RECORDS = "records"
"""The format that `--json` selects."""

WHOLE_BYTES_MAX = 100 * 1024 * 1024
"""The maximum size of a file sent as one record: Kafka's default request size limit."""

_ParseLine = Callable[[int, bytes], Outgoing | None]
"""Turns a numbered line into a record. Returns None for a blank line."""


class InputSettings(NamedTuple):
    """The options that determine how input becomes records."""

    format: str | None
    """None to detect it."""
    key: str | None
    """A field name for the row formats, and the key itself for the others."""
    key_separator: bytes | None
    rows: RowOptions
    encoders: Encoders


def _format_of(source: BinaryIO) -> str:
    """Detect the input format from the file name and magic bytes.

    Raises:
        InvalidRequest: The file is in a binary format that cannot be read.
    """
    if not _is_regular(source):
        return LINES
    try:
        return detect_format(str(source.name), source) or LINES
    except InvalidRequest as error:
        raise InvalidRequest(f"{error} To send it as one record, use --format whole.") from error


class Input:
    """The records in a file, a pipe or a terminal."""

    def __init__(self, source: BinaryIO, settings: InputSettings, cleanup: ExitStack) -> None:
        """Open the input. Formats that need random access copy a pipe to a temporary file.

        Raises:
            InvalidRequest: The input is invalid or ambiguous.
        """
        self._source = source
        self._settings = settings
        self._format = settings.format or _format_of(source)
        self._key_field = settings.key
        self._encoders = settings.encoders
        self._start = source.tell() if _is_regular(source) else None
        self._rows: RowFile | None = None
        self.blank_lines = 0
        self.notes: list[str] = []
        """Messages that tell the user how the input was interpreted."""
        if self._format != "csv":
            check_no_csv_options(settings.rows)
        if self._format not in (LINES, RECORDS, "jsonl"):
            self._open_file(cleanup)
        if settings.format is None and self._format in ("json", "jsonl"):
            self._detect_constant_key()

    def _open_file(self, cleanup: ExitStack) -> None:
        source = self._source
        if self._start != 0:
            self._source = cast("BinaryIO", cleanup.enter_context(tempfile.TemporaryFile()))  # noqa: SIM115
            shutil.copyfileobj(source, self._source)
            self._start = 0
        if self._format != WHOLE:
            types = self._encoders.value.field_types() if self._encoders.value else {}
            options = replace(self._settings.rows, schema_types=types)
            self._rows = open_file(self._source, self._format, options)
            self.notes += self._rows.notes

    def _detect_constant_key(self) -> None:
        """Take `--key` for the key itself, as for lines, if it cannot mean a field of any row."""
        key = self._key_field
        if key is None or self._start != 0:
            return
        rows = self._rows or open_rows(self._source, self._format, self._settings.rows)
        if not any(resembles_field(row.document, key) for row in rows.rows()):
            self._key_field = None
            self.notes.append(
                f"Warning: no row has a field {key!r}, so {key!r} is the key of every record."
            )

    @property
    def is_repeatable(self) -> bool:
        """Whether `chunks` can be called more than once."""
        return self._start is not None

    @property
    def unit(self) -> str:
        """The unit of the record numbers in messages: `line` or `row`."""
        return self._rows.unit if self._rows else "line"

    def chunks(self) -> Iterator[list[Outgoing]]:
        """Yield the records as they become available.

        Raises:
            InvalidRequest: A line or row is invalid. The message has its number.
        """
        if self._start is not None:
            self._source.seek(self._start)
        if self._rows is not None:
            return in_chunks(map(self._row_record, self._rows.rows()))
        if self._format == WHOLE:
            return iter([[self._whole()]])
        parsers = {LINES: self._plain_line, RECORDS: self._record_line, "jsonl": self._json_line}
        return self._line_chunks(parsers[self._format])

    def _line_chunks(self, parse: _ParseLine) -> Iterator[list[Outgoing]]:
        self.blank_lines = 0
        for lines in read_lines(self._source, self._settings.rows.encoding):
            records = [record for line in lines if (record := parse(*line)) is not None]
            self.blank_lines += len(lines) - len(records)
            yield from in_chunks(records)

    def _plain_line(self, number: int, line: bytes) -> Outgoing | None:
        record = split_line(number, line, self._settings.key_separator)
        if record is None:
            return None
        key, value = record
        return self._text_record(number, self._constant_key() if key is None else key, value)

    def _json_line(self, number: int, line: bytes) -> Outgoing | None:
        if not line.strip():
            return None
        return self._row_record(json_line(number, line))

    def _row_record(self, row: Row) -> Outgoing:
        record = record_of_row(row, self.unit, self._key_field, self._encoders)
        if self._key_field == self._settings.key:
            return record
        return record._replace(key=self._encoders.text_key_bytes(self._constant_key()))

    def _record_line(self, number: int, line: bytes) -> Outgoing | None:
        if not line.strip():
            return None
        record, encoders = read_record(number, line), self._encoders
        try:
            key = encoders.key_bytes(record.key)
            if key is None:
                key = encoders.text_key_bytes(self._constant_key())
            is_plain = encoders.value is None or record.value == NULL
            value = bytes_of(record.value) if is_plain else encoders.value_bytes(record.value)
        except InvalidRequest as error:
            raise InvalidRequest(f"line {number} is not a record: {error}") from error
        return Outgoing(number, key, value, record.headers, record.timestamp_ms, record.partition)

    def _whole(self) -> Outgoing:
        value = self._source.read(WHOLE_BYTES_MAX + 1)
        if len(value) > WHOLE_BYTES_MAX:
            raise InvalidRequest(f"the file is too large (limit: {WHOLE_BYTES_MAX:,} bytes)")
        return self._text_record(1, self._constant_key(), value)

    def _text_record(self, number: int, key: bytes | None, value: bytes) -> Outgoing:
        encoders = self._encoders
        try:
            return Outgoing(number, encoders.text_key_bytes(key), encoders.value_bytes(value))
        except InvalidRequest as error:
            raise InvalidRequest(f"line {number}: {error}") from error

    def _constant_key(self) -> bytes | None:
        return None if self._settings.key is None else os.fsencode(self._settings.key)


def _is_regular(source: BinaryIO) -> bool:
    try:
        return stat.S_ISREG(os.fstat(source.fileno()).st_mode)
    except OSError:  # an in-memory stream
        return False
