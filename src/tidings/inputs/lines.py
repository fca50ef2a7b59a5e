"""Reads the lines of a file, pipe or terminal as they arrive."""

import re
from collections.abc import Iterator
from typing import BinaryIO

from tidings.errors import InvalidRequest
from tidings.inputs.text import CHUNK_BYTES, as_utf8

LINE_BYTES_MAX = 16 * 1024 * 1024
"""The maximum line length. Brokers usually have a lower limit."""

_SHOWN_BYTES = 80
_UTF16 = re.compile(rb"(?:[\t-~]\0){4}|(?:\0[\t-~]){4}")


def read_lines(source: BinaryIO, encoding: str | None = None) -> Iterator[list[tuple[int, bytes]]]:
    """Yield batches of numbered lines as they arrive, blocking only when none is available.

    A line ends with LF or CRLF. A lone CR is data, as in HL7 messages, unless the input has no LF
    in its first `LINE_BYTES_MAX` bytes. Text is converted to UTF-8 if `encoding` or a byte-order
    mark names another encoding. Other bytes pass unchanged.

    Raises:
        InvalidRequest: A line is too long, or the input is not in the stated encoding.
    """
    stream = as_utf8(source, encoding)
    partial = bytearray()
    number = 1
    cr_ends_line = follows_cr = False
    while chunk := stream.read1(CHUNK_BYTES):  # type: ignore[attr-defined] # it is buffered
        if number == 1 and not partial and encoding is None:
            check_not_utf16(chunk)
        partial += chunk.removeprefix(b"\n") if follows_cr else chunk
        has_line_end = b"\n" in chunk or (cr_ends_line and b"\r" in chunk)
        if not has_line_end and len(partial) <= LINE_BYTES_MAX:
            follows_cr = False
            continue  # Scanning a long line again for each chunk would take quadratic time.
        text = bytes(partial)
        if number == 1 and len(text) > LINE_BYTES_MAX and b"\n" not in text:
            cr_ends_line = True
        follows_cr = cr_ends_line and text.endswith(b"\r")
        text = text.replace(b"\r\n", b"\n")
        *lines, rest = (text.replace(b"\r", b"\n") if cr_ends_line else text).split(b"\n")
        partial[:] = rest
        if lines:
            yield list(enumerate(lines, number))
        number += len(lines)
        _check_length(number, partial)
    if partial:
        rest = bytes(partial)
        lines = rest.splitlines() if number == 1 else [rest.removesuffix(b"\r")]
        yield list(enumerate(lines, number))


def read_whole_lines(file: BinaryIO, encoding: str | None = None) -> Iterator[list[bytes]]:
    """Yield batches of a file's lines with their line ends: LF, CRLF or CR. See `read_lines`."""
    stream = as_utf8(file, encoding)
    partial = bytearray()
    number = 1
    while chunk := stream.read(CHUNK_BYTES):
        if number == 1 and not partial and encoding is None:
            check_not_utf16(chunk)
        # Only the last byte of an unfinished line is scanned again: it may be a line end.
        *lines, rest = (bytes(partial[-1:]) + chunk).splitlines(keepends=True)
        del partial[-1:]
        if lines:
            lines[0] = b"".join((partial, lines[0]))
            partial.clear()
            yield lines
        partial += rest
        number += len(lines)
        _check_length(number, partial)
    if partial:
        yield [bytes(partial)]


def _check_length(number: int, line: bytearray) -> None:
    if len(line) > LINE_BYTES_MAX:
        raise InvalidRequest(f"line {number} is too long (limit: {LINE_BYTES_MAX:,} bytes)")


def split_line(
    number: int, line: bytes, separator: bytes | None
) -> tuple[bytes | None, bytes] | None:
    """Split a line into a key and a value. Returns None for a blank line.

    Raises:
        InvalidRequest: The line lacks the separator.
    """
    if separator is None:
        return (None, line) if line else None
    if not line.replace(separator, b"").strip():
        return None  # This is how spreadsheets save an empty row.
    key, has_separator, value = line.partition(separator)
    if not has_separator:
        raise InvalidRequest(
            f"line {number} has no {separator.decode(errors='replace')!r} between key and value: "
            f"{line[:_SHOWN_BYTES].decode(errors='replace')!r}"
        )
    return key, value


def check_not_utf16(start: bytes) -> None:
    """Raise InvalidRequest if the first bytes look like UTF-16 without a byte-order mark."""
    if _UTF16.match(start):
        encoding = "utf-16-be" if start[0] == 0 else "utf-16-le"
        raise InvalidRequest(
            f"the input looks like UTF-16 without a byte-order mark. Add --encoding {encoding}."
        )
