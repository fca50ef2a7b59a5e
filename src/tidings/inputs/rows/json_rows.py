"""Reads JSON and JSON Lines files. Numbers are kept verbatim, so no precision is lost."""

import json
import re
from codecs import BOM_UTF8
from collections.abc import Iterator
from itertools import islice
from typing import BinaryIO, NoReturn

import msgspec

from tidings.errors import InvalidRequest
from tidings.inputs.lines import check_not_utf16, read_lines
from tidings.inputs.rows.model import Row, RowFile
from tidings.inputs.text import as_utf8, decode_line, not_utf8

JSON_BYTES_MAX = 512 * 1024 * 1024
"""The maximum size of a JSON file, which is loaded into memory. JSON Lines have no limit."""

_SPACE = re.compile(r"[ \t\n]*")
_LINE = re.compile(rb"\S[^\r\n]*")
_SHOWN_BYTES = 80


def open_json_lines(file: BinaryIO, encoding: str | None) -> RowFile:
    """Open a file with one JSON document on each line."""

    def rows() -> Iterator[Row]:
        file.seek(0)
        for lines in read_lines(file, encoding):
            yield from (json_line(number, line) for number, line in lines if line.strip())

    return RowFile(rows)


def starts_with_json_lines(sample: bytes) -> bool:
    """Whether each of the first two non-blank lines is a complete JSON document."""
    lines = [line[0] for line in islice(_LINE.finditer(sample.removeprefix(BOM_UTF8)), 2)]
    try:
        return len([msgspec.json.decode(line, type=msgspec.Raw) for line in lines]) > 1
    except (ValueError, RecursionError):
        return False


def json_line(number: int, line: bytes) -> Row:
    """Return a line as a row, or raise InvalidRequest if it is not JSON."""
    decode_line(number, line)
    try:
        msgspec.json.decode(line, type=msgspec.Raw)
    except (ValueError, RecursionError) as error:
        shown = line[:_SHOWN_BYTES].decode(errors="replace")
        raise InvalidRequest(
            f"line {number} is not a JSON document: {error}: {shown!r}. For documents that span "
            "lines, use --format json."
        ) from error
    return Row(number, line.strip())


def open_json(file: BinaryIO, encoding: str | None) -> RowFile:
    """Open a file with JSON documents. Each item of a top-level array is a separate row.

    Raises:
        InvalidRequest: The file is too large, or has an invalid encoding.
    """
    if file.seek(0, 2) > JSON_BYTES_MAX:
        raise InvalidRequest(
            f"the file is too large for JSON (limit: {JSON_BYTES_MAX:,} bytes). Use JSON Lines."
        )
    file.seek(0)
    data = as_utf8(file, encoding).read().replace(b"\r\n", b"\n").replace(b"\r", b"\n")
    if not data.strip():
        raise InvalidRequest("the file is empty")
    check_not_utf16(data)
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        raise not_utf8(data.count(b"\n", 0, error.start) + 1, error) from error
    return RowFile(lambda: _Documents(text).rows(), _wrapper_notes(text))


def _wrapper_notes(text: str) -> list[str]:
    """Return a warning if a single object wraps the rows, as in many web API responses."""
    try:
        members = msgspec.json.decode(text, type=dict[str, msgspec.Raw])
    except (ValueError, RecursionError):
        return []
    return [
        f"The file is a single object, so it is one record. To send the items of {name!r} "
        "instead, extract that array first."
        for name, value in members.items()
        if re.match(rb"\[\s*\{", memoryview(value))
    ][:1]


class _Documents:
    """Splits a text into JSON documents."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._position = 0
        self._line = 1
        # Only the extent of each document matters, so numbers are not converted.
        self._decoder = json.JSONDecoder(parse_int=str, parse_float=str)

    def rows(self) -> Iterator[Row]:
        while self._skip_space() < len(self._text):
            if not self._accept("["):
                yield self._row(is_item=False)
            elif not self._accept("]"):
                yield self._row()
                while self._accept(","):
                    yield self._row()
                if not self._accept("]"):
                    self._fail(self._line, "expected ',' or ']'")

    def _row(self, *, is_item: bool = True) -> Row:
        """Read the next document. A document on a line of its own is not reformatted."""
        start, line = self._skip_space(), self._line
        try:
            self._advance(self._decoder.raw_decode(self._text, start)[1])
            document = self._text[start : self._position].encode()
            compact = msgspec.json.format(document, indent=-1)
            return Row(line, compact if is_item or b"\n" in document else document)
        except json.JSONDecodeError as error:
            self._fail(error.lineno, f"{error.msg} (column {error.colno})")
        except (ValueError, RecursionError) as error:
            self._fail(line, str(error))

    def _accept(self, symbol: str) -> bool:
        is_next = self._text.startswith(symbol, self._skip_space())
        self._position += is_next
        return is_next

    def _skip_space(self) -> int:
        space = _SPACE.match(self._text, self._position)
        assert space is not None, "the pattern matches the empty string"
        self._advance(space.end())
        return self._position

    def _advance(self, position: int) -> None:
        self._line += self._text.count("\n", self._position, position)
        self._position = position

    @staticmethod
    def _fail(line: int, reason: str) -> NoReturn:
        raise InvalidRequest(f"invalid JSON on line {line}: {reason}")
