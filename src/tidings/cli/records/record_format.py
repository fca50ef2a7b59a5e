"""The format strings of `tidings consume --format`, modeled on kcat's."""

import os
import re
from collections.abc import Callable

from tidings.client.consumer import ConsumedRecord
from tidings.errors import InvalidRequest
from tidings.protocol.batches.records import name_bytes

FORMAT_HELP = (
    "Print each record with this format string. No newline is added. %s is the value, %k the key, "
    "%h the headers, %t the topic, %p the partition, %o the offset, and %T the timestamp. The "
    "escapes \\n and \\t are supported."
)

Formatter = Callable[[str, ConsumedRecord, bytes, bytes], bytes]
"""Formats a record. The arguments are the topic, the record, and the printable key and value."""

_TOKEN = re.compile(rb"%(.?)|\\(x[0-9a-fA-F]{2}|.?)", re.DOTALL)
_ESCAPES = {b"n": b"\n", b"t": b"\t", b"r": b"\r", b"0": b"\0", b"\\": b"\\"}
_FIELDS: dict[bytes, Formatter] = {
    b"s": lambda _topic, _record, _key, value: value,
    b"S": lambda _topic, _record, _key, value: b"%d" % len(value),
    b"k": lambda _topic, _record, key, _value: key,
    b"K": lambda _topic, _record, key, _value: b"%d" % len(key),
    b"t": lambda topic, _record, _key, _value: topic.encode(),
    b"p": lambda _topic, record, _key, _value: b"%d" % record.partition,
    b"o": lambda _topic, record, _key, _value: b"%d" % record.offset,
    b"T": lambda _topic, record, _key, _value: b"%d" % record.fields.timestamp_ms,
    b"h": lambda _topic, record, _key, _value: b",".join(
        name_bytes(name) + b"=" + (value or b"") for name, value in record.fields.headers
    ),
    b"%": lambda *_: b"%",
}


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
    template = os.fsencode(text)
    for token in _TOKEN.finditer(template):
        if token[1] is not None and token[1] not in _FIELDS:
            valid_fields = " ".join(f"%{letter.decode()}" for letter in _FIELDS)
            unknown = token[0].decode(errors="replace")
            raise InvalidRequest(f"Unknown field {unknown}. Valid fields: {valid_fields}.")

    def format_record(topic: str, record: ConsumedRecord, key: bytes, value: bytes) -> bytes:
        def expand(token: re.Match[bytes]) -> bytes:
            if token[1] is not None:
                return _FIELDS[token[1]](topic, record, key, value)
            if len(token[2]) > 1:
                return bytes([int(token[2][1:], 16)])
            return _ESCAPES.get(token[2], token[0])

        return _TOKEN.sub(expand, template)

    return format_record
