"""Stores table files as blobs.

Blob stores cannot list their blobs, and a writer may die between two steps. So names are reserved
in a shared document before a file is stored, and `cleaning` finds them there.

A commit adds files only if the documents that reserve their names are unchanged. So a file whose
name is closed, and that no snapshot names, is never needed again.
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
"""The most new files of one step."""

RESERVED_MS_MAX = 30 * 60 * 1000
"""How long a writer may use the names that it reserved."""

TRIES = 3
"""The attempts to store a file before the commit fails."""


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
        # The documents that reserve names of files which no commit has added yet.
        self._versions: dict[str, int] = {}

    @property
    def versions(self) -> Mapping[str, int]:
        """The documents that must be unchanged when files are added."""
        return self._versions

    @property
    def may_be_added(self) -> bool:
        """Whether a commit can still add the stored files, because their names are not closed."""
        documents = self._log.state.shared.by_name
        return all(
            name in documents and documents[name].version == version
            for name, version in self._versions.items()
        )

    def forget(self) -> None:
        """Forget all files before a new change: they were added, or never will be.

        After a pause, `cleaning` may have closed their names, and no commit could name them.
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
            Unavailable, Indeterminate: They could not be reserved.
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
        """Store files under names that `names` returned last.

        On a nearly full disk only those are stored with which others can be deleted.

        Raises:
            Unavailable: One is not stored, or the disk is nearly full.
        """
        assert len(files) <= FILES_MAX, f"{len(files)} files were made at once"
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
        """Return a file; None if there is none.

        Raises:
            Unavailable: No answer in time.
        """
        return await self._blobs.get(name)

    async def delete(self, name: str) -> None:
        """Try to delete a file. If that fails, `cleaning` deletes it later."""
        try:
            await self._blobs.delete(name)
        except Unavailable:
            return
