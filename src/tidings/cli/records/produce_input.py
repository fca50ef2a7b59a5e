"""The input formats of `tidings produce`, each of which yields chunks of records."""

import os
import shutil
import stat
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from itertools import islice
from typing import BinaryIO, NamedTuple, cast

import msgspec

from tidings.cli.output import warn
from tidings.cli.records.produce_lines import LingeringStream, RecordLines
from tidings.client.kcat_lines import is_from_kcat
from tidings.client.loading.dead_letters import marked_if_bare
from tidings.client.loading.outgoing import (
    Encoders,
    Outgoing,
    Survey,
    estimated_survey,
    in_chunks,
    open_file,
    plain_chunks,
    record_of_line,
    record_of_row,
    row_chunks,
)
from tidings.client.loading.source_offsets import Source
from tidings.client.loading.spool import SPOOL_BYTES_MAX, Spool
from tidings.client.record_lines import is_record_line, read_record
from tidings.errors import InvalidRequest
from tidings.inputs.binary import BinaryInput
from tidings.inputs.line_splitting import split_records
from tidings.inputs.lines import read_line_runs, read_lines
from tidings.inputs.rows.formats import ROW_FORMATS, check_no_csv_options, detect_format
from tidings.inputs.rows.json_rows import json_line
from tidings.inputs.rows.layout import MissingHeader
from tidings.inputs.rows.model import Row, RowFile, RowOptions

LINES, WHOLE = "lines", "whole"
FORMATS = (LINES, *ROW_FORMATS, WHOLE)

RECORDS = "records"
"""The format that `--json` selects."""

WHOLE_BYTES_MAX = 100 * 1024 * 1024
"""The maximum size of a file sent as one record: Kafka's default request size limit."""

_ParseLine = Callable[[int, bytes], Outgoing | None]
"""Turns a numbered line into a record. Returns None for a line that is left out."""


class InputSettings(NamedTuple):
    """The options that determine how input becomes records."""

    format: str | None
    """None to detect it."""
    key_field: str | None
    constant_key: str | None
    key_separator: bytes | None
    rows: RowOptions
    encoders: Encoders
    has_nulls: bool = False
    """Whether an empty key or value beside the key separator stands for null."""
    splits_binary: bool = False
    """Whether the user has asked for lines, even if the input is not text."""
    binary_remedy: str = (
        "To send it as one record, use --format whole. For a Parquet file, use --format parquet. "
        "To cut it into lines anyway, use --format lines."
    )


def _format_of(source: BinaryIO) -> str | None:
    """Detect a row format from the file name and magic bytes.

    Raises:
        InvalidRequest: The file is in a binary format that cannot be read.
    """
    if not is_regular(source):
        return None
    try:
        return detect_format(str(source.name), source)
    except InvalidRequest as error:
        raise InvalidRequest(f"{error} To send it as one record, use --format whole.") from error


class Input:
    """The records in a file, a pipe or a terminal."""

    def __init__(
        self,
        source: BinaryIO,
        settings: InputSettings,
        cleanup: ExitStack,
        spool_bytes_max: int = SPOOL_BYTES_MAX,
    ) -> None:
        """Open the input. Formats that need random access copy a pipe to a temporary file.

        Raises:
            InvalidRequest: The input is invalid or ambiguous.
        """
        self._source = source
        self._settings = settings
        self._cleanup = cleanup
        self._spool_bytes_max = spool_bytes_max
        self._spool: Spool | None = None
        self._totals = 0, 0
        self._replayed = 0
        """The position of the latest chunk that came from the spool."""
        default_format = LINES if settings.key_field is None else "jsonl"
        self._format = settings.format or _format_of(source) or default_format
        self.encoders = settings.encoders
        self._start = source.tell() if is_regular(source) else None
        self._stream = LingeringStream(source)
        self._rows: RowFile | None = None
        self.blank_lines = 0
        self.uncommitted = 0
        """The number of `--json` records that are left out because of their transactions."""
        self._record_lines: RecordLines | None = None
        self._may_garble = self._format == RECORDS and not (
            settings.rows.encoding or "utf"
        ).startswith("utf")
        self._may_be_records = settings.format is None and settings.key_field is None
        self.notes: list[str] = []
        """Messages that tell the user how the input was interpreted."""
        self._key_field, self._key = settings.key_field, settings.constant_key
        if self._format != "csv":
            check_no_csv_options(settings.rows)
        if self._format not in (LINES, RECORDS, "jsonl"):
            self._open_file(cleanup)

    def _open_file(self, cleanup: ExitStack) -> None:
        source = self._source
        if self._start != 0:
            self._source = cast("BinaryIO", cleanup.enter_context(tempfile.TemporaryFile()))  # noqa: SIM115
            shutil.copyfileobj(source, self._source)
            self._start = 0
        if self._format != WHOLE:
            types = self.encoders.value.field_types() if self.encoders.value else {}
            options = replace(self._settings.rows, schema_types=types)
            try:
                self._rows = open_file(self._source, self._format, options)
            except MissingHeader as error:
                hint = "To send each line unchanged, use --format lines."
                raise InvalidRequest(f"{error} {hint}") from error
            except BinaryInput as error:
                raise InvalidRequest(f"{error} {self._settings.binary_remedy}") from error
            self.notes += self._rows.notes
            if self._may_be_records and self._format == "json":
                for row in islice(self._rows.rows(), 1):
                    self._check_not_records(row.document)

    @property
    def is_repeatable(self) -> bool:
        """Whether `chunks` can be called more than once."""
        return self._start is not None

    def is_ready(self) -> bool:
        """Return whether `chunks` can yield its next item without waiting for a writer."""
        return self.is_repeatable or self._stream.is_ready()

    @property
    def unit(self) -> str:
        """The unit of the record numbers in messages: `line` or `row`."""
        return self._rows.unit if self._rows else "line"

    def estimate(self) -> Survey | None:
        """Return a survey with an upper bound for sizes, if all records are known to be valid."""
        if self._rows is None or any(self.encoders) or self._key is not None:
            return None
        return estimated_survey(self._rows.summary, self._key_field)

    def survey(self) -> Survey:
        """Validate all records of a repeatable input. See `chunks`."""
        survey, spool, self._spool = Survey(), None, None
        if self._format == LINES and not any(self.encoders):
            # Splitting lines again is cheaper than keeping them.
            self._rewind()
            for count, numbers, keys, values in self._split_lines(only_examples=True):
                examples = [*map(Outgoing, numbers, keys, values)]
                survey.add(examples)
                survey.count += count - len(examples)
            return survey
        if self._format != WHOLE or any(self.encoders):
            with suppress(OSError):
                file = self._cleanup.enter_context(tempfile.TemporaryFile(buffering=0))  # noqa: SIM115
                spool = Spool(file, self._spool_bytes_max)
        for chunk in filter(None, self._read()):
            survey.add(chunk)
            if spool is not None:
                spool.add(chunk, (self.blank_lines, self.uncommitted))
        self._totals = self.blank_lines, self.uncommitted
        self._spool = spool if spool is not None and spool.is_intact else None
        return survey

    def chunks(self) -> Iterator[Sequence[Outgoing]]:
        """Yield the records as they become available. A read without records yields an empty chunk.

        Raises:
            InvalidRequest: A line or row is invalid. The message has its number.
        """
        return self._read() if self._spool is None else self._replay(self._spool)

    def _replay(self, spool: Spool) -> Iterator[Sequence[Outgoing]]:
        for position, (chunk, counts) in enumerate(spool.chunks()):
            self._replayed = position
            self.blank_lines, self.uncommitted = counts
            yield chunk
        self.blank_lines, self.uncommitted = self._totals

    def _rewind(self) -> None:
        if self._start is not None:
            self._source.seek(self._start)
            self._stream = LingeringStream(self._source)

    def _read(self) -> Iterator[Sequence[Outgoing]]:
        self._rewind()
        if self._rows is not None:
            if (self._key_field, self._key, self.encoders.value) == (None, None, None):
                return row_chunks(self._rows.blocks())
            return in_chunks(map(self._row_record, self._rows.rows()))
        if self._format == WHOLE:
            return self._whole_chunks()
        if self._format == LINES:
            return self._plain_chunks()
        return self._line_chunks(self._record_line if self._format == RECORDS else self._json_line)

    def rest(self) -> Iterable[Source]:
        """After a failure, return the sources of the latest and the remaining records."""
        if self._record_lines is None:
            return ()
        if self._spool is None:
            return self._record_lines.rest()
        chunks = self._spool.chunks(self._replayed)
        return (record.source for chunk, _ in chunks for record in chunk if record.source)

    def _line_chunks(self, parse: _ParseLine) -> Iterator[list[Outgoing]]:
        self.blank_lines = self.uncommitted = 0
        encoding = self._settings.rows.encoding
        if self._format == RECORDS:
            self._record_lines = RecordLines(self._stream, encoding)
        for lines in self._record_lines or read_lines(cast("BinaryIO", self._stream), encoding):
            if self._may_garble and lines and is_from_kcat(lines[0][1]):
                self._may_garble = False
                warn(
                    "kcat prints the stored bytes, which --encoding changes. Omit it to keep them."
                )
            if self._may_be_records and lines:
                self._check_not_records(lines[0][1])
            uncommitted = self.uncommitted
            records = [record for line in lines if (record := parse(*line)) is not None]
            self.blank_lines += len(lines) - len(records) - (self.uncommitted - uncommitted)
            yield from in_chunks(records) if records else [[]]

    def _check_not_records(self, first_line: bytes) -> None:
        self._may_be_records = False
        if is_record_line(first_line):
            raise InvalidRequest(
                "the input has complete records. Use --json to restore their keys, values and "
                f"headers, or --format {self._format} to send each of them as a value."
            )

    def _plain_chunks(self) -> Iterator[Sequence[Outgoing]]:
        for _, numbers, keys, values in self._split_lines(only_examples=False):
            if not values:
                yield []
            elif any(self.encoders):
                yield from in_chunks([*map(self._text_record, numbers, keys, values)])
            else:
                yield from plain_chunks(numbers, keys, values)

    def _split_lines(
        self, *, only_examples: bool
    ) -> Iterator[tuple[int, Sequence[int], list[bytes | None], list[bytes | None]]]:
        """Yield the count of each run's records, and their columns; see `split_records`."""
        self.blank_lines = 0
        settings = self._settings
        for lines, text in self._line_runs():
            if self._may_be_records and text:
                self._check_not_records(text[: text.index(b"\n")])
            keys, values, numbers, blank_count = split_records(
                lines.start, text, settings.key_separator, only_examples
            )
            self.blank_lines += blank_count
            if settings.key_separator is None:
                keys = [self._constant_key()] * len(values)
            if settings.has_nulls:
                keys, values = [key or None for key in keys], [value or None for value in values]
            yield len(lines) - blank_count, numbers, keys, values

    def _line_runs(self) -> Iterator[tuple[range, bytes]]:
        settings = self._settings
        try:
            yield from read_line_runs(
                cast("BinaryIO", self._stream),
                settings.rows.encoding,
                requires_text=not settings.splits_binary,
            )
        except BinaryInput as error:
            raise InvalidRequest(f"{error} {settings.binary_remedy}") from error

    def _json_line(self, number: int, line: bytes) -> Outgoing | None:
        if not line.strip():
            return None
        return self._row_record(json_line(number, line))

    def _row_record(self, row: Row) -> Outgoing:
        record = record_of_row(row, self.unit, self._key_field, self.encoders)
        if self._key is None:
            return record
        return msgspec.structs.replace(
            record, key=self.encoders.text_key_bytes(self._constant_key())
        )

    def _record_line(self, number: int, line: bytes) -> Outgoing | None:
        if not line or line.isspace():
            return None
        parsed = read_record(number, line)
        if not parsed.is_committed:
            self.uncommitted += 1
            return None
        record = marked_if_bare(record_of_line(number, parsed, self.encoders))
        if record.key is None and self._key is not None:
            key = self._text_record(number, self._constant_key(), None).key
            return msgspec.structs.replace(record, key=key)
        return record

    def _whole_chunks(self) -> Iterator[list[Outgoing]]:
        value = self._source.read(WHOLE_BYTES_MAX + 1)
        if len(value) > WHOLE_BYTES_MAX:
            raise InvalidRequest(f"the file is too large (limit: {WHOLE_BYTES_MAX:,} bytes)")
        if value:
            yield [self._text_record(1, self._constant_key(), value)]

    def _text_record(self, number: int, key: bytes | None, value: bytes | None) -> Outgoing:
        encoders = self.encoders
        try:
            data = None if value is None else encoders.value_bytes(value)
            return Outgoing(number, encoders.text_key_bytes(key), data)
        except InvalidRequest as error:
            raise InvalidRequest(f"line {number}: {error}") from error

    def _constant_key(self) -> bytes | None:
        return None if self._key is None else os.fsencode(self._key)


def is_regular(source: BinaryIO) -> bool:
    """Return whether a stream is a file, which can be read again."""
    try:
        return stat.S_ISREG(os.fstat(source.fileno()).st_mode)
    except OSError:  # an in-memory stream
        return False
