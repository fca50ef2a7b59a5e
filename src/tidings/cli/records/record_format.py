"""The format strings of `tidings consume --format`, modeled on kcat's."""

import os
import re
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.protocol.batches.columns import RecordColumns
from tidings.protocol.batches.headers import Headers, name_bytes

FORMAT_HELP = (
    "Print each record with this format string. No newline is added. %s is the value, %k the key, "
    "%h the headers, %t the topic, %p the partition, %o the offset, and %T the timestamp. %S and "
    "%K are the sizes of the value and the key, or -1 for null. The escapes \\n and \\t are "
    "supported."
)

_TOKEN = re.compile(rb"%(.?)|\\(x[0-9a-fA-F]{2}|.?)", re.DOTALL)
_ESCAPES = {b"n": b"\n", b"t": b"\t", b"r": b"\r", b"0": b"\0", b"\\": b"\\"}


class Printable(NamedTuple):
    """Some records of a topic, with their keys and values as they are printed."""

    topic: str
    partitions: list[int]
    records: RecordColumns
    keys: list[bytes]
    values: list[bytes]


def _headers_text(headers: Headers) -> bytes:
    return b",".join([name_bytes(name) + b"=" + (value or b"") for name, value in headers])


def _sizes(printed: list[bytes], stored: list[bytes | None]) -> list[int]:
    if all(printed):
        return [*map(len, printed)]
    return [-1 if data is None else len(text) for text, data in zip(printed, stored, strict=True)]


_Column = Callable[[Printable], Sequence[object]]

_FIELDS: dict[bytes, tuple[bytes, _Column]] = {
    b"s": (b"%s", attrgetter("values")),
    b"S": (b"%d", lambda printable: _sizes(printable.values, printable.records.values)),
    b"k": (b"%s", attrgetter("keys")),
    b"K": (b"%d", lambda printable: _sizes(printable.keys, printable.records.keys)),
    b"t": (b"%s", lambda printable: [printable.topic.encode()] * len(printable.values)),
    b"p": (b"%d", attrgetter("partitions")),
    b"o": (b"%d", attrgetter("records.offsets")),
    b"T": (b"%d", attrgetter("records.timestamps_ms")),
    b"h": (b"%s", lambda printable: [*map(_headers_text, printable.records.headers)]),
}
"""Each field's conversion for Python's `%` operator, and its values."""


class Formatter(NamedTuple):
    """A format string for Python's `%` operator, and its arguments."""

    template: bytes
    columns: Sequence[_Column]

    def __call__(self, printable: Printable) -> bytes:
        """Return the output for some records."""
        count, width = len(printable.values), len(self.columns)
        arguments: list[object] = [None] * (count * width)
        for place, column in enumerate(self.columns):
            arguments[place::width] = column(printable)
        return self.template * count % tuple(arguments)


def read_format(text: str) -> Formatter:
    """Parse a format string.

    Raises:
        InvalidRequest: The string has an unknown field, or is a format name such as `json`.
    """
    if text.lower() in ("json", "jsonl", "csv", "table", "text", "raw"):
        raise InvalidRequest(
            rf"Expected a format string such as '%k %s\n', not {text!r}. Use --json for JSON, or "
            "`tidings sql` for tables."
        )
    columns: list[_Column] = []

    def convert(token: re.Match[bytes]) -> bytes:
        field, escape = token.groups()
        if field is None:
            is_hexadecimal = len(escape) > 1
            data = (
                bytes([int(escape[1:], 16)]) if is_hexadecimal else _ESCAPES.get(escape, token[0])
            )
            return data.replace(b"%", b"%%")
        if field == b"%":
            return b"%%"
        if field not in _FIELDS:
            valid_fields = " ".join(f"%{letter.decode()}" for letter in (*_FIELDS, b"%"))
            unknown = token[0].decode(errors="replace")
            raise InvalidRequest(f"Unknown field {unknown}. Valid fields: {valid_fields}.")
        conversion, column = _FIELDS[field]
        columns.append(column)
        return conversion

    return Formatter(_TOKEN.sub(convert, os.fsencode(text)), columns)
