"""Keys and values that have a schema of the cluster's registry."""

import asyncio
from collections.abc import Sequence
from functools import partial
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import quote

import msgspec
from starlette.requests import Request
from starlette.types import ASGIApp, Message

from tidings.client.cluster import Cluster
from tidings.client.schemas import RegisteredSchemas
from tidings.services.rest_proxy.formats import SCHEMA_TYPES, Format
from tidings.services.rest_proxy.messages import NOT_CONVERTED, Failure
from tidings.types import Json


class WrittenBy(NamedTuple):
    """The schema of the keys or values in a request."""

    id: int
    subject: str
    version: int


class ProxySchemas:
    """Writes and reads with schemas; without a registry it refuses both."""

    def __init__(self, registry: ASGIApp | None) -> None:
        """Use the registry of the same broker."""
        self._registry = registry
        self._known = RegisteredSchemas() if registry is not None else None

    async def writer(
        self,
        request: Request,
        subject: str,
        name: Format,
        schema: str | None,
        schema_id: int | None,
    ) -> WrittenBy | None:
        """Return the schema that a request names by its text or id; a new one is registered.

        Raises:
            Failure: The registry refuses it.
        """
        if schema is not None:
            path = ["subjects", subject, "versions"]
            body = {"schema": schema, "schemaType": SCHEMA_TYPES[name]}
            schema_id = (await self._ask(request, "POST", path, body))["id"]
        if schema_id is None:
            return None
        found = await self._ask(request, "GET", ["schemas", "ids", str(schema_id), "versions"])
        places = sorted(found, key=lambda each: (each["subject"] != subject, -each["version"]))
        return WrittenBy(schema_id, places[0]["subject"], places[0]["version"])

    async def encode(self, cluster: Cluster, schema: WrittenBy, content: msgspec.Raw) -> bytes:
        """Return a value in JSON as a serializer writes it.

        Raises:
            Failure: It does not fit the schema.
        """
        known = self._checked()
        # Its id may be known already, from a subject with the same schema.
        if known.id_of(schema.subject, schema.version) != schema.id:
            await known.refresh(cluster)
        text = bytes(content).decode()
        encode = partial(known.encode, schema.subject, schema.version, text, None)
        try:
            return await asyncio.get_running_loop().run_in_executor(None, encode)
        except ValueError as error:
            raise Failure(NOT_CONVERTED, f"A key or value does not fit: {error}") from error

    async def decode(self, cluster: Cluster, data: bytes | None) -> Json:
        """Return a key or value for a response.

        Raises:
            Failure: It was written without a registered schema.
        """
        if data is None:
            return None
        found = await self._checked().decode(cluster, data)
        if found is None:
            raise Failure(
                NOT_CONVERTED, "A record has no registered schema. Read it with the format binary."
            )
        return found.value

    def _checked(self) -> RegisteredSchemas:
        if self._known is None:
            raise Failure(422, "This format needs a schema registry, and the broker has none.")
        return self._known

    async def _ask(
        self, request: Request, method: str, path: Sequence[str], body: Json = None
    ) -> Json:
        """Ask the registry with the rights of the sender of a request."""
        self._checked()
        assert self._registry is not None, "or there are no schemas"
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
        await self._registry(scope, receive, send)
        answer = msgspec.json.decode(b"".join(received))
        if status != HTTPStatus.OK:
            raise Failure(answer["error_code"], answer["message"])
        return answer
