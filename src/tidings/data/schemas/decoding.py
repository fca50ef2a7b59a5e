"""Decodes a record with the schema whose id it has: before its payload, or in a header.

    00, the id in four bytes, the payload
    header __value_schema_id (or __key_schema_id): 01, the GUID in 16 bytes

Protobuf also needs message indexes; see `varints`. They follow the id or the GUID.

A record that cannot be decoded is not an error: it is returned with the reason, whatever a library
raised. One record must never hide the others of its topic. A temporary failure is never remembered.
"""

import struct
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import datetime
from typing import NamedTuple, TypeVar
from uuid import UUID

import msgspec

from tidings.data.schemas.catalog import DEFAULT_CONTEXT, Catalog
from tidings.data.schemas.formats import Parser
from tidings.data.schemas.parsed import FarTime, ParsedSchema, RoundedTime
from tidings.data.schemas.topic_records import SchemaVersion
from tidings.errors import Unavailable
from tidings.types import Json

_PREFIX = struct.Struct(">bi")
_GUID_BYTES = 17
"""Of a GUID with the byte before it."""

T = TypeVar("T")


class Decoded(NamedTuple):
    """A value, and the schema that wrote it."""

    value: Json | object
    """Plain values, and Python's types for logical ones: datetime, Decimal, UUID, bytes, FarTime.
    None if there is a reason."""

    schema: SchemaVersion

    reason: str = ""
    """Why it cannot be decoded; "" if it can."""


class Told(NamedTuple):
    """A value in JSON, and the schema that wrote it."""

    text: str
    """"" if there is a reason."""

    schema: SchemaVersion

    reason: str = ""
    """Why it cannot be decoded; "" if it can."""


def schema_id_of(data: bytes | None) -> int | None:
    """Return the id of the schema that wrote a key or value; None if it has none.

    Other records may begin with a zero as well. So the schema need not exist, or fit.
    """
    if data is None or len(data) < _PREFIX.size:
        return None
    magic, schema_id = _PREFIX.unpack_from(data)
    return schema_id if magic == 0 and schema_id > 0 else None


def header_name(part: str) -> str:
    """Return the name of the header with the schema id of a `key` or `value`."""
    return f"__{part}_schema_id"


def schema_header(headers: Iterable[tuple[str, bytes | None]], part: str) -> bytes | None:
    """Return the header that names the schema of a `key` or `value`; None if there is none."""
    name = header_name(part)
    return next((value for key, value in headers if key == name), None)


class Decoder:
    """Decodes records by the schemas of a catalog."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self._parser = Parser(catalog)
        # The parsed schemas by subject and version, or why they cannot be parsed. They are kept
        # until the catalog loses a version.
        self._parsed: dict[tuple[str, int], ParsedSchema | str] = {}
        self._removals = catalog.removals

    def knows(self, schema_id: int) -> bool:
        """Return whether the catalog has a schema."""
        return bool(self._catalog.with_id(DEFAULT_CONTEXT, schema_id))

    def prepare(self, schema: SchemaVersion) -> None:
        """Parse a schema. The first one of a format takes up to half a second."""
        with suppress(Unavailable):
            self._parse(schema)

    def parsed(self, schema: SchemaVersion) -> ParsedSchema | None:
        """Return a parsed schema, or None if it is invalid. Raises Unavailable like `read`."""
        found = self._parse(schema)
        return None if isinstance(found, str) else found

    def schema_of(self, data: bytes | None, header: bytes | None = None) -> SchemaVersion | None:
        """Return the schema that wrote a key or value; None if no known one did.

        `header` is what `schema_header` returns.
        """
        found = None if data is None else self.unframe(data, header)
        return None if found is None else found[0]

    def read(self, data: bytes | None, header: bytes | None = None) -> Decoded | None:
        """Decode a key or value. Return None if no known schema wrote it.

        Raises:
            Unavailable: Its schema cannot be parsed at the moment.
        """
        found = self._attempt(data, header, lambda schema, payload: schema.decode(payload))
        return None if found is None else Decoded(*found)

    def tell(
        self, data: bytes | None, header: bytes | None = None, *, for_change: bool = False
    ) -> Told | None:
        """Return a key or value in JSON, on one line; None if no known schema wrote it.

        With `for_change` it is as `encode` takes it, and unchanged text gives the same value. Types
        are then named where the value is not enough, and lines stay.
        """
        try:
            found = self._attempt(data, header, _for_change if for_change else _one_line)
        except Unavailable as error:
            schema = self.schema_of(data, header)
            return None if schema is None else Told("", schema, str(error))
        return None if found is None else Told(found[0] or "", *found[1:])

    def encode(self, subject: str, version: int, text: str, like: bytes | None = None) -> bytes:
        """Encode a key or value that is given in JSON, as a serializer does.

        `like` is one of the same type, for Protobuf.

        Raises:
            ValueError: There is no such schema, or the value does not fit it.
        """
        schema = self._catalog.version(subject, version)
        if schema is None:
            raise ValueError(f"there is no version {version} of {subject}")
        parsed = self._parse(schema)
        if isinstance(parsed, str):
            raise ValueError(f"version {version} of {subject}: {parsed}")  # noqa: TRY004 -- a reason
        if like is not None:
            like = like[_PREFIX.size :] if schema_id_of(like) is not None else None
        try:
            return _PREFIX.pack(0, schema.id) + parsed.encode(text, like)
        except ValueError:
            raise
        except Exception as error:
            raise ValueError(f"the value cannot be written: {_reason(error)}") from error

    def _attempt(
        self,
        data: bytes | None,
        header: bytes | None,
        read: Callable[[ParsedSchema, bytes], T],
    ) -> tuple[T | None, SchemaVersion, str] | None:
        """Return what `read` returns for a payload, with its schema, or why it failed."""
        found = None if data is None else self.unframe(data, header)
        if found is None:
            return None
        schema, payload = found
        parsed = self._parse(schema)
        if isinstance(parsed, str):
            return None, schema, parsed
        try:
            return read(parsed, payload), schema, ""
        except Exception as error:  # noqa: BLE001 -- the libraries raise more than anyone can list
            return None, schema, _reason(error)

    def unframe(self, data: bytes, header: bytes | None) -> tuple[SchemaVersion, bytes] | None:
        """Return the schema that wrote a key or value, and its payload."""
        schema, rest = None, data
        if header is not None and header[:1] == b"\1" and len(header) >= _GUID_BYTES:
            known = self._catalog.with_guid(str(UUID(bytes=header[1:_GUID_BYTES])))
            schema, rest = next(iter(known), None), header[_GUID_BYTES:] + data
        elif (named := schema_id_of(header)) is not None:
            assert header is not None, "it has an id"
            schema = self._catalog.owner(DEFAULT_CONTEXT, named)
            rest = header[_PREFIX.size :] + data
        if schema is None and (named := schema_id_of(data)) is not None:
            schema, rest = self._catalog.owner(DEFAULT_CONTEXT, named), data[_PREFIX.size :]
        return None if schema is None else (schema, rest)

    def _parse(self, schema: SchemaVersion) -> ParsedSchema | str:
        """Return a parsed schema, or why there is none."""
        if self._removals != self._catalog.removals:
            self._removals = self._catalog.removals
            self._parsed.clear()
        place = schema.subject, schema.version
        if place not in self._parsed:
            try:
                self._parsed[place] = self._parser.parse(schema)
            except (ImportError, MemoryError, OSError, Unavailable):
                raise
            except Exception as error:  # noqa: BLE001 -- see `_attempt`
                self._parsed[place] = f"its schema cannot be used: {_reason(error)}"
        return self._parsed[place]


def _for_change(schema: ParsedSchema, payload: bytes) -> str:
    text = schema.told(payload)
    # What is shown goes into other JSON, so it must be JSON itself.
    msgspec.json.decode(text, type=msgspec.Raw)
    return text


def _one_line(schema: ParsedSchema, payload: bytes) -> str:
    try:
        return msgspec.json.encode(schema.decode(payload), enc_hook=_plain).decode()
    except (OverflowError, msgspec.MsgspecError):
        # Such as a number that is too large for msgspec, which stays as it was written.
        return msgspec.json.format(schema.told(payload), indent=-1)


def _plain(value: object) -> Json:
    """Return what msgspec writes instead of a value that it does not know."""
    if isinstance(value, FarTime):
        return value.count
    if isinstance(value, RoundedTime):
        return datetime.combine(value, value.timetz())
    raise TypeError(f"a {type(value).__name__} cannot be told in JSON")


def _reason(error: Exception) -> str:
    kind = "" if isinstance(error, ValueError) else f"{type(error).__name__}: "
    return f"{kind}{error}".strip(": ") or type(error).__name__
