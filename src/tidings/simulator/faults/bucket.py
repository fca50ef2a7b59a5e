"""A blob store that an operator can copy, damage and restore."""

import asyncio
from random import Random
from typing import Final

from tidings.stores.memory import MemoryBlobStore

CALL_S_MAX: Final = 0.02
"""The longest duration of a put or a deletion."""


class Bucket(MemoryBlobStore):
    """A blob store that verifies nothing, and keeps the deleted versions of its blobs."""

    def __init__(self, rng: Random, contents: dict[str, bytes], *, overwrites: bool = True) -> None:
        """A second put replaces the blob as in S3, or has no effect as in PostgreSQL."""
        super().__init__()
        self._rng = rng
        self._overwrites = overwrites
        self.contents = self._blobs = contents
        """The blobs, oldest first. Two buckets with the same dictionary are one store."""
        self.deleted: dict[str, bytes] = {}
        """The blobs that were deleted through this bucket."""
        self.retained: dict[str, bytes] = {}
        """Blobs that stay readable after another cluster has deleted them."""

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`."""
        return self.contents.get(name, self.retained.get(name))

    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        """See `BlobStore`."""
        data = await self.get(name)
        return None if data is None else data[position : position + size_bytes]

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        await asyncio.sleep(self._rng.uniform(0, CALL_S_MAX))
        if self._overwrites:
            self.contents.pop(name, None)
        self.contents.setdefault(name, data)

    async def delete(self, name: str) -> None:
        """See `BlobStore`."""
        await asyncio.sleep(self._rng.uniform(0, CALL_S_MAX))
        if (data := self.contents.pop(name, self.retained.get(name))) is not None:
            self.deleted[name] = data

    def restore(self, contents: dict[str, bytes]) -> None:
        """Replace all blobs."""
        self.contents.clear()
        self.contents.update(contents)
