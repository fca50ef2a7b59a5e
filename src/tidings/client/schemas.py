"""Decodes records by the schema registry of a cluster, whose topic any client can read."""

import asyncio
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from tidings.client.cluster import Cluster

if TYPE_CHECKING:
    from tidings.data.schemas.decoding import Decoded, Told
    from tidings.data.schemas.topic_records import SchemaVersion

PAUSE_S = 1.0
"""Least time between two searches for new schemas: records may look as if they had one."""


class RegisteredSchemas:
    """The schemas of a cluster. They are read when the first record needs one.

    The extra `registry` has to be installed.
    """

    def __init__(self) -> None:
        from tidings.client.schema_topic import SchemaTopic  # noqa: PLC0415 -- for who decodes
        from tidings.data.schemas.decoding import Decoder  # noqa: PLC0415

        self._topic = SchemaTopic()
        self._decoder = Decoder(self._topic.catalog)
        self._looked_at_s = -PAUSE_S
        # Schemas that were parsed, or found to be missing.
        self._prepared: dict[int, None] = {}
        self._preparing = asyncio.Lock()

    async def decode(self, cluster: Cluster, data: bytes | None) -> "Decoded | None":
        """Return a key or value in JSON for msgspec; None also if it does not fit its schema.

        Raises:
            Unavailable: No answer.
        """
        return _encoded(await self.tell(cluster, data))

    async def tell(
        self, cluster: Cluster, data: bytes | None, header: bytes | None = None
    ) -> "Told | None":
        """Return a record's key or value in JSON; None if no registered schema wrote it.

        `header` is what `tidings.data.schemas.decoding.schema_header` returns.

        Raises:
            Unavailable: No answer.
        """
        from tidings.data.schemas.decoding import schema_id_of  # noqa: PLC0415 -- see above

        if data is None or (header is None and schema_id_of(data) is None):
            return None
        schema = self._decoder.schema_of(data, header)
        if schema is None or schema.id not in self._prepared:
            async with self._preparing:
                schema = await self._prepare(cluster, data, header)
        return None if schema is None else self._decoder.tell(data, header)

    async def refresh(self, cluster: Cluster) -> None:
        """Read all registered schemas, for `decode_known`.

        Raises:
            Unavailable: No answer.
        """
        async with self._preparing:
            await self._topic.read_new(cluster)

    def decode_known(self, data: bytes | None) -> "Decoded | None":
        """Return a key or value as `decode` does, if `refresh` has found its schema."""
        return _encoded(self.tell_known(data, for_change=True))

    def tell_known(
        self, data: bytes | None, header: bytes | None = None, *, for_change: bool = False
    ) -> "Told | None":
        """Return a key or value in JSON, if `refresh` has found its schema; see `Decoder.tell`.

        It may take half a second for the first record of a schema, so call it in a thread.
        """
        return self._decoder.tell(data, header, for_change=for_change)

    def latest(self, subject: str) -> "SchemaVersion | None":
        """Return the latest version of a subject, if `refresh` has found one."""
        versions = self._topic.catalog.live(subject)
        return versions[-1] if versions else None

    def encode(self, subject: str, version: int, text: str, like: bytes | None) -> bytes:
        """Return a value in JSON as a serializer writes it; see `Decoder.encode`.

        Raises:
            ValueError: It does not fit the schema, or there is none.
        """
        return self._decoder.encode(subject, version, text, like)

    def id_of(self, subject: str, version: int) -> int | None:
        """Return the id of a subject's version, if `refresh` has found it."""
        found = self._topic.catalog.version(subject, version)
        return None if found is None else found.id

    def knows(self, schema_id: int) -> bool:
        """Whether `refresh` has found a schema."""
        return self._decoder.knows(schema_id)

    async def _prepare(
        self, cluster: Cluster, data: bytes, header: bytes | None
    ) -> "SchemaVersion | None":
        """Parse the schema of a record beside the event loop; None if there is none."""
        loop = asyncio.get_running_loop()
        schema = self._decoder.schema_of(data, header)
        if schema is None and loop.time() >= self._looked_at_s + PAUSE_S:
            await self._topic.read_new(cluster)
            self._looked_at_s = loop.time()
            schema = self._decoder.schema_of(data, header)
        if schema is not None and schema.id not in self._prepared:
            await loop.run_in_executor(None, partial(self._decoder.prepare, schema))
            self._prepared[schema.id] = None
        return schema


def _encoded(told: "Told | None") -> "Decoded | None":
    from tidings.data.schemas.decoding import Decoded  # noqa: PLC0415 -- see above

    if told is None or told.reason:
        return None
    return Decoded(msgspec.Raw(told.text.encode()), told.schema)
