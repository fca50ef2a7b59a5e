"""Splits CSV text into cells."""

import csv
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.inputs.lines import LINE_BYTES_MAX

_DATA = re.compile(r"[+-]?[0-9.,]*[0-9]|[0-9]{4}-[0-9]{2}-[0-9]{2}.*|true|false", re.IGNORECASE)


class Cells(NamedTuple):
    """A row of a CSV file."""

    line: int
    """The line number on which the row starts."""
    cells: list[str]

    @property
    def filled(self) -> int:
        """The number of cells that are not blank."""
        return sum(bool(cell.strip()) for cell in self.cells)

    @property
    def width(self) -> int:
        """The number of cells, excluding trailing blank cells."""
        return max((n for n, cell in enumerate(self.cells, 1) if cell.strip()), default=0)

    @property
    def has_data(self) -> bool:
        """Whether any cell is a number, date or boolean, which is unlikely in a header."""
        return any(_DATA.fullmatch(cell.strip()) for cell in self.cells)


class Dialect(NamedTuple):
    """How cells are separated."""

    delimiter: str
    is_spaced: bool = False
    """Whether a space follows each delimiter."""
    is_quoted: bool = True
    """Whether quotation marks enclose cells. Otherwise they are ordinary characters."""


class Block(NamedTuple):
    """Consecutive rows, which are processed together because that is several times as fast."""

    lines: list[int]
    """The line number on which each row starts."""
    rows: list[list[str]]


class MalformedRow(InvalidRequest):
    """A row has unbalanced quotes, or the wrong number of cells."""


def is_blank(cells: Sequence[str]) -> bool:
    """Return whether a row has only empty cells and whitespace."""
    return not any(map(str.strip, cells))


def split_rows(lines: Iterable[str], dialect: Dialect, first_line: int = 1) -> Iterator[Cells]:
    """Yield the rows that are not blank; see `split_blocks`."""
    for block in split_blocks(([line] for line in lines), dialect, first_line):
        yield from (Cells(*row) for row in zip(*block, strict=True) if not is_blank(row[1]))


def split_blocks(
    batches: Iterable[list[str]], dialect: Dialect, first_line: int = 1
) -> Iterator[Block]:
    """Yield the rows of each batch of lines. Lines must include their line ends.

    Raises:
        MalformedRow: The quotes of a row are unbalanced.
    """
    csv.field_size_limit(max(csv.field_size_limit(), LINE_BYTES_MAX))
    source = _Lines(batches, first_line)
    reader = _reader(source, dialect)
    while source.refill():
        batch = source.waiting
        lines = [*range(source.end - len(batch), source.end)]
        if rows := _single_line_rows(batch[::-1], dialect):
            batch.clear()
            yield Block(lines, rows)
            continue
        block = Block([], [])
        # This also ends if a quoted cell continues in the next batch.
        while batch:
            block.lines.append(lines[-len(batch)])
            try:
                block.rows.append(next(reader) or [""])
            except csv.Error as error:
                raise MalformedRow(
                    f"line {block.lines[-1]} has invalid quoting ({error}). Close each quoted cell "
                    'and double the quotes inside it (""), or use --no-quoting.'
                ) from error
        yield block


def _reader(lines: Iterable[str], dialect: Dialect) -> Iterator[list[str]]:
    return csv.reader(
        lines,
        delimiter=dialect.delimiter,
        skipinitialspace=dialect.is_spaced,
        quoting=csv.QUOTE_MINIMAL if dialect.is_quoted else csv.QUOTE_NONE,
        strict=True,
    )


def _single_line_rows(lines: Sequence[str], dialect: Dialect) -> list[list[str]] | None:
    """Split lines if each is one row. `str.split` is much faster than `csv` where it suffices."""
    delimiter, is_spaced = dialect.delimiter, dialect.is_spaced
    hard = [line for line in lines if is_spaced or '"' in line]
    try:
        parsed = [cells or [""] for cells in _reader(hard, dialect)]
    except csv.Error:
        return None
    if len(parsed) != len(hard):
        return None
    take = iter(parsed).__next__
    return [
        take() if is_spaced or '"' in line else line.rstrip("\r\n").split(delimiter)
        for line in lines
    ]


class _Lines:
    """An iterator over batches of lines, from which the caller can also take lines directly."""

    def __init__(self, batches: Iterable[list[str]], first_line: int) -> None:
        self._batches = filter(None, batches)
        self.waiting: list[str] = []
        """The rest of the current batch, in reverse order."""
        self.end = first_line
        """The number of the line that follows the current batch."""

    def refill(self) -> bool:
        """Read the next batch if the current one is used up. Return False at the end."""
        if not self.waiting:
            self.waiting = next(self._batches, [])[::-1]
            self.end += len(self.waiting)
        return bool(self.waiting)

    def __iter__(self) -> _Lines:
        return self

    def __next__(self) -> str:
        if not self.refill():
            raise StopIteration
        return self.waiting.pop()
