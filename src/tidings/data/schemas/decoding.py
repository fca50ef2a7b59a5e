"""The one decoder for records with a schema or a format: every command and service uses it.

A record carries its schema id in front of the payload, or in a header:

    00, the 4-byte id, the payload
    header __value_schema_id (or __key_schema_id): 01, the 16-byte GUID

Protobuf also needs message indexes; see `varints`. They follow the id or the GUID. `lookup` finds
the schema from the id and the record's topic. For records without an id, the topic config
`record.formats` can name a subject, or one of the `serdes`.

A record that cannot be decoded is not an error: it is returned with the reason, whatever a library
raised. One bad record must never hide the others. Temporary failures are never cached.
"""

import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, NamedTuple
from uuid import UUID

import msgspec

from tidings.data.schemas import serdes
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.fields import Field, avro_fields, protobuf_fields
from tidings.data.schemas.formats import Parser
from tidings.data.schemas.json_values import is_unicode, parse_json, reformatted
from tidings.data.schemas.lookup import Origin, WriterSchema, find_writer, named_versions
from tidings.data.schemas.parsed_schema import JsonDialect, Losses, ParsedSchema
from tidings.data.schemas.record_types import SCHEMA_ID, TYPE, RecordType
from tidings.data.schemas.renames import Renames, latest_names
from tidings.data.schemas.topic_records import SchemaVersion
from tidings.data.schemas.wire_layouts import Match, avro_match, protobuf_match
from tidings.errors import Unavailable
from tidings.inputs.record_formats import FORMATS_CONFIG, SCALARS, SCHEMA, Format
from tidings.inputs.type_hints import Path
from tidings.types import Json

VERSIONS_MAX = 50
"""The number of a subject's latest versions that are compared with each other."""

CACHED_MAX = 10_000
"""The maximum number of cached lookups. Any binary record can appear to have a schema id."""

_PREFIX = struct.Struct(">bi")
_GUID_BYTES = 17
"""The size of a GUID including its magic byte."""

_FIRST_MESSAGE = b"\0"


class Decoded(NamedTuple):
    """A decoded key or value, and its writer schema."""

    value: Any
    """JSON text or Python objects, or None if decoding failed. Logical types become datetime,
    Decimal, UUID, bytes or OutOfRangeTime.
    """
    schema: SchemaVersion
    """For one of the `serdes`, a placeholder without a type, whose subject is the format."""
    reason: str = ""
    """Why decoding failed, or ""."""
    is_ambiguous: bool = False
    """Whether it failed because the record's schema cannot be determined."""
    loss: str = ""
    """What the record has and the value does not show, or ""."""
    record_type: RecordType = RecordType("")
    assumption: str = ""
    """See `WriterSchema`."""


def schema_id_of(data: bytes | None) -> int | None:
    """Return the schema id in front of a key or value, or None.

    Records without a schema may also start with a zero byte, so the id may be spurious.
    """
    if data is None or len(data) < _PREFIX.size:
        return None
    magic, schema_id = _PREFIX.unpack_from(data)
    return schema_id if magic == 0 and schema_id > 0 else None


def header_name(part: str) -> str:
    """Return the name of the header that carries the schema id of a `key` or `value`."""
    return f"__{part}_schema_id"


def schema_header(headers: Sequence[tuple[str, bytes | None]], part: str) -> bytes | None:
    """Return the header that identifies the schema of a `key` or `value`, or None.

    Serializers append their header to those that a service forwards, so the last one counts.
    """
    if not headers:
        return None
    name = header_name(part)
    return next((value for key, value in reversed(headers) if key == name), None)


def labels_of(writer: WriterSchema, record_type: RecordType) -> dict[str, Json]:
    """Return the fields that say which type and schema a value has."""
    return {TYPE: record_type.name, SCHEMA_ID: writer.schema.id}


def labelled(value: object, labels: dict[str, Json]) -> object:
    """Add fields to a decoded object, unless it has them itself."""
    return type(value)(labels | value) if labels and isinstance(value, dict) else value


class Decoder:
    """Decodes records with the schemas of a catalog."""

    def __init__(self, catalog: Catalog) -> None:
        self.catalog = catalog
        self._parser = Parser(catalog)
        # Parsed schemas, or their errors, by subject and version. Cleared when the catalog removes
        # a version.
        self._parsed: dict[tuple[str, int], ParsedSchema | str] = {}
        self._removals = catalog.removals
        # These are cleared whenever the catalog changes.
        self._writers: dict[tuple[Origin, bytes], WriterSchema | None] = {}
        self._renames: dict[tuple[str, int, str], Renames | None] = {}
        self._changes = catalog.changes

    def prepare(self, schema: SchemaVersion) -> None:
        """Parse a schema in advance. The first parse in each format takes up to half a second."""
        with suppress(Unavailable):
            self._parse(schema)

    def parsed(self, schema: SchemaVersion) -> ParsedSchema | None:
        """Return a parsed schema, or None if it is invalid. For errors, see `to_value`."""
        result = self._parse(schema)
        return None if isinstance(result, str) else result

    def unframe(
        self, origin: Origin, data: bytes, header: bytes | None = None
    ) -> tuple[WriterSchema, bytes] | None:
        """Split a key or value into its writer schema and payload; return None if it has none.

        `header` is the result of `schema_header`. If `origin` has a format, it must be `SCHEMA`.

        Raises:
            Unavailable: The schema that a format names temporarily cannot be parsed.
        """
        if origin.format is not None:
            named = self.named_writer(origin)
            if named.earlier:
                return named._replace(schema=self._version_for(named, data)), data
            # No message begins with a zero byte, so a topic can move on to records with an id.
            if not (named.indexes and data[:1] == b"\0"):
                return named, named.indexes + data
        if header is not None:
            size = _GUID_BYTES if header[:1] == b"\1" else _PREFIX.size
            if len(header) >= size and (writer := self._writer(origin, header[:size])):
                return writer, header[size:] + data
        writer = self._writer(origin, data[: _PREFIX.size]) if data[:1] == b"\0" else None
        return None if writer is None else (writer, data[_PREFIX.size :])

    def named_writer(self, origin: Origin) -> WriterSchema:
        """Return the version that the format `SCHEMA` names. For errors, see `unframe`."""
        writer = self._writer(origin, b"")
        assert writer is not None, "a format always has a schema, or a reason"
        return writer

    def match(self, reader: WriterSchema, writer: WriterSchema) -> Match:
        """Compare two results of `named_writer`."""
        if reader.ambiguity or writer.ambiguity:
            return Match.MISREAD
        new: Any = self.parsed(reader.schema)
        old: Any = self.parsed(writer.schema)
        if new is None or type(new) is not type(old):
            return Match.MISREAD
        if reader.indexes:
            return protobuf_match(
                new.message_type(reader.indexes), old.message_type(writer.indexes)
            )
        is_avro = reader.schema.schema_type == "AVRO"
        return avro_match(new.schema, old.schema) if is_avro else Match.SAME

    def _version_for(self, writer: WriterSchema, payload: bytes) -> SchemaVersion:
        for schema in writer.schema, *writer.earlier:
            if (parsed := self.parsed(schema)) is not None:
                with suppress(ValueError, RecursionError):
                    parsed.decode(payload)
                    return schema
        return writer.schema

    def to_value(
        self,
        origin: Origin,
        data: bytes | None,
        header: bytes | None = None,
        *,
        names_types: bool = False,
    ) -> Decoded | None:
        """Return a key or value as queries see it, or None if it has no known schema or format.

        With `names_types`, objects get the fields of `labels_of`.

        Raises:
            Unavailable: The schema temporarily cannot be parsed.
        """
        return None if data is None else self._decode(origin, data, header, None, names_types)

    def to_json(
        self, origin: Origin, data: bytes | None, header: bytes | None, dialect: JsonDialect
    ) -> Decoded | None:
        """Return a key or value as JSON text, or None if it has no known schema or format."""
        if data is None:
            return None
        try:
            return self._decode(origin, data, header, dialect, False)  # noqa: FBT003 -- hot path
        except Unavailable as error:
            if origin.format is not None:
                return Decoded(None, _placeholder(origin.format), str(error))
            unframed = self.unframe(origin, data, header)
            return unframed and Decoded(None, unframed[0].schema, str(error))

    def record_type(self, writer: WriterSchema, payload: bytes) -> RecordType:
        """Return the type of a payload. A JSON Schema without a title is named by its subject.

        Raises:
            ValueError: The schema is invalid, or has no such type.
            Unavailable: The schema temporarily cannot be parsed.
        """
        parsed = self._parse(writer.schema)
        if isinstance(parsed, str):
            raise ValueError(parsed)  # noqa: TRY004 -- a reason
        return _record_type(writer, parsed, payload)

    def latest_names(self, writer: WriterSchema, record_type: RecordType) -> dict[Path, str]:
        """Return the fields that later versions rename. Raises Unavailable as `to_value` does."""
        schema = writer.schema
        versions = self.catalog.live(schema.subject)[-VERSIONS_MAX:]
        later = [version for version in versions if version.version > schema.version]
        if not (writer.follows_renames and later):
            return {}
        fields = list(self.fields_of([schema, *later], record_type.name))
        return latest_names(fields) if fields else {}

    def fields_of(
        self, versions: Sequence[SchemaVersion], message: str | None = None
    ) -> Iterator[list[Field]]:
        """Yield the fields of the Avro or Protobuf versions that have the first one's format.

        `message` selects a Protobuf message; the default is the first.
        """
        for version in versions:
            is_alike = version.schema_type == versions[0].schema_type != "JSON"
            parsed: Any = self.parsed(version) if is_alike else None
            if parsed is not None and version.schema_type == "AVRO":
                yield avro_fields(parsed.schema)
            elif parsed is not None:
                with suppress(ValueError):
                    indexes = _FIRST_MESSAGE if message is None else parsed.indexes_of(message)
                    yield protobuf_fields(parsed.message_type(indexes))

    def encode(self, subject: str, version: int, text: str, like: bytes | None = None) -> bytes:
        """Encode a key or value from JSON, as a serializer does.

        For Protobuf, `like` is an existing key or value with the same message type.

        Raises:
            ValueError: The schema does not exist, or cannot store the value unchanged.
        """
        schema = self.catalog.version(subject, version)
        if schema is None:
            raise ValueError(f"version {version} of {subject} does not exist")
        parsed = self._parse(schema)
        if isinstance(parsed, str):
            raise ValueError(f"version {version} of {subject}: {parsed}")  # noqa: TRY004 -- a reason
        if like is not None:
            like = like[_PREFIX.size :] if schema_id_of(like) is not None else None
        return _PREFIX.pack(0, schema.id) + _encoded(parsed, text, like)

    def encode_format(self, origin: Origin, text: str) -> bytes:
        """Encode JSON in the format of `origin`. Raises ValueError if that is impossible."""
        if origin.format is not None and origin.format.name in SCALARS:
            return serdes.scalar_bytes(origin.format.name, text)
        if origin.format is None or origin.format.name != SCHEMA:
            raise ValueError(f"{origin.part}s cannot be written in the format {origin.format}")
        writer = self.named_writer(origin)
        parsed = writer.ambiguity or self._parse(writer.schema)
        if isinstance(parsed, str):
            raise ValueError(parsed)  # noqa: TRY004 -- a reason
        payload = _encoded(parsed, text, writer.indexes or None)
        if not payload.startswith(writer.indexes):
            raise ValueError(f"the format {origin.format} names another message")
        return payload[len(writer.indexes) :]

    def _decode(
        self,
        origin: Origin,
        data: bytes,
        header: bytes | None,
        dialect: JsonDialect | None,
        names_types: bool,  # noqa: FBT001 -- hot path
    ) -> Decoded | None:
        """Decode to a dialect of JSON, or else to Python objects."""
        if origin.format is not None and origin.format.name != SCHEMA:
            return self._decode_serde(origin, origin.format, data, dialect)
        unframed = self.unframe(origin, data, header)
        if unframed is None:
            return None
        writer, payload = unframed
        if writer.ambiguity:
            return Decoded(None, writer.schema, writer.ambiguity, is_ambiguous=True)
        parsed = self._parse(writer.schema)
        if isinstance(parsed, str):
            return Decoded(None, writer.schema, parsed)
        losses: Losses = {}
        try:
            record_type = _record_type(writer, parsed, payload)
            if dialect is not None:
                value: object = parsed.to_json(payload, dialect, losses)
            else:
                value = parsed.decode(payload, losses, names_types=names_types)
                if writer.follows_renames and (renames := self._renames_of(writer, record_type)):
                    value = renames.value(value)
                if names_types:
                    value = labelled(value, labels_of(writer, record_type))
        except Unavailable:
            raise
        except Exception as error:  # noqa: BLE001 -- the libraries raise many undocumented types
            return Decoded(None, writer.schema, _reason(error), assumption=writer.assumption)
        loss = "; ".join([f"in {at}, {change}" for at, change in losses.items()]) if losses else ""
        return Decoded(value, writer.schema, "", False, loss, record_type, writer.assumption)  # noqa: FBT003

    def _decode_serde(
        self, origin: Origin, format_: Format, data: bytes, dialect: JsonDialect | None
    ) -> Decoded:
        schema = _placeholder(format_)
        try:
            if format_.name in SCALARS and dialect is None:
                return Decoded(serdes.scalar_of(format_.name, data), schema)
            if format_.name in SCALARS:
                return Decoded(serdes.scalar_json(format_.name, data).decode(), schema)
            key, window = serdes.split_window(format_.name, data)
            inner_origin = origin._replace(format=format_.inner)
            inner = self._decode(inner_origin, key, None, dialect, names_types=False)
            inner = inner or Decoded(_plain_key(key, dialect), schema)
        except ValueError as error:
            return Decoded(None, schema, _reason(error))
        if inner.reason:
            return inner._replace(schema=schema)
        value: object = {"key": inner.value, **window}
        if dialect is not None:
            value = msgspec.json.encode({"key": msgspec.Raw(inner.value), **window}).decode()
        return Decoded(value, schema, loss=inner.loss, assumption=inner.assumption)

    def _renames_of(self, writer: WriterSchema, record_type: RecordType) -> Renames | None:
        key = writer.schema.subject, writer.schema.version, record_type.name
        try:
            return self._renames[key]
        except KeyError:
            names = self.latest_names(writer, record_type)
            renames = self._renames[key] = Renames.of(names, keeps_former=True) if names else None
            return renames

    def _writer(self, origin: Origin, prefix: bytes) -> WriterSchema | None:
        """Look up a magic byte and a schema id or GUID. Without those, look up origin's format."""
        catalog, writers = self.catalog, self._writers
        if self._changes == catalog.changes:
            try:
                return writers[origin, prefix]
            except KeyError:
                pass
        if self._changes != catalog.changes or len(writers) + len(self._renames) > CACHED_MAX:
            self._changes, self._renames = catalog.changes, {}
            self._writers = writers = {}
        writer: WriterSchema | None = None
        if not prefix and origin.format is not None:
            writer = self._latest_writer(origin, origin.format)
        elif len(prefix) == _GUID_BYTES:
            writer = find_writer(catalog, origin, catalog.with_guid(str(UUID(bytes=prefix[1:]))))
        elif schema_id := schema_id_of(prefix):
            writer = find_writer(catalog, origin, catalog.with_id_anywhere(schema_id))
        writers[origin, prefix] = writer
        return writer

    def _latest_writer(self, origin: Origin, format_: Format) -> WriterSchema:
        """Return the latest version that a format names, and how it treats the others' records."""
        versions = named_versions(self.catalog, format_.subject)[-VERSIONS_MAX:]
        if not versions:
            missing = "version" if "@" in format_.subject else "subject"
            problem = f"{FORMATS_CONFIG} names {format_}, but that {missing} was not found"
            return WriterSchema(_placeholder(format_), problem)
        latest, *others = (self._as_writer(schema, format_) for schema in reversed(versions))
        if latest.ambiguity:
            return latest
        readers, misread = [latest], list[int]()
        for other in (other for other in others if not other.ambiguity):
            matches = [self.match(reader, other) for reader in readers]
            if Match.MISREAD in matches:
                misread.insert(0, other.schema.version)
            elif Match.SAME not in matches:
                readers.append(other)
        latest = latest._replace(earlier=tuple(reader.schema for reader in readers[1:]))
        if not misread:
            return latest
        example = format_._replace(subject=f"{format_.subject}@{misread[-1]}")
        assumption = (
            f"The {origin.part}s of {origin.topic} are decoded with version "
            f"{latest.schema.version} of {format_.subject}, which misreads records of version "
            f"{' or '.join(map(str, misread))}. In {FORMATS_CONFIG}, name the version that wrote "
            f"them, as in {example}."
        )
        return latest._replace(assumption=assumption, misread=tuple(misread))

    def _as_writer(self, schema: SchemaVersion, format_: Format) -> WriterSchema:
        problem = f"{FORMATS_CONFIG} names {format_}, but"
        if schema.schema_type != "PROTOBUF":
            return WriterSchema(schema, f"{problem} it is not Protobuf" if format_.message else "")
        parsed: Any = self._parse(schema)
        if isinstance(parsed, str):
            return WriterSchema(schema, f"{problem} {parsed}")
        try:
            return WriterSchema(schema, indexes=parsed.indexes_of(format_.message or None))
        except ValueError as error:
            return WriterSchema(schema, f"{problem} {error}")

    def _parse(self, schema: SchemaVersion) -> ParsedSchema | str:
        """Return a parsed schema, or the reason why it is invalid."""
        if self._removals != self.catalog.removals:
            self._removals = self.catalog.removals
            self._parsed.clear()
        key = schema.subject, schema.version
        if key not in self._parsed:
            try:
                self._parsed[key] = self._parser.parse(schema)
            except ImportError, MemoryError, OSError, Unavailable:
                raise
            except Exception as error:  # noqa: BLE001 -- see `_decode`
                self._parsed[key] = f"its schema cannot be used: {_reason(error)}"
        return self._parsed[key]


def _record_type(writer: WriterSchema, parsed: ParsedSchema, payload: bytes) -> RecordType:
    record_type = parsed.record_type(payload)
    is_untitled = not record_type.name and writer.schema.schema_type == "JSON"
    return record_type._replace(name=writer.schema.subject) if is_untitled else record_type


def _placeholder(format_: Format) -> SchemaVersion:
    return SchemaVersion(str(format_), 0, 0, "", "")


def _plain_key(data: bytes, dialect: JsonDialect | None) -> object:
    """Read the key inside a window as a JSON object or a string. Raises ValueError for bytes."""
    text = data.decode(errors="surrogateescape")
    if "\0" in text or not is_unicode(text):
        raise ValueError("the key in the window is not text. Name its format: windowed(long)")
    if text.startswith("{"):
        with suppress(ValueError):
            return parse_json(text) if dialect is None else reformatted(text)
    return text if dialect is None else msgspec.json.encode(text).decode()


def _encoded(parsed: ParsedSchema, text: str, like: bytes | None) -> bytes:
    """Return the payload for JSON. Raises ValueError unless that stores it unchanged."""
    losses: Losses = {}
    try:
        payload = parsed.encode(text, like, losses)
    except ValueError:
        raise
    except Exception as error:
        raise ValueError(f"the value cannot be encoded: {_reason(error)}") from error
    for location, loss in losses.items():
        raise ValueError(f"{location} would change: {loss}")
    return payload


def _reason(error: Exception) -> str:
    kind = "" if isinstance(error, ValueError) else f"{type(error).__name__}: "
    return f"{kind}{error}".strip(": ") or type(error).__name__
