"""Decodes keys and values with the schemas in the cluster's registry."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from tidings.client.authorized_operations import may_read
from tidings.client.cluster import Cluster
from tidings.client.schemas import RegisteredSchemas
from tidings.data.schemas.avro.example import example_payload
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.lookup import Origin, own_subject
from tidings.data.schemas.parsed_schema import InvalidSchema, JsonDialect
from tidings.data.schemas.topic_records import TOPIC, SchemaVersion
from tidings.errors import InvalidRequest, TidingsError
from tidings.system import extras


class Registered(NamedTuple):
    """A decoded key or value, and its schema."""

    text: str
    """The decoded data as JSON."""
    schema: str
    """The schema's format, subject and version, for display."""
    subject: str = ""
    version: int = 0
    has_format: bool = False
    """Whether the topic config `record.formats` says how it is encoded."""


class Schemas:
    """The registered schemas. A visitor has access either to all schemas or to none."""

    def __init__(self) -> None:
        self.registered = RegisteredSchemas()

    @property
    def catalog(self) -> Catalog:
        """The subjects and their versions."""
        return self.registered.decoder.catalog

    async def visible(self, cluster: Cluster) -> Schemas:
        """Return the schemas that the user of `cluster` may read.

        Raises:
            Unavailable: The cluster did not respond.
        """
        if not await may_read(cluster, TOPIC):
            return Schemas()
        await self.registered.refresh(cluster)
        return self

    def decode(
        self, origin: Origin, header: bytes | None, dialect: JsonDialect, data: bytes | None
    ) -> Registered | None:
        """Decode a key or value, or return None if it has no schema. Call it in a thread.

        `header` is the record header that names the schema. For invalid data, `text` is empty.
        """
        try:
            decoded = self.registered.decoder.to_json(origin, data, header, dialect)
        except ImportError:
            return Registered("", "a schema. " + extras.REGISTRY.missing_message("Decoding it"))
        if decoded is None:
            return None
        if decoded.is_ambiguous:
            return Registered("", f"a schema, but {decoded.reason}")
        name = _name_of(decoded.schema) if origin.format is None else _name_of_format(origin)
        if decoded.assumption:
            name += " (assumed: other contexts have the same schema id)"
        if decoded.loss:
            return Registered("", f"{name}, but JSON cannot show it: {decoded.loss}")
        if decoded.reason:
            return Registered("", f"{name}, which it does not fit: {decoded.reason}")
        if origin.format is not None:
            return Registered(decoded.value, name, has_format=True)
        return Registered(decoded.value, name, decoded.schema.subject, decoded.schema.version)

    def latest(self, origin: Origin) -> dict[str, object] | None:
        """Return the latest schema of a topic's keys or values, or None if there is none.

        Also returns None if the `registry` extra is not installed. Call it in a thread.
        """
        if origin.format is not None:
            return {"has_format": True, "schema": _name_of_format(origin)}
        subject = own_subject(self.catalog, origin)
        version = self.registered.version(subject) if extras.REGISTRY.is_installed() else None
        if version is None:
            return None
        return {"subject": subject, "version": version.version, "schema": _name_of(version)} | (
            {"example": example} if (example := self._example(version)) else {}
        )

    def _example(self, version: SchemaVersion) -> str | None:
        """Return an example of an Avro schema's values as JSON, or None if there is none."""
        from tidings.data.schemas.avro.schema import AvroSchema  # noqa: PLC0415 -- slow to import

        with suppress(ValueError, InvalidSchema, TidingsError):
            parsed = self.registered.parsed(version) if version.schema_type == "AVRO" else None
            if isinstance(parsed, AvroSchema):
                payload = example_payload(parsed.schema)
                return None if payload is None else parsed.to_json(payload)
        return None

    def encode(self, subject: str, version: int, text: str, like: bytes | None) -> bytes:
        """Serialize JSON with a schema. Call it in a thread.

        Raises:
            InvalidRequest: The JSON does not match the schema, or required packages are missing.
        """
        with _encoding():
            return self.registered.decoder.encode(subject, version, text, like)

    def encode_format(self, origin: Origin, text: str) -> bytes:
        """Serialize JSON in the format of `origin`; see `encode`."""
        with _encoding():
            return self.registered.decoder.encode_format(origin, text)


@contextmanager
def _encoding() -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise InvalidRequest(str(error)) from error
    except ImportError as error:
        raise InvalidRequest(extras.REGISTRY.missing_message("Producing with a schema")) from error


def _name_of_format(origin: Origin) -> str:
    return f"the format {origin.format}"


def _name_of(schema: SchemaVersion) -> str:
    return f"{schema.schema_type.capitalize()}, {schema.subject} version {schema.version}"
