"""The schemas of `tidings produce`: serializes with the chosen ones, and notices missing ones."""

from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from typing import NamedTuple

from tidings.cli.output import warn
from tidings.cli.records.produce_input import Unserialized
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.loading.outgoing import Encoder
from tidings.client.schemas import RegisteredSchemas
from tidings.errors import InvalidRequest, TidingsError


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


class PlainJsonCheck:
    """Keeps the JSON documents of `--json` out of a topic whose consumers expect a schema."""

    def __init__(self, cluster: Cluster, topic: str, *, is_allowed: bool) -> None:
        self._cluster = cluster
        self._topic = topic
        self._checked = {"key", "value"} if is_allowed else set[str]()

    @cached_property
    def _schemas(self) -> RegisteredSchemas:
        return RegisteredSchemas()

    async def check(self, unserialized: Mapping[str, Unserialized]) -> None:
        """Raise InvalidRequest if the topic has a schema for a part that is not serialized."""
        for part, line in unserialized.items():
            if part in self._checked:
                continue
            self._checked.add(part)
            subject = f"{self._topic}-{part}"
            option = "--key-schema" if part == "key" else "--schema"
            with suppress(TidingsError, BrokerRefused):  # A producer need not read schemas.
                await self._schemas.refresh(self._cluster)
            if self._schemas.version(subject) is not None:
                raise InvalidRequest(
                    f"the {part} on line {line.number} is plain JSON, but the topic has a "
                    f"registered schema. To serialize it, add {option} {subject}. To store it as "
                    "it is, add --plain-json."
                )
            if line.is_decoded:
                warn(
                    f"the {part} on line {line.number} is stored as plain JSON, although it was "
                    f"decoded. To serialize it, add {option} SUBJECT."
                )
