"""Overwrites the remains of trimmed slots in the SQLite file, in short transactions.

They are in free pages, and in the unused parts of pages that were free before. VACUUM would remove
both, but it blocks appends and needs free disk space. Instead, with `secure_delete` on:

1. A spare table takes all free pages, and is emptied again. From then on, free pages hold zeros.
2. The slots are copied to that table, and the two tables swap their names.
3. The old table is emptied and dropped.

    Q5  The tables are swapped in the transaction that copies the last slot.

A crash may leave the spare table. Nothing reads it, and the next scrub empties it.
"""

from collections.abc import Callable

import apsw

from tidings.stores.sqlite.connection import page_bytes_of
from tidings.stores.sqlite.rows import SLOT_COLUMNS, read_boundary

STEP_BYTES = 1024 * 1024
STEP_ROWS = 1024
"""A transaction ends with the row that reaches either limit."""

Phase = Callable[[apsw.Connection], bool]
"""Takes one step inside a transaction, and returns whether the phase is complete."""


def _create_spare(connection: apsw.Connection) -> bool:
    connection.execute(f"CREATE TABLE IF NOT EXISTS spare {SLOT_COLUMNS}")
    return True


def _take_free_pages(connection: apsw.Connection) -> bool:
    free_bytes = connection.execute("PRAGMA freelist_count").get * page_bytes_of(connection)
    if free_bytes:
        size_bytes = min(free_bytes, STEP_BYTES)
        connection.execute("INSERT INTO spare VALUES (NULL, zeroblob(?), 0)", (size_bytes,))
    return not connection.execute("PRAGMA freelist_count").get


def _empty_spare(connection: apsw.Connection) -> bool:
    last = _end_of_step(connection.execute("SELECT slot, length(entry) FROM spare ORDER BY slot"))
    if last is None:
        # Without a condition, SQLite clears the root page too.
        connection.execute("DELETE FROM spare")
    else:
        connection.execute("DELETE FROM spare WHERE slot <= ?", (last,))
    return last is None


_END_OF_SPARE = "SELECT coalesce(max(slot) + 1, 0) FROM spare"

_SWAP = """
INSERT INTO spare SELECT * FROM slot WHERE slot >= ?;
ALTER TABLE slot RENAME TO replaced;
ALTER TABLE spare RENAME TO slot;
ALTER TABLE replaced RENAME TO spare;
"""


def _copy_slots(connection: apsw.Connection) -> bool:
    first = max(read_boundary(connection), connection.execute(_END_OF_SPARE).get)
    sizes = "SELECT slot, length(entry) FROM slot WHERE slot >= ? ORDER BY slot"
    last = _end_of_step(connection.execute(sizes, (first,)))
    if last is None:
        connection.execute(_SWAP, (first,))
    else:
        copy = "INSERT INTO spare SELECT * FROM slot WHERE slot BETWEEN ? AND ?"
        connection.execute(copy, (first, last))
    return last is None


def _finish(connection: apsw.Connection) -> bool:
    connection.execute("DROP TABLE IF EXISTS spare")
    # Cells may be in pages that held slots before.
    cells = connection.execute("SELECT name, value, crc FROM cell").fetchall()
    connection.execute("DELETE FROM cell")
    connection.executemany("INSERT INTO cell VALUES (?, ?, ?)", cells)
    return True


def _end_of_step(rows: apsw.Cursor) -> int | None:
    """Given slots and their sizes, return the last slot of a step; None if all fit into it."""
    total_bytes = 0
    for count, (slot, size_bytes) in enumerate(rows, start=1):
        total_bytes += size_bytes
        if total_bytes >= STEP_BYTES or count == STEP_ROWS:
            rows.close()
            return int(slot)
    return None


PHASES: tuple[Phase, ...] = (
    *(_create_spare, _take_free_pages, _empty_spare),
    *(_copy_slots, _empty_spare, _finish),
)
