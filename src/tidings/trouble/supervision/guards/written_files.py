"""Tracks the files that a service writes outside its run's folder.

Such a file outlives its run, and may carry state into the next one. Tidings only names these files,
and never deletes or restores them.
"""

import os
import re
import stat
import threading
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from tidings.trouble.databases.existing_files import FILES_MAX, read_part
from tidings.trouble.promises.verdict import and_more

FILES_SHOWN_MAX = 20

SCHEMA_BYTES_MAX = 64 * 1024
"""How much of a file is searched for the tables of coverage.py."""

_COMPANION = re.compile(r"(?<=[^/])(-journal|-wal|-shm|\.wal)$")


class WrittenFiles:
    """The files of all runs of a search. It is thread-safe."""

    def __init__(self, allowed: Iterable[Path] = ()) -> None:
        """`allowed` are the files and folders that the user lets the service write."""
        self._allowed = [Path(os.path.realpath(path)) for path in allowed]
        self._lock = threading.Lock()
        self._opened: dict[Path, tuple[int, ...]] = {}
        self._written: set[Path] = set()
        self._coverage_files: set[Path] = set()
        self.inherited: Sequence[Path] = ()
        """The files that earlier runs had left when the latest run began."""

    def is_allowed(self, path: Path) -> bool:
        """Whether the service may change a file without a message."""
        if path in self._coverage_files or any(map(path.is_relative_to, self._allowed)):
            return True
        if _is_coverage_data(path) and len(self._coverage_files) < FILES_MAX:
            self._coverage_files.add(path)  # It is about to be replaced with an empty file.
        return path in self._coverage_files

    def note(self, path: Path) -> None:
        """Note a file that a process is about to open for writing, to rename or to delete."""
        with self._lock:
            if path not in self._opened and len(self._opened) < FILES_MAX:
                self._opened[path] = _version(path)

    def begin_run(self) -> None:
        """Update `inherited`."""
        with self._lock:
            self.inherited = sorted(filter(_version, self._written))

    def take_new(self) -> list[Path]:
        """Return the files that have changed, except allowed ones and those returned before."""
        with self._lock:
            changed = {
                _database_of(path)
                for path, version in self._opened.items()
                # A reader of SQLite writes the index of the write-ahead log.
                if not path.name.endswith("-shm") and _version(path) != version
            }
            new = sorted(path for path in changed - self._written if not _is_coverage_data(path))
            self._written.update(new)
        return [path for path in new if not self.is_allowed(path)]


def describe_files(paths: Sequence[Path]) -> str:
    """List some files. Those nearest to the root come first, so that no cache hides them."""
    shown = sorted(paths, key=lambda path: len(path.parts))[:FILES_SHOWN_MAX]
    return ", ".join(map(str, shown)) + and_more(len(paths) - len(shown))


def _version(path: Path) -> tuple[int, ...]:
    """Return a value that changes with a file; empty unless it is a regular file."""
    with suppress(OSError):
        status = path.stat()
        is_unused_log = _COMPANION.search(path.name) and not status.st_size
        if stat.S_ISREG(status.st_mode) and not is_unused_log:
            return status.st_ino, status.st_size, status.st_mtime_ns
    return ()


def _database_of(path: Path) -> Path:
    """Return the database to which a journal belongs; for any other file, that file."""
    database = Path(_COMPANION.sub("", str(path)))
    return database if _version(database) else path


def _is_coverage_data(path: Path) -> bool:
    if f"{path.name}.".startswith(".coverage."):
        return True
    head = read_part(path, 0, SCHEMA_BYTES_MAX)  # Its settings can give the file any name.
    return head.startswith(b"SQLite") and b"CREATE TABLE coverage_schema" in head
