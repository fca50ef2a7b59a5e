"""Keys and values in requests and responses: JSON, base64, or values with a registered schema.

The media type of a request says which: `application/vnd.kafka.json.v2+json`.
"""

import re
from base64 import b64decode, b64encode
from typing import Literal, get_args

import msgspec

from tidings.services.rest_proxy.messages import NOT_CONVERTED, Failure
from tidings.types import Json

Format = Literal["binary", "json", "avro", "jsonschema", "protobuf"]

FORMATS: tuple[Format, ...] = get_args(Format)

SCHEMA_TYPES: dict[str, str] = {"avro": "AVRO", "jsonschema": "JSON", "protobuf": "PROTOBUF"}
"""What the schema registry calls the formats with a schema."""

NULL = msgspec.Raw(b"null")
"""The content of a field that is null or missing."""

_MEDIA_TYPE = re.compile(r"application/vnd\.kafka(?:\.(?P<format>[a-z]+))?(?:\.v2)?\+json")


def format_of(media_type: str) -> Format:
    """Return the format that a Content-Type names; `binary` if it names none.

    Raises:
        Failure: It is not a type of this API.
    """
    plain = media_type.partition(";")[0].strip().lower()
    if plain == "application/json":
        return "binary"
    match = _MEDIA_TYPE.fullmatch(plain)
    name = (match["format"] or "binary") if match else ""
    for known in FORMATS:
        if name == known:
            return known
    raise Failure(
        415, f"{media_type!r} is not supported. Send application/vnd.kafka.json.v2+json, or binary."
    )


def media_type_of(name: Format) -> str:
    """Return the Content-Type of records in a format."""
    return f"application/vnd.kafka.{name}.v2+json"


def to_bytes(name: Format, content: msgspec.Raw) -> bytes | None:
    """Return the bytes of a key or value without a schema; None for null.

    Raises:
        Failure: It is not base64.
    """
    if content == NULL:
        return None
    if name == "json":
        return bytes(content)
    try:
        return b64decode(msgspec.json.decode(content, type=str), validate=True)
    except ValueError as error:
        raise Failure(NOT_CONVERTED, f"A key or value is not base64: {error}.") from error


def from_bytes(name: Format, data: bytes | None) -> Json:
    """Return a key or value without a schema for a response.

    Raises:
        Failure: It is not JSON.
    """
    if data is None:
        return None
    if name == "binary":
        return b64encode(data).decode()
    try:
        msgspec.json.decode(data)
    except (ValueError, RecursionError) as error:
        raise Failure(
            NOT_CONVERTED, f"A record is not JSON: {error}. Read it with the format binary."
        ) from error
    return msgspec.Raw(data)
