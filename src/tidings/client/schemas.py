"""Encodes and decodes records with the schemas in a cluster's registry topic."""

import asyncio
import re
from difflib import get_close_matches
from functools import partial
from typing import TYPE_CHECKING

from tidings.client.cluster import Cluster
from tidings.errors import InvalidRequest

if TYPE_CHECKING:
    from tidings.data.schemas.decoding import Decoded, DescribedValue
    from tidings.data.schemas.encoding import SchemaEncoder
    from tidings.data.schemas.parsed_schema import ParsedSchema
    from tidings.data.schemas.topic_records import SchemaVersion

REFRESH_INTERVAL_S = 1.0
"""The minimum interval between lookups of unknown schema ids.

Any binary record can appear to start with a schema id.
"""

CANDIDATES_MAX = 1000
"""The maximum number of zero bytes per batch that are tested as possible schema id prefixes."""

_PREFIX = re.compile(rb"\x00(?=(\x00...))", re.DOTALL)
"""Matches the magic byte followed by a schema id below 2²⁴. Registries assign ids starting at 1."""


class RegisteredSchemas:
    """The registered schemas of a cluster. Parsing a schema requires the `registry` extra.

    Synchronous methods use the schemas that `refresh` or `prepare` has loaded. They can take half a
    second for the first record of a schema, so servers must call them in a thread.
    """

    def __init__(self) -> None:
        from tidings.client.schema_topic import SchemaTopic  # noqa: PLC0415 -- slow to import
        from tidings.data.schemas.decoding import Decoder  # noqa: PLC0415

        self._topic = SchemaTopic()
        self._decoder = Decoder(self._topic.catalog)
        self._refreshed_s = -REFRESH_INTERVAL_S
        self._prepared: set[int] = set()
        self._lock = asyncio.Lock()

    async def refresh(self, cluster: Cluster) -> None:
        """Load the schemas that were registered since the last call.

        Raises:
            Unavailable: The cluster did not respond.
        """
        async with self._lock:
            await self._topic.read_new(cluster)

    async def prepare(
        self, cluster: Cluster, data: bytes | None, header: bytes | None = None
    ) -> "SchemaVersion | None":
        """Load and parse the schema of a key or value; return None if it has no registered schema.

        `header` is the result of `tidings.data.schemas.decoding.schema_header`.

        Raises:
            Unavailable: The cluster did not respond.
            ImportError: The record has a schema, but the extra is not installed.
        """
        if data is None or (header is None and not data.startswith(b"\0")):
            return None
        loop = asyncio.get_running_loop()
        async with self._lock:
            schema = self._decoder.schema_of(data, header)
            if schema is None and loop.time() >= self._refreshed_s + REFRESH_INTERVAL_S:
                await self._topic.read_new(cluster)
                self._refreshed_s = loop.time()
                schema = self._decoder.schema_of(data, header)
            if schema is not None and schema.id not in self._prepared:
                await loop.run_in_executor(None, partial(self._decoder.prepare, schema))
                self._prepared.add(schema.id)
        return schema

    def to_json(
        self, data: bytes | None, header: bytes | None = None, *, is_exact: bool = False
    ) -> "DescribedValue | None":
        """Return a key or value as JSON, or None if it has no known schema.

        With `is_exact`, `encode` turns the JSON back into the same value.
        """
        return self._decoder.tell(data, header, for_change=is_exact)

    def to_value(self, data: bytes | None, header: bytes | None = None) -> "Decoded | None":
        """Return a key or value as Python objects, or None if it has no known schema."""
        return self._decoder.read(data, header)

    def schema_of(self, data: bytes | None, header: bytes | None = None) -> "SchemaVersion | None":
        """Return the schema of a key or value, or None if it has no known schema."""
        return self._decoder.schema_of(data, header)

    def parsed(self, schema: "SchemaVersion") -> "ParsedSchema":
        """Return a parsed schema, or raise InvalidRequest if it is invalid."""
        parsed = self._decoder.parsed(schema)
        if parsed is None:
            raise InvalidRequest(f"version {schema.version} of {schema.subject} cannot be parsed")
        return parsed

    def version(self, subject: str, version: int | None = None) -> "SchemaVersion | None":
        """Return a version of a subject, by default the latest."""
        if version is not None:
            return self._topic.catalog.version(subject, version)
        versions = self._topic.catalog.live(subject)
        return versions[-1] if versions else None

    def encoder(
        self, subject: str, version: int | None = None, message: str | None = None
    ) -> "SchemaEncoder":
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
            hint = f"Did you mean {similar[0]}?" if similar else "See `tidings schemas list`."
            raise InvalidRequest(f"Subject {subject} does not exist. {hint}")
        try:
            return SchemaEncoder(schema, self.parsed(schema), message)
        except ValueError as error:
            raise InvalidRequest(f"{subject}: {error}") from error

    def encode(self, subject: str, version: int, text: str, like: bytes | None) -> bytes:
        """Serialize JSON with a registered schema.

        For Protobuf, `like` is an optional existing record with the same message type.

        Raises:
            ValueError: The schema does not exist, or the value does not match it.
        """
        return self._decoder.encode(subject, version, text, like)

    def may_occur_in(self, records: bytes) -> bool:
        """Return whether a batch's raw record bytes may contain a record with a known schema."""
        from tidings.data.schemas.decoding import header_name  # noqa: PLC0415 -- slow to import

        if any(header_name(part).encode() in records for part in ("key", "value")):
            return True
        return any(
            count == CANDIDATES_MAX or self._decoder.knows(int.from_bytes(match[1]))
            for count, match in enumerate(_PREFIX.finditer(records))
        )
