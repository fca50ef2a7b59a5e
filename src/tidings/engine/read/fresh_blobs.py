"""Caches the blobs that this node recently stored, or received from a peer.

Consumers at the end of a partition read the newest records. Blobs are immutable, so a cached copy
saves a read from the blob store.
"""

from tidings.core.entry import InBlob
from tidings.engine.read.cache import Cache
from tidings.engine.settings import Settings


class FreshBlobs:
    """A size-bounded cache of the newest blobs."""

    def __init__(self, settings: Settings) -> None:
        self._bytes_max = settings.fresh_blob_bytes
        self._blobs: Cache[str, bytes] = Cache(self._bytes_max)

    def hold(self, name: str, data: bytes) -> None:
        """Cache a stored blob, unless it exceeds the size bound."""
        if len(data) <= self._bytes_max:
            self._blobs.put(name, data, len(data))

    def part(self, where: InBlob) -> bytes | None:
        """Return a byte range of a blob, or None if the blob is not cached."""
        data = self._blobs.get(where.name)
        if data is None or where.position + where.size_bytes > len(data):
            return None
        return data[where.position : where.position + where.size_bytes]
