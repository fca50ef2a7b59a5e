"""The order store in one SQLite file.

`store` runs appends on its writer thread. `connection` configures SQLite and translates its errors.
`rows` reads and verifies rows. `wal` checks the write-ahead log for damage before SQLite opens it.
`scrubbing` overwrites the remains of trimmed slots.
"""

from tidings.stores.sqlite.store import SqliteOrderStore

__all__ = ["SqliteOrderStore"]
