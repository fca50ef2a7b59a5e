"""Caches the blobs that nodes of the cluster recently stored.

Consumers at the end of a partition read the newest records. Blobs are immutable, so a cached copy
saves a read from the blob store.

The copy of most blobs comes from their writer. A blob that must stay in its zone is only announced
to the other zones. There, the first read of a batch loads the whole blob, through the one node of
the zone that reads it from the blob store.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from tidings.core.entry import InBlob
from tidings.crc import crc32c
from tidings.engine.read.cache import Cache, LoadingCache
from tidings.engine.settings import Settings
from tidings.errors import Corrupt
from tidings.ports import BlobStore

ANNOUNCED_MAX: Final = 1024
"""The maximum number of remembered announcements."""

ANNOUNCED_CACHES: Final = 4
"""Announced blobs are remembered up to this many times the size of the cache. The readers of older
ones lag, so they read through the blob cache.
"""

ZONE_WAIT_S: Final = 0.5
"""How long a node waits for a copy from its zone before it reads the blob itself."""


class _Announcement(NamedTuple):
    size_bytes: int
    checksum: int


class FreshBlobs:
    """A size-bounded cache of the newest blobs."""

    def __init__(self, settings: Settings, store: BlobStore | None = None) -> None:
        """Without a `store`, announcements are ignored."""
        self._bytes_max = settings.fresh_blob_bytes
        self._store = store
        self._blobs: LoadingCache[str, bytes] = LoadingCache(self._load, self._bytes_max)
        self._announced: Cache[str, _Announcement] = Cache(ANNOUNCED_CACHES * self._bytes_max)
        # The loads that wait for a copy from another node.
        self._awaited: dict[str, asyncio.Event] = {}
        self.ask_zone: Callable[[str, int], bool] = lambda _name, _size_bytes: False
        """Asks another node for a blob of this name and size, and returns whether it did."""

    def hold(self, name: str, data: bytes) -> None:
        """Cache a stored blob, unless it exceeds the size bound."""
        if len(data) <= self._bytes_max:
            self._blobs.put(name, data, len(data))
        if (arrived := self._awaited.get(name)) is not None:
            arrived.set()

    def announce(self, name: str, size_bytes: int, checksum: int) -> None:
        """Note a stored blob that `load` may read as a whole."""
        if self._store is not None and 0 < size_bytes <= self._bytes_max:
            weight = max(size_bytes, ANNOUNCED_CACHES * self._bytes_max // ANNOUNCED_MAX)
            self._announced.put(name, _Announcement(size_bytes, checksum), weight)

    def knows(self, name: str) -> bool:
        """Whether a blob is cached or announced."""
        return self._blobs.get(name) is not None or self._announced.get(name) is not None

    def part(self, where: InBlob) -> bytes | None:
        """Return a byte range of a blob, or None if the blob is not cached."""
        data = self._blobs.get(where.name)
        if data is None or where.position + where.size_bytes > len(data):
            return None
        return data[where.position : where.position + where.size_bytes]

    async def load(self, name: str, *, may_ask: bool = True) -> bytes | None:
        """Return a blob if it is cached or announced, and None if it is missing or damaged.

        An announced blob is loaded only once, so readers that lag by more than the cache do not
        load it repeatedly.

        Raises:
            Unavailable: The blob store did not respond.
        """
        announcement = self._announced.get(name)
        if announcement is None:
            return self._blobs.get(name)
        data = None
        # The caller then reads its own batches, which may be intact.
        with suppress(Corrupt):
            data = await self._blobs.fetch(name, announcement, may_ask)
        self._announced.drop(name)
        return data

    async def _load(
        self,
        name: str,
        announcement: _Announcement,
        may_ask: bool,  # noqa: FBT001 -- the cache passes arguments by position
    ) -> tuple[bytes, int]:
        assert self._store is not None, "the announcement was accepted"
        data = await self._from_zone(name, announcement.size_bytes) if may_ask else None
        if data is None:
            data = await self._store.get(name)
            # Batches in this cache are returned without a check of their own.
            if data is None or _Announcement(len(data), crc32c(data)) != announcement:
                raise Corrupt(f"blob {name} differs from its announcement")
        return data, len(data)

    async def _from_zone(self, name: str, size_bytes: int) -> bytes | None:
        if not self.ask_zone(name, size_bytes):
            return None
        arrived = self._awaited[name] = asyncio.Event()
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(ZONE_WAIT_S):
                    await arrived.wait()
        finally:
            del self._awaited[name]
        return self._blobs.get(name)
