"""Infers the type of each CSV column from all of its cells, and converts cells to JSON.

A column is numeric or boolean only if every cell is, so a field has the same type in all records.
Digits are copied, never converted to floats. Integers with leading zeros or more than 15 digits are
identifiers, and make their column a string column. Empty cells are null, and so are markers such as
NA in a column that was declared a number.
"""

import re
import shlex
from collections.abc import Callable, Sequence
from functools import partial

import msgspec

from tidings.errors import InvalidRequest

STRING, NUMBER, BOOLEAN = TYPES = ("string", "number", "boolean")

REQUIRED_STRING = "required string"
"""The type of a non-nullable schema string. An empty cell becomes an empty string."""

DIGITS_MAX = 15
"""The maximum number of integer digits that stay exact when JSON numbers are parsed as doubles."""

_GROUP_SPACES = "\u00a0\u202f\u2009'\u2019"
_OTHER_MARK = {".": ",", ",": "."}

_NUMBERS = {
    mark: re.compile(
        rf"(?P<sign>[-\u2212]?)(?=[{mark}]?[0-9])"
        rf"(?P<whole>(?P<grouped>[1-9][0-9]{{0,2}}(?:[{other}{_GROUP_SPACES}][0-9]{{3}})+)|[0-9]*)"
        rf"(?:[{mark}](?P<fraction>[0-9]+))?(?P<exponent>[eE][+-]?[0-9]{{1,3}})?"
    )
    for mark, other in _OTHER_MARK.items()
}
"""The syntax of a number, by decimal mark."""

_SMALL_INTEGER = re.compile(rf"-?[1-9][0-9]{{0,{DIGITS_MAX - 1}}}+|0")
_PLAIN_DECIMAL = re.compile(r"-?(?:0|[1-9][0-9]*)([.,])[0-9]+")
_SEPARATOR = "\0"
"""Joins many cells, so that one search checks them all."""
_ALL_PLAIN = {
    marks: re.compile(rf"(?:(?:{decimal}{_SMALL_INTEGER.pattern}|)\0)*+")
    for marks in ("", ".", ",", ".,")
    for decimal in [rf"-?(?:0|[1-9][0-9]*+)[{marks}][0-9]++|" if marks else ""]
}
"""Matches joined cells that are empty, small integers, or plain decimals with these marks."""
_ALL_DIGITS = re.compile(r"[0-9\0]*")
_PLAIN_CELL = re.compile(rf"\0(?:{_PLAIN_DECIMAL.pattern}|{_SMALL_INTEGER.pattern})(?=\0)")
_ROUNDED_ID = re.compile(r"[0-9][.,][0-9]{1,5}E\+(?:1[1-9]|2[0-9])")
_LOCAL_DATE = re.compile(
    r"(?:[0-9]{1,2}([./ -])(?:[0-9]{1,2}|[A-Z][a-z]{2})\1[0-9]{4}|[0-9]{4}/[0-9]{2}/[0-9]{2})\b"
)
_BOOLEANS = {"true": b"true", "false": b"false"}
MISSING = frozenset(("na", "n/a", "#n/a", "nan", "null", "none", "\\n"))
"""What R, Excel, NumPy, Python and databases write for a missing number, in lowercase."""
_SHOWN_CHARACTERS = 40

_encode_lines = msgspec.json.Encoder().encode_lines


class Column:
    """Collects evidence about the type of a column."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.filled = 0
        """The number of cells that are not blank."""
        self.longest = 0
        """The length of the longest cell."""
        self._booleans = 0
        self._numbers = 0
        self._is_identifier = False
        # Each of these describes the first cell of its kind, for messages.
        self._first = ""
        self._misfits: dict[str, str] = {}  # not a number with this decimal mark
        self._fractions: dict[str, str] = {}  # a number only with this decimal mark
        self._ambiguous = ""  # the value depends on the decimal mark, as in 1.234
        self._rounded = ""
        self._local_date = ""
        self._missing = ""  # a marker, which says nothing about the decimal mark
        self._has_ambiguous_comma = False

    def observe(self, lines: Sequence[int], cells: Sequence[str]) -> None:
        """Update the type evidence with cells and their line numbers."""
        self.longest = max(self.longest, *map(len, cells))
        if len(self._misfits) == len(_NUMBERS):
            self._count_strings([*map(str.strip, cells)])
        elif _all_match(_ALL_PLAIN["".join(sorted(self._fractions, reverse=True))], cells) or (
            self._is_identifier and _all_match(_ALL_DIGITS, cells)
        ):
            filled = len(cells) - cells.count("")
            self.filled += filled
            self._numbers += filled
        else:
            for line, cell in zip(lines, cells, strict=True):
                self._observe(line, cell)

    def _count_strings(self, cells: Sequence[str]) -> None:
        if self._booleans == self.filled:
            self._booleans += sum(map(_BOOLEANS.__contains__, map(str.lower, cells)))
        self.filled += len(cells) - cells.count("")
        self._numbers += len(_PLAIN_CELL.findall(_SEPARATOR.join(["", *cells, ""])))

    def _observe(self, line: int, cell: str) -> None:
        cell = cell.strip()
        if not cell:
            return
        self.filled += 1
        if _SMALL_INTEGER.fullmatch(cell):
            self._numbers += 1
            return
        if cell.lower() in MISSING:
            self._missing = self._missing or _describe(line, cell)
            return
        self._booleans += cell.lower() in _BOOLEANS
        if self._is_settled(cell):
            return
        if not self._first:
            self._first = _describe(line, cell)
            self._local_date = self._first if _LOCAL_DATE.match(cell) else ""
        matches = {mark: pattern.fullmatch(cell) for mark, pattern in _NUMBERS.items()}
        self._numbers += any(matches.values())
        for mark, match in matches.items():
            if match is None:
                if mark not in self._misfits:
                    self._misfits[mark] = _describe(line, cell)
            else:
                self._observe_number(line, mark, match, matches[_OTHER_MARK[mark]] is not None)

    def _is_settled(self, cell: str) -> bool:
        """Count a cell; return True if it cannot change the inferred type (the usual case)."""
        if len(self._misfits) == len(_NUMBERS):
            self._numbers += _PLAIN_DECIMAL.fullmatch(cell) is not None
            return True
        plain = _PLAIN_DECIMAL.fullmatch(cell)
        if plain is not None and plain[1] in self._fractions:
            self._numbers += 1
            return True
        return False

    def _observe_number(
        self,
        line: int,
        mark: str,
        match: re.Match[str],
        fits_both: bool,  # noqa: FBT001 -- private, with one caller
    ) -> None:
        cell = match[0]
        self._is_identifier |= _is_identifier(match)
        if not self._rounded and _ROUNDED_ID.fullmatch(cell):
            self._rounded = _describe(line, cell)
        if match["fraction"] and fits_both:
            self._ambiguous = self._ambiguous or _describe(line, cell)
            self._has_ambiguous_comma |= mark == ","
        elif match["fraction"] and mark not in self._fractions:
            self._fractions[mark] = _describe(line, cell)

    @property
    def decimal_mark(self) -> str | None:
        """The column's decimal mark, or None if its cells do not determine one."""
        marks = [mark for mark in self._fractions if mark not in self._misfits]
        return marks[0] if marks else None

    @property
    def has_ambiguous_comma(self) -> bool:
        """Whether a comma could be a decimal mark or a thousands separator, as in 1,234."""
        return self._has_ambiguous_comma

    def check_unambiguous(self, *, is_declared: bool) -> None:
        """Raise InvalidRequest if the column has numbers, and their decimal mark is ambiguous."""
        is_text = not is_declared and (self._missing or self._is_identifier)
        if self._ambiguous and not self._misfits and not is_text:
            raise InvalidRequest(
                f"column {self.name!r} is ambiguous: {self._ambiguous}. Give the decimal mark with "
                f"--decimal . or --decimal , or keep the text with --type {self.name}=string."
            )

    def infer_type(self, mark: str, *, is_mark_certain: bool) -> str:
        """Return the type of the column, given the decimal mark."""
        if self.filled and self._booleans == self.filled:
            return BOOLEAN
        if not self.filled or mark in self._misfits or self._is_identifier or self._missing:
            return STRING
        # Without a decimal fraction, values such as 192.168.100.200 and 100,200,300 are unlikely to
        # be numbers.
        has_only_groups = _OTHER_MARK[mark] in self._misfits and mark not in self._fractions
        return STRING if has_only_groups and not is_mark_certain else NUMBER

    def notes(self, kind: str, mark: str) -> list[str]:
        """Return warnings about a column whose type was inferred."""
        if self._rounded:
            advice = "If that is an ID, a spreadsheet has rounded it. Export the column as text."
            return [f"Column {self.name!r}: {self._rounded}. {advice}"]
        if kind != STRING or self._is_identifier:
            return []
        if self._local_date:
            return [f"Column {self.name!r} has dates that are not ISO 8601: {self._local_date}."]
        if self._numbers and self._missing and mark not in self._misfits:
            advice = f"For numbers and nulls, add --type {shlex.quote(f'{self.name}={NUMBER}')}."
            return [f"Column {self.name!r} is sent as strings, because {self._missing}. {advice}"]
        if self.filled and 2 * self._numbers >= self.filled:
            cause = self._misfits.get(mark, self._first)
            return [f"Column {self.name!r} is sent as strings, because {cause}."]
        return []


Converter = Callable[[Sequence[str]], bytes]
"""Converts cells to JSON Lines. Raises ValueError for a cell of the wrong type."""


def _all_match(pattern: re.Pattern[str], cells: Sequence[str]) -> bool:
    joined = _SEPARATOR.join([*cells, ""])
    return pattern.fullmatch(joined) is not None and joined.count(_SEPARATOR) == len(cells)


def _to_strings(cells: Sequence[str], *, is_nullable: bool) -> bytes:
    values = [cell or None for cell in cells] if is_nullable and "" in cells else cells
    return _encode_lines(values)


def converter(kind: str, mark: str) -> Converter:
    """Return the converter for a column's type and decimal mark."""

    def to_numbers(cells: Sequence[str]) -> bytes:
        if not _all_match(_ALL_PLAIN[mark], cells):
            return b"\n".join([*map(to_number, cells), b""])
        numbers = [cell or "null" for cell in cells] if "" in cells else cells
        return "\n".join([*numbers, ""]).replace(",", ".").encode()

    def to_booleans(cells: Sequence[str]) -> bytes:
        values = {cell: to_boolean(cell) + b"\n" for cell in dict.fromkeys(cells)}
        return b"".join(map(values.__getitem__, cells))

    def to_number(cell: str) -> bytes:
        cell = cell.strip()
        if _SMALL_INTEGER.fullmatch(cell):
            return cell.encode()
        if not cell or cell.lower() in MISSING:
            return b"null"
        if (plain := _PLAIN_DECIMAL.fullmatch(cell)) and plain[1] == mark:
            return cell.replace(",", ".").encode()
        match = _NUMBERS[mark].fullmatch(cell.removeprefix("+"))
        if match is None:
            raise ValueError(f"{cell[:_SHOWN_CHARACTERS]!r} is not a number")
        integer_part = re.sub("[^0-9]", "", match["whole"]).lstrip("0") or "0"
        fraction = f".{match['fraction']}" if match["fraction"] else ""
        return f"{match['sign'] and '-'}{integer_part}{fraction}{match['exponent'] or ''}".encode()

    def to_boolean(cell: str) -> bytes:
        word = cell.strip().lower()
        if word and word not in _BOOLEANS:
            raise ValueError(f"{cell[:_SHOWN_CHARACTERS]!r} is not true or false")
        return _BOOLEANS.get(word, b"null")

    converters: dict[str, Converter] = {
        NUMBER: to_numbers,
        BOOLEAN: to_booleans,
        STRING: partial(_to_strings, is_nullable=True),
        REQUIRED_STRING: partial(_to_strings, is_nullable=False),
    }
    return converters[kind]


def _is_identifier(number: re.Match[str]) -> bool:
    integer_part, exponent = number["whole"], number["exponent"]
    if len(integer_part) > 1 and integer_part.startswith("0"):
        return True
    if number["fraction"]:
        return False
    # 12e345 is more likely a hexadecimal code than a number.
    return (
        exponent[1].isdecimal() if exponent else sum(map(str.isdecimal, integer_part)) > DIGITS_MAX
    )


def _describe(line: int, cell: str) -> str:
    return f"line {line} has {cell[:_SHOWN_CHARACTERS]!r}"
