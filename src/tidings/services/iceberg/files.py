"""Stores table files as blobs.

Blob stores cannot list their blobs, and a writer may crash between steps. File names are therefore
reserved in a shared document before the files are stored, so that `cleanup` can find them.

A commit adds files only if their reservation documents are unchanged. Once a reservation is closed,
any of its files that no snapshot references will never be needed again. The commit also adds the
checksums of its files to these documents, and every read verifies them.
"""

import random
from collections.abc import Mapping

import msgspec
from msgspec.structs import replace

from tidings.core.table_documents import (
    FOLDER,
    ReservedFiles,
    decode_reserved,
    reserved_name,
    split_file_name,
    verify_file,
)
from tidings.crc import crc32c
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


async def read_file(log: Log, blobs: BlobStore, name: str) -> bytes | None:
    """Return a table file's verified contents, or None if it does not exist.

    Raises:
        Unavailable: The blob store did not respond in time.
        Corrupt: The file is damaged.
    """
    data = await blobs.get(name)
    if data is not None:
        verify_file(log.state, name, data)
    return data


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
        # The reservation documents whose files were stored since the last commit, with checksums.
        self._updated: dict[str, ReservedFiles] = {}

    @property
    def versions(self) -> Mapping[str, int]:
        """The reservation document versions that must be unchanged for a commit to succeed."""
        return self._versions

    @property
    def documents(self) -> dict[str, bytes]:
        """The reservation documents that a commit must save."""
        return {name: msgspec.msgpack.encode(files) for name, files in self._updated.items()}

    def note_committed(self, version: int) -> None:
        """Record that `documents` were saved with this version."""
        self._versions |= dict.fromkeys(self._updated, version)
        self._updated = {}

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
        self._updated = {}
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

    async def store(
        self, files: Mapping[str, bytes], *, metadata: str = "", frees_space: bool = False
    ) -> None:
        """Store files under the names from the latest call to `names`.

        `metadata` names the metadata file among them.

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
            await self._blobs.put(name, data)
            self._note_stored(name, data, is_metadata=name == metadata)

    def _note_stored(self, name: str, data: bytes, *, is_metadata: bool) -> None:
        origin, number = split_file_name(name)
        reservation = reserved_name(self._topic_id, origin)
        document = self._log.state.shared.by_name.get(reservation)
        if document is None or document.version != self._versions.get(reservation):
            # The reservation was closed, so the commit will fail.
            return
        files = self._updated.get(reservation) or decode_reserved(document.content)
        self._updated[reservation] = replace(
            files,
            checksums=files.checksums | {number: crc32c(data)},
            metadata_files=files.metadata_files + ([number] if is_metadata else []),
        )

    async def delete(self, name: str) -> None:
        """Try to delete a file. If that fails, `cleanup` deletes it later."""
        try:
            await self._blobs.delete(name)
        except Unavailable:
            return
