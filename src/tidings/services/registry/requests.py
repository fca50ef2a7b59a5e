"""Requests to a registry and its replies, without HTTP."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TypeVar

import msgspec

from tidings.data.schemas.catalog import Record
from tidings.types import Json

VERSION_MAX = 2**31 - 1

T = TypeVar("T")


class Refused(Exception):
    """An error response."""

    def __init__(self, code: int, message: str) -> None:
        """Refuse a request; the first three digits of the code are the HTTP status."""
        super().__init__(message)
        self.code = code

    @property
    def status(self) -> int:
        """The HTTP status."""
        return int(str(self.code)[:3])


@dataclass(frozen=True, slots=True)
class Reply:
    """A reply, sent once the records are in the topic."""

    body: Json
    """A string is sent as it is, everything else as JSON."""
    records: Sequence[Record] = ()
    notes: Sequence[str] = ()
    """Warnings for the client's user."""


@dataclass(frozen=True, slots=True)
class Request:
    """A request of a client."""

    method: str
    path: Sequence[str]
    """The parts of the path, decoded."""
    query: Mapping[str, Sequence[str]] = field(default_factory=dict)
    body: bytes = b""
    knows_guids: bool = False
    """Whether the client accepts fields that early registries did not have."""

    @property
    def asks_for_id(self) -> bool:
        """Whether this is a schema lookup by id, as deserializers send it."""
        return tuple(self.path[-3:-1]) == ("schemas", "ids")

    def flag(self, name: str) -> bool:
        """Return whether a parameter of the query is true; Python's clients write it `True`."""
        word = self.text(name).lower()
        if word not in ("true", "false", ""):
            raise Refused(400, f"{name} must be true or false, not {self.text(name)!r}")
        return word == "true"

    def text(self, name: str) -> str:
        """Return a parameter of the query; "" if it is not there."""
        return self.query[name][0] if self.query.get(name) else ""

    def number(self, name: str, default: int) -> int:
        """Return an integer query parameter."""
        try:
            return int(self.text(name) or default)
        except ValueError as error:
            raise Refused(400, f"{name} must be an integer, not {self.text(name)!r}") from error

    def page(self, items: Sequence[T]) -> list[T]:
        """Return the part of a list that `offset` and `limit` name."""
        offset, limit = max(self.number("offset", 0), 0), self.number("limit", -1)
        return list(items[offset : offset + limit] if limit >= 0 else items[offset:])

    def read(self, kind: type[T]) -> T:
        """Return the body; refuse the request if it is missing or malformed."""
        if not self.body:
            raise Refused(422, "The request has no body")
        try:
            return msgspec.json.decode(self.body, type=kind)
        except (ValueError, RecursionError) as error:
            raise Refused(400, f"Invalid request body: {error}") from error


def version_number(text: str) -> int | None:
    """Return the number of a version; None for the latest."""
    try:
        number = -1 if text.strip().lower() == "latest" else int(text)
    except ValueError:
        number = 0
    if number == -1:
        return None
    if not 1 <= number <= VERSION_MAX:
        raise Refused(
            42202,
            f"The specified version '{text}' is not a valid version id: it is a number from 1 to "
            f"{VERSION_MAX}, or 'latest'",
        )
    return number
