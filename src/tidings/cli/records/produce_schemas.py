"""Serializes the records of `tidings produce` with the chosen schemas."""

from collections.abc import Mapping
from typing import NamedTuple

from tidings.client.loading.outgoing import Encoder
from tidings.client.schemas import RegisteredSchemas
from tidings.errors import InvalidRequest


class SchemaChoice(NamedTuple):
    """The value of `--schema` or `--key-schema`, with its Protobuf message name."""

    part: str
    reference: str | None
    message: str | None

    def encoder(self, schemas: RegisteredSchemas, *, allows_rounding: bool) -> Encoder | None:
        """Return the encoder for the key or the value, or None if it has no schema."""
        if self.reference is None:
            return None
        subject, _, version = self.reference.rpartition("@")
        if subject and version.isdecimal():
            encoder = schemas.encoder(subject, int(version), self.message)
        else:
            encoder = schemas.encoder(self.reference.removesuffix("@latest"), None, self.message)
        return encoder if allows_rounding else _ExactEncoder(encoder, self.part)


class _ExactEncoder:
    """Raises InvalidRequest for a document that its schema would change."""

    def __init__(self, encoder: Encoder, part: str) -> None:
        self.losses = encoder.losses
        self._encoder = encoder
        self._part = part

    def encode(self, document: bytes) -> bytes:
        data = self._encoder.encode(document)
        for place, loss in self.losses.items():
            raise InvalidRequest(
                f"the schema changes {place.replace('the value', f'the {self._part}', 1)}: {loss}. "
                "To accept such changes, add --allow-rounding"
            )
        return data

    def field_types(self) -> Mapping[str, str]:
        return self._encoder.field_types()
