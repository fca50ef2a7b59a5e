"""The interface of all formats of schemas."""

import hashlib
from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple, Protocol

from tidings.types import Json


class InvalidSchema(Exception):
    """A schema is malformed, or a schema that it needs is missing; the text says which."""


class ParsedSchema(Protocol):
    """A parsed schema."""

    @property
    def text(self) -> str:
        """The schema as it is stored."""

    @property
    def identity(self) -> bytes:
        """Equal for two schemas of a format that clients take for one."""

    def faults(self) -> Sequence[str]:
        """Return why this cannot be registered as a new schema, with the places.

        A schema that came from another registry may have faults. It is found and used all the same.
        """

    def misreads(self, writer: "ParsedSchema", *, is_lenient: bool = False) -> list[str]:
        """Return why this schema cannot read every value of another one of the same format.

        Empty if it can. Leniently, JSON objects have only the properties that their schema names.
        """

    def objections(self, writer: "ParsedSchema", *, is_lenient: bool = False) -> Sequence[str]:
        """Return what other registries object to, where `misreads` found nothing.

        It is for users who also have such a registry: this change passes here and fails there.
        """

    def rendered(self, form: str) -> str:
        """Return the schema in the form that a client names; `text` if the format lacks it.

        `normalized` is the same for schemas that differ only in their order or spaces.
        """

    def decode(self, payload: bytes) -> Json | object:
        """Return the value of a record that was written with this schema.

        Raises:
            ValueError: The bytes do not fit the schema.
        """

    def told(self, payload: bytes) -> str:
        """Return the value of a record in JSON, from which `encode` makes the same value.

        Raises:
            ValueError: The bytes do not fit the schema.
        """

    def encode(self, text: str, like: bytes | None = None) -> bytes:
        """Return the payload of a value in JSON, written as `told` returns it.

        `like` is the payload of a message of the same type: a Protobuf schema may have several.

        Raises:
            ValueError: The value does not fit the schema; the text says why.
        """


class FarTime:
    """A date or time for which Python has no value, such as one after the year 9999."""

    __slots__ = ("count",)

    def __init__(self, count: int) -> None:
        self.count = count
        """As it was written."""


class RoundedTime(datetime):
    """A timestamp whose nanoseconds were cut off."""


class Referenced(NamedTuple):
    """A schema that another one refers to, with its name there."""

    name: str
    schema: ParsedSchema


class Source(NamedTuple):
    """A schema before it is parsed."""

    text: str
    references: Sequence[Referenced] = ()


def identity_of(content: bytes, references: Sequence[Referenced] = ()) -> bytes:
    """Return a digest of a schema and of the schemas that it refers to."""
    digest = hashlib.blake2b(content, digest_size=16)
    for name, schema in sorted(references, key=lambda each: each.name):
        digest.update(b"\0" + name.encode() + b"\0" + schema.identity)
    return digest.digest()
