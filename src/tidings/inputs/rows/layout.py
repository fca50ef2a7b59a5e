"""Finds the delimiter and the header of a CSV file from a sample.

Spreadsheets and export tools put titles above a table, and choose the delimiter by locale. If a
sample is ambiguous, the error names the option that resolves the ambiguity.
"""

import re
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress

from tidings.errors import InvalidRequest
from tidings.inputs.rows.cells import Cells, Dialect, split_rows

DELIMITERS = ",;\t|"

TITLE_ROWS_MAX = 30
"""The maximum number of non-empty title rows that header detection skips."""

_SHOWN_CHARACTERS = 40

_SEP_LINE = re.compile(r'"?sep=(.)"?\s*', re.IGNORECASE)
"""Matches Excel's `sep=` line, which declares the delimiter."""


class MissingHeader(InvalidRequest):
    """No row of a file looks like a header."""


def sample_rows(sample: Sequence[str], dialect: Dialect, first_line: int = 1) -> list[Cells]:
    """Parse a sample's rows, stopping at the first error: the sample may be truncated mid-cell."""
    rows: list[Cells] = []
    with suppress(InvalidRequest):
        rows.extend(split_rows(sample, dialect, first_line))
    return rows


def declared_delimiter(line: str) -> str | None:
    """Return the delimiter that a `sep=` line declares, or None for any other line."""
    match = _SEP_LINE.fullmatch(line)
    return match[1] if match else None


def detect_dialect(
    sample: Sequence[str], delimiter: str | None = None, *, is_quoted: bool = True
) -> Dialect:
    """Return the dialect that gives the most consistent column count in a sample.

    Raises:
        InvalidRequest: Two delimiters fit equally well.
    """
    dialects = [
        _with_spacing(sample, Dialect(candidate, is_quoted=is_quoted))
        for candidate in delimiter or DELIMITERS
    ]
    scores = {dialect: _score(sample_rows(sample, dialect)) for dialect in dialects}
    best, *others = sorted(dialects, key=scores.__getitem__, reverse=True)
    if others and scores[best] == scores[others[0]] != (0, 0):
        raise InvalidRequest(
            f"both {best.delimiter!r} and {others[0].delimiter!r} could be the delimiter. Choose "
            "one with --delimiter."
        )
    return best


def _with_spacing(sample: Sequence[str], dialect: Dialect) -> Dialect:
    """Assume a space after each delimiter if most rows have one."""
    rows = [row.cells for row in sample_rows(sample, dialect) if len(row.cells) > 1]
    spaced = sum(all(cell[:1] in ("", " ") for cell in row[1:]) and row[1] != "" for row in rows)
    return dialect._replace(is_spaced=dialect.delimiter != " " and 2 * spaced > len(rows))


def _score(rows: Sequence[Cells]) -> tuple[int, int]:
    """Return the frequency and value of the most common row width, ignoring one-cell rows."""
    counts = Counter(len(row.cells) for row in rows if len(row.cells) > 1)
    return max(((count, width) for width, count in counts.items()), default=(0, 0))


def find_header(rows: Sequence[Cells]) -> Cells:
    """Return the header row. This is the first row, unless the file clearly starts with a title.

    Raises:
        MissingHeader: No row looks like a header.
    """
    header = _header_below_titles(rows)
    if header is None:
        header = rows[0]
        if header.has_data or (header.filled == 1 and _usual_width(rows) > 2):
            raise _not_a_header(header)
    if all(map(_is_word, header.cells)):
        return header
    from tidings.inputs.rows.headers import data_cell  # noqa: PLC0415 -- slow to import

    if cell := data_cell(header, [row for row in rows if row.line > header.line]):
        raise _not_a_header(header, f", because {cell[:_SHOWN_CHARACTERS]!r} looks like a value")
    return header


def _is_word(cell: str) -> bool:
    """Return whether a cell has only letters, as most names and no addresses or codes do."""
    return cell.replace("_", "").replace(" ", "").isalpha() and not cell.isupper()


def _not_a_header(row: Cells, reason: str = "") -> MissingHeader:
    return MissingHeader(
        f"line {row.line} does not look like a header{reason}. Name the columns with --columns, or "
        f"give the number of lines above the header with --skip-lines ({row.line - 1} if this is "
        "the header)."
    )


def _usual_width(rows: Sequence[Cells]) -> int:
    return max(Counter(row.width for row in rows).items(), key=lambda item: item[::-1])[0]


def _header_below_titles(rows: Sequence[Cells]) -> Cells | None:
    width = _usual_width(rows)
    for index, row in enumerate(rows[: TITLE_ROWS_MAX + 1]):
        if not _is_title(row, width):
            is_header = index and _is_header_below_titles(row, rows[index - 1], rows[index + 1 :])
            return row if is_header else None
    return None


def _is_title(row: Cells, width: int) -> bool:
    """Whether a row is too sparse for a header: a title, a comment, or a label with its value."""
    is_comment = row.cells[0].startswith("#") and len(row.cells) < width
    return row.filled < width and (is_comment or row.filled <= (2 if width > 3 else 1))


def _is_header_below_titles(row: Cells, title: Cells, body: Sequence[Cells]) -> bool:
    """Whether the row after the title rows is clearly the header.

    A false positive would drop a data row.
    """
    if row.has_data:
        return False
    follows_gap = row.line > title.line + 1
    return follows_gap or (bool(body) and all(later.has_data for later in body))
