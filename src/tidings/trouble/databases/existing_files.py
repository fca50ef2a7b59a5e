"""Recognizes a write to an SQLite or DuckDB database that existed before the search.

Both open a database for writing even if they only read, so opening the file proves nothing. But
SQLite takes a lock or creates a journal before it changes a page. DuckDB commits by writing its
write-ahead log, or for a large change, the file's header. The fence sees all of these.
"""

import re
from contextlib import suppress
from pathlib import Path

from tidings.system.fence import Overwrite, Target, WriteLock
from tidings.trouble.databases.sqlite import begins_transaction

FILES_MAX = 100_000
"""How many files are remembered. Beyond that, even new databases are protected."""

SQLITE, DUCKDB = "SQLite", "DuckDB"

_MAGIC = {SQLITE: (0, b"SQLite format 3\0"), DUCKDB: (8, b"DUCK")}
"""The offset and the bytes by which each engine's files are recognized."""

COMPANION = re.compile(r"(?<=[^/])(-journal|-wal|-shm|\.wal)$")
"""The suffix of a database's journal, write-ahead log or index."""

_IS_INITIALIZED_OFFSET = 12
"""The position of the flag `isInit` in the header of a WAL index."""


class ExistingFiles:
    """The files that the runs of a search have been about to write. It is thread-safe."""

    def __init__(self) -> None:
        self._engines: dict[Path, str] = {}

    def changed_by(self, target: Target) -> tuple[Path, str] | None:
        """Return the user's database that a call would change and its engine, if any.

        Pass each target before its call takes effect, so that a new file is known to be new.
        """
        engines = [SQLITE]
        match target:
            case Path() if target.suffix == ".wal":
                path, engines = target.with_suffix(""), [DUCKDB]
            case Path() if target.name.endswith("-journal"):
                path = Path(str(target).removesuffix("-journal"))
            case Path():
                self._engine_of(target)
                return None
            case Overwrite(path, is_header):
                engines = [DUCKDB] if is_header else [SQLITE, DUCKDB]
            case WriteLock(index, _, _) if index.name.endswith("-shm"):
                path = Path(str(index).removesuffix("-shm"))
                # The first reader takes the writer's lock too, in order to build the index.
                is_built = read_part(index, _IS_INITIALIZED_OFFSET, 1) == b"\1"
                if not (is_built and begins_transaction(target, path)):
                    return None
            case WriteLock(path, offset, _) if offset and not Path(f"{path}-shm").exists():
                pass  # With a WAL index, the last reader locks the database when it closes.
            case _:
                return None
        return (path, engine) if (engine := self._engine_of(path)) in engines else None

    def is_part_of_database(self, path: Path) -> bool:
        """Whether only `changed_by` can tell a write of this file from a read."""
        return bool(self._engine_of(Path(COMPANION.sub("", str(path)))))

    def _engine_of(self, path: Path) -> str:
        """Return the engine of a file when it was first seen; empty if it was not a database."""
        if (engine := self._engines.get(path)) is None:
            matches = (
                n for n, (at, magic) in _MAGIC.items() if read_part(path, at, len(magic)) == magic
            )
            engine = next(matches, "")
            if len(self._engines) < FILES_MAX:
                engine = self._engines.setdefault(path, engine)
        return engine


def read_part(path: Path, offset: int, size_bytes: int) -> bytes:
    """Return a part of a regular file; nothing if it cannot be read."""
    with suppress(OSError):
        if path.is_file() and path.stat().st_size:  # Reading a pipe or a device may have effects.
            with path.open("rb", buffering=0) as file:
                file.seek(offset)
                return file.read(size_bytes)
    return b""
