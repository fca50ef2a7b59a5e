"""Records as lines of JSON: the output of `consume --json` and the input of `produce --json`.

The lines of `kcat -J` and `rpk topic consume` are accepted as input too.
"""

import base64
import re
from collections.abc import Iterable, Iterator
from typing import Annotated, Literal, NamedTuple

import msgspec

from tidings.client.consumer import ConsumedRecord
from tidings.client.loading.account import Source
from tidings.errors import InvalidRequest
from tidings.inputs.lines import LINE_BYTES_MAX
from tidings.inputs.text import decode_line
from tidings.protocol.batches.records import Headers, name_bytes, name_of
from tidings.types import Json

NULL = b"null"

_ABSENT = msgspec.Raw()
_NO_TIMESTAMP = -1
_SHOWN_CHARACTERS = 80

_Timestamp = Annotated[int, msgspec.Meta(ge=_NO_TIMESTAMP, le=2**63 - 1)]

_Part = Literal["key", "value", "headers"]

_TELLING_FIELDS = (
    frozenset(("partition", "offset", "key", "value")),
    frozenset(("partition", "offset", "key", "payload")),  # kcat
    frozenset(("partition", "offset", "topic", "value", "timestamp")),  # rpk omits a null key
)
"""The fields by which a record is told from a document that is only a value."""

_OPENING = re.compile(rb"\s*\{\s*")


class _Line(msgspec.Struct, forbid_unknown_fields=True):
    value: msgspec.Raw = _ABSENT
    key: msgspec.Raw = msgspec.Raw(NULL)
    headers: list[Json] | dict[str, Json] | None = None
    timestamp: _Timestamp | None = None
    partition: Annotated[int, msgspec.Meta(ge=0)] | None = None
    decoded: tuple[_Part, ...] = ()
    transaction: Literal["aborted", "open"] | None = None
    # kcat's names for the value and the timestamp.
    payload: msgspec.Raw = _ABSENT
    ts: _Timestamp | None = None
    topic: str | None = None
    offset: int | None = None
    # These have no effect.
    tstype: str | None = None
    broker: int | None = None


class RecordLine(NamedTuple):
    """A parsed JSON line. Use `bytes_of` to convert its key and value from JSON to bytes."""

    key: bytes
    value: bytes
    headers: Headers
    timestamp_ms: int | None
    partition: int | None
    decoded: tuple[_Part, ...]
    """The parts that the console's decoded download has replaced by their JSON form."""
    source: Source | None
    is_committed: bool
    """False if the console's download marked the record's transaction as aborted or open."""

    @property
    def has_json_value(self) -> bool:
        """Whether the value is a JSON document, and not the text or Base64 of stored bytes."""
        if "value" in self.decoded:
            return True
        return not (self.value == NULL or self.value.startswith(b'"') or _base64_of(self.value))


def json_of(record: ConsumedRecord, key: Json, value: Json) -> dict[str, Json]:
    """Return a record's JSON line. `key` and `value` are raw bytes or their decoded form."""
    fields = record.fields
    return {
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": fields.timestamp_ms,
        "key": content(key),
        "value": content(value),
        "headers": [
            [content(name_bytes(name)), content(header)] for name, header in fields.headers
        ],
    }


def content(data: Json) -> Json:
    """Convert bytes to a string, or to base64 if they are not UTF-8.

    Other values are returned unchanged.
    """
    if not isinstance(data, bytes):
        return data
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def bytes_of(document: bytes) -> bytes | None:
    """Convert a result of `content` back to bytes. Other values are serialized as JSON.

    Raises:
        InvalidRequest: The base64 is invalid.
    """
    if document == NULL:
        return None
    try:
        if document.startswith(b'"'):
            return msgspec.json.decode(document, type=str).encode()
        if encoded := _base64_of(document):
            return base64.b64decode(msgspec.json.decode(encoded, type=str), validate=True)
    except ValueError as error:
        raise InvalidRequest(f"invalid base64 or string: {error}") from error
    return msgspec.json.format(document, indent=-1)


def _base64_of(document: bytes) -> msgspec.Raw | None:
    """Return the member of an object that has only the member `base64`."""
    if not document.startswith(b"{"):
        return None
    members = msgspec.json.decode(document, type=dict[str, msgspec.Raw])
    return members["base64"] if list(members) == ["base64"] else None


def is_record_line(line: bytes) -> bool:
    """Return whether a line stands for a complete record, as our commands, kcat or rpk print it."""
    if not line.startswith(b"{") or b'"offset"' not in line:
        return False
    try:
        msgspec.json.decode(line, type=_Line)
        names = msgspec.json.decode(line, type=dict[str, msgspec.Raw]).keys()
    except (ValueError, RecursionError):
        return False
    return any(names >= fields for fields in _TELLING_FIELDS)


def joined_lines(
    batches: Iterable[list[tuple[int, bytes]]],
) -> Iterator[list[tuple[int, bytes]]]:
    """Join the lines of each record that is pretty-printed, as by rpk or jq.

    Such a record has the number of its first line. It ends at the brace below its opening brace.

    Raises:
        InvalidRequest: A record is too long.
    """
    first, closing, record = 0, b"", bytearray()
    for lines in batches:
        joined = []
        for number, line in lines:
            if record:
                record += b"\n" + line
                if line.rstrip() == closing:
                    joined.append((first, bytes(record)))
                    record.clear()
            elif _OPENING.fullmatch(line):
                first, closing = number, line.rstrip().replace(b"{", b"}")
                record += line
            else:
                joined.append((number, line))
        yield joined
        if len(record) > LINE_BYTES_MAX:
            raise InvalidRequest(
                f"the record on line {first} is too long (limit: {LINE_BYTES_MAX:,} bytes)"
            )
    if record:
        yield [(first, bytes(record))]


def read_record(number: int, line: bytes) -> RecordLine:
    """Parse a JSON line. `number` is the line number for error messages.

    Raises:
        InvalidRequest: The line is not a record, has an unknown field, or has no value.
    """
    decode_line(number, line)
    try:
        return _record_of(msgspec.json.decode(line, type=_Line))
    except (ValueError, RecursionError, InvalidRequest) as error:
        shown = line[:_SHOWN_CHARACTERS].decode(errors="replace")
        raise InvalidRequest(
            f"line {number} is not a record: {error}: {shown!r}. --json expects the output of "
            "`tidings consume --json`, `kcat -J` or `rpk topic consume`. To send each line of JSON "
            "as a value, use --format jsonl instead."
        ) from error


def _record_of(line: _Line) -> RecordLine:
    value, payload = bytes(line.value), bytes(line.payload)
    if not value and not payload:
        raise InvalidRequest('it has no value (for a tombstone, write "value": null)')
    if (value and payload) or None not in (line.timestamp, line.ts):
        raise InvalidRequest("it has both value and payload, or both timestamp and ts")
    timestamp_ms = line.ts if line.timestamp is None else line.timestamp
    source = None
    if line.partition is not None and line.offset is not None and line.offset >= 0:
        source = Source(line.topic or "", line.partition, line.offset)
    return RecordLine(
        bytes(line.key),
        value or payload,
        [(name, bytes_of(msgspec.json.encode(header))) for name, header in _pairs(line.headers)],
        None if timestamp_ms == _NO_TIMESTAMP else timestamp_ms,
        line.partition,
        line.decoded,
        source,
        line.transaction is None,
    )


def _pairs(headers: list[Json] | dict[str, Json] | None) -> list[tuple[str, Json]]:
    """Return (name, value) pairs from any of the header formats that other tools print."""
    if isinstance(headers, dict):
        return [
            (name, value)
            for name, values in headers.items()
            for value in (values if isinstance(values, list) else [values])
        ]
    items = headers or []
    if items and isinstance(items[0], str) and len(items) % 2 == 0:
        items = [items[index : index + 2] for index in range(0, len(items), 2)]  # kcat
    return [_pair(item) for item in items]


def _pair(header: Json) -> tuple[str, Json]:
    match header:
        case [str(name), value]:
            return name, value
        case [{"base64": _} as name, value] if len(name) == 1:
            return name_of(bytes_of(msgspec.json.encode(name)) or b""), value
        case {"key": str(name), "value": value} if len(header) == 2:  # rpk
            return name, value
        case _:
            raise InvalidRequest("each header must be a pair of a name and a value")
