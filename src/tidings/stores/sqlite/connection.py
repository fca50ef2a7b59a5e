"""Opens and configures SQLite connections, checks the SQLite version, and translates errors."""

import contextlib
import errno
from contextlib import AbstractContextManager
from pathlib import Path
from types import TracebackType

import apsw

from tidings.errors import Corrupt, Indeterminate, Unavailable
from tidings.stores.sqlite import wal
from tidings.stores.sqlite.rows import SCHEMA, boundary_crc
from tidings.types import Slot

APPLICATION_ID = 0x54444E47
"""`TDNG`: identifies a Tidings file."""

FORMAT_VERSION = 2
"""The format of new files. Version 1 differs only in its 16 KiB pages, and is used unchanged."""

PAGE_BYTES = 4 * 1024
"""The page size of new files. Each commit writes at least one whole page.

See docs/decisions/0010.
"""

WAL_BYTES_MAX = 8 * 1024 * 1024
"""The WAL size that always triggers a checkpoint."""

WAL_BYTES_MIN = 1024 * 1024
WAL_COMMITS_MIN = 50
"""A WAL that has reached both of these is checkpointed too.

Appends wait for a checkpoint, so it should be short. But its two syncs should be few among those of
the commits.
"""

WAL_BYTES_KEPT = 2 * WAL_BYTES_MAX
"""The size to which a log is truncated when it restarts. Most logs never reach it, because
truncating and regrowing a log costs more than overwriting it.
"""

CACHE_KIBIBYTES = 4 * 1024
"""The page cache size of each connection."""

BUSY_TIMEOUT_MS = 2000
"""How long the writer waits for readers: to open, to close and to restart the log."""

QUICK_CHECK_BYTES_MAX = 256 * 1024 * 1024
"""Files up to this size are fully checked on opening; larger ones only by `verify`."""

DAMAGING_VERSIONS = ((3_007_000, 3_051_002), (3_052_000, 3_052_000))
"""SQLite versions whose WAL reset can damage a file (fixed in 3.51.3), and withdrawn 3.52.0."""


class SyncFailed(Indeterminate):
    """The disk failed to sync, so the last writes may be lost."""


class _Translated:
    """Implements `translated` as a class, because a generator is several times slower."""

    __slots__ = ("_connection",)

    def __init__(self, connection: apsw.Connection | None) -> None:
        self._connection = connection

    def __enter__(self) -> None:
        pass

    def __exit__(
        self,
        _type: type[BaseException] | None,
        error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        if error is None:
            return
        if isinstance(error, _DAMAGES):
            raise Corrupt(f"the journal file is damaged: {error}") from error
        if isinstance(error, apsw.FullError):
            raise Unavailable(f"the disk is full: {error}") from error
        if isinstance(error, apsw.IOError):
            # SQLite reports a full disk as such only for plain writes, and a quota never.
            cause = _SHORTAGES.get(self._connection.system_errno) if self._connection else None
            if _extended_code(error) in _SYNC_ERRORS:
                raise SyncFailed(f"the disk failed to sync: {cause or error}") from error
            raise Unavailable(cause or f"the disk failed: {error}") from error
        if isinstance(error, _REFUSALS):
            raise Unavailable(f"the journal file cannot be used: {error}") from error


def translated(connection: apsw.Connection | None = None) -> AbstractContextManager[None]:
    """Translate SQLite errors into the errors that the ports define.

    No error proves that a transaction did not commit, because SQLite can fail after writing it. The
    store checks the outcome (Q4). With the open `connection`, an I/O error names its cause.

    Raises:
        Unavailable: The disk is full or failed, memory ran out, or a file cannot be used.
        SyncFailed: The contents of the disk are unknown.
        Corrupt: The file is damaged.
    """
    return _TRANSLATED if connection is None else _Translated(connection)


_TRANSLATED = _Translated(None)

_SHORTAGES = {
    errno.ENOSPC: "the disk is full: free some space on it",
    errno.EDQUOT: "the disk quota is used up: free some space, or raise the quota",
}

_DAMAGES = (
    apsw.CorruptError,
    apsw.NotADBError,
    apsw.FormatError,
    # The statements are valid, so the file must be damaged.
    apsw.SQLError,
    apsw.ConstraintError,
    apsw.MismatchError,
    apsw.SchemaChangeError,
    apsw.TooBigError,
    UnicodeDecodeError,
)

_REFUSALS = (
    apsw.AbortError,
    apsw.AuthError,
    apsw.BusyError,
    apsw.CantOpenError,
    apsw.InterruptError,
    apsw.LockedError,
    apsw.NoLFSError,
    apsw.NoMemError,
    apsw.NotFoundError,
    apsw.PermissionsError,
    apsw.ProtocolError,
    apsw.ReadOnlyError,
)
"""An error in neither list is a bug in this program, and is raised unchanged."""


def _extended_code(error: apsw.Error) -> int:
    # The type stubs lack this attribute, which all errors of SQLite have.
    code: int = vars(error).get("extendedresult", 0)
    return code


_SYNC_ERRORS = (
    apsw.SQLITE_IOERR_FSYNC,
    apsw.SQLITE_IOERR_DIR_FSYNC,
    apsw.SQLITE_IOERR_CLOSE,
)


def refuse_damaging(version: int) -> None:
    """Refuse an SQLite version that may damage the file.

    Raises:
        Unavailable: The version is in `DAMAGING_VERSIONS`.
    """
    if any(first <= version <= last for first, last in DAMAGING_VERSIONS):
        text = ".".join(str(version // part % 1000) for part in (1_000_000, 1000, 1))
        raise Unavailable(
            f"SQLite {text} can damage a file with a write-ahead log; install a newer apsw"
        )


def connect_writer(path: Path, vfs: str | None = None) -> apsw.Connection:
    """Open the file for writing, creating it if needed.

    Raises:
        Corrupt: The file is damaged, is not a Tidings file, or has a later format.
        Unavailable: It cannot be opened.
    """
    refuse_damaging(apsw.SQLITE_VERSION_NUMBER)
    wal_state = wal.look(path)
    with translated(), contextlib.ExitStack() as stack:
        # A full copy-on-write file system rejects even this rewrite, but the file can still be
        # read.
        with contextlib.suppress(apsw.FullError):
            wal.write_again(path, vfs)
        connection = apsw.Connection(str(path), vfs=vfs)
        stack.callback(connection.close)
        stack.enter_context(translated(connection))
        keep_log(connection)
        connection.execute(f"PRAGMA busy_timeout = {BUSY_TIMEOUT_MS}")
        connection.execute("PRAGMA wal_autocheckpoint = 0")
        connection.execute(f"PRAGMA page_size = {PAGE_BYTES}")
        connection.execute(f"PRAGMA cache_size = -{CACHE_KIBIBYTES}")
        # On macOS a plain fsync does not flush the disk's cache.
        connection.execute("PRAGMA fullfsync = ON")
        connection.execute("PRAGMA checkpoint_fullfsync = ON")
        is_new = _is_new(connection)
        if wal_state is not None:
            # This comes before any write, because a new file has all its data in the log.
            wal.check(wal_state, wal.frames_of(connection))
        if is_new:
            _create(connection)
        _check_identity(connection)
        connection.execute("PRAGMA synchronous = FULL")
        connection.execute(f"PRAGMA journal_size_limit = {WAL_BYTES_KEPT}")
        _check_file(connection, path)
        wal.cut_off(connection, path, page_bytes_of(connection), vfs)
        keep_log(connection, is_kept=False)
        stack.pop_all()
    return connection


def page_bytes_of(connection: apsw.Connection) -> int:
    """Return the page size of an open file."""
    page_bytes: int = connection.execute("PRAGMA page_size").get
    return page_bytes


def keep_log(connection: apsw.Connection, *, is_kept: bool = True) -> None:
    """Set whether the WAL is kept when this connection is the last to close.

    Otherwise SQLite checkpoints the readable part of the WAL and deletes the WAL.
    """
    connection.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, int(is_kept))


def connect_reader(path: Path, vfs: str | None = None) -> apsw.Connection:
    """Open the file read-only.

    Raises:
        Corrupt: The file is damaged, is not a Tidings file, or has a later format.
        Unavailable: It cannot be opened.
    """
    with translated(), contextlib.ExitStack() as stack:
        connection = apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY, vfs=vfs)
        stack.callback(connection.close)
        stack.enter_context(translated(connection))
        connection.execute(f"PRAGMA busy_timeout = {BUSY_TIMEOUT_MS}")
        connection.execute("PRAGMA wal_autocheckpoint = 0")
        connection.execute(f"PRAGMA cache_size = -{CACHE_KIBIBYTES}")
        _check_identity(connection)
        stack.pop_all()
    return connection


def _is_new(connection: apsw.Connection) -> bool:
    return not connection.execute("SELECT count(*) FROM sqlite_schema").get


def _create(connection: apsw.Connection) -> None:
    connection.execute("PRAGMA journal_mode = WAL")
    with connection:
        connection.execute(SCHEMA)
        connection.execute("INSERT INTO boundary VALUES (0, ?)", (boundary_crc(Slot(0)),))
        connection.execute(f"PRAGMA application_id = {APPLICATION_ID}")
        connection.execute(f"PRAGMA user_version = {FORMAT_VERSION}")


def _check_identity(connection: apsw.Connection) -> None:
    if connection.execute("PRAGMA application_id").get != APPLICATION_ID:
        raise Corrupt("the journal file is damaged or was not written by Tidings")
    version = connection.execute("PRAGMA user_version").get
    if not 1 <= version <= FORMAT_VERSION:
        raise Corrupt(
            f"the journal file is damaged or has layout {version}; this version supports 1 to "
            f"{FORMAT_VERSION}"
        )


def _check_file(connection: apsw.Connection, path: Path) -> None:
    if connection.execute("PRAGMA journal_mode").get != "wal":
        raise Corrupt("the journal file is damaged: its write-ahead log is missing")
    if path.stat().st_size <= QUICK_CHECK_BYTES_MAX:
        problems = quick_check(connection)
        if problems:
            raise Corrupt(f"the journal file is damaged: {problems[0]}")


def quick_check(connection: apsw.Connection) -> list[str]:
    """Return the structural problems that SQLite finds in the file."""
    return [text for (text,) in connection.execute("PRAGMA quick_check") if text != "ok"]
