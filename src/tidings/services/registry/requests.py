"""Registry requests and replies, independent of the HTTP layer."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import msgspec

from tidings.data.schemas.catalog import SchemaRecord
from tidings.types import Json

VERSION_MAX = 2**31 - 1


class RegistryError(Exception):
    """An error response."""

    def __init__(self, code: int, message: str) -> None:
        """The first three digits of `code` are the HTTP status."""
        super().__init__(message)
        self.code = code

    @property
    def status(self) -> int:
        """The HTTP status."""
        return int(str(self.code)[:3])


@dataclass(frozen=True, slots=True)
class Reply:
    """A reply, sent after its records have been appended to the topic."""

    body: Json
    """The response body. A string is sent verbatim, and any other value as JSON."""
    records: Sequence[SchemaRecord] = ()
    notes: Sequence[str] = ()
    """Warnings to show to the user."""


@dataclass(frozen=True, slots=True)
class Request:
    """A client request."""

    method: str
    path: Sequence[str]
    """The decoded path segments."""
    query: Mapping[str, Sequence[str]] = field(default_factory=dict)
    body: bytes = b""
    knows_guids: bool = False
    """Whether the client accepts newer response fields, such as GUIDs."""

    @property
    def asks_for_id(self) -> bool:
        """Whether this request looks up a schema by id, as deserializers do."""
        return tuple(self.path[-3:-1]) == ("schemas", "ids")

    def flag(self, name: str) -> bool:
        """Return a boolean query parameter, ignoring case because Python clients send `True`."""
        word = self.text(name).lower()
        if word not in ("true", "false", ""):
            raise RegistryError(400, f"{name} must be true or false, not {self.text(name)!r}")
        return word == "true"

    def text(self, name: str) -> str:
        """Return a query parameter, or an empty string if it is missing."""
        return self.query[name][0] if self.query.get(name) else ""

    def number(self, name: str, default: int) -> int:
        """Return an integer query parameter."""
        try:
            return int(self.text(name) or default)
        except ValueError as error:
            raise RegistryError(
                400, f"{name} must be an integer, not {self.text(name)!r}"
            ) from error

    def page[T](self, items: Sequence[T]) -> list[T]:
        """Return the slice of a list that the `offset` and `limit` parameters select."""
        offset, limit = max(self.number("offset", 0), 0), self.number("limit", -1)
        return list(items[offset : offset + limit] if limit >= 0 else items[offset:])

    def read[T](self, kind: type[T]) -> T:
        """Parse the JSON body. Raises Refused if the body is missing or malformed."""
        if not self.body:
            raise RegistryError(422, "The request has no body")
        try:
            return msgspec.json.decode(self.body, type=kind)
        except (ValueError, RecursionError) as error:
            raise RegistryError(400, f"Invalid request body: {error}") from error


def version_number(text: str) -> int | None:
    """Parse a version number. Returns None for the latest version."""
    try:
        number = -1 if text.strip().lower() == "latest" else int(text)
    except ValueError:
        number = 0
    if number == -1:
        return None
    if not 1 <= number <= VERSION_MAX:
        raise RegistryError(
            42202,
            f"The specified version '{text}' is not a valid version id: use a number from 1 to "
            f"{VERSION_MAX}, or 'latest'",
        )
    return number
