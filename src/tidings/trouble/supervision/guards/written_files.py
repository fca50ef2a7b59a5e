"""Tracks the files that a service writes outside its run's folder.

A service may create files, and change those that it has created. Such a file outlives its run, and
may carry state into the next one. Tidings only names these files, and never deletes them.
"""

import os
import stat
import threading
import time
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from tidings.trouble.databases.existing_files import COMPANION, FILES_MAX
from tidings.trouble.promises.verdict import and_more
from tidings.trouble.supervision.guards.disposable_files import (
    DisposableFiles,
    generated_entry,
    temporary_folders,
)

FILES_SHOWN_MAX = 20

SETUPS_MAX = 100
"""How many executions of `--setup` are remembered."""

_FILE_CLOCK_LAG_NS = 10_000_000
"""The kernel stamps files with the time of its latest tick."""


class WrittenFiles:
    """The files of all runs of a search. It is thread-safe."""

    def __init__(self, allowed: Iterable[Path] = ()) -> None:
        """`allowed` are the files and folders that the user lets the service write."""
        self._allowed = [Path(os.path.realpath(path)) for path in allowed]
        self._disposable = DisposableFiles()
        self._lock = threading.Lock()
        self._opened: dict[Path, tuple[int, ...]] = {}
        self._new: set[Path] = set()
        self._written: set[Path] = set()
        self._setups: deque[range] = deque(maxlen=SETUPS_MAX)
        self.inherited: Sequence[Path] = ()
        """The files that earlier runs had left when the latest run began."""

    def note(self, path: Path) -> None:
        """Note a path that a process is about to create, open for writing, rename or delete."""
        with self._lock:
            if not os.path.lexists(path) and not self.is_new(path):
                self._note_new(path)
            if path not in self._opened and len(self._opened) < FILES_MAX:
                self._opened[path] = _version(path)

    def _note_new(self, path: Path) -> None:
        if len(self._new) >= FILES_MAX:
            self._new = set(filter(os.path.lexists, self._new))
        if len(self._new) < FILES_MAX:
            self._new.add(path)

    def is_new(self, path: Path) -> bool:
        """Whether the service has created a file, or a folder above it, in this search."""
        return not self._new.isdisjoint((path, *path.parents))

    def is_allowed(self, path: Path) -> bool:
        """Whether the service may change a file without a message, even if it is a database."""
        is_named = any(map(path.is_relative_to, self._allowed))
        return is_named or self._disposable.belongs_to_tool(path)

    def may_change(self, path: Path, *, is_removal: bool) -> bool:
        """Whether the service may change a noted path that is not part of a database."""
        if self.is_new(path):
            return True
        try:
            status = path.lstat()
            if stat.S_ISDIR(status.st_mode) and not (is_removal and any(path.iterdir())):
                return True
        except OSError:  # The call fails by itself, or creates the file.
            return True
        if stat.S_ISREG(status.st_mode) and any(status.st_mtime_ns in s for s in [*self._setups]):
            with self._lock:
                self._note_new(path)
            return True
        return (
            stat.S_ISCHR(status.st_mode)
            or self._disposable.is_byproduct(path)
            or self._disposable.is_temporary(path)
            or self.is_allowed(path)
        )

    @contextmanager
    def setting_up(self) -> Iterator[None]:
        """Count the files that `--setup` writes as part of the test, except for databases."""
        time.sleep(_FILE_CLOCK_LAG_NS / 1e9)  # so that no earlier write seems to be the command's
        began_ns = time.time_ns() - _FILE_CLOCK_LAG_NS
        yield
        self._setups.append(range(began_ns, time.time_ns()))

    def begin_run(self) -> None:
        """Update `inherited`."""
        with self._lock:
            self.inherited = sorted(filter(_version, self._written))

    def take_new(self) -> list[Path]:
        """Return the files that have changed, except allowed ones and those returned before.

        Temporary files with generated names are left out too.
        """
        with self._lock:
            changed = {
                _database_of(path)
                for path, version in self._opened.items()
                # A reader of SQLite writes the index of the write-ahead log.
                if not path.name.endswith("-shm") and _version(path) != version
            }
            new = sorted(filter(self._may_have_state, changed - self._written))
            self._written.update(new)
            # No later run looks for a random name, such as that of a library that a JVM unpacks.
            folders = temporary_folders()
            new = [path for path in new if generated_entry(path, folders) not in self._new]
        return [path for path in new if not self.is_allowed(path)]

    def _may_have_state(self, path: Path) -> bool:
        return not (self._disposable.is_byproduct(path) or self._disposable.belongs_to_tool(path))


def describe_files(paths: Sequence[Path]) -> str:
    """List some files. Those nearest to the root come first, so that no cache hides them."""
    shown = sorted(paths, key=lambda path: len(path.parts))[:FILES_SHOWN_MAX]
    return ", ".join(map(str, shown)) + and_more(len(paths) - len(shown))


def _version(path: Path) -> tuple[int, ...]:
    """Return a value that changes with a file; empty unless it is a regular file."""
    with suppress(OSError):
        status = path.stat()
        is_unused_log = COMPANION.search(path.name) and not status.st_size
        if stat.S_ISREG(status.st_mode) and not is_unused_log:
            return status.st_ino, status.st_size, status.st_mtime_ns
    return ()


def _database_of(path: Path) -> Path:
    """Return the database to which a journal belongs; for any other file, that file."""
    database = Path(COMPANION.sub("", str(path)))
    return database if _version(database) else path
