"""Recognizes a row of data in the place of a CSV header, where it would be lost.

A name differs from the cells of its column, whereas a value resembles them. So `address1`, `Q1`
and `sha256` are names, unless their columns continue with cells such as `address2`.
"""

import re
from collections.abc import Callable, Sequence

from tidings.inputs.rows.cells import Cells
from tidings.inputs.rows.columns import MISSING

_CELL_CHARACTERS_MAX = 300
"""Only the beginning of a longer cell is compared."""

_ADDRESS = re.compile(
    r"(?P<email>.*?[^\s@]@[\w.-]+\.\w+>?)"
    r"|(?P<url>(?:[a-z][a-z0-9+]*://|www\.)\S+)"
    r"|(?P<uuid>\{?[0-9a-f]{8}(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12,}\}?)"
    r"|(?P<ipv6>[0-9a-f]*(?::[0-9a-f]*){2,7})",
    re.IGNORECASE,
)
"""Cells that name something outside the file. No other column can excuse one of them."""

_FIGURES = re.compile(r"[\W_]*\d[\d\W_]*")
"""A number, a phone number, a time, a date or a price."""

_STREET = re.compile(
    r"(?P<number_first>\d+[a-zA-Z]?,? [^\W\d].*)|(?P<number_last>[^\W\d]\D*? \d+[a-zA-Z]?)"
)

_CODE_WITHOUT_DATA = re.compile(r"(?!ISO|SHA|RFC)[A-Z]+[-_]?\d{3,}\S*")
_NUMBERED_NAME = re.compile(r"\D+\d{1,2}")
_SHORT_CODE = re.compile(r"[A-Z]{2,4}|[A-Z]+[-_]?\d+")
_DIGITS = re.compile(r"\d+")
_WORD = re.compile(r"[^\W\d_]+")

_USUAL_NAMES = re.compile(
    r"(?:\w*(?:id|code)|iso|ccy|cur|sku|ean|key|name|type|unit|sex|st|cc|lang|iata|icao|from|to"
    r"|city|team|role|dept|user|host|size|zone|kind|tag|env|job"
    r"|\D*(?:addr|address|street|line|col|column|field|item|question|option|answer|phone|level))"
    r"[ _-]?\d{0,2}",
    re.IGNORECASE,
)
"""Column names that look like the codes or the streets below them."""


def data_cell(header: Cells, body: Sequence[Cells]) -> str | None:
    """Return a cell that shows a supposed header to be data, or None if there is none."""
    columns = [
        (name, [cell for row in body if _has_value(cell := _cell(row, index))])
        for index in range(len(header.cells))
        if _has_value(name := _cell(header, index))
    ]
    for name, cells in columns:
        if _ADDRESS.fullmatch(name) and (not cells or _shares(_address_kind, name, cells)):
            return name
    if any(_is_label(name, cells) for name, cells in columns):
        return None
    return next((name for name, cells in columns if _is_value(name, cells)), None)


def _cell(row: Cells, index: int) -> str:
    return row.cells[index].strip()[:_CELL_CHARACTERS_MAX] if index < len(row.cells) else ""


def _has_value(cell: str) -> bool:
    return cell not in ("", "-") and cell.lower() not in MISSING


def _is_label(name: str, cells: Sequence[str]) -> bool:
    """Return whether a name is a mere word, and all cells below it are numbers or addresses."""
    return (
        bool(cells)
        and not (_DIGITS.search(name) or _ADDRESS.fullmatch(name))
        and all(_ADDRESS.fullmatch(cell) or _FIGURES.fullmatch(cell) for cell in cells)
    )


def _is_value(name: str, cells: Sequence[str]) -> bool:
    """Return whether a name is a code, a street or the like, as the cells below it are."""
    if not cells:
        return bool(_FIGURES.fullmatch(name) or _CODE_WITHOUT_DATA.fullmatch(name))
    has_digits = _DIGITS.search(name) is not None
    if has_digits and _stem(name) in map(_stem, cells):
        return True
    if _USUAL_NAMES.fullmatch(name):
        return False
    if _NUMBERED_NAME.fullmatch(name) and len(cells) > 1 and len({*map(_stem, cells)}) == 1:
        return False  # as `in1` above `val1` and `val2`
    if _form(name):
        return _shares(_form, name, cells)
    if has_digits and not _NUMBERED_NAME.fullmatch(name):
        return _shares(_pattern, name, cells) or _shares(_code_length, name, cells)
    return _SHORT_CODE.fullmatch(name) is not None and _shares(_short_pattern, name, cells)


def _shares(feature: Callable[[str], object], name: str, cells: Sequence[str]) -> bool:
    """Return whether at least half of the cells have the same feature as the name."""
    own = feature(name)
    return own is not None and 2 * [*map(feature, cells)].count(own) >= len(cells)


def _address_kind(cell: str) -> str | None:
    match = _ADDRESS.fullmatch(cell)
    return match.lastgroup if match else None


def _form(cell: str) -> str | None:
    """Return the first sign among figures, such as `+` or `:`, or the form of a street."""
    if _FIGURES.fullmatch(cell):
        return _DIGITS.sub("", cell)[:1]
    match = _STREET.fullmatch(cell)
    return match.lastgroup if match else None


def _stem(cell: str) -> str:
    """Return `user-0` for `user-17`."""
    return _DIGITS.sub("0", cell)


def _pattern(cell: str) -> str:
    """Return `a-0` for `user-17`."""
    return _WORD.sub("a", _stem(cell))


def _short_pattern(cell: str) -> str:
    """Return `AA-0` for `DE-17`."""
    return re.sub("[A-Z]", "A", _stem(cell))


def _code_length(cell: str) -> int | None:
    """Return the length of a cell that mixes letters and digits, as random identifiers do."""
    return len(cell) if _DIGITS.search(cell) and _WORD.search(cell) else None
