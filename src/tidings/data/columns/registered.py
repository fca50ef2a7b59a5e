"""Decodes keys and values with a registered schema, for a table."""

from collections.abc import Sequence
from typing import Any, NamedTuple
from uuid import UUID

from tidings import extras
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import Decoder, schema_header
from tidings.data.schemas.parsed import FarTime
from tidings.errors import InvalidRequest


class Found(NamedTuple):
    """What a registered schema makes of a key or value."""

    value: Any
    """None if there is none."""
    reason: str = ""
    """Why it, or a part of it, is missing."""


class RegisteredValues:
    """Decodes values by the schemas of a catalog."""

    def __init__(self, catalog: Catalog) -> None:
        self._decoder = Decoder(catalog)
        self._is_installed = extras.REGISTRY.is_installed()

    def decode(
        self, data: bytes, part: str, headers: Sequence[tuple[str, bytes | None]]
    ) -> Found | None:
        """Return a decoded `key` or `value`; None if the catalog has no schema for it.

        Raises:
            InvalidRequest: It has one, but the packages to decode it are missing.
        """
        header = schema_header(headers, part) if headers else None
        if data[:1] != b"\0" and header is None:
            return None
        if self._decoder.schema_of(data, header) is None:
            return None
        if not self._is_installed:
            raise InvalidRequest(
                extras.REGISTRY.missing_message("Decoding records with a registered schema")
            )
        found = self._decoder.read(data, header)
        if found is None or found.reason:
            return None if found is None else Found(None, found.reason)
        lost: list[str] = []
        value = _plain(found.value, "", lost)
        return Found(value, ", ".join(lost[:3]))


def _plain(value: Any, where: str, lost: list[str]) -> Any:  # noqa: ANN401 -- any value that a schema can have
    """Return a value without types that Arrow lacks; add to `lost` what has to be left out."""
    match value:
        case FarTime():
            lost.append(f"{where or 'it'} is a date or time beyond the years 1 to 9999")
            return None
        case UUID():
            return str(value)
        case dict():
            return {
                str(name): _plain(each, f"{where}.{name}".lstrip("."), lost)
                for name, each in value.items()
            }
        case list() | tuple():
            return [_plain(each, where, lost) for each in value]
        case _:
            return value
