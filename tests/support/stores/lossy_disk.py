"""A disk with a write cache, whose unsynced data can be lost in a power failure.

Each instance serves one process. `crash` produces the files that the next process sees.
"""

import random
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import apsw

# ruff: noqa: N802 - apsw requires SQLite's method names

NAME = "lossy disk"

SECTOR_BYTES = 512
"""The unit of atomic writes."""

Write = tuple[int, bytes | None]
"""An offset and its data. None truncates the file at the offset."""


class LossyDisk(apsw.VFS):
    """A VFS with two folders: `cached` for the page cache, and `durable` for durable data."""

    def __init__(self, cached: Path, durable: Path) -> None:
        super().__init__(NAME, "")
        self.cached, self.durable = cached, durable
        # The writes to each file since its last sync.
        self.unsynced: dict[str, list[Write]] = {}
        # Called with "write" before a write, and "sync" and "synced" around a sync; may raise.
        self.on_event: Callable[[str], None] = lambda _: None

    def xOpen(self, name: str | apsw.URIFilename | None, flags: list[int]) -> LossyFile:
        return LossyFile(self, name, flags)

    def xDelete(self, filename: str, syncdir: bool) -> None:
        super().xDelete(filename, syncdir)
        self.unsynced.pop(Path(filename).name, None)
        (self.durable / Path(filename).name).unlink(missing_ok=True)

    def crash(self, next_cached: Path, next_durable: Path, rng: random.Random | None) -> None:
        """Simulate a kill, or with `rng` a power loss.

        Any subset of the unsynced sectors may have reached the disk.
        """
        if rng is not None:
            for name, writes in self.unsynced.items():
                apply_writes(
                    self.durable / name,
                    [part for write in writes for part in torn_write(write, rng)],
                )
        shutil.copytree(self.durable, next_durable)
        shutil.copytree(self.cached if rng is None else self.durable, next_cached)
        # SQLite recreates this file after every crash.
        for shared in next_cached.glob("*-shm"):
            shared.unlink()


class LossyFile(apsw.VFSFile):
    def __init__(
        self, disk: LossyDisk, name: str | apsw.URIFilename | None, flags: list[int]
    ) -> None:
        super().__init__("", name, flags)
        self._disk = disk
        assert name is not None
        self._name = Path(name if isinstance(name, str) else name.filename()).name

    def _record_write(self, write: Write) -> None:
        self._disk.unsynced.setdefault(self._name, []).append(write)

    def xWrite(self, data: bytes, offset: int) -> None:
        self._disk.on_event("write")
        super().xWrite(data, offset)
        self._record_write((offset, bytes(data)))

    def xTruncate(self, newsize: int) -> None:
        super().xTruncate(newsize)
        self._record_write((newsize, None))

    def xSync(self, _flags: int) -> None:
        # Linux marks the pages as clean even if the sync fails.
        writes = self._disk.unsynced.pop(self._name, [])
        self._disk.on_event("sync")
        apply_writes(self._disk.durable / self._name, writes)
        self._disk.on_event("synced")


def torn_write(write: Write, rng: random.Random) -> list[Write]:
    """Return the part of a write that reached the disk: usually all, else none or a prefix."""
    offset, data = write
    if rng.random() < 0.7:
        return [write]
    if data is None or rng.random() < 0.5:
        return []
    return [(offset, data[: rng.randrange(len(data) + 1) // SECTOR_BYTES * SECTOR_BYTES])]


def apply_writes(path: Path, writes: list[Write]) -> None:
    path.touch()
    with path.open("r+b") as file:
        for offset, data in writes:
            if data is None:
                file.truncate(offset)
            else:
                file.seek(offset)
                file.write(data)


@contextmanager
def lossy_disk(cached: Path, durable: Path) -> Iterator[LossyDisk]:
    """Register the VFS as `NAME` until the block ends."""
    disk = LossyDisk(cached, durable)
    try:
        yield disk
    finally:
        disk.unregister()
