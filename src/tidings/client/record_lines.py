"""Records as lines of JSON: the output of `consume --json` and the input of `produce --json`.

The lines of `kcat -J` and `rpk topic consume` are accepted as input too.
"""

import base64
import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import repeat
from typing import Annotated, Literal

import msgspec

from tidings.client.connection import RESPONSE_BYTES_MAX
from tidings.client.consumer import ConsumedRecord, columns_with
from tidings.client.kcat_lines import with_base64
from tidings.client.loading.source_offsets import Source
from tidings.errors import InvalidRequest
from tidings.inputs.rows.model import TOO_DEEP
from tidings.inputs.text import decode_line
from tidings.protocol.batches.columns import RecordColumns
from tidings.protocol.batches.headers import Headers, name_bytes, name_of
from tidings.types import Json

NULL = b"null"

RECORD_LINE_BYTES_MAX = 6 * RESPONSE_BYTES_MAX
"""The line of the largest record that the client can read, if JSON escapes each of its bytes."""

_ABSENT = msgspec.Raw()
_NO_TIMESTAMP = -1
_QUOTE = ord('"')
_JSON_STARTS = frozenset(b'{["-0123456789tfn \t\r\n')
_SHOWN_CHARACTERS = 80

_Timestamp = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]
"""Brokers also store times before 1970, although few clients send them."""

_Part = Literal["key", "value", "headers"]

_TELLING_FIELDS = (
    frozenset(("partition", "offset", "key", "value")),
    frozenset(("partition", "offset", "key", "payload")),  # kcat
    frozenset(("partition", "offset", "topic", "value", "timestamp")),  # rpk omits a null key
    frozenset(("partition", "offset", "topic", "key", "timestamp")),  # and a null value
)
"""The fields by which a record is told from a document that is only a value."""

_OPENING = re.compile(rb"\s*\{\s*")


class _Place(msgspec.Struct):
    topic: str | None = None
    partition: Annotated[int, msgspec.Meta(ge=0)] | None = None
    offset: int | None = None
    transaction: Literal["aborted", "open"] | None = None


class _Line(_Place, forbid_unknown_fields=True):
    value: msgspec.Raw = _ABSENT
    key: msgspec.Raw = msgspec.Raw(NULL)
    headers: list[Json] | dict[str, Json] | None = None
    timestamp: _Timestamp | None = None
    partition_count: Annotated[int, msgspec.Meta(ge=1, lt=2**31)] | None = None
    decoded: tuple[_Part, ...] = ()
    # kcat's names for the value and the timestamp.
    payload: msgspec.Raw = _ABSENT
    ts: _Timestamp | None = None
    # kcat adds these to the parts that it has decoded.
    key_schema_id: int | None = None
    value_schema_id: int | None = None
    # These have no effect.
    tstype: str | None = None
    broker: int | None = None


_decode_line = msgspec.json.Decoder(_Line).decode
_decode_string = msgspec.json.Decoder(str).decode
_decode_document = msgspec.json.Decoder(msgspec.Raw).decode
_decode_members = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


class RecordLine(msgspec.Struct, frozen=True):
    """A parsed JSON line. Use `bytes_of` to convert its key and value from JSON to bytes."""

    key: bytes
    value: bytes
    headers: Headers
    timestamp_ms: int | None
    partition: int | None
    partition_count: int | None
    """That of the record's topic. Other tools, and our releases before 0.8.0, do not print it."""
    decoded: tuple[_Part, ...]
    """The parts that the console's decoded download has replaced by their JSON form."""
    topic: str
    offset: int | None
    is_committed: bool
    """False if the console's download marked the record's transaction as aborted or open."""
    has_key_schema: bool
    has_value_schema: bool
    """Whether kcat has decoded the part with a schema."""

    @property
    def has_json_value(self) -> bool:
        """Whether the value is a JSON document, and not the text or Base64 of stored bytes."""
        return self.has_value_schema or "value" in self.decoded or _is_document(self.value)

    @property
    def has_decoded_key(self) -> bool:
        """Whether the key was read from a topic, and printed as JSON instead of its bytes."""
        if self.has_key_schema:
            return True
        return self.key[0] != _QUOTE and self.offset is not None and _is_document(self.key)


def _is_document(part: bytes) -> bool:
    return not (part[0] == _QUOTE or part == NULL or _base64_of(part))


class PrintedLine(msgspec.Struct, gc=False):
    """A record's JSON line."""

    topic: str | msgspec.UnsetType
    partition: int
    offset: int
    timestamp: int
    key: Json
    value: Json
    headers: Sequence[Json]
    partition_count: int
    decoded: list[str] | msgspec.UnsetType = msgspec.UNSET
    transaction: str | msgspec.UnsetType = msgspec.UNSET


def printed_lines(
    partitions: Sequence[int],
    records: RecordColumns,
    keys: Sequence[Json],
    values: Sequence[Json],
    partition_count: int,
    topic: str | msgspec.UnsetType = msgspec.UNSET,
) -> list[PrintedLine]:
    """Return the lines of stored records. Keys and values are bytes, or their decoded form."""
    headers: Sequence[Sequence[Json]] = records.headers
    if any(headers):
        headers = [
            [(content(name_bytes(name)), content(value)) for name, value in of_record]
            for of_record in records.headers
        ]
    columns = records.offsets, records.timestamps_ms, _contents(keys), _contents(values), headers
    return [*map(PrintedLine, repeat(topic), partitions, *columns, repeat(partition_count))]


def printed_line(
    record: ConsumedRecord, key: Json, value: Json, partition_count: int
) -> PrintedLine:
    """Like `printed_lines`, for one record."""
    return printed_lines(
        [record.partition], columns_with([record]), [key], [value], partition_count
    )[0]


def _contents(column: Sequence[Json]) -> list[Json]:
    try:
        return [*map(bytes.decode, column)]
    except TypeError, UnicodeDecodeError:
        return [None if data is None else content(data) for data in column]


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
        InvalidRequest: The base64 is invalid, or the document is nested too deeply.
    """
    if document == NULL:
        return None
    try:
        if document[0] == _QUOTE:
            return _decode_string(document).encode()
        if encoded := _base64_of(document):
            return base64.b64decode(_decode_string(encoded), validate=True)
        return msgspec.json.format(document, indent=-1)
    except ValueError as error:
        raise InvalidRequest(f"invalid base64 or string: {error}") from error
    except RecursionError:
        raise InvalidRequest(TOO_DEEP) from None


def _base64_of(document: bytes) -> msgspec.Raw | None:
    """Return the member of an object that has only the member `base64`."""
    if not document.startswith(b"{"):
        return None
    try:
        members = _decode_members(document)
    except RecursionError:
        return None
    return members["base64"] if list(members) == ["base64"] else None


def is_json(data: bytes) -> bool:
    """Return whether stored bytes are a JSON document."""
    if not data or data[0] not in _JSON_STARTS:
        return False
    try:
        _decode_document(data)
    except ValueError:
        return False
    except RecursionError:
        pass
    return True


def text_document(part: bytes) -> bytes | None:
    """Return the JSON in a key or value that a line has as a string, as for a plain JSON topic."""
    text = bytes_of(part) if part[0] == _QUOTE else None
    return text if text and is_json(text) else None


def is_record_line(line: bytes) -> bool:
    """Return whether a line stands for a complete record, as our commands, kcat or rpk print it."""
    if not line.startswith(b"{") or b'"offset"' not in line:
        return False
    try:
        _decode_line(line := with_base64(line))
        names = _decode_members(line).keys()
    except ValueError, RecursionError:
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
            elif _QUOTE not in line and _OPENING.fullmatch(line):
                first, closing = number, line.rstrip().replace(b"{", b"}")
                record += line
            else:
                joined.append((number, line))
        yield joined
        if len(record) > RECORD_LINE_BYTES_MAX:
            raise InvalidRequest(
                f"the record on line {first} is too long (limit: {RECORD_LINE_BYTES_MAX:,} bytes)"
            )
    if record:
        yield [(first, bytes(record))]


def read_record(number: int, line: bytes) -> RecordLine:
    """Parse a JSON line. `number` is the line number for error messages.

    Raises:
        InvalidRequest: The line is not a record, has an unknown field, or has no value.
    """
    if not line.isascii():
        line = with_base64(line)
        decode_line(number, line)
    try:
        return _record_of(_decode_line(line))
    except (ValueError, RecursionError, InvalidRequest) as error:
        shown = line[:_SHOWN_CHARACTERS].decode(errors="replace")
        raise InvalidRequest(
            f"line {number} is not a record: {error}: {shown!r}. --json expects the output of "
            "`tidings consume --json`, `kcat -J` or `rpk topic consume`. To send each line of JSON "
            "as a value, use --format jsonl instead."
        ) from error


def source_of(line: bytes) -> Source | None:
    """Return where a committed record was read, even if the rest of its line is invalid."""
    try:
        place = msgspec.json.decode(with_base64(line), type=_Place)
    except ValueError, RecursionError:
        return None
    if place.partition is None or place.offset is None or place.offset < 0 or place.transaction:
        return None
    return Source(place.topic or "", place.partition, place.offset)


def _record_of(line: _Line) -> RecordLine:
    value = line.value or line.payload
    if not value and not _is_from_rpk(line):
        raise InvalidRequest('it has no value (for a tombstone, write "value": null)')
    if (line.payload and line.value) or (line.ts is not None and line.timestamp is not None):
        raise InvalidRequest("it has both value and payload, or both timestamp and ts")
    timestamp_ms = line.ts if line.timestamp is None else line.timestamp
    return RecordLine(
        bytes(line.key),
        bytes(value) or NULL,
        _headers_of(line.headers) if line.headers else (),
        None if timestamp_ms == _NO_TIMESTAMP else timestamp_ms,
        line.partition,
        line.partition_count,
        line.decoded,
        line.topic or "",
        None if line.offset is None or line.offset < 0 else line.offset,
        line.transaction is None,
        line.key_schema_id is not None,
        line.value_schema_id is not None,
    )


def _is_from_rpk(line: _Line) -> bool:
    """Return whether a line has the shape of rpk's, which omits the value of a tombstone."""
    match line.headers:
        case None | [{"key": _}, *_]:
            return None not in (line.topic, line.partition, line.offset, line.timestamp)
        case _:
            return False


def _headers_of(headers: list[Json] | dict[str, Json]) -> Headers:
    return [
        (name, value.encode() if isinstance(value, str) else bytes_of(msgspec.json.encode(value)))
        for name, value in _pairs(headers)
    ]


def _pairs(headers: list[Json] | dict[str, Json]) -> list[tuple[str, Json]]:
    """Return (name, value) pairs from any of the header formats that other tools print."""
    if isinstance(headers, dict):
        return [
            (name, value)
            for name, values in headers.items()
            for value in (values if isinstance(values, list) else [values])
        ]
    match headers[0]:
        case str() | {"base64": _} if len(headers) % 2 == 0:  # kcat
            return [_pair(headers[index : index + 2]) for index in range(0, len(headers), 2)]
        case _:
            return [*map(_pair, headers)]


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
