"""Reads the lines of a file, pipe or terminal as they arrive."""

import re
from collections.abc import Iterator
from typing import BinaryIO

from tidings.errors import InvalidRequest
from tidings.inputs.binary import SAMPLE_BYTES, check_text
from tidings.inputs.line_splitting import count_newlines, split_at_newlines
from tidings.inputs.text import CHUNK_BYTES, as_utf8, utf8_chunks

LINE_BYTES_MAX = 16 * 1024 * 1024
"""The maximum line length. Brokers usually have a lower limit."""

RUN_BYTES = 768 * 1024
"""The size of a read whose lines become records. They then usually fit in one record batch."""

WHOLE_LINES_BYTES = 32 * 1024
"""The size of a read whose lines become cells, so that all these objects fit in the CPU's cache."""

_UTF16 = re.compile(rb"(?:[\t-~]\0){4}|(?:\0[\t-~]){4}")


def read_lines(
    source: BinaryIO, encoding: str | None = None, line_bytes_max: int | None = None
) -> Iterator[list[tuple[int, bytes]]]:
    """Yield batches of numbered lines; see `read_line_runs`."""
    runs = read_line_runs(source, encoding, CHUNK_BYTES, line_bytes_max)
    return ([*enumerate(split_at_newlines(text)[:-1], numbers.start)] for numbers, text in runs)


def read_line_runs(
    source: BinaryIO,
    encoding: str | None = None,
    chunk_bytes: int = RUN_BYTES,
    line_bytes_max: int | None = None,
    *,
    requires_text: bool = False,
) -> Iterator[tuple[range, bytes]]:
    """Yield the numbers and the text of whole lines, each ending with LF.

    Each read yields a run, which may be empty.

    A line ends with LF or CRLF. A lone CR is data, as in HL7 messages, unless the input has no LF
    in its first `LINE_BYTES_MAX` bytes. Text is converted to UTF-8 if `encoding` or a byte-order
    mark names another encoding. Other bytes pass unchanged. `line_bytes_max` allows longer lines
    than `LINE_BYTES_MAX`.

    Raises:
        InvalidRequest: A line is too long, or the input is not in the stated encoding.
        BinaryInput: With `requires_text`, binary data has a line end. Without one, it stays whole.
    """
    partial = bytearray()
    number = 1
    cr_ends_line = follows_cr = False
    line_bytes_max = line_bytes_max or LINE_BYTES_MAX
    start = b""
    for chunk in utf8_chunks(source, encoding, chunk_bytes):
        if number == 1 and not partial and encoding is None:
            check_not_utf16(chunk)
        if requires_text:
            start += chunk[: SAMPLE_BYTES - len(start)]
        new = chunk.removeprefix(b"\n") if follows_cr else chunk
        has_line_end = b"\n" in chunk or (cr_ends_line and b"\r" in chunk)
        wait_bytes_max = LINE_BYTES_MAX if number == 1 and not cr_ends_line else line_bytes_max
        if not has_line_end and len(partial) + len(new) <= wait_bytes_max:
            partial += new
            follows_cr = follows_cr and not chunk
            yield range(0), b""
            continue  # Scanning a long line again for each chunk would take quadratic time.
        if requires_text:
            check_text(start)
            requires_text = len(start) < SAMPLE_BYTES
        if number == 1 and len(partial) + len(new) > LINE_BYTES_MAX and b"\n" not in new:
            cr_ends_line = True
        follows_cr = cr_ends_line and new.endswith(b"\r")
        if cr_ends_line:
            new = b"".join((partial, new)).replace(b"\r\n", b"\n").replace(b"\r", b"\n")
            partial.clear()
        end = new.rfind(b"\n") + 1
        text = b"".join((partial, memoryview(new)[:end])) if end else b""
        partial[0 if end else len(partial) :] = new[end:]
        if b"\r" in text:  # This test is much faster than the replacement.
            text = text.replace(b"\r\n", b"\n")
        numbers = range(number, number + count_newlines(text))
        yield numbers, text
        number = numbers.stop
        _check_length(number, partial, line_bytes_max)
    if partial:
        rest = bytes(partial)
        if requires_text and (number > 1 or b"\r" in rest):
            check_text(start)
        lines = rest.splitlines() if number == 1 else [rest.removesuffix(b"\r")]
        yield range(number, number + len(lines)), b"\n".join([*lines, b""])


def read_whole_lines(file: BinaryIO, encoding: str | None = None) -> Iterator[list[bytes]]:
    """Yield batches of a file's lines with their ends: LF, CRLF or CR. See `read_line_runs`."""
    stream = as_utf8(file, encoding)
    partial = bytearray()
    number = 1
    while chunk := stream.read(WHOLE_LINES_BYTES):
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
        _check_length(number, partial, LINE_BYTES_MAX)
    if partial:
        yield [bytes(partial)]


def _check_length(number: int, line: bytearray, bytes_max: int) -> None:
    if len(line) > bytes_max:
        raise InvalidRequest(f"line {number} is too long (limit: {bytes_max:,} bytes)")


def check_not_utf16(start: bytes) -> None:
    """Raise InvalidRequest if the first bytes look like UTF-16 without a byte-order mark."""
    if _UTF16.match(start):
        encoding = "utf-16-be" if start[0] == 0 else "utf-16-le"
        raise InvalidRequest(
            f"the input looks like UTF-16 without a byte-order mark. Add --encoding {encoding}."
        )
