"""Reads JSON and JSON Lines files. Numbers are kept verbatim, so no precision is lost."""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import BinaryIO, NoReturn

import msgspec

from tidings.errors import InvalidRequest
from tidings.inputs.lines import check_not_utf16, read_lines
from tidings.inputs.rows.model import Row, RowBlock, RowFile
from tidings.inputs.text import CHUNK_BYTES, as_utf8, decode_line, not_utf8

DOCUMENT_BYTES_MAX = 100 * 1024 * 1024
"""The maximum size of one row of a JSON file: Kafka's default request size limit."""

_LOOKAHEAD = 16
"""A result of the parser this close to the end of the buffer may be due to a truncated token."""

_SPACE = re.compile(r"[ \t\n]*")
_LINE = re.compile(rb"\S[^\r\n]*")
_SHOWN_BYTES = 80


def open_json_lines(file: BinaryIO, encoding: str | None) -> RowFile:
    """Open a file with one JSON document on each line."""

    def blocks() -> Iterator[RowBlock]:
        file.seek(0)
        for lines in read_lines(file, encoding):
            rows = [json_line(number, line) for number, line in lines if line.strip()]
            yield RowBlock([row.number for row in rows], [row.document for row in rows])

    return RowFile(blocks)


def starts_with_json_lines(sample: bytes) -> bool:
    """Whether each of the first two non-blank lines of UTF-8 is a complete JSON document."""
    lines = [line[0] for line in islice(_LINE.finditer(sample), 2)]
    try:
        return len([msgspec.json.decode(line, type=msgspec.Raw) for line in lines]) > 1
    except ValueError, RecursionError:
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
        InvalidRequest: The file has an invalid encoding.
    """
    notes = _Documents(file, encoding).notes()

    def blocks() -> Iterator[RowBlock]:
        rows = _Documents(file, encoding).rows()
        return (RowBlock([row.number], [row.document]) for row in rows)

    return RowFile(blocks, notes)


def _wrapper_notes(document: bytes) -> list[str]:
    """Return a warning if a single object wraps the rows, as in many web API responses."""
    members = msgspec.json.decode(document, type=dict[str, msgspec.Raw])
    return [
        f"The file is a single object, so it is one record. To send the items of {name!r} "
        "instead, extract that array first."
        for name, value in members.items()
        if re.match(rb"\[\s*\{", memoryview(value))
    ][:1]


_discard = len
"""A parser hook that builds no value. A builtin is much faster than a Python function here."""


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"JSON has no {name}. Write it as a string, or as null.")


class _Documents:
    """Splits a file into JSON documents, and holds little more than one of them in memory."""

    def __init__(self, file: BinaryIO, encoding: str | None) -> None:
        file.seek(0)
        self._stream = as_utf8(file, encoding)
        # The text has one character for each byte, because one emoji would quadruple its size if it
        # were decoded.
        self._text = ""
        self._position = 0
        self._line = 1
        self._ends_with_cr = False
        # Only the extent of each document matters, so its values are discarded.
        self._decoder = json.JSONDecoder(
            parse_int=_discard,
            parse_float=_discard,
            parse_constant=_refuse_constant,
            object_pairs_hook=_discard,
        )

    def notes(self) -> list[str]:
        self._skip_space()
        check_not_utf16(self._text[:_LOOKAHEAD].encode("latin-1"))
        if self._text.startswith("{", self._position):
            with suppress(InvalidRequest, ValueError, RecursionError):  # `rows` reports them.
                row = self._row(is_item=False)
                if self._skip_space() == len(self._text):
                    return _wrapper_notes(row.document)
        return []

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
        self._skip_space()
        line = self._line
        try:
            end = self._end_of_document()
            document = self._text[self._position : end].encode("latin-1")
            self._advance(end)
            document.decode()
            compact = msgspec.json.format(document, indent=-1)
            return Row(line, compact if is_item or b"\n" in document else document)
        except UnicodeDecodeError as error:
            raise not_utf8(line + error.object.count(b"\n", 0, error.start), error) from error
        except json.JSONDecodeError as error:
            excerpt = (
                self._text[error.pos :][:_LOOKAHEAD].encode("latin-1").decode(errors="replace")
            )
            line += self._text.count("\n", self._position, error.pos)
            self._fail(line, f"{error.msg.removesuffix(' at')} at {excerpt!r}")
        except (ValueError, RecursionError) as error:
            self._fail(line, str(error))

    def _end_of_document(self) -> int:
        while True:
            try:
                end = self._decoder.raw_decode(self._text, self._position)[1]
            except json.JSONDecodeError as error:
                is_near_end = error.pos + _LOOKAHEAD >= len(self._text)
                if not (is_near_end or error.msg.startswith("Unterminated")) or not self._read():
                    raise
            else:
                if end + _LOOKAHEAD < len(self._text) or not self._read():
                    return end

    def _read(self) -> bool:
        """Drop the text before the position, and at least double the rest. False at the end."""
        size = len(self._text) - self._position
        if size > DOCUMENT_BYTES_MAX:
            self._fail(
                self._line,
                f"the document is too large (limit: {DOCUMENT_BYTES_MAX:,} bytes). If it wraps an "
                "array of rows, extract that array first",
            )
        data = self._stream.read(max(min(size, DOCUMENT_BYTES_MAX - size), CHUNK_BYTES))
        if not data:
            return False
        text = data.decode("latin-1").removeprefix("\n" if self._ends_with_cr else "")
        self._ends_with_cr = text.endswith("\r")
        self._text = self._text[self._position :] + text.replace("\r\n", "\n").replace("\r", "\n")
        self._position = 0
        return True

    def _accept(self, symbol: str) -> bool:
        self._skip_space()
        is_next = self._text.startswith(symbol, self._position)
        if is_next:
            self._position += 1
        return is_next

    def _skip_space(self) -> int:
        while True:
            space = _SPACE.match(self._text, self._position)
            assert space is not None, "the pattern matches the empty string"
            self._advance(space.end())
            if self._position < len(self._text) or not self._read():
                return self._position

    def _advance(self, position: int) -> None:
        self._line += self._text.count("\n", self._position, position)
        self._position = position

    @staticmethod
    def _fail(line: int, reason: str) -> NoReturn:
        raise InvalidRequest(f"invalid JSON on line {line}: {reason}")
