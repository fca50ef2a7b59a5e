"""Recognizes a write to an SQLite database that existed before the search.

SQLite opens a database for writing even if it only reads, so opening the file proves nothing. But
SQLite takes a lock or creates a journal before it changes a page, and the fence sees both.
"""

from contextlib import suppress
from pathlib import Path

from tidings.system.fence import Overwrite, Target, WriteLock
from tidings.trouble.databases.sqlite import begins_transaction

FILES_MAX = 100_000
"""How many files are remembered. Beyond that, even new databases are protected."""

_MAGIC = b"SQLite format 3\0"

_IS_INITIALIZED_OFFSET = 12
"""The position of the flag `isInit` in the header of a WAL index."""


class ExistingFiles:
    """The files that the runs of a search have been about to write. It is thread-safe."""

    def __init__(self) -> None:
        self._was_database: dict[Path, bool] = {}

    def changed_by(self, target: Target) -> Path | None:
        """Return the user's database that a call would change, if any.

        Pass each target before its call takes effect, so that a new file is known to be new.
        """
        match target:
            case Path() if target.name.endswith("-journal"):
                path = Path(str(target).removesuffix("-journal"))
            case Path():
                self._is_users(target)
                return None
            case Overwrite(path):
                pass
            case WriteLock(index, _, _) if index.name.endswith("-shm"):
                path = Path(str(index).removesuffix("-shm"))
                # The first reader takes the writer's lock too, in order to build the index.
                is_built = _read(index, _IS_INITIALIZED_OFFSET, 1) == b"\1"
                if not (is_built and begins_transaction(target, path)):
                    return None
            case WriteLock(path, offset, _) if offset and not Path(f"{path}-shm").exists():
                pass  # With a WAL index, the last reader locks the database when it closes.
            case _:
                return None
        return path if self._is_users(path) else None

    def _is_users(self, path: Path) -> bool:
        if (was_database := self._was_database.get(path)) is None:
            was_database = _read(path, 0, len(_MAGIC)) == _MAGIC
            if len(self._was_database) < FILES_MAX:
                was_database = self._was_database.setdefault(path, was_database)
        return was_database


def _read(path: Path, offset: int, size_bytes: int) -> bytes:
    with suppress(OSError):
        if path.is_file() and path.stat().st_size:  # Reading a pipe or a device may have effects.
            with path.open("rb", buffering=0) as file:
                file.seek(offset)
                return file.read(size_bytes)
    return b""
