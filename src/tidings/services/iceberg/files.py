"""Stores table files as blobs.

Blob stores cannot list their blobs, and a writer may crash between steps. File names are therefore
reserved in a shared document before the files are stored, so that `cleanup` can find them.

A commit adds files only if their reservation documents are unchanged. Once a reservation is closed,
any of its files that no snapshot references will never be needed again.
"""

import random
from collections.abc import Mapping

import msgspec

from tidings.core.table_documents import FOLDER, ReservedFiles, reserved_name
from tidings.engine.log import Log
from tidings.errors import Unavailable
from tidings.ports import BlobStore, Clock
from tidings.services.iceberg.addresses import origin_tag
from tidings.services.iceberg.format import Names

RESERVED_FILES = 64
"""The number of names that are reserved at once."""

FILES_MAX = 16
"""The maximum number of new files per step."""

RESERVED_MS_MAX = 30 * 60 * 1000
"""How long a writer may use the names that it reserved."""

TRIES = 3
"""The number of attempts to store a file before the commit fails."""


class Files:
    """Stores the files of one table, under names that this writer reserves."""

    def __init__(
        self, log: Log, blobs: BlobStore, clock: Clock, rng: random.Random, topic_id: bytes
    ) -> None:
        self._log = log
        self._blobs = blobs
        self._clock = clock
        self._rng = rng
        self._topic_id = topic_id
        self._origin = ""
        self._next = RESERVED_FILES
        self._reserved_ms = 0
        # The versions of the reservation documents for files that are not yet committed.
        self._versions: dict[str, int] = {}

    @property
    def versions(self) -> Mapping[str, int]:
        """The reservation document versions that must be unchanged for a commit to succeed."""
        return self._versions

    @property
    def may_be_added(self) -> bool:
        """Whether the stored files can still be committed, which requires open reservations."""
        documents = self._log.state.shared.by_name
        return all(
            name in documents and documents[name].version == version
            for name, version in self._versions.items()
        )

    def forget(self) -> None:
        """Start a new change: stop tracking earlier files, which were committed or abandoned.

        If `cleanup` closed a reservation while this writer was paused, the remaining reserved names
        are discarded too.
        """
        if not self.may_be_added:
            self._versions, self._next = {}, RESERVED_FILES
            return
        current = reserved_name(self._topic_id, self._origin)
        self._versions = {
            name: version for name, version in self._versions.items() if name == current
        }

    async def names(self) -> Names:
        """Return names for up to `FILES_MAX` new files.

        Raises:
            Unavailable, Indeterminate: The names could not be reserved.
        """
        now_ms = self._clock.now_ms()
        is_old = not 0 <= now_ms - self._reserved_ms < RESERVED_MS_MAX
        if is_old or self._next + FILES_MAX > RESERVED_FILES:
            origin = f"{origin_tag(self._topic_id)}{self._rng.getrandbits(64):016x}"
            document = ReservedFiles(now_ms, list(range(RESERVED_FILES)))
            name = reserved_name(self._topic_id, origin)
            self._versions[name] = await self._log.save_documents(
                {name: msgspec.msgpack.encode(document)}, versions={name: 0}
            )
            self._origin, self._next, self._reserved_ms = origin, 0, now_ms
        return Names(f"{FOLDER}{self._origin}/", self._next)

    async def store(self, files: Mapping[str, bytes], *, frees_space: bool = False) -> None:
        """Store files under the names from the latest call to `names`.

        If the disk is nearly full, files are stored only if `frees_space` is true, meaning that the
        change allows other files to be deleted.

        Raises:
            Unavailable: A file could not be stored, or the disk is nearly full.
        """
        assert len(files) <= FILES_MAX, f"too many files were created at once: {len(files)}"
        if not frees_space:
            await self._log.check_space(sum(map(len, files.values())))
        self._next += len(files)
        for name, data in files.items():
            for attempt in range(TRIES):
                try:
                    await self._blobs.put(name, data)
                    break
                except Unavailable:
                    if attempt == TRIES - 1:
                        raise

    async def read(self, name: str) -> bytes | None:
        """Return a file's contents, or None if it does not exist.

        Raises:
            Unavailable: The blob store did not respond in time.
        """
        return await self._blobs.get(name)

    async def delete(self, name: str) -> None:
        """Try to delete a file. If that fails, `cleanup` deletes it later."""
        try:
            await self._blobs.delete(name)
        except Unavailable:
            return
