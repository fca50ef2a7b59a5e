"""Avro schemas, following the rules of Avro's Java library, which other registries use."""

import json
import re
from base64 import b64decode, b64encode
from collections.abc import Iterator, Sequence

from tidings.data.schemas.avro.compatibility import misreadings
from tidings.data.schemas.avro.reader import PayloadReader, member_of, record_type_of
from tidings.data.schemas.avro.schema_writer import canonical, normalized
from tidings.data.schemas.avro.types import AvroReader
from tidings.data.schemas.avro.writer import from_standard, payload_of
from tidings.data.schemas.json_text import check_depth, compact, json_text, parse_json
from tidings.data.schemas.literals import parse_value
from tidings.data.schemas.parsed_schema import (
    InvalidSchema,
    JsonDialect,
    Losses,
    ParsedSchema,
    SchemaSource,
    identity_of,
)
from tidings.data.schemas.record_types import RecordType
from tidings.types import Json

_COMMENT = re.compile(r'("(?:[^"\\]|\\.)*")|//[^\n]*|/\*.*?\*/', re.DOTALL)
"""Avro's Java library allows comments. Strings are matched first, since URLs contain `//`."""


class AvroSchema:
    """An Avro schema, including the types that it uses from referenced schemas."""

    def __init__(self, source: SchemaSource) -> None:
        """Parse a schema.

        Raises:
            InvalidSchema: The text is not a valid Avro schema.
        """
        # All schemas that this one needs, in dependency order.
        self.documents = _documents(source)
        reader = AvroReader()
        try:
            for dependency in self.documents.values():
                reader.read(dependency)
            document = _document(source.text)
            self.schema = reader.read(document)
            self._faults = reader.faults
            self._known = [referenced.schema.name for referenced in _referenced(source)]
            written = canonical(self.schema, self._known)
            check_depth(written)
            self.text = compact(written)
            # References are not part of the identity, so a schema equals its inlined form.
            self.identity = identity_of(json.dumps(normalized(self.schema)).encode())
        except InvalidSchema as error:
            raise InvalidSchema(f"invalid Avro schema: {error}") from error
        except RecursionError as error:
            raise InvalidSchema("the types are nested too deeply") from error
        self.documents[self.text] = document
        self._readers: dict[tuple[JsonDialect | None, bool], PayloadReader] = {}
        self._record_types: dict[str, RecordType] = {}
        self.is_bytes = self.schema.kind == "bytes" and not self.schema.attributes
        """Whether the schema is plain `bytes`, which serializers write without encoding."""

    def faults(self) -> Sequence[str]:
        """See `ParsedSchema`. Reports names and defaults that Avro forbids."""
        return self._faults

    def misreads(self, writer: ParsedSchema, *, is_lenient: bool = False) -> list[str]:
        """See `ParsedSchema`. The rules are those of Avro's specification."""
        del is_lenient
        assert isinstance(writer, AvroSchema), "only schemas of the same format are compared"
        return misreadings(self.schema, writer.schema)

    def objections(self, writer: ParsedSchema, *, is_lenient: bool = False) -> Sequence[str]:
        """See `ParsedSchema`. Always empty."""
        del writer, is_lenient
        return ()

    def rendered(self, form: str) -> str:
        """See `ParsedSchema`. `resolved` inlines the definitions of all types."""
        match form:
            case "normalized":
                return compact(normalized(self.schema, self._known))
            case "resolved":
                return compact(canonical(self.schema))
            case _:
                return self.text

    def record_type(self, payload: bytes) -> RecordType:
        """See `ParsedSchema`."""
        member = member_of(self.schema, payload)
        if member.name not in self._record_types:
            self._record_types[member.name] = record_type_of(member)
        return self._record_types[member.name]

    def decode(
        self, payload: bytes, losses: Losses | None = None, *, names_types: bool = False
    ) -> Json | object:
        """See `ParsedSchema`. Logical types become datetime, Decimal and UUID objects."""
        if self.is_bytes:
            return payload
        return self._reader(None, names_types=names_types).read(payload, losses)

    def to_json(
        self,
        payload: bytes,
        dialect: JsonDialect = JsonDialect.EDITABLE,
        losses: Losses | None = None,
    ) -> str:
        """See `ParsedSchema`."""
        if self.is_bytes:
            is_standard = dialect is JsonDialect.STANDARD
            return compact(
                payload.decode("latin-1") if is_standard else b64encode(payload).decode()
            )
        return json_text(self._reader(dialect).read(payload, losses), dialect)

    def encode(self, text: str, like: bytes | None = None, losses: Losses | None = None) -> bytes:
        """See `ParsedSchema`."""
        del like
        losses = {} if losses is None else losses
        value = parse_value(text, losses)
        if self.is_bytes and isinstance(value, str):
            return b64decode(value, validate=True)
        return payload_of(value, self.schema, losses)

    def from_avro_json(self, text: str) -> bytes:
        """Encode Avro's standard JSON. Raises ValueError if it does not match the schema.

        This is the inverse of `to_json` in the standard dialect.
        """
        value = from_standard(parse_value(text, {}), self.schema)
        return (
            value
            if self.is_bytes and isinstance(value, bytes)
            else payload_of(value, self.schema, {})
        )

    def _reader(self, dialect: JsonDialect | None, *, names_types: bool = False) -> PayloadReader:
        key = dialect, names_types
        if key not in self._readers:
            self._readers[key] = PayloadReader(self.schema, dialect, names_types=names_types)
        return self._readers[key]


def parse_all(sources: Sequence[SchemaSource]) -> list[ParsedSchema | InvalidSchema]:
    """Parse schemas, and return the parsed schema or the error for each source."""
    results: list[ParsedSchema | InvalidSchema] = []
    for source in sources:
        try:
            results.append(AvroSchema(source))
        except InvalidSchema as error:
            results.append(error)
    return results


def _document(text: str) -> Json:
    try:
        return parse_json(text)[0]
    except InvalidSchema:
        return parse_json(_COMMENT.sub(r"\1 ", text))[0]


def _referenced(source: SchemaSource) -> Iterator[AvroSchema]:
    for _, schema in source.references:
        assert isinstance(schema, AvroSchema), "a schema only references schemas of the same format"
        yield schema


def _documents(source: SchemaSource) -> dict[str, Json]:
    """Return all directly and indirectly referenced schemas, keyed by their text."""
    by_text: dict[str, Json] = {}
    for schema in _referenced(source):
        by_text |= schema.documents
    return by_text
