"""Reads CSV and TSV files, including spreadsheet exports.

Opening a file reads it once to infer the column types. Rows that are probably not data, such as a
row of totals, are errors rather than records.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import chain, islice
from operator import itemgetter
from typing import BinaryIO

from tidings.errors import InvalidRequest
from tidings.inputs.binary import SAMPLE_BYTES
from tidings.inputs.lines import read_line_runs, read_whole_lines
from tidings.inputs.rows.cells import Block, Cells, MalformedRow, is_blank, split_blocks
from tidings.inputs.rows.columns import NUMBER, STRING, Column, Converter, converter
from tidings.inputs.rows.layout import declared_delimiter, detect_dialect, find_header, sample_rows
from tidings.inputs.rows.model import RowBlock, RowFile, RowOptions, Summary
from tidings.inputs.rows.objects import join_columns, member_starts
from tidings.inputs.text import decode_line

SAMPLE_LINES = 200
"""The number of lines from which the delimiter and the header are detected."""

_ESCAPE_BYTES = 6
"""The maximum size of a character in JSON."""

_NO_VALUE = re.compile(r"|-|n/?a|nan|null|none|\\n|[+-]?inf(?:inity)?|#.*", re.IGNORECASE)
_TOTAL = re.compile(
    r"(?:grand |sub)?totals?:?|sum(?:me|a)?:?|gesamt:?|合計|合计|итого:?", re.IGNORECASE
)


def open_delimited(file: BinaryIO, options: RowOptions) -> RowFile:
    """Open a seekable CSV or TSV file. Each row becomes an object keyed by column name.

    Raises:
        InvalidRequest: The file is invalid or ambiguous.
    """
    if options.delimiter is None:  # A chosen one may be a control character.
        file.seek(0)
        runs = read_line_runs(file, options.encoding, SAMPLE_BYTES, requires_text=True)
        next((text for _, text in runs if text), None)
    table, columns = _profiled(file, options)
    notes = list(table.notes)
    converters = _converters(columns, table.dialect.delimiter, options, notes)
    starts = member_starts([columns[index].name for index in converters])

    def converted(block: Block) -> RowBlock:
        cells = [*zip(*block.rows, strict=True)]
        values = []
        for index, convert in converters.items():
            try:
                values.append(convert(cells[index]))
            except ValueError:
                _raise_for_cell(columns[index].name, convert, block.lines, cells[index])
                raise
        return RowBlock(block.lines, join_columns(starts, values, len(block.lines)))

    summary = Summary(
        table.row_count,
        table.first_line,
        len(b"{%b}" % b"".join(starts))
        + _ESCAPE_BYTES * sum(column.longest + 1 for column in columns),
        [column.name for column in columns if column.filled == table.row_count],
    )
    # Only a type that was not inferred can fail for a cell.
    is_valid = not options.types and not options.schema_types
    return RowFile(
        lambda: map(converted, table.body()),
        notes,
        summary=summary if is_valid else None,
    )


def _raise_for_cell(name: str, convert: Converter, lines: list[int], cells: Sequence[str]) -> None:
    for line, cell in zip(lines, cells, strict=True):
        try:
            convert([cell])
        except ValueError as error:
            raise InvalidRequest(f"line {line}, column {name!r}: {error}") from error


def _profiled(file: BinaryIO, options: RowOptions) -> tuple[_Table, list[Column]]:
    """Read a file once. Many tab-separated files have no quoting, so also try that."""
    try:
        table = _Table(file, options)
        return table, table.profile()
    except MalformedRow as error:
        with suppress(InvalidRequest):
            table = _Table(file, replace(options, is_quoted=False))
            if options.is_quoted and table.dialect.delimiter == "\t":
                table.notes.append("Quotation marks do not enclose cells, so they are kept.")
                return table, table.profile()
        raise error from None


class _Table:
    """The header and the rows of a file."""

    def __init__(self, file: BinaryIO, options: RowOptions) -> None:
        self._file = file
        self._options = options
        self._skipped = options.skip_lines or 0
        self.notes: list[str] = []
        self.row_count = self.first_line = 0
        self._empty_rows = self._first_empty_line = 0
        self._has_quoted_cell = False
        sample = list(islice(chain.from_iterable(self._lines()), SAMPLE_LINES))
        declared = declared_delimiter(sample[0]) if sample else None
        if declared is not None:
            self._skipped += 1
            del sample[0]
        self.dialect = detect_dialect(
            sample, options.delimiter or declared, is_quoted=options.is_quoted
        )
        self._header_line = 0
        self._names = [name.strip() for name in options.columns] or self._read_header(sample)
        first_indexes: dict[str, int] = {}
        for index, name in enumerate(self._names):
            if name and first_indexes.setdefault(name, index) != index:
                raise InvalidRequest(f"two columns are named {name!r}. Rename one of them.")

    def _read_header(self, sample: Sequence[str]) -> list[str]:
        rows = sample_rows(sample, self.dialect, self._skipped + 1) or self._first_row()
        if not rows:
            raise InvalidRequest(f"the file has no header from line {self._skipped + 1} on.")
        header = rows[0] if self._options.skip_lines is not None else find_header(rows)
        if header is not rows[0]:
            self.notes.append(f"The header is on line {header.line}. The lines above are skipped.")
        self._header_line = header.line
        return [name.strip() for name in header.cells]

    def _lines(self) -> Iterator[list[str]]:
        self._file.seek(0)
        number = 1
        for batch in read_whole_lines(self._file, self._options.encoding):
            lines = batch[max(self._skipped + 1 - number, 0) :]
            number += len(batch)
            try:
                yield [*map(bytes.decode, lines)]
            except UnicodeDecodeError:
                yield [decode_line(*line) for line in enumerate(lines, number - len(lines))]

    def _blocks(self) -> Iterator[Block]:
        batches = self._lines()
        if self.dialect.delimiter == "\t" and self.dialect.is_quoted:
            batches = map(self._noting_quotes, batches)
        return split_blocks(batches, self.dialect, self._skipped + 1)

    def _noting_quotes(self, lines: list[str]) -> list[str]:
        self._has_quoted_cell = self._has_quoted_cell or '\t"' in "\t".join(["", *lines])
        return lines

    def _first_row(self) -> list[Cells]:
        rows = (Cells(*row) for block in self._blocks() for row in zip(*block, strict=True))
        return list(islice((row for row in rows if row.filled), 1))

    def body(self) -> Iterator[Block]:
        """Yield the rows between the header and the footer, with one cell for each column."""
        self._empty_rows = 0
        lines: list[int] = []
        rows: list[list[str]] = []
        for block in self._blocks():
            # Most rows show in their first cell that they are not blank.
            if block.lines[0] > self._header_line and all(
                map(str.strip, map(itemgetter(0), block.rows))
            ):
                lines += block.lines
                rows += block.rows
            else:
                for line, cells in zip(*block, strict=True):
                    if line > self._header_line and self._is_kept(line, cells):
                        lines.append(line)
                        rows.append(cells)
            count = len(rows) - (self._options.skip_footer or 0)
            if count > 0:
                yield self._with_full_width(Block(lines[:count], rows[:count]))
                del lines[:count], rows[:count]

    def _is_kept(self, line: int, cells: list[str]) -> bool:
        """Return whether a row is sent, and count it if it is a row of empty cells."""
        if not is_blank(cells):
            return True
        if len(cells) == 1 < len(self._names):
            return False  # It is a blank line.
        self._first_empty_line = self._first_empty_line or line
        self._empty_rows += 1
        return self._options.keeps_empty_rows

    def _with_full_width(self, block: Block) -> Block:
        width = len(self._names)
        if {*map(len, block.rows)} == {width}:
            return block
        header_width = Cells(0, self._names).width
        for line, cells in zip(*block, strict=True):
            if len(cells) < header_width or Cells(line, cells).width > width:
                raise MalformedRow(
                    f"line {line} has the wrong number of cells ({len(cells)}, not {width}). "
                    f"Check the quotes and the delimiter ({self.dialect.delimiter!r}). For "
                    "lines around the table, use --skip-lines and --skip-footer."
                )
        return Block(block.lines, [(cells + [""] * width)[:width] for cells in block.rows])

    def _note_changes(self) -> None:
        if self._empty_rows and not self._options.keeps_empty_rows:
            self.notes.append(
                f"Rows with only empty cells are skipped: {self._empty_rows:,}, the first on line "
                f"{self._first_empty_line}. Use --keep-empty-rows to send them."
            )
        if self._has_quoted_cell:
            self.notes.append(
                "Quotation marks around cells are removed. Use --no-quoting to keep them."
            )

    def profile(self) -> list[Column]:
        """Read all rows, and return the type evidence for each column."""
        columns = [Column(name) for name in self._names]
        first_rows: list[Cells] = []
        row = None
        for lines, rows in self.body():
            if self._names in rows:
                line = lines[rows.index(self._names)]
                raise InvalidRequest(f"line {line} repeats the header. Remove it.")
            first_rows += map(Cells, lines, rows[: SAMPLE_LINES - len(first_rows)])
            for column, cells in zip(columns, zip(*rows, strict=True), strict=True):
                column.observe(lines, cells)
            row = Cells(lines[-1], rows[-1])
            self.row_count += len(rows)
            self.first_line = self.first_line or lines[0]
        self._note_changes()
        if self._options.skip_lines is None and not self._options.columns:
            _check_first_row(first_rows, self._header_line)
        if row is not None and self._options.skip_footer is None:
            _check_last_row(row)
        for number, column in enumerate(columns, 1):
            if not column.name and column.filled:
                # Only an index column, as pandas writes it, is commonly left without a name.
                if number > 1 and self._options.skip_lines is None and not self._options.columns:
                    raise InvalidRequest(
                        f"column {number} has no name on line {self._header_line}. Name it, or "
                        "give the number of lines above the header with --skip-lines."
                    )
                column.name = f"column{number}"
                while column.name in self._names:
                    column.name += "_"
                self.notes.append(f"Column {number} has no name, and is sent as {column.name!r}.")
        return columns


def _check_first_row(rows: Sequence[Cells], header_line: int) -> None:
    """Reject a second header row or a row of units: labels above columns of numbers."""
    if len(rows) < 3 or rows[0].has_data:
        return
    first, *rest = rows
    labels = [
        cell
        for index, cell in enumerate(first.cells)
        if not _NO_VALUE.fullmatch(cell.strip())
        and all(Cells(0, [row.cells[index]]).has_data for row in rest)
    ]
    if labels:
        raise InvalidRequest(
            f"line {first.line} looks like a second header or a row of units. Remove it, or give "
            f"the number of lines above the header with --skip-lines ({header_line - 1} to keep "
            "this row)."
        )


def _check_last_row(row: Cells) -> None:
    label = next((cell.strip() for cell in row.cells if cell.strip()), "")
    if _TOTAL.fullmatch(label) and row.has_data:
        raise InvalidRequest(
            f"line {row.line} looks like a row of totals. Drop it with --skip-footer 1, or keep it "
            "with --skip-footer 0."
        )


def _converters(
    columns: Sequence[Column], delimiter: str, options: RowOptions, notes: list[str]
) -> dict[int, Converter]:
    """Return the converters of the named columns by index, and append any warnings to `notes`."""
    names = [column.name for column in columns if column.name]
    for name in options.types:
        if name not in names:
            raise InvalidRequest(
                f"there is no column {name!r}. The columns are: {', '.join(names)}"
            )
    # In a comma-separated file, "1,5" is as likely a list as a number.
    usable = "." if delimiter == "," else ".,"
    marks = {mark for column in columns if (mark := column.decimal_mark) and mark in usable}
    file_mark = options.decimal or (next(iter(marks)) if len(marks) == 1 else None)
    converters, summary = {}, []
    for index, column in enumerate(columns):
        if not column.name:
            continue
        chosen = options.types.get(column.name) or options.schema_types.get(column.name)
        own_mark = column.decimal_mark if column.decimal_mark in marks else None
        mark = options.decimal or own_mark or file_mark
        is_in_doubt = delimiter == ";" or column.has_ambiguous_comma
        if mark is None and is_in_doubt and chosen in (None, NUMBER):
            column.check_unambiguous(is_declared=chosen is not None)
        mark = mark or "."
        kind = chosen or column.infer_type(mark, is_mark_certain=options.decimal is not None)
        if chosen is None:
            notes += column.notes(kind, mark)
        converters[index] = converter(kind, mark)
        summary.append(f"{column.name} ({STRING if STRING in kind else kind})")
    notes.append(f"Columns: {', '.join(summary)}")
    return converters
