"""The file-based blob store, which runs `blob_files` on threads and translates disk errors."""

import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

from tidings.errors import Indeterminate, Unavailable
from tidings.ports import BlobSpan, PackedBlobStore, ScatteredBlobStore, SearchableBlobStore
from tidings.stores.files.blob_files import BlobFiles
from tidings.stores.threads import Threads, in_background

logger = logging.getLogger(__name__)


WRITER_COUNT = 2
"""The number of threads for puts. One can write while the other waits for the disk."""

READER_COUNT = 2
"""Threads for reads, so that no read waits for a write."""


class FileBlobStore:
    """Blobs in files. Create it in the event loop that uses it."""

    can_delete = True

    verifies_ranges = True
    """Whether `get_range` verifies the blocks that it reads. `get` always does."""

    def __init__(self, folder: Path, packed: str | None = None) -> None:
        """Open or create the folder; blocks briefly.

        The caller must ensure that no other process has the folder open. Blobs whose names begin
        with `packed` and end with an increasing number share pack files. None disables packs.

        Raises:
            OSError: It cannot be created or used.
        """
        self._files = BlobFiles(folder, packed)
        self._files.prepare()
        self._writers = Threads("blob writer", WRITER_COUNT)
        self._readers = Threads("blob reader", READER_COUNT)
        # A thread of its own, so that no put waits behind the deletions of a whole page.
        self._deleter = Threads("blob deleter")
        # The blob name of each pending `delete` call. The deleter removes the finished ones.
        self._deletions: dict[object, str] = {}

    async def close(self) -> None:
        """Finish pending calls, and reject later ones."""
        for threads in (self._writers, self._deleter, self._readers):
            if not await threads.close():
                logger.error("the disk is not responding: leaving the blob files as they are")
                return
        self._files.close()

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        await _answer(self._writers, lambda: self._files.put(name, data))

    async def put_many(self, blobs: Mapping[str, bytes]) -> None:
        """Store blobs like `put`, with shared syncs. After an error, any of them may be stored."""
        await _answer(self._writers, lambda: self._files.put_many(blobs))

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`."""
        return await _answer(self._readers, lambda: self._files.get(name))

    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        """See `BlobStore`."""
        read = self._files.get_range if self.verifies_ranges else self._files.get_unverified
        return await _answer(self._readers, lambda: read(name, position, size_bytes))

    async def get_ranges(self, spans: Sequence[BlobSpan]) -> bytes | None:
        """See `ScatteredBlobStore`."""
        return await _answer(self._readers, lambda: self._files.get_ranges(spans))

    async def delete(self, name: str) -> None:
        """See `BlobStore`."""
        key = object()
        self._deletions[key] = name
        try:
            await _answer(self._deleter, lambda: self._delete_pending(key))
        finally:
            self._deletions.pop(key, None)

    def _delete_pending(self, key: object) -> None:
        """Carry out all pending deletions together, so that they share their syncs."""
        pending = self._deletions.copy()
        if key not in pending:
            return
        try:
            self._files.delete(*pending.values())
        except OSError:
            # The error may concern only the blob of another call.
            if len(pending) == 1:
                raise
            self._files.delete(pending[key])
        else:
            for finished in pending:
                self._deletions.pop(finished, None)

    async def scrub(self) -> None:
        """See `PackedBlobStore`."""
        cleaner = self._files.cleaner
        for path, version in (await _answer(self._deleter, cleaner.unscrubbed)).items():
            await in_background(_answer(self._deleter, partial(cleaner.scrub, path, version)))

    async def shrink(self, live_share: float, spare_bytes: int) -> bool:
        """See `PackedBlobStore`."""
        return await _answer(self._deleter, lambda: self._files.shrink(live_share, spare_bytes))

    async def is_empty(self) -> bool:
        """See `SearchableBlobStore`."""
        return await _answer(self._readers, lambda: next(self._files.places(), None) is None)


async def _answer[T](threads: Threads, function: Callable[[], T]) -> T:
    try:
        return await threads.call(function)
    except (OSError, Indeterminate) as error:
        raise Unavailable(f"the blob folder cannot be used: {error}") from error


_blob_store: type[SearchableBlobStore] = FileBlobStore
_scattered_store: type[ScatteredBlobStore] = FileBlobStore
_packed_store: type[PackedBlobStore] = FileBlobStore
