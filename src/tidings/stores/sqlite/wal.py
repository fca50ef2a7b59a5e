"""Extra WAL checks that SQLite lacks: for damage, torn writes, and failed syncs.

SQLite treats the first frame with a wrong checksum as the end of the log. After a power loss this
is correct: the last transaction was torn and was never acknowledged. But each transaction begins
only after the previous one was synced. So if several transactions follow the bad frame, the frame
was damaged later, and SQLite would silently drop acknowledged entries.

For this check to work, bytes beyond the end of the log must be truncated after each failed
transaction and whenever the file is opened. Otherwise the remains of two torn transactions look
like damage, and a transaction that failed after it was written reappears when the log is read
again.

    header  32 bytes: magic, version, page size, checkpoint number, salt (8), checksum (8)
    frame   24 bytes: page number, size of the file after a commit or 0, salt (8 bytes), checksum;
            then the page

Frames written before the last restart of the log have a different salt.
"""

import contextlib
import os
import struct
import sys
from collections.abc import Iterator
from pathlib import Path

import apsw
import msgspec

from tidings.errors import Corrupt

HEADER_BYTES = 32
FRAME_HEADER_BYTES = 24

_MAGIC_LITTLE, _MAGIC_BIG = 0x377F0682, 0x377F0683
"""The magic numbers, which indicate the byte order of the checksums."""

TORN_COMMITS_MAX = 1
"""Only the last transaction can be torn."""


class Wal(msgspec.Struct, frozen=True):
    """The state of the log, read without SQLite."""

    path: Path
    page_bytes: int
    has_frames: bool
    has_header: bool
    """Whether the header passes its checksum."""
    commits: list[int]
    """The 1-based numbers of the commit frames that carry the header's salt."""


def look(path: Path) -> Wal | None:
    """Read the log of the database at `path`, or return None if there is none."""
    log = _log_of(path)
    try:
        with log.open("rb") as file:
            header = file.read(HEADER_BYTES)
            if len(header) < HEADER_BYTES:
                return None
            page_bytes = struct.unpack_from(">I", header, 8)[0]
            has_frames = log.stat().st_size >= HEADER_BYTES + FRAME_HEADER_BYTES + 512
            if not _passes(header):
                return Wal(log, page_bytes, has_frames, has_header=False, commits=[])
            frames = _frame_headers(log, page_bytes)
            salt = header[16:24]
            commits = [
                number
                for number, frame in enumerate(frames, 1)
                if frame[8:16] == salt and frame[4:8] != b"\0\0\0\0"
            ]
            return Wal(log, page_bytes, has_frames, has_header=True, commits=commits)
    except FileNotFoundError:
        return None


def _frame_headers(log: Path, page_bytes: int) -> Iterator[bytes]:
    with log.open("rb") as file:
        position = HEADER_BYTES
        while True:
            file.seek(position)
            header = file.read(FRAME_HEADER_BYTES)
            if len(header) < FRAME_HEADER_BYTES:
                return
            yield header
            position += FRAME_HEADER_BYTES + page_bytes


def _passes(header: bytes) -> bool:
    (magic,) = struct.unpack_from(">I", header)
    if magic not in {_MAGIC_LITTLE, _MAGIC_BIG}:
        return False
    return _stored(header, 24) == _checksum(header[:24], magic, (0, 0))


Checksum = tuple[int, int]


def _stored(data: bytes, position: int) -> Checksum:
    first, second = struct.unpack_from(">2I", data, position)
    return first, second


def _checksum(data: bytes, magic: int, before: Checksum) -> Checksum:
    """Return SQLite's cumulative checksum, continuing from `before`."""
    words = struct.unpack(f"{'<' if magic == _MAGIC_LITTLE else '>'}{len(data) // 4}I", data)
    first, second = before
    for even, odd in zip(words[::2], words[1::2], strict=True):
        first = (first + even + second) & 0xFFFF_FFFF
        second = (second + odd + first) & 0xFFFF_FFFF
    return first, second


def frames_of(connection: apsw.Connection) -> int:
    """Return the number of WAL frames in use.

    The connection must be writable, and must already have read the file.
    """
    frames, _ = connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_NOOP)
    return max(frames, 0)


def frames_used(path: Path) -> int:
    """Like `frames_of`, for a read-only connection.

    The count is read from the header of SQLite's WAL index (`-shm`), in native byte order.
    """
    # Without a buffer, because later bytes of this file are locked on Windows.
    with path.with_name(path.name + "-shm").open("rb", buffering=0) as index:
        return int.from_bytes((index.read(_FRAMES_END) or b"")[-4:], sys.byteorder)


_FRAMES_END = 20


def write_again(path: Path, vfs: str | None) -> None:
    """Rewrite and sync the WAL left by a killed process.

    After a failed sync, the operating system may treat bytes as written although they never reached
    the disk. Everything that SQLite reads now must be durable before anything is appended.

    Raises:
        apsw.Error: The disk failed.
    """
    log = _log_of(path)
    if not log.exists():
        return
    with _opened(log, vfs) as file:
        size = file.xFileSize()
        for position in range(0, size, _STEP_BYTES):
            file.xWrite(file.xRead(min(_STEP_BYTES, size - position), position), position)
        if size:
            file.xSync(apsw.SQLITE_SYNC_FULL)


_STEP_BYTES = 64 * 1024
"""SQLite's default VFS supports only writes below 128 KiB, and treats any excess as lost."""


def cut_off(connection: apsw.Connection, path: Path, page_bytes: int, vfs: str | None) -> None:
    """Durably truncate all bytes beyond the end of the log.

    `connection` must be the write connection, and must not be in a transaction.

    Raises:
        apsw.Error: The disk failed.
    """
    frames = frames_of(connection)
    end = HEADER_BYTES + frames * (FRAME_HEADER_BYTES + page_bytes) if frames else 0
    with _opened(_log_of(path), vfs) as file:
        if file.xFileSize() > end:
            file.xTruncate(end)
            file.xSync(apsw.SQLITE_SYNC_FULL)


def sync(path: Path, vfs: str | None) -> None:
    """Sync the log, which SQLite omits after it has truncated the log.

    Raises:
        apsw.Error: The disk failed.
    """
    with _opened(_log_of(path), vfs) as file:
        file.xSync(apsw.SQLITE_SYNC_FULL)


def lengthen(path: Path, size_bytes: int, vfs: str | None) -> None:
    """Pad the log with zeros to `size_bytes`, and sync it.

    Transactions then overwrite the zeros, which halves the sync time compared with a growing file.
    SQLite and `look` ignore zeros, just as they ignore the remains of an earlier log.

    Raises:
        apsw.Error: The write failed.
        OSError: The sync failed.
    """
    log = _log_of(path)
    with _opened(log, vfs) as file:
        zeros = memoryview(bytes(_STEP_BYTES))
        for position in range(file.xFileSize(), size_bytes, _STEP_BYTES):
            file.xWrite(zeros[: size_bytes - position], position)
    # Not through `xSync`, which would hold the GIL.
    with log.open("r+b") as synced:
        os.fsync(synced.fileno())


def _log_of(path: Path) -> Path:
    return path.with_name(path.name + "-wal")


@contextlib.contextmanager
def _opened(log: Path, vfs: str | None) -> Iterator[apsw.VFSFile]:
    """Open the log as SQLite does."""
    flags = [apsw.SQLITE_OPEN_WAL | apsw.SQLITE_OPEN_READWRITE, 0]
    file = apsw.VFSFile(vfs or "", os.fspath(log), flags)
    try:
        yield file
    finally:
        file.xClose()


def check(log: Wal, frames: int) -> None:
    """Check that SQLite, which uses the first `frames` frames, has not dropped any.

    Raises:
        Corrupt: Acknowledged transactions are in frames that SQLite cannot read.
    """
    if not log.has_header:
        if log.has_frames:
            raise Corrupt("the header of the journal's write-ahead log is damaged")
        return
    lost = [number for number in log.commits if number > frames]
    if len(lost) > TORN_COMMITS_MAX and _form_chain(log, frames, lost):
        raise Corrupt(
            f"the write-ahead log of the journal is damaged near frame {frames + 1}:"
            f" {len(lost)} transactions come after it"
        )


def _form_chain(log: Wal, frames: int, lost: list[int]) -> bool:
    """Whether more than `TORN_COMMITS_MAX` lost commits form an unbroken checksum chain.

    Each frame's checksum continues that of the previous frame. The remains of separate torn
    transactions, which early versions did not truncate, form no such chain.
    """
    chain = 0
    frame_bytes = FRAME_HEADER_BYTES + log.page_bytes
    with log.path.open("rb") as file:
        header = file.read(HEADER_BYTES)
        magic = int.from_bytes(header[:4], "big")
        before = {_stored(header, 24)}
        for number in range(max(frames, 1), lost[-1] + 1):
            file.seek(HEADER_BYTES + (number - 1) * frame_bytes)
            frame = file.read(frame_bytes)
            if len(frame) < frame_bytes:
                break
            stored = _stored(frame, 16)
            # The damage may be in the previous frame's data or in its stored checksum.
            checksums = {_checksum(frame[:8] + frame[24:], magic, previous) for previous in before}
            if stored not in checksums:
                chain = 0
            if number in lost:
                chain += 1
            if chain > TORN_COMMITS_MAX:
                return True
            before = {stored, *checksums} if len(checksums) == 1 else {stored}
    return False
