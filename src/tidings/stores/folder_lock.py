"""Locks a data folder. The operating system releases the lock when the process exits.

On Windows the locked range is far beyond the end of the file, as in SQLite, so that other processes
can still read the process id.
"""

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path

from tidings.errors import Unavailable

LOCK_FILE = "lock"

WANTED_FILE = "wanted"
"""Exists while another process waits for the folder. A broker that sees it stops."""

_HOLDER_BYTES = 20


class InUse(Unavailable):
    """Another process has the folder open."""


@contextlib.contextmanager
def locked(path: Path) -> Iterator[None]:
    """Lock the folder for this process; create it if needed, for its owner only.

    Raises:
        InUse: Another process has it open.
        OSError: It cannot be created.
    """
    path.mkdir(0o700, parents=True, exist_ok=True)
    file = path / LOCK_FILE
    with _lock(file) as is_ours:
        if not is_ours:
            with file.open("rb") as lock_file:
                holder = lock_file.read(_HOLDER_BYTES).decode(errors="replace").strip() or "unknown"
            raise InUse(
                f"the data folder {path} is in use by process {holder}:"
                " stop that process, or choose another folder"
            )
        (path / WANTED_FILE).unlink(missing_ok=True)
        yield


def ask_for(path: Path) -> None:
    """Ask the broker that has the folder open to stop."""
    (path / WANTED_FILE).touch()


def is_wanted(path: Path) -> bool:
    """Whether another process waits for the folder."""
    return (path / WANTED_FILE).exists()


# The type checker recognizes only the first form of the platform test.
if sys.platform == "win32" or os.name == "nt":
    import apsw

    @contextlib.contextmanager
    def _lock(path: Path) -> Iterator[bool]:
        """Lock a file, and write the process id into it; yield False if another process has it."""
        flags = apsw.SQLITE_OPEN_MAIN_DB | apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE
        try:
            file = apsw.VFSFile("", os.fspath(path), [flags, 0])
        except apsw.Error as error:
            raise OSError(f"{path} cannot be opened: {error}") from error
        try:
            for level in (apsw.SQLITE_LOCK_SHARED, apsw.SQLITE_LOCK_EXCLUSIVE):
                file.xLock(level)
        except apsw.BusyError:
            yield False
        else:
            file.xTruncate(0)
            file.xWrite(b"%d\n" % os.getpid(), 0)
            yield True
        finally:
            file.xClose()

else:
    import fcntl

    @contextlib.contextmanager
    def _lock(path: Path) -> Iterator[bool]:
        """Lock a file, and write the process id into it; yield False if another process has it."""
        file = os.open(path, os.O_RDWR | os.O_CREAT, 0o644)
        try:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                yield False
                return
            os.ftruncate(file, 0)
            os.pwrite(file, b"%d\n" % os.getpid(), 0)
            try:
                yield True
            finally:
                # Closing is not enough, because a forked process has the file open as well.
                fcntl.flock(file, fcntl.LOCK_UN)
        finally:
            os.close(file)
