"""Rows, and the options for reading them."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import NamedTuple

import msgspec

from tidings.errors import InvalidRequest
from tidings.inputs.rows.columns import TYPES
from tidings.inputs.text import read_separator

TOO_DEEP = "the JSON is nested too deeply"

_SHOWN_NAMES = 20

_members = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


class Row(msgspec.Struct, frozen=True, gc=False):
    """A row of a file."""

    number: int
    """The line on which the row starts, or the row number in a Parquet file."""
    document: bytes
    """The row as JSON."""


class RowBlock(msgspec.Struct, frozen=True, gc=False):
    """Consecutive rows, without an object for each. The fields are those of `Row`."""

    numbers: Sequence[int]
    documents: Sequence[bytes]

    def rows(self) -> Iterator[Row]:
        """Return the rows as objects."""
        return map(Row, self.numbers, self.documents)


@dataclass(frozen=True, slots=True)
class RowOptions:
    """How to read a file. Unset options are detected. All but `encoding` apply only to CSV."""

    encoding: str | None = None
    delimiter: str | None = None
    decimal: str | None = None
    skip_lines: int | None = None
    """The number of lines above the header."""
    skip_footer: int | None = None
    """The number of rows to drop at the end."""
    columns: Sequence[str] = ()
    """The column names of a file that has no header."""
    types: Mapping[str, str] = field(default_factory=dict)
    """Column types that the user chose. Each of these columns must exist."""
    schema_types: Mapping[str, str] = field(default_factory=dict)
    """Column types derived from the record schema."""
    is_quoted: bool = True
    """Whether quotation marks may enclose cells."""
    keeps_empty_rows: bool = False


class Summary(NamedTuple):
    """What opening a file found out, if it showed that every row is valid."""

    row_count: int
    first_number: int
    bytes_max: int
    """No row is larger."""
    filled_fields: Sequence[str]
    """The fields that are never null."""


class RowFile(NamedTuple):
    """An open file."""

    blocks: Callable[[], Iterator[RowBlock]]
    """Reads the rows from the start. Raises InvalidRequest for an invalid row."""
    notes: Sequence[str] = ()
    """How the file was interpreted, for the user to check."""
    unit: str = "line"
    """The unit of `Row.number`: `line` or `row`."""
    summary: Summary | None = None

    def rows(self) -> Iterator[Row]:
        """Like `blocks`, but yield one row at a time."""
        return chain.from_iterable(map(RowBlock.rows, self.blocks()))


def read_delimiter(text: str) -> str:
    r"""Parse a delimiter such as `;`, `\t` or `tab`, or raise InvalidRequest."""
    delimiter = "\t" if text.lower() == "tab" else read_separator(text).decode(errors="replace")
    if len(delimiter) != 1 or delimiter in '"\r\n\0':
        raise InvalidRequest(f"{text!r} is not a delimiter. Use a single character, such as ';'.")
    return delimiter


def read_types(types: Mapping[str, str]) -> dict[str, str]:
    """Validate column types by column name, or raise InvalidRequest."""
    for name, kind in types.items():
        if kind.strip().lower() not in TYPES:
            raise InvalidRequest(
                f"{kind!r} is not a type for column {name!r}. Use one of: {', '.join(TYPES)}."
            )
    return {name.strip(): kind.strip().lower() for name, kind in types.items()}


def field_of(document: bytes, name: str) -> bytes:
    """Return a field of a row as JSON. Dots in `name` select nested fields.

    Raises:
        InvalidRequest: The field is missing or null, or the row is nested too deeply.
    """
    content, rest = document, name
    while True:
        try:
            members = _members(content)
        except ValueError:
            raise InvalidRequest(f"there is no field {name!r}: expected an object") from None
        except RecursionError:
            raise InvalidRequest(TOO_DEEP) from None
        if rest in members:
            break
        outer, _, rest = rest.partition(".")
        if outer not in members:
            names = ", ".join(list(members)[:_SHOWN_NAMES])
            raise InvalidRequest(f"there is no field {name!r}. The fields are: {names}")
        content = bytes(members[outer])
    value = bytes(members[rest])
    if value == b"null":
        raise InvalidRequest(f"the field {name!r} is empty")
    return value
