"""Caches the blobs that this node recently stored, or received from a peer.

Consumers at the end of a partition read the newest records. Blobs are immutable, so a node that has
one need not read it from the blob store.
"""

from tidings.core.entry import InBlob
from tidings.engine.read.cache import Cache
from tidings.engine.settings import Settings


class FreshBlobs:
    """The newest blobs, bounded in bytes."""

    def __init__(self, settings: Settings) -> None:
        self._bytes_max = settings.fresh_blob_bytes
        self._blobs: Cache[str, bytes] = Cache(self._bytes_max)

    def hold(self, name: str, data: bytes) -> None:
        """Keep a stored blob, unless it is larger than the bound."""
        if len(data) <= self._bytes_max:
            self._blobs.put(name, data, len(data))

    def part(self, where: InBlob) -> bytes | None:
        """Return a part of a blob, or None if it is not in memory."""
        data = self._blobs.get(where.name)
        if data is None or where.position + where.size_bytes > len(data):
            return None
        return data[where.position : where.position + where.size_bytes]
