"""An SQLite VFS with injectable failures."""

from collections.abc import Iterator
from contextlib import contextmanager

import apsw

# ruff: noqa: N802 - apsw requires SQLite's method names

NAME = "failing disk"


class FailingDisk(apsw.VFS):
    """A VFS whose failure mode can be changed at any time through `failure`."""

    def __init__(self) -> None:
        super().__init__(NAME, "")
        # "full" and "broken" fail writes, "sync" fails syncs, and "memory" fails writes to the main
        # file. An empty string fails nothing.
        self.failure = ""
        # The errors that the next reads raise.
        self.read_errors: list[apsw.Error] = []

    def xOpen(self, name: str | apsw.URIFilename | None, flags: list[int]) -> FailingFile:
        return FailingFile(self, name, flags)


class FailingFile(apsw.VFSFile):
    def __init__(
        self, disk: FailingDisk, name: str | apsw.URIFilename | None, flags: list[int]
    ) -> None:
        super().__init__("", name, flags)
        self._disk = disk
        self._is_main = bool(flags[0] & apsw.SQLITE_OPEN_MAIN_DB)

    def xRead(self, amount: int, offset: int) -> bytes:
        if self._disk.read_errors:
            raise self._disk.read_errors.pop()
        return super().xRead(amount, offset)

    def xWrite(self, data: bytes, offset: int) -> None:
        if self._disk.failure == "memory" and self._is_main:
            raise apsw.NoMemError("as the test says")
        if self._disk.failure == "full":
            raise apsw.FullError("as the test says")
        if self._disk.failure == "broken":
            raise apsw.IOError("as the test says")
        super().xWrite(data, offset)

    def xSync(self, flags: int) -> None:
        if self._disk.failure == "sync":
            error = apsw.IOError("as the test says")
            error.extendedresult = apsw.SQLITE_IOERR_FSYNC  # type: ignore[attr-defined] # see apsw
            raise error
        super().xSync(flags)


@contextmanager
def failing_disk() -> Iterator[FailingDisk]:
    """Register the VFS as `NAME` until the block ends."""
    disk = FailingDisk()
    try:
        yield disk
    finally:
        disk.unregister()
