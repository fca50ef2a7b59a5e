"""The interface that all schema formats implement."""

import hashlib
from collections.abc import Sequence
from datetime import datetime
from enum import StrEnum, auto
from typing import NamedTuple, Protocol

from tidings.data.schemas.record_types import RecordType
from tidings.types import Json

Losses = dict[str, str]
"""For each location in a value, how a conversion has changed it."""


class JsonDialect(StrEnum):
    """The form of a value as JSON."""

    PRINTED = auto()
    """One line, for `tidings consume` and downloads."""
    EDITABLE = auto()
    """For the console: JSON keeps its layout, and well-known types have their usual forms."""
    STANDARD = auto()
    """Like `EDITABLE`, but Avro has the JSON encoding of its specification."""


class InvalidSchema(Exception):
    """A schema is malformed or references a missing schema. The message gives the cause."""


class ParsedSchema(Protocol):
    """A parsed schema."""

    @property
    def text(self) -> str:
        """The schema as it is stored."""

    @property
    def identity(self) -> bytes:
        """A digest of the canonical form, equal for equivalent schemas of one format."""

    def faults(self) -> Sequence[str]:
        """Return the problems that prevent registering this as a new schema, with their locations.

        A schema imported from another registry may have faults. It can still be looked up and used.
        """

    def misreads(self, writer: ParsedSchema, *, is_lenient: bool = False) -> list[str]:
        """Return the reasons why this schema cannot read all values of `writer`.

        Both schemas must have the same format. In lenient mode, JSON objects are assumed to have
        only their declared properties.
        """

    def objections(self, writer: ParsedSchema, *, is_lenient: bool = False) -> Sequence[str]:
        """Return the problems that other registries would report even if `misreads` finds none.

        This warns users who also run another registry that a change accepted here would fail there.
        """

    def rendered(self, form: str) -> str:
        """Return the schema in the requested form, or `text` if that form is not supported.

        `normalized` is the same for schemas that differ only in order or whitespace.
        """

    def record_type(self, payload: bytes) -> RecordType:
        """Return the type of a payload's value. It has no name if the value is not an object.

        Raises:
            ValueError: The schema has no such type.
        """

    def decode(
        self, payload: bytes, losses: Losses | None = None, *, names_types: bool = False
    ) -> Json | object:
        """Decode a payload that was written with this schema.

        If another payload could give the same value, that is noted in `losses` or by a type such
        as `PartialObject`. With `names_types`, all records in a union get their type's name.

        Raises:
            ValueError: The bytes do not match the schema.
        """

    def to_json(
        self,
        payload: bytes,
        dialect: JsonDialect = JsonDialect.EDITABLE,
        losses: Losses | None = None,
    ) -> str:
        """Decode a payload to JSON text that round-trips through `encode`, except for `losses`.

        Raises:
            ValueError: The bytes do not match the schema.
        """

    def encode(self, text: str, like: bytes | None = None, losses: Losses | None = None) -> bytes:
        """Encode JSON text, in the form that `to_json` returns, as a payload.

        `like` is a payload with the same message type, since a Protobuf schema may have several.
        Values that had to be rounded are noted in `losses`.

        Raises:
            ValueError: The value does not match the schema. The message says why.
        """


class OutOfRangeTime:
    """A date or time outside Python's range, such as one after the year 9999."""

    __slots__ = ("count",)

    def __init__(self, count: int) -> None:
        self.count = count
        """The raw number stored in the record."""


class RoundedTime(datetime):
    """A timestamp whose nanoseconds were truncated."""


class PartialObject(dict[str, Json]):
    """An object that lacks something that its record has, such as an unknown Protobuf field."""


class Referenced(NamedTuple):
    """A referenced schema, with the name under which it is imported."""

    name: str
    schema: ParsedSchema


class SchemaSource(NamedTuple):
    """An unparsed schema."""

    text: str
    references: Sequence[Referenced] = ()


def identity_of(content: bytes, references: Sequence[Referenced] = ()) -> bytes:
    """Return a digest of a schema and of the schemas that it refers to."""
    digest = hashlib.blake2b(content, digest_size=16)
    for name, schema in sorted(references, key=lambda reference: reference.name):
        digest.update(b"\0" + name.encode() + b"\0" + schema.identity)
    return digest.digest()
