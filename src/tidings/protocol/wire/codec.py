"""Decodes requests and encodes responses, using the schemas of kio.

`decoding` turns requests into objects. `encoding` writes responses from nested dictionaries; a
handler can also return buffers that it has encoded itself. Each of kio's classes is imported on
first use.
"""

import struct
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any

import msgspec

from tidings.errors import InvalidRequest
from tidings.protocol.wire.decoding import (
    ITEMS_MAX,
    Cursor,
    Reader,
    TooManyItems,
    field_reader,
    reader_of,
)
from tidings.protocol.wire.encoding import Writer, writer_of
from tidings.protocol.wire.paced_encoding import EncodingPace, Grow, encode_paced
from tidings.protocol.wire.schema import (
    fields_of,
    item_class,
    request_class,
    response_class,
)

PRODUCE_KEY = 0
FETCH_KEY = 1
METADATA_KEY = 3
API_VERSIONS_KEY = 18

CORRELATION_ID = slice(4, 8)
"""The correlation id's position in a request without its size, and in a response with its size."""

_COPIED_BYTES_MAX = 16 * 1024
"""A request up to this size is copied before it is read."""


_PREFIX = struct.Struct(">hhi")
_SHORT = struct.Struct(">h")
_CLIENT_ID_START = _PREFIX.size + _SHORT.size
_RESPONSE_HEAD = struct.Struct(">ii")
_NO_TAGGED_FIELDS = b"\x00"
_DELAY = struct.Struct(">i")
_DELAY_FIELD = "throttle_time"


Buffers = Sequence[bytes | memoryview]
"""The buffers to send, in order."""


def size_of(buffers: Buffers) -> int:
    """Return the total size of buffers. For the usual two, a loop is faster than `sum`."""
    size_bytes = 0
    for buffer in buffers:
        size_bytes += len(buffer)
    return size_bytes


class Encoded(msgspec.Struct, frozen=True):
    """An encoded response body: buffers that are sent in order, without copying."""

    buffers: Buffers


class Prefix(msgspec.Struct, frozen=True, gc=False):
    """The header fields that start every request, regardless of API and version."""

    api_key: int
    api_version: int
    correlation_id: int


class DecodedRequest(msgspec.Struct, frozen=True, gc=False):
    """A request as passed to a handler."""

    client_id: str | None
    body: Any
    item_count: int
    """The total number of array items in the request."""


def read_prefix(frame: bytes | memoryview) -> Prefix:
    """Return the header fields that start every request.

    Raises:
        InvalidRequest: The frame is too short to be a request.
    """
    if len(frame) < _PREFIX.size:
        raise InvalidRequest(f"a frame of {len(frame)} bytes is too short for a request")
    return Prefix(*_PREFIX.unpack_from(frame))


def read_client_id(frame: bytes | memoryview) -> str:
    """Return the client id of any request, or an empty string if the id is null or invalid."""
    try:
        return _read_client_id(frame)[0] or ""
    except InvalidRequest, ValueError, struct.error:
        return ""


def decode(
    module: str, version: int, frame: bytes | memoryview, items_max: int = ITEMS_MAX
) -> DecodedRequest:
    """Decode a request's header and body. `module` is kio's name for the API.

    Bytes after the body are ignored, as in Kafka.

    Raises:
        TooManyItems: The request has more than `items_max` array items.
        InvalidRequest: The request is malformed.
    """
    read_body, flexible = _request_reader(module, version)
    # Slices of bytes are cheaper than slices of views.
    data = bytes(frame) if len(frame) <= _COPIED_BYTES_MAX else frame
    try:
        client_id, position = _read_client_id(data)
        cursor = Cursor(data, position, items_max)
        if flexible:
            if data[position : position + 1] == _NO_TAGGED_FIELDS:
                cursor.position += 1
            else:
                cursor.skip_tagged()
        body = read_body(cursor)
        return DecodedRequest(client_id, body, items_max - cursor.items_left)
    except TooManyItems:
        raise
    except (InvalidRequest, ValueError, OverflowError, struct.error) as error:
        raise InvalidRequest(f"malformed {module} v{version} request: {error}") from error


@cache
def _request_reader(module: str, version: int) -> tuple[Reader, bool]:
    return reader_of(request_class(module, version)), is_flexible(module, version)


def encode_response(module: str, version: int, body: Mapping[str, Any]) -> bytes:
    """Encode the body of a response; `tidings.protocol.wire.encoding` describes the values."""
    out = bytearray()
    _response_writer(module, version)(out, body)
    return bytes(out)


@cache
def _response_writer(module: str, version: int) -> Writer:
    return writer_of(response_class(module, version))


async def encode_item_paced(
    module: str, version: int, array: str, item: Mapping[str, Any], pace: EncodingPace
) -> bytes:
    """Encode one item of a top-level array of a response, for `encode_response_paced`."""
    return bytes(await encode_paced(item_class(response_class(module, version), array), item, pace))


async def encode_response_paced(
    module: str, version: int, body: Mapping[str, Any], grow: Grow | None = None
) -> memoryview:
    """Encode a response body in steps; see `tidings.protocol.wire.paced_encoding`."""
    return memoryview(await encode_paced(response_class(module, version), body, EncodingPace(grow)))


def throttled(module: str, version: int, body: bytes, delay_ms: int) -> bytes:
    """Return a response body with its throttle time set, if this version has that field."""
    entity = response_class(module, version)
    names = [field.name for field in fields_of(entity)]
    if _DELAY_FIELD not in names:
        return body
    cursor = Cursor(body)
    for field in fields_of(entity)[: names.index(_DELAY_FIELD)]:
        field_reader(field, flexible=entity.__flexible__)(cursor)
    start = cursor.position
    return body[:start] + _DELAY.pack(delay_ms) + body[start + _DELAY.size :]


def response_head(api_key: int, *, flexible: bool, correlation_id: int, body_bytes: int) -> bytes:
    """Return the size prefix and header of a response.

    The header of ApiVersions has no tagged fields in any version, so that a client can read it
    before it knows the broker's versions (KIP-511).
    """
    tags = _NO_TAGGED_FIELDS if flexible and api_key != API_VERSIONS_KEY else b""
    return _RESPONSE_HEAD.pack(4 + len(tags) + body_bytes, correlation_id) + tags


@cache
def is_flexible(module: str, version: int) -> bool:
    """Whether this version of an API has compact and tagged fields."""
    flexible: bool = request_class(module, version).__flexible__
    return flexible


def _read_client_id(frame: bytes | memoryview) -> tuple[str | None, int]:
    """Return the client id and the position after it.

    The client id is a non-compact string in every header version, so that any broker can read it.
    """
    (size,) = _SHORT.unpack_from(frame, _PREFIX.size)
    if size == -1:
        return None, _CLIENT_ID_START
    end = _CLIENT_ID_START + size
    if not _CLIENT_ID_START <= end <= len(frame):
        raise InvalidRequest(f"a client id of {size} bytes does not fit in the request")
    return str(frame[_CLIENT_ID_START:end], "utf-8"), end
