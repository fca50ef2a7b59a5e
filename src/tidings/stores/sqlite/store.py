"""The order store in one SQLite file, for a process with exclusive use of the data folder.

One thread owns the write connection and runs all checkpoints of the write-ahead log (WAL); another
owns the read connection. With `direct_writes`, the event loop's thread borrows the write connection
for small appends while its thread is idle. Each change is one transaction, which is durable when
the call returns:

    Q1  A slot is filled only at the end of the journal and not below the boundary; the statement
        that fills it checks both.
    Q2  The boundary moves BEFORE the rows below it are deleted, in another transaction. Rows below
        it no longer count as slots; a crash may leave some, and the next trim deletes them.
    Q3  After a failed sync the contents of the disk are unknown. Nothing more is written until the
        store is opened again, and every write raises `Corrupt`, which stops the node.
    Q4  An SQLite error does not prove that a transaction did not commit. Any remains of it
        are truncated from the WAL, and then the file is read to determine the outcome.

`tidings.stores.sqlite.rows` defines the tables, and `tidings.stores.sqlite.connection` configures
SQLite.
"""

import logging
import shutil
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path

import apsw

from tidings.errors import Corrupt, Indeterminate, InvalidRequest, Unavailable
from tidings.ports import (
    Appended,
    AppendOutcome,
    LoadableOrderStore,
    Occupied,
    Room,
    ScrubbedOrderStore,
    Trimmed,
    Unsettled,
)
from tidings.stores.direct_writes import DirectWrites
from tidings.stores.sqlite import wal
from tidings.stores.sqlite.connection import (
    WAL_BYTES_MAX,
    WAL_BYTES_MIN,
    WAL_COMMITS_MIN,
    SyncFailed,
    connect_reader,
    connect_writer,
    keep_log,
    page_bytes_of,
    translated,
)
from tidings.stores.sqlite.rows import (
    boundary_crc,
    cell_crc,
    entry_crc,
    read_boundary,
    read_cell,
    read_entries,
)
from tidings.stores.sqlite.scrubbing import PHASES, Phase
from tidings.stores.threads import Threads, in_background
from tidings.types import Slot

logger = logging.getLogger(__name__)


ENTRY_BYTES_MAX = 1024 * 1024
"""The largest entry that fits in a message between nodes; beyond it, a blob is faster."""

INLINE_BYTES_MAX = 64 * 1024
"""SQLite writes everything twice: into its log, and later into the file.

See docs/decisions/0010.
"""

DIRECT_BYTES_MAX = 4 * 1024
"""Larger entries always go to the writer thread, so that the loop can read the next ones."""

TRIM_STEP_SLOTS = 256
"""Rows deleted per transaction, so that appends can run between the transactions."""

RECHECK_DELAYS_S = (0.05, 0.5)
"""The delays before rechecking a corruption error, which SQLite also raises for read errors.
"""

_APPENDED = Appended()

_APPEND = """
INSERT OR IGNORE INTO slot (slot, entry, crc) VALUES (?1, ?2, (
  SELECT ?3 FROM boundary
  WHERE ?1 = below OR (?1 > below AND EXISTS (SELECT 1 FROM slot WHERE slot = ?1 - 1))
))
"""
"""Inserts nothing if the slot is filled, or if Q1 forbids it, which makes `crc` null.

With `INSERT ... SELECT`, SQLite would first copy the entry into a temporary table.
"""

_TRIM_STEP = """
DELETE FROM slot WHERE slot IN (
  SELECT slot FROM slot WHERE slot < (SELECT below FROM boundary) ORDER BY slot LIMIT ?
)
"""

_SET_CELL = """
INSERT INTO cell (name, value, crc) VALUES (?1, ?2, ?3)
ON CONFLICT (name) DO UPDATE SET value = excluded.value, crc = excluded.crc
"""


class SqliteOrderStore:
    """Slots and cells in one file. Create it in the event loop that uses it."""

    entry_bytes_max = ENTRY_BYTES_MAX
    inline_bytes_max = INLINE_BYTES_MAX
    can_trim = True
    is_exclusive = True

    def __init__(
        self, path: Path, *, vfs: str | None = None, direct_writes: DirectWrites | None = None
    ) -> None:
        """Open or create the file; blocks for a few milliseconds.

        The caller must ensure that no other process has the file open. `vfs` overrides SQLite's
        default VFS. With `direct_writes`, appends may block the event loop while the disk is fast.

        Raises:
            Corrupt: The file is damaged, or is not a Tidings file.
            Unavailable: The file cannot be opened, or this SQLite version can damage files.
        """
        self._path, self._vfs = path, vfs
        self._direct_writes = direct_writes
        # Why writes are disabled; empty if they are allowed.
        self._broken = ""
        try:
            self._writer_connection = _with_rechecks(lambda: connect_writer(path, vfs))
        except SyncFailed as error:
            raise Unavailable(f"{error}; refusing to write to this disk") from error
        self._reader_connection = _with_rechecks(lambda: connect_reader(path, vfs))
        with translated():
            self._page_bytes = page_bytes_of(self._writer_connection)
        # The size of the log, which SQLite reports after each commit, and its preallocated size.
        self._wal_bytes = self._wal_room_bytes = 0
        self._commits_since_checkpoint = 0
        self._is_checkpoint_due = False
        # Whether slots may have been trimmed since the last scrub, and whether one is running.
        self._needs_scrub, self._is_scrubbing = True, False
        self._writer_connection.set_wal_hook(self._note_wal)
        self._append_cursor = self._writer_connection.cursor()
        self._writer = Threads("order writer", afterwards=self._tidy_log)
        self._reader = Threads("order reader")

    async def close(self) -> None:
        """Finish pending calls, and close the file; later calls are refused."""
        if not (await self._writer.close() and await self._reader.close()):
            logger.error("the disk is not responding: leaving the journal file as it is")
            return
        self._reader_connection.close()
        if self._broken:
            # Cached pages must not reach the file before they are definitely in the log.
            keep_log(self._writer_connection)
        with translated():
            # Closing the last connection checkpoints the whole WAL.
            self._writer_connection.close()

    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        """See `OrderStore`."""
        if len(entry) > ENTRY_BYTES_MAX:
            raise InvalidRequest(f"an entry has {len(entry)} bytes; the limit is {ENTRY_BYTES_MAX}")
        write = partial(
            self._guarded, partial(self._append, slot, entry), partial(self._held, slot)
        )
        direct_writes = self._direct_writes
        try:
            if direct_writes is None or len(entry) > DIRECT_BYTES_MAX:
                return await self._writer.call(write)
            if not (direct_writes.is_disk_fast and self._writer.is_idle):
                return await self._writer.call(partial(direct_writes.timed, write))
            outcome = direct_writes.watched(write)
        except Indeterminate as error:
            return Unsettled(str(error))
        if self._wal_bytes > self._wal_room_bytes or self._is_checkpoint_due:
            self._writer.wake()
        return outcome

    async def room(self) -> Room:
        """See `RoomyOrderStore`."""
        try:
            # The caller is about to write, so it must not wait for a long read.
            usage = await self._writer.call(lambda: shutil.disk_usage(self._path.parent))
        except (OSError, Indeterminate) as error:
            raise Unavailable(f"cannot read the free disk space: {error}") from error
        return Room(usage.free, usage.total)

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """See `OrderStore`."""
        return await self._read(lambda: read_entries(self._reader_connection, start, count_max))

    async def trim(self, below: Slot) -> None:
        """See `OrderStore`."""
        try:
            await self._write(lambda: self._move_boundary(below))
            while await self._write(self._delete_trimmed) == TRIM_STEP_SLOTS:
                pass
        except Indeterminate as error:
            raise Unavailable(str(error)) from error

    async def scrub(self) -> None:
        """See `ScrubbedOrderStore`."""
        if not self._needs_scrub:
            return
        self._needs_scrub, self._is_scrubbing, is_complete = False, True, False
        try:
            for phase in PHASES:
                while not await in_background(self._write(partial(self._scrub_step, phase))):
                    pass
            await self._write(self._empty_log)
            is_complete = True
        except Indeterminate as error:
            raise Unavailable(str(error)) from error
        finally:
            self._is_scrubbing = False
            if not is_complete:
                self._needs_scrub = True

    async def load(self, start: Slot, entries: Sequence[bytes]) -> None:
        """See `LoadableOrderStore`."""
        try:
            await self._write(lambda: self._load(start, entries))
        except Indeterminate as error:
            raise Unavailable(str(error)) from error

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""
        return await self._read(lambda: read_cell(self._reader_connection, name))

    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        """See `OrderStore`."""
        return await self._write(
            lambda: self._swap_cell(name, old, new),
            lambda: read_cell(self._writer_connection, name) == new or None,
        )

    async def _read[T](self, function: Callable[[], T]) -> T:
        def read() -> T:
            return _with_rechecks(lambda: _in_transaction(self._reader_connection, function))

        try:
            return await self._reader.call(read)
        except Indeterminate as error:
            raise Unavailable(str(error)) from error

    def _write[T](
        self, function: Callable[[], T], outcome: Callable[[], T | None] = lambda: None
    ) -> Awaitable[T]:
        """Run a transaction; after an error, `outcome` returns its result if it committed."""
        return self._writer.call(lambda: self._guarded(function, outcome))

    # With the write connection ------------------------------------------------------------------

    def _guarded[T](self, function: Callable[[], T], outcome: Callable[[], T | None]) -> T:
        if self._broken:
            raise Corrupt(self._broken)
        try:
            return _with_rechecks(function, self._writer_connection)
        except SyncFailed as error:
            self._break(error)
            raise
        except Unavailable as error:
            happened = self._find_out(outcome, error)
            if happened is None:
                raise
            return happened

    def _find_out[T](self, outcome: Callable[[], T | None], refusal: Unavailable) -> T | None:
        """Return the result of a transaction that committed despite an error.

        Return None if the transaction did not take effect and never will.
        """
        try:
            with translated():
                self._wal_room_bytes = 0
                wal.cut_off(self._writer_connection, self._path, self._page_bytes, self._vfs)
                return outcome()
        except SyncFailed as error:
            self._break(error)
            raise
        except (Unavailable, Corrupt, OSError) as error:
            raise Indeterminate(f"{refusal}; then {error}") from error

    def _break(self, error: SyncFailed) -> None:
        self._broken = (
            f"{error}. The state of the disk is unknown, so writes are refused until the journal "
            "is reopened"
        )
        logger.error("%s", self._broken)

    def _append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        self._append_cursor.execute(_APPEND, (slot, entry, entry_crc(entry)))
        if self._writer_connection.changes():
            return _APPENDED
        # There is no other writer, so nothing has changed since the INSERT.
        held = self._held(slot)
        if held is None:
            raise AssertionError(f"slot {slot} would leave a gap behind it")
        return held

    def _held(self, slot: Slot) -> Occupied | Trimmed | None:
        """Return the reason a slot cannot be filled, or None if it can be filled."""
        entries = read_entries(self._writer_connection, slot, 1)
        if isinstance(entries, Trimmed):
            return entries
        return Occupied(entries[0]) if entries else None

    def _move_boundary(self, below: Slot) -> None:
        connection = self._writer_connection
        held = read_boundary(connection)
        last = connection.execute("SELECT max(slot) FROM slot").get
        moved = held if last is None else min(below, last + 1)
        if moved > held:
            self._needs_scrub = True
            row = (moved, boundary_crc(moved))
            connection.execute("UPDATE boundary SET below = ?, crc = ?", row)

    def _load(self, start: Slot, entries: Sequence[bytes]) -> None:
        connection = self._writer_connection
        with connection:
            last = connection.execute("SELECT max(slot) FROM slot").get
            end = read_boundary(connection) if last is None else last + 1
            if start > end:
                connection.execute("DELETE FROM slot")
                row = (start, boundary_crc(start))
                connection.execute("UPDATE boundary SET below = ?, crc = ?", row)
                end = start
            connection.executemany(
                "INSERT INTO slot VALUES (?, ?, ?)",
                (
                    (slot, entry, entry_crc(entry))
                    for slot, entry in enumerate(entries, start)
                    if slot >= end
                ),
            )

    def _scrub_step(self, phase: Phase) -> bool:
        connection = self._writer_connection
        connection.pragma("secure_delete", 1)
        with connection:
            is_complete = phase(connection)
        return is_complete  # noqa: RET504 -- for mypy, the block may suppress an error

    def _empty_log(self) -> None:
        """Checkpoint and truncate the WAL, whose old frames hold trimmed slots too."""
        # An empty log has no header, so it must not be padded with zeros.
        self._wal_bytes = self._wal_room_bytes = self._commits_since_checkpoint = 0
        self._is_checkpoint_due = False
        self._writer_connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_TRUNCATE)
        wal.sync(self._path, self._vfs)

    def _delete_trimmed(self) -> int:
        # Overwriting doubles the writes, so it is done only while a scrub needs clean free pages.
        self._writer_connection.pragma("secure_delete", int(self._is_scrubbing))
        self._writer_connection.execute(_TRIM_STEP, (TRIM_STEP_SLOTS,))
        return self._writer_connection.changes()

    def _swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        if read_cell(self._writer_connection, name) != old:
            return False
        self._writer_connection.execute(_SET_CELL, (name, new, cell_crc(name, new)))
        return True

    def _note_wal(self, _connection: apsw.Connection, _database: str, pages: int) -> int:
        self._wal_bytes = size_bytes = pages * self._page_bytes
        self._commits_since_checkpoint += 1
        self._is_checkpoint_due = size_bytes >= WAL_BYTES_MAX or (
            size_bytes >= WAL_BYTES_MIN and self._commits_since_checkpoint >= WAL_COMMITS_MIN
        )
        return apsw.SQLITE_OK

    def _tidy_log(self) -> None:
        """Checkpoint the WAL if it is long, or else preallocate space. Runs after each call."""
        if self._broken:
            return
        if self._is_checkpoint_due:
            self._checkpoint()
        elif self._wal_bytes > self._wal_room_bytes:
            self._make_room()

    def _make_room(self) -> None:
        """Extend the log file to twice the log's size."""
        self._wal_room_bytes = min(2 * self._wal_bytes, WAL_BYTES_MAX)
        try:
            with translated():
                wal.lengthen(self._path, self._wal_room_bytes, self._vfs)
        except OSError as error:
            self._break(SyncFailed(f"the disk failed to sync: {error}"))
        except Unavailable:
            # The log can grow on demand. Later transactions will report any real problem.
            self._wal_room_bytes = WAL_BYTES_MAX

    def _checkpoint(self) -> None:
        """Checkpoint the WAL.

        With overlapping reads, part of the WAL is always in use, so it could never restart. A
        RESTART checkpoint therefore waits for reads that began earlier. Later reads find everything
        in the database file and do not need the WAL.
        """
        self._wal_bytes = self._commits_since_checkpoint = 0
        self._is_checkpoint_due = False
        try:
            with translated(self._writer_connection):
                self._writer_connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_RESTART)
        except SyncFailed as error:
            self._break(error)
        except (Unavailable, Corrupt) as error:
            # The WAL still holds everything, and grows until a checkpoint succeeds.
            logger.warning("cannot checkpoint the journal's write-ahead log yet: %s", error)


def _in_transaction[T](connection: apsw.Connection, function: Callable[[], T]) -> T:
    """Call `function` in one transaction, so that it reads a consistent state."""
    connection.execute("BEGIN")
    try:
        return function()
    finally:
        # After a disk error, the transaction has already ended.
        if connection.in_transaction:
            connection.execute("COMMIT")


def _with_rechecks[T](function: Callable[[], T], connection: apsw.Connection | None = None) -> T:
    """Retry a call that reports corruption, to tell transient disk errors from real damage.

    Raises:
        Unavailable, Corrupt: See `translated`.
    """
    for pause_s in RECHECK_DELAYS_S:
        try:
            try:
                return function()
            except Exception:
                # Entering this only after an error saves three calls for each entry.
                with translated(connection):
                    raise
        except Corrupt:
            time.sleep(pause_s)
    with translated(connection):
        return function()


_order_store: type[LoadableOrderStore] = SqliteOrderStore
_scrubbed_store: type[ScrubbedOrderStore] = SqliteOrderStore
