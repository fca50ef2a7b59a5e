"""Iceberg's REST catalog, read-only.

All tables are in a single namespace, `topics`.
"""

from collections.abc import Mapping

import msgspec

from tidings.core.table_documents import TABLES, reserved_name
from tidings.kafka.broker import Broker
from tidings.kafka.security.rights import READ_TOPIC
from tidings.protocol.security.principal import Client
from tidings.services.iceberg.addresses import BROKER_ONLY, Addresses, origin_tag
from tidings.services.iceberg.catalog.keys import Keys, TableKey
from tidings.services.iceberg.catalog.visitors import Reader
from tidings.services.iceberg.table import known_table, read_newest
from tidings.types import Json

NAMESPACE = "topics"

ENDPOINTS = (
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}/credentials",
    "POST /v1/{prefix}/namespaces/{namespace}/tables/{table}/metrics",
)
"""The supported endpoints. Readers that honor this list do not request other endpoints."""

REGION = "us-east-1"
"""A dummy region. Readers require one, but its value has no effect."""

PREFIXES_MAX = 500
"""The maximum number of per-origin credentials. Above it, one credential covers the folder."""


class CatalogError(Exception):
    """An error response, with its status and Iceberg's name for the error."""

    def __init__(self, status: int, kind: str, text: str) -> None:
        super().__init__(text)
        self.status = status
        self.kind = kind


class Credential(msgspec.Struct):
    """Storage credentials for all files whose address begins with a prefix."""

    prefix: str
    config: Mapping[str, str]


class LoadedTable(msgspec.Struct, rename="kebab"):
    """The response to a request to load a table."""

    metadata_location: str
    metadata: msgspec.Raw
    config: Mapping[str, str]
    storage_credentials: list[Credential]


class _Summary(msgspec.Struct, rename="kebab"):
    """The fields of a metadata file that the catalog needs."""

    location: str
    last_sequence_number: int


class Tables:
    """The tables that a client may read."""

    def __init__(self, broker: Broker, keys: Keys, store: Addresses, *, is_direct: bool) -> None:
        """If `is_direct` is true, readers fetch files from S3 instead of from the broker."""
        self._broker = broker
        self._keys = keys
        self._store = store
        self._is_direct = is_direct

    async def names(self, client: Client) -> list[str]:
        """Return the sorted names of the tables that the client may read."""
        await self._broker.catch_up()
        state = self._broker.log.state
        return [
            name
            for document in sorted(state.shared.by_name)
            if document.startswith(TABLES)
            and self._topic_id(name := document.removeprefix(TABLES)) is not None
            and self._broker.authorizer.allows_silently(client, READ_TOPIC, name)
        ]

    def _topic_id(self, name: str) -> bytes | None:
        """Return a topic's id, or None if the topic has no table."""
        topic = self._broker.log.state.topics.get(name)
        if topic is None:
            return None
        table = known_table(self._broker.log, name, topic.topic_id)
        return None if table.document is None else topic.topic_id

    async def load(
        self, reader: Reader, name: str, endpoint: str, *, wants_credentials: bool
    ) -> LoadedTable:
        """Return a table's metadata, and the config for reading its files from this broker.

        A reader that does not request credentials may access the S3 store with its own credentials,
        as Snowflake does. Such a reader gets the metadata file's real address, which the broker
        serves too.

        Raises:
            Refused: There is no such table, or the client may not read it.
            Unavailable, Indeterminate, Corrupt: See `read_newest`.
        """
        if not self._broker.authorizer.allows(reader.client, READ_TOPIC, name):
            raise CatalogError(403, "ForbiddenException", f"You may not read the topic {name}.")
        await self._broker.catch_up()
        topic_id = self._topic_id(name)
        if topic_id is None:
            raise no_table(name)
        table = await read_newest(self._broker.log, self._broker.blobs, name, topic_id)
        if table.document is None or table.base is None:
            raise no_table(name)
        metadata = msgspec.Raw(table.base)
        location = self._store.address(table.document.metadata)
        if self._is_direct:
            return LoadedTable(location, metadata, {}, [])
        summary = msgspec.json.decode(table.base, type=_Summary)
        addresses = self._store.at(summary.location)
        config = await self._access(reader, name, topic_id, endpoint)
        if wants_credentials or addresses != self._store or self._store == BROKER_ONLY:
            version = summary.last_sequence_number
            location = addresses.metadata_address(table.document.metadata, version)
        return LoadedTable(
            location,
            metadata,
            config,
            [Credential(prefix, config) for prefix in self._prefixes(addresses, topic_id)],
        )

    def _prefixes(self, addresses: Addresses, topic_id: bytes) -> list[str]:
        """Return address prefixes that match this table's files and no other table's."""
        tag, reserved = origin_tag(topic_id), reserved_name(topic_id, "")
        # Earlier versions reserve origins without the tag, in the shared folder of their store.
        untagged = [
            name.removeprefix(reserved)
            for name in self._broker.log.state.shared.by_name
            if name.startswith(reserved) and not name.startswith(reserved + tag)
        ]
        folders = dict.fromkeys((addresses.location, self._store.location))
        if len(untagged) > PREFIXES_MAX:
            return [f"{folder}/" for folder in folders]
        if topic_id.hex() in addresses.prefix:
            own = [f"{addresses.location}/"]
        else:
            # There must be two: DuckDB applies a single credential to the whole shared location.
            own = [f"{addresses.location}/{tag}", f"{addresses.location}/metadata/{tag}"]
        return [
            *own,
            *(f"{folder}/{origin}/" for origin in untagged for folder in folders),
        ]

    async def _access(
        self, reader: Reader, name: str, topic_id: bytes, endpoint: str
    ) -> dict[str, str]:
        """Return the S3 properties a client needs to fetch a table's files from this broker."""
        key = await self._keys.make(
            TableKey, topic_id, reader.client.principal, reader.password_version
        )
        return {
            "s3.endpoint": endpoint,
            "s3.path-style-access": "true",
            "s3.access-key-id": key.key_id,
            "s3.secret-access-key": key.secret,
            # The token is never checked, but Trino rejects keys without one.
            "s3.session-token": "none",
            "s3.session-token-expires-at-ms": str(key.expires_ms),
            "client.refresh-credentials-endpoint": (
                f"v1/namespaces/{NAMESPACE}/tables/{name}/credentials"
            ),
            "s3.region": REGION,
            "client.region": REGION,
        }


def no_table(name: str) -> CatalogError:
    """Return the error for a table that does not exist."""
    text = f"There is no table {name} yet. To create it, set table.enable=true on its topic."
    return CatalogError(404, "NoSuchTableException", text)


def config(direct: Mapping[str, str] | None) -> Json:
    """Return the catalog's config, with `direct` as defaults that a reader may override."""
    return {"defaults": direct or {}, "overrides": {}, "endpoints": list(ENDPOINTS)}
