"""Reads text in any common encoding, and converts it to UTF-8."""

import codecs
import io
import os
import re
from typing import BinaryIO, cast

from tidings.errors import InvalidRequest

CHUNK_BYTES = 256 * 1024

_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # must precede UTF-16, whose mark is a prefix of this one
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
"""Byte-order marks and their encodings."""


_ESCAPE = re.compile(rb"\\(x[0-9a-fA-F]{2}|[\\t0])")
_ESCAPES = {b"t": b"\t", b"0": b"\0", b"\\": b"\\"}


def read_separator(text: str) -> bytes:
    r"""Parse a separator in which `\t`, `\0`, `\x1f` and `\\` are escapes.

    Raises:
        InvalidRequest: The separator is empty.
    """
    if not text:
        raise InvalidRequest("The separator is empty.")
    return _ESCAPE.sub(
        lambda escape: _ESCAPES.get(escape[1]) or chr(int(escape[1][1:], 16)).encode(),
        os.fsencode(text),
    )


def read_encoding(name: str) -> str:
    """Return the canonical name of a text encoding, or raise InvalidRequest if it is unknown."""
    try:
        "a".encode(name)
        return codecs.lookup(name).name
    except (LookupError, ValueError) as error:
        raise InvalidRequest(
            f"{name!r} is not a text encoding. Examples: utf-8, windows-1252, shift-jis."
        ) from error


def decode_line(number: int, line: bytes) -> str:
    """Decode a line as UTF-8, or raise InvalidRequest with the line number."""
    try:
        return line.decode()
    except UnicodeDecodeError as error:
        raise not_utf8(number, error) from error


def not_utf8(line: int, error: UnicodeDecodeError) -> InvalidRequest:
    """Return the error for a line that is not valid UTF-8."""
    return InvalidRequest(
        f"line {line} is not UTF-8 (byte 0x{error.object[error.start]:02x}). Give the encoding "
        "with --encoding, such as windows-1252 for Excel in Western Europe and the Americas."
    )


def decode_text(data: bytes) -> str:
    """Decode file contents as UTF-8, unless a byte-order mark indicates another encoding.

    Raises:
        UnicodeDecodeError: The data is not valid in the detected encoding.
    """
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            return data[len(mark) :].decode(encoding)
    return data.decode()


def as_utf8(file: BinaryIO, encoding: str | None = None) -> BinaryIO:
    """Return a stream that converts `file` to UTF-8, and removes a byte-order mark.

    The mark takes precedence over `encoding`. Without either, bytes pass unchanged. A read blocks
    only until enough input has arrived to decode the first characters.

    Raises:
        InvalidRequest: Raised by the stream if the bytes are invalid in the chosen encoding.
    """
    return cast("BinaryIO", io.BufferedReader(_Utf8(file, encoding), CHUNK_BYTES))


class _Utf8(io.RawIOBase):
    """A raw stream that transcodes a file to UTF-8."""

    def __init__(self, file: BinaryIO, encoding: str | None) -> None:
        super().__init__()
        self._file = file
        self._source_of_encoding = f"the encoding is set to {encoding}"
        self._decoder = None if encoding is None else codecs.getincrementaldecoder(encoding)()
        self._rest = b""
        self._has_begun = False

    def readable(self) -> bool:
        """See `io.RawIOBase`."""
        return True

    def readinto(self, buffer: "bytearray | memoryview") -> int:  # type: ignore[override]
        """See `io.RawIOBase`."""
        while not self._rest:
            chunk = self._read() if self._has_begun else self._begin()
            if self._decoder is None:
                self._rest = chunk
            else:
                self._rest = self._recode(chunk)
            if not chunk:
                break
        count = min(len(buffer), len(self._rest))
        buffer[:count] = self._rest[:count]
        self._rest = self._rest[count:]
        return count

    def _read(self) -> bytes:
        read = getattr(self._file, "read1", self._file.read)
        return cast("bytes", read(CHUNK_BYTES))

    def _begin(self) -> bytes:
        """Read the first chunk, detecting and removing any byte-order mark."""
        self._has_begun = True
        data = self._read()
        while any(mark.startswith(data) and mark != data for mark, _ in _MARKS):
            more = self._read()
            if not more:
                break
            data += more
        for mark, encoding in _MARKS:
            if data.startswith(mark):
                self._source_of_encoding = f"the file starts with the byte-order mark of {encoding}"
                is_utf8 = encoding == "utf-8"
                self._decoder = None if is_utf8 else codecs.getincrementaldecoder(encoding)()
                return data[len(mark) :] or self._read()
        return data

    def _recode(self, chunk: bytes) -> bytes:
        assert self._decoder is not None
        try:
            return self._decoder.decode(chunk, final=not chunk).encode()
        except UnicodeError as error:
            raise InvalidRequest(
                f"{self._source_of_encoding}, but the content is not in that encoding: {error}"
            ) from error
