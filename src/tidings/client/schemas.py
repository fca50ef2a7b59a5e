"""Encodes and decodes records with the schemas in a cluster's registry topic."""

import asyncio
from collections.abc import Iterable
from difflib import get_close_matches
from functools import partial
from typing import TYPE_CHECKING

from tidings.client.cluster import Cluster
from tidings.errors import InvalidRequest
from tidings.inputs.record_formats import SCALARS, SCHEMA
from tidings.protocol.batches.columns import RecordColumns

if TYPE_CHECKING:
    from tidings.data.schemas.encoding import SchemaEncoder
    from tidings.data.schemas.lookup import Origin
    from tidings.data.schemas.parsed_schema import ParsedSchema
    from tidings.data.schemas.topic_records import SchemaVersion

PREPARED_MAX = 100_000
"""The maximum number of schema lookups that `prepare` remembers."""

_PREFIX_BYTES = 5


class RegisteredSchemas:
    """The registered schemas of a cluster. Parsing a schema requires the `registry` extra.

    Synchronous methods use the schemas that `refresh` or `prepare` has loaded. They can take half a
    second for the first record of a schema, so servers must call them in a thread.
    """

    def __init__(self) -> None:
        from tidings.client.schema_topic import SchemaTopic  # noqa: PLC0415 -- slow to import
        from tidings.data.schemas.decoding import Decoder  # noqa: PLC0415

        self._topic = SchemaTopic()
        self.decoder: Decoder = Decoder(self._topic.catalog)
        self._expirations, self._loaded_after = 0, -1
        # The topics, parts and subject versions that were looked up in a current catalog.
        self._prepared: set[tuple[Origin, str, int]] = set()
        self._lock = asyncio.Lock()

    async def refresh(self, cluster: Cluster) -> None:
        """Load the schemas that were registered since the last call.

        Raises:
            Unavailable: The cluster did not respond.
        """
        async with self._lock:
            await self._topic.read_new(cluster)

    def expire(self) -> None:
        """Note that records were fetched, whose schemas may be newer than those loaded."""
        self._expirations += 1

    async def prepare(
        self, cluster: Cluster, origin: Origin, data: bytes | None, header: bytes | None = None
    ) -> SchemaVersion | None:
        """Load and parse the schema of a key or value; return None if it has no registered schema.

        Any binary record can appear to start with a schema id, so new schemas are loaded only once
        after each `expire`. `header` is the result of `schema_header`.

        Raises:
            Unavailable: The cluster did not respond.
            ImportError: The record has a schema, but the extra is not installed.
        """
        if origin.format is not None and origin.format.name != SCHEMA:
            if origin.format.name in SCALARS:
                return None
            origin = origin._replace(format=origin.format.inner)  # The key precedes its window.
            return await self.prepare(cluster, origin, data)
        if data is None or not (header or origin.format or data.startswith(b"\0")):
            return None
        async with self._lock:
            schema = self._writer_schema(origin, data, header)
            if schema is not None and (origin, schema.subject, schema.version) in self._prepared:
                return schema
            # Even if the id is known, a newer context may have it too.
            if self._loaded_after != self._expirations:
                expirations = self._expirations
                await self._topic.read_new(cluster)
                self._loaded_after = expirations
                if origin.format is not None:
                    # This parses and compares the versions of its subject.
                    compare = partial(self.decoder.named_writer, origin)
                    await asyncio.get_running_loop().run_in_executor(None, compare)
                schema = self._writer_schema(origin, data, header)
            if schema is not None and schema.schema_type:
                loop = asyncio.get_running_loop()
                await loop.run_in_executor(None, partial(self.decoder.prepare, schema))
                if len(self._prepared) >= PREPARED_MAX:
                    self._prepared.clear()
                self._prepared.add((origin, schema.subject, schema.version))
        return schema

    async def prepare_all(
        self, cluster: Cluster, origins: Iterable[Origin], records: RecordColumns
    ) -> None:
        """Call `prepare` once for each schema that the keys and values of some records may have."""
        from tidings.data.schemas.decoding import schema_header  # noqa: PLC0415 -- slow to import

        for origin in origins:
            part = origin.part
            contents = records.keys if part == "key" else records.values
            starts = {
                (data[:_PREFIX_BYTES], schema_header(headers, part) if headers else None)
                for data, headers in zip(contents, records.headers, strict=True)
                if data is not None and (headers or origin.format or data[:1] == b"\0")
            }
            for data, header in starts:
                await self.prepare(cluster, origin, data, header)

    def _writer_schema(
        self, origin: Origin, data: bytes, header: bytes | None
    ) -> SchemaVersion | None:
        unframed = self.decoder.unframe(origin, data, header)
        return None if unframed is None else unframed[0].schema

    async def load(self, schema: SchemaVersion) -> ParsedSchema:
        """Call `parsed` in a thread."""
        async with self._lock:
            return await asyncio.get_running_loop().run_in_executor(None, self.parsed, schema)

    def parsed(self, schema: SchemaVersion) -> ParsedSchema:
        """Return a parsed schema, or raise InvalidRequest if it is invalid."""
        parsed = self.decoder.parsed(schema)
        if parsed is None:
            raise InvalidRequest(f"version {schema.version} of {schema.subject} cannot be parsed")
        return parsed

    def version(self, subject: str, version: int | None = None) -> SchemaVersion | None:
        """Return a version of a subject, by default the latest."""
        if version is not None:
            return self._topic.catalog.version(subject, version)
        versions = self._topic.catalog.live(subject)
        return versions[-1] if versions else None

    def encoder(
        self, subject: str, version: int | None = None, message: str | None = None
    ) -> SchemaEncoder:
        """Return an encoder for a version of a subject, by default the latest.

        Raises:
            InvalidRequest: There is no such schema, or `message` does not select a message.
        """
        from tidings.data.schemas.encoding import SchemaEncoder  # noqa: PLC0415 -- slow to import

        schema = self.version(subject, version)
        if schema is None and self.version(subject) is not None:
            raise InvalidRequest(f"{subject} has no version {version}.")
        if schema is None:
            similar = get_close_matches(subject, self._topic.catalog.subjects, 1)
            hint = f"Did you mean {similar[0]}?" if similar else "Register its schema first."
            raise InvalidRequest(f"Subject {subject} does not exist. {hint}")
        try:
            return SchemaEncoder(schema, self.parsed(schema), message)
        except ValueError as error:
            raise InvalidRequest(f"{subject}: {error}") from error
