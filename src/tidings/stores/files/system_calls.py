"""Platform-specific file operations; all other code is written for Linux.

Linux     has positional reads and writes; can deallocate a range of a file
macOS     a plain fsync stops at the disk's cache; `F_FULLFSYNC` flushes that cache
Windows   has no positional I/O and no directory sync; translates line endings by
          default; syncs only files that are open for writing; cannot remove an open file
"""

import errno
import os
import sys
import time
from collections.abc import Callable, Sequence
from functools import cache
from pathlib import Path
from threading import Lock

# The type checker recognizes only the first form of the platform test.
if sys.platform == "win32" or os.name == "nt":
    _BINARY = getattr(os, "O_BINARY", 0)
    READ = os.O_RDONLY | _BINARY
    CHANGE = os.O_RDWR | _BINARY
    CREATE = os.O_WRONLY | os.O_CREAT | os.O_EXCL | _BINARY
    _SYNC = CHANGE

    def read_at(file: int, size_bytes: int, position: int) -> bytes:
        """Read at a position. Only one thread may use the file."""
        os.lseek(file, position, os.SEEK_SET)
        return os.read(file, size_bytes)

    def write_at(file: int, parts: Sequence[bytes | memoryview], position: int) -> int:
        """Write at a position and return the bytes written. Only one thread may use the file."""
        os.lseek(file, position, os.SEEK_SET)
        return os.write(file, parts[0])

    def sync(file: int) -> None:
        """Sync a file to disk; it must be open for writing."""
        os.fsync(file)

    def sync_folder(path: Path) -> None:
        """Do nothing, because NTFS journals directory changes."""
        del path

    def open_file(path: Path, flags: int) -> int:
        """Open a file that may be removed concurrently."""
        with _OPENING:
            return os.open(path, flags)

    def remove(path: Path) -> None:
        """Remove a file once it is closed everywhere; `open_file` waits until then.

        Raises:
            OSError: It does not exist, or stays open.
        """
        with _OPENING:
            for pause_s in REMOVED_AFTER_S:
                try:
                    path.unlink()
                except PermissionError:
                    time.sleep(pause_s)
                else:
                    return
            path.unlink()

    _OPENING = Lock()
    """Without this lock, a file that is read continuously could never be removed."""

    REMOVED_AFTER_S = (0.001, 0.01, 0.1, 0.5)
    """The pauses between removal attempts. Readers and most virus scanners finish quickly."""

else:
    import fcntl

    READ = _SYNC = os.O_RDONLY
    CHANGE = os.O_RDWR
    CREATE = os.O_WRONLY | os.O_CREAT | os.O_EXCL

    _TO_THE_DISK: int | None = getattr(fcntl, "F_FULLFSYNC", None)
    """The additional flush that macOS needs."""

    def read_at(file: int, size_bytes: int, position: int) -> bytes:
        """Read at a position."""
        return os.pread(file, size_bytes, position)

    def write_at(file: int, parts: Sequence[bytes | memoryview], position: int) -> int:
        """Write at a position and return the bytes written."""
        if hasattr(os, "pwritev"):
            return os.pwritev(file, parts, position)
        # Before macOS 11.
        return os.pwrite(file, parts[0], position)

    def sync(file: int) -> None:
        """Sync a file to disk."""
        if hasattr(os, "fdatasync"):
            os.fdatasync(file)
        else:
            os.fsync(file)
        _empty_disk_cache(file)

    def sync_folder(path: Path) -> None:
        """Sync a folder's entries to disk.

        Raises:
            OSError: They may not be on disk.
        """
        folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(folder)
            _empty_disk_cache(folder)
        finally:
            os.close(folder)

    def open_file(path: Path, flags: int) -> int:
        """Open a file that may be removed concurrently."""
        return os.open(path, flags)

    def remove(path: Path) -> None:
        """Remove a file.

        Raises:
            OSError: It does not exist, or cannot be removed.
        """
        path.unlink()

    def _empty_disk_cache(file: int) -> None:
        if _TO_THE_DISK is None:
            return
        try:
            fcntl.fcntl(file, _TO_THE_DISK)
        except OSError as error:
            # Not every file system supports it.
            if error.errno not in _CANNOT:
                raise

    _CANNOT = (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL)


def sync_file(path: Path) -> None:
    """Sync a file to disk, whichever process wrote it.

    Raises:
        OSError: It may not be on disk.
    """
    file = os.open(path, _SYNC)
    try:
        sync(file)
    finally:
        os.close(file)


_ALL = (0, 0)
"""The offset and length that select the whole file."""

_BEGIN = 2
"""`SYNC_FILE_RANGE_WRITE`."""

_PUNCH_HOLE = 1 | 2
"""`FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE`."""


def begin_writing_back(file: int) -> None:
    """Start writing unsynced bytes to disk, without waiting (sync_file_range(2)).

    If the system lacks this call, the next sync takes longer.
    """
    _call("sync_file_range", "c_int64", "c_int64", "c_uint")(file, *_ALL, _BEGIN)


def punch_hole(file: int, position: int, size_bytes: int) -> bool:
    """Deallocate a range of a file, which then reads as zeros (fallocate(2)).

    Return False if the range is empty, or if the system or the file system cannot do that.
    """
    punch = _call("fallocate", "c_int", "c_int64", "c_int64")
    return size_bytes > 0 and punch(file, _PUNCH_HOLE, position, size_bytes) == 0


@cache
def _call(name: str, *type_names: str) -> Callable[..., object]:
    """Return a Linux system call that Python does not wrap, or a no-op if it is missing."""
    import ctypes  # noqa: PLC0415 -- a broker starts faster without it

    try:
        function = getattr(ctypes.CDLL(None), name)
    except AttributeError, OSError, TypeError:
        return lambda *_: None
    function.argtypes = [getattr(ctypes, type_name) for type_name in ("c_int", *type_names)]
    return function  # type: ignore[no-any-return] # ctypes makes attributes of all names
