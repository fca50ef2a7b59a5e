"""Reads text in any common encoding, and converts it to UTF-8."""

import codecs
import io
import os
import re
from collections.abc import Iterator
from functools import partial
from itertools import chain
from typing import BinaryIO, cast

from tidings.errors import InvalidRequest

CHUNK_BYTES = 256 * 1024

_MARK_BYTES_MAX = 4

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
    marked, rest = _read_mark(data)
    return rest.decode(marked or "utf-8")


def as_utf8(file: BinaryIO, encoding: str | None = None) -> BinaryIO:
    """Return a stream that converts the buffered `file` to UTF-8, and removes a byte-order mark.

    The mark takes precedence over `encoding`. Without either, bytes pass unchanged. A line can be
    read as soon as it has arrived.

    Raises:
        InvalidRequest: Raised by the stream if the bytes are invalid in the chosen encoding.
    """
    chunks = filter(None, utf8_chunks(file, encoding, CHUNK_BYTES))
    return io.BufferedReader(_ChunkStream(chunks), CHUNK_BYTES)


def _read_mark(start: bytes) -> tuple[str | None, bytes]:
    """Return the encoding that a byte-order mark names, if any, and the bytes for its codec."""
    from charset_normalizer import utils  # noqa: PLC0415 -- a faster start

    name, mark = utils.identify_sig_or_bom(start)
    if name is None or name == "utf_7":
        # The mark of UTF-7 is ignored, because base64 can start with it.
        return None, start
    # The codecs of UTF-16 and UTF-32 need the mark for the byte order, and remove it themselves.
    rest = start.removeprefix(mark) if utils.should_strip_sig_or_bom(name) else start
    return codecs.lookup(name).name, rest


def utf8_chunks(file: BinaryIO, encoding: str | None, read_bytes: int) -> Iterator[bytes]:
    """Like `as_utf8`, but yield the result of each read, which saves copies. It may be empty."""
    chunks = iter(partial(cast("io.BufferedIOBase", file).read1, read_bytes), b"")
    start = b""
    for chunk in chunks:  # A pipe may deliver the mark in pieces.
        start += chunk
        if len(start) >= _MARK_BYTES_MAX or b"\n" in start:
            break
    marked, start = _read_mark(start)
    encoding = marked or encoding
    if encoding is None or marked == "utf-8":
        yield from filter(None, chain([start], chunks))
        return
    decoder = codecs.getincrementaldecoder(encoding)()
    try:
        yield from (decoder.decode(chunk).encode() for chunk in chain([start], chunks))
        yield decoder.decode(b"", final=True).encode()
    except UnicodeError as error:
        remedy = (
            "Its byte-order mark names that encoding, and overrides --encoding. Save it again."
            if marked
            else "Give the right encoding with --encoding."
        )
        raise InvalidRequest(f"the input is not valid {encoding} ({error}). {remedy}") from error


class _ChunkStream(io.RawIOBase):
    """A raw stream that reads from an iterator of non-empty chunks."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks, self._rest = chunks, b""

    def readable(self) -> bool:
        """See `io.RawIOBase`."""
        return True

    def readinto(self, buffer: bytearray | memoryview) -> int:  # type: ignore[override]
        """See `io.RawIOBase`."""
        data = self._rest or next(self._chunks, b"")
        count = min(len(buffer), len(data))
        buffer[:count], self._rest = data[:count], data[count:]
        return count
