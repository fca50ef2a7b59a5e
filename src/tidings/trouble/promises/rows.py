"""Turns records, rows of tables and HTTP requests into flat rows, which can be compared.

Nested fields get dotted names, also within strings that hold JSON. A list gives one row for each
element, so that a batch of three items equals three batches of one.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from urllib.parse import parse_qsl, unquote

import msgspec

from tidings.trouble.history.events import Binary, Content, Data
from tidings.trouble.history.keys import HEADER, SHOWN_CHARS_MAX, text_of
from tidings.trouble.history.outputs import Medium, medium_of
from tidings.trouble.promises.records import LoggedRecord

Row = dict[str, str]
"""Values by column. A null is left out."""

Fact = tuple[str, str]
"""The last part of a column's name, which wrapping does not change, and its value."""

KEY = "(key)"
VALUE = "(value)"
"""The columns of a record's key, and of a value that is not a JSON object."""

PATH = "(path "
"""Begins the columns of the variable parts of a request's path."""

DEPTH_MAX = 16
"""Values that are nested more deeply are compared as a whole."""

SIGNIFICANT_DIGITS = 12
"""The last digits of a floating-point sum depend on the order of its terms."""

COLUMNS_SHOWN_MAX = 12

NAMES_CACHED_MAX = 4096

_TIME_ARRAY = re.compile(r"\[20\d\d(, \d\d?){4,5}(, \d{1,9})?\]")
"""How Jackson writes a `LocalDateTime` by default."""


def rows_of(record: LoggedRecord) -> list[Row]:
    """Return the rows of an input or output: at least one."""
    content, medium = record.content, medium_of(record.topic)
    common: Row = {f"{HEADER}{name}": _text(value) for name, value in content.headers}
    values = [_parsed(content.value_json or content.value)]
    if medium is Medium.REQUESTS:
        common |= _target_columns(_text(content.key))
        values = _documents(content)
    elif medium is not Medium.TABLE:
        common |= _flatten(KEY, _parsed(content.key_json or content.key), 0)[0]
    return [common | row for value in values for row in _flatten("", value, 0)]


def rows_without(record: LoggedRecord, columns: Collection[str]) -> list[Row]:
    """Return the rows of a record without some columns."""
    return [{name: row[name] for name in row if name not in columns} for row in rows_of(record)]


def facts_of(record: LoggedRecord) -> set[Fact]:
    """Return a record's field names and values, without its headers.

    These facts are used to recognize copies of the record.
    """
    return {
        (leaf_of(column), value)
        for row in rows_of(record)
        for column, value in row.items()
        if not column.startswith(HEADER)
    }


@lru_cache(NAMES_CACHED_MAX)
def leaf_of(column: str) -> str:
    """Return the last part of a column's name, in snake case: `order_id` for `order.orderId`."""
    name = column.removeprefix(HEADER).rpartition(".")[2].removesuffix("[]")
    words = (
        f"_{char}" if char.isupper() and previous.islower() else char
        for previous, char in zip(f" {name}", name, strict=False)
    )
    return "".join(words).lower().replace("-", "_")


def number_of(value: str | None) -> float | None:
    """Return the number that a value spells, if any."""
    try:
        return float(value or "")
    except ValueError:
        return None


def describe_row(row: Mapping[str, str | None]) -> str:
    """Format a row for a report, as in `{order_id: 7, total: 12}`."""
    parts = [
        f"{column}: {'null' if value is None else value:.{SHOWN_CHARS_MAX}}"
        for column, value in row.items()
    ]
    more = ["…"] if len(parts) > COLUMNS_SHOWN_MAX else []
    return "{" + ", ".join((*parts[:COLUMNS_SHOWN_MAX], *more)) + "}"


def _flatten(name: str, value: object, depth: int) -> list[Row]:
    """Return one row, or if the value contains lists, one for each of their elements."""
    if isinstance(value, str) and depth:
        value = _parsed(value)
    if value is None:
        return [{}]
    if isinstance(value, float) and not value.is_integer():
        return [{name or VALUE: f"{value:.{SIGNIFICANT_DIGITS}g}"}]
    if depth > DEPTH_MAX or not isinstance(value, dict | list):
        return [{name or VALUE: text_of(value) or ""}]
    if isinstance(value, list) and _TIME_ARRAY.fullmatch(str(value[:8])):
        return [{name or VALUE: "{}-{:02}-{:02}T{:02}:{:02}:{:02}.{:09}".format(*value, 0, 0)}]
    if isinstance(value, list):
        prefix = f"{name}[]" if name else ""
        return [row for item in value for row in _flatten(prefix, item, depth + 1)] or [{}]
    common: Row = {}
    elements: list[Row] = []
    for field, inner in value.items():
        rows = _flatten(f"{name}.{field}" if name else field, inner, depth + 1)
        if len(rows) == 1 and not any("[]" in column[len(name) :] for column in rows[0]):
            common |= rows[0]
        else:
            elements += rows
    return [common | element for element in elements] or [common]


def _parsed(data: Data) -> object:
    """Return the JSON object or array in a string; otherwise the string."""
    if isinstance(data, str) and data.lstrip().startswith(("{", "[")):
        with suppress(msgspec.DecodeError, RecursionError):
            return msgspec.json.decode(data)
    return data.base64 if isinstance(data, Binary) else data


def _text(data: Data) -> str:
    return data.base64 if isinstance(data, Binary) else data or ""


def _documents(request: Content) -> list[object]:
    """Return a request's body: a JSON document, a form, or one document for each line."""
    body = _parsed(request.value)
    if not isinstance(body, str):
        return [body]
    if "=" in body and len(body.split()) == 1:
        return [dict(parse_qsl(body, keep_blank_values=True))]
    return [_parsed(line) for line in body.splitlines() if line.strip()] or [None]


def _target_columns(line: str) -> Row:
    path, _, query = line.partition(" ")[2].partition("?")
    return dict(_segments(path)) | {f"(query).{name}": value for name, value in parse_qsl(query)}


def _segments(path: str) -> Iterator[tuple[str, str]]:
    variable = [segment for segment in path.split("/") if any(map(str.isdigit, segment))]
    for number, segment in enumerate(variable, 1):
        yield f"{PATH}{number})", unquote(segment)
