"""Serializes and deserializes keys and values with the cluster's schema registry.

Avro uses the JSON encoding of the Avro specification, as Confluent's proxy does.
"""

from collections.abc import Callable, Sequence
from http import HTTPStatus
from typing import TYPE_CHECKING, NamedTuple, cast
from urllib.parse import quote

import msgspec
from starlette.requests import Request
from starlette.types import ASGIApp, Message

from tidings.client.cluster import Cluster
from tidings.client.schemas import RegisteredSchemas
from tidings.data.schemas.catalog import DEFAULT_CONTEXT
from tidings.data.schemas.decoding import schema_header
from tidings.data.schemas.lookup import Origin
from tidings.data.schemas.parsed_schema import JsonDialect
from tidings.protocol.batches.records import RecordFields
from tidings.services.rest_proxy.formats import SCHEMA_TYPES, Format
from tidings.services.rest_proxy.messages import INVALID_SCHEMA, NOT_CONVERTED, Failure
from tidings.types import Json
from tidings.web.limits import TOO_MANY_ELEMENTS, has_too_many_elements

if TYPE_CHECKING:
    from tidings.data.schemas.avro.schema import AvroSchema

_REGISTRY_INVALID_SCHEMA = 42201


class Serializer(NamedTuple):
    """Serializes the keys or the values of a request."""

    schema_id: int
    serialize: Callable[[bytes], bytes]
    """Serializes JSON. Raises ValueError on a schema mismatch. Call it in a thread."""


class ProxySchemas:
    """Serializes and deserializes with registered schemas. Both fail if there is no registry."""

    def __init__(self, registry: ASGIApp | None) -> None:
        """Use the registry that runs on the same broker as the proxy."""
        self._registry = registry
        self._schemas = RegisteredSchemas()

    async def serializer(
        self,
        request: Request,
        cluster: Cluster,
        subject: str,
        form: Format,
        text: str | None,
        schema_id: int | None,
    ) -> Serializer | None:
        """Return the serializer for a schema or schema id, or None if neither is given.

        A new schema is registered first.

        Raises:
            Failure: The schema is invalid, unknown, or in a different format.
        """
        if text is not None:
            body = {"schema": text, "schemaType": SCHEMA_TYPES[form]}
            registered = await self._ask(request, "POST", ["subjects", subject, "versions"], body)
            if schema_id not in (None, registered["id"]):
                raise Failure(422, f"The schema has the id {registered['id']}, not {schema_id}.")
            schema_id = registered["id"]
        if schema_id is None:
            return None
        # Verify the id with the sender's permissions.
        await self._ask(request, "GET", ["schemas", "ids", str(schema_id), "versions"])
        prefix = b"\0" + schema_id.to_bytes(4)
        catalog = self._schemas.decoder.catalog
        if catalog.owner(DEFAULT_CONTEXT, schema_id) is None:
            await self._schemas.refresh(cluster)
        schema = catalog.owner(DEFAULT_CONTEXT, schema_id)
        if schema is None or schema.schema_type != SCHEMA_TYPES[form]:
            raise Failure(INVALID_SCHEMA, f"Schema {schema_id} is not in the format {form}.")
        parsed = await self._schemas.load(schema)
        encode = cast("AvroSchema", parsed).from_avro_json if form == "avro" else parsed.encode

        def serialize(document: bytes) -> bytes:
            if has_too_many_elements(document):
                raise ValueError(TOO_MANY_ELEMENTS)
            return prefix + encode(document.decode())

        return Serializer(schema_id, serialize)

    def expire(self) -> None:
        """See `RegisteredSchemas.expire`."""
        self._schemas.expire()

    async def decode(self, cluster: Cluster, origin: Origin, record: RecordFields) -> Json:
        """Deserialize a record's key or value to JSON.

        Raises:
            Failure: The data has no registered schema, or does not match its schema.
        """
        part = origin.part
        data = record.key if part == "key" else record.value
        if data is None:
            return None
        self._require_registry()
        header = schema_header(record.headers, part)
        await self._schemas.prepare(cluster, origin, data, header)
        decoded = self._schemas.decoder.to_json(origin, data, header, JsonDialect.STANDARD)
        if decoded is None or decoded.reason:
            problem = decoded.reason if decoded else "it has no registered schema"
            raise Failure(
                NOT_CONVERTED, f"Cannot decode a {part}: {problem}. Read it with the binary format."
            )
        return msgspec.Raw(decoded.value)

    def _require_registry(self) -> ASGIApp:
        if self._registry is None:
            raise Failure(422, "This format requires a schema registry, and the broker has none.")
        return self._registry

    async def _ask(
        self, request: Request, method: str, path: Sequence[str], body: Json = None
    ) -> Json:
        """Call the registry with the permissions of the request's sender."""
        registry = self._require_registry()
        sent = b"" if body is None else msgspec.json.encode(body)
        status = 0
        received: list[bytes] = []

        async def receive() -> Message:
            return {"type": "http.request", "body": sent, "more_body": False}

        async def send(message: Message) -> None:
            nonlocal status
            if message["type"] == "http.response.start":
                status = message["status"]
            else:
                received.append(message.get("body", b""))

        raw_path = "/" + "/".join(quote(part, safe="") for part in path)
        scope = {
            **request.scope,
            "method": method,
            "path": raw_path,
            "raw_path": raw_path.encode(),
            "query_string": b"",
            "headers": [(b"content-type", b"application/json")],
        }
        await registry(scope, receive, send)
        response = msgspec.json.decode(b"".join(received))
        if status == HTTPStatus.OK:
            return response
        # The two APIs use the same codes for different errors.
        code = response["error_code"]
        is_invalid = code == _REGISTRY_INVALID_SCHEMA or status == HTTPStatus.NOT_FOUND
        raise Failure(INVALID_SCHEMA if is_invalid else code, response["message"])
