"""The blob store in PostgreSQL: each blob is one row.

This suits teams that have only a database. An object store is cheaper, because here all writes and
deletions go through the server's write-ahead log.
"""

import zlib

from tidings.errors import Corrupt, Unavailable
from tidings.ports import SearchableBlobStore
from tidings.stores.postgres.connections import Connections
from tidings.stores.postgres.schema import IS_SAFE, UNSAFE
from tidings.stores.postgres.session import MARKED

RANGE_BYTES_MAX = 2**30
"""An upper bound on the size of a PostgreSQL value."""

_PUT = f"""
WITH stored AS (
  INSERT INTO tidings.blob SELECT $1::text, $2::text, $3::bytea, $4::bigint
  WHERE {MARKED} AND {IS_SAFE.format(trusted="$5::boolean")}
  ON CONFLICT DO NOTHING
)
SELECT {IS_SAFE.format(trusted="$5::boolean")}
"""
_GET = """
SELECT data, crc, pg_is_in_recovery() AS is_replica
FROM (SELECT) AS always LEFT JOIN tidings.blob ON journal = $1 AND name = $2
"""
_GET_RANGE = """
SELECT substring(data FROM $3 FOR $4), pg_is_in_recovery() AS is_replica
FROM (SELECT) AS always LEFT JOIN tidings.blob ON journal = $1 AND name = $2
"""
_HAS_ANY = """
SELECT EXISTS (SELECT FROM tidings.blob WHERE journal = $1), pg_is_in_recovery() AS is_replica
"""
_DELETE = f"DELETE FROM tidings.blob WHERE {MARKED} AND journal = $1 AND name = $2"  # noqa: S608


class PostgresBlobStore:
    """The blobs of one journal. Created by `tidings.stores.postgres.open_postgres`."""

    can_delete = True

    def __init__(self, connections: Connections, journal: str) -> None:
        """Use existing tables."""
        self._connections = connections
        self._journal = journal

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        values = (self._journal, name, data, zlib.crc32(data), self._connections.trusts_storage)
        (row,) = await self._connections.change(
            lambda session: session.fetch(_PUT, *values), len(data)
        )
        if not row[0]:
            raise Unavailable(UNSAFE)

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`."""
        rows = await self._connections.read(lambda session: session.read(_GET, self._journal, name))
        data: bytes | None = rows[0]["data"]
        if data is not None and zlib.crc32(data) != rows[0]["crc"]:
            raise Corrupt(f"blob {name} is damaged: it fails its checksum")
        return data

    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        """See `BlobStore`. The server reads only the range, so the checksum is not verified."""
        # PostgreSQL counts bytes from 1.
        byte_range = (min(position, RANGE_BYTES_MAX) + 1, min(size_bytes, RANGE_BYTES_MAX))
        rows = await self._connections.read(
            lambda session: session.read(_GET_RANGE, self._journal, name, *byte_range)
        )
        data: bytes | None = rows[0][0]
        return data

    async def delete(self, name: str) -> None:
        """See `BlobStore`."""
        await self._connections.change(lambda session: session.fetch(_DELETE, self._journal, name))

    async def is_empty(self) -> bool:
        """See `SearchableBlobStore`."""
        rows = await self._connections.read(lambda session: session.read(_HAS_ANY, self._journal))
        return not rows[0][0]


_blob_store: type[SearchableBlobStore] = PostgresBlobStore
