"""Scratch copies of an SQLite database.

Even a reader's lock can make a writer fail with SQLITE_BUSY, and a reader of a write-ahead log
creates files. A database is therefore never opened in place: its files are copied until two
readings agree, and SQLite recovers that copy as it would after a crash.
"""

import re
import sqlite3
import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path

import msgspec

from tidings.errors import InvalidRequest
from tidings.system.fence import WriteLock
from tidings.testing.trouble.databases.engine import (
    Column,
    IsIgnored,
    Location,
    Table,
    Tables,
    check_size,
    shift_of,
)
from tidings.testing.trouble.history.listings import ROWS_MAX

FILE_BYTES_MAX = 256 * 1024 * 1024

READINGS_MAX = 50
"""How often the files are read before a database counts as too busy."""

_WRITE_LOCKS = (("", 0x40000001), ("-shm", 120))
"""The file suffix and the byte that a writer locks: with a rollback journal, and with a WAL."""

_SUFFIXES = ("-journal", "-wal", "")

_ROWID_ALIASES = """
select t.name, c.name, t.sql from sqlite_master t, pragma_table_info(t.name) c
where t.type = 'table' and t.rootpage and c.pk
    and not exists (select 1 from pragma_index_list(t.name) where origin = 'pk')
order by 1
"""

_ADDRESSES = (
    re.compile(r"(?:jdbc:)?(?:sqlite3?(?:\+\w+)?:|file:)+(?P<slashes>/*)(?P<path>[^?]+)(\?.*)?"),
    re.compile(r"(?i)(?:.*;)?\s*(?:data ?source|filename)=(?P<path>[^;]+\.(db|sqlite3?))(;.*)?"),
    re.compile(r"(?P<path>(?:[A-Za-z]:)?[^?:=]+)(\?.*)?"),
)


def is_sqlite(address: str) -> bool:
    """Whether an address is a file, rather than a server."""
    is_server = address.isdecimal() or re.search(r"(^|@)(tcp[46]?|unix)\(", address)
    return not is_server and any(pattern.fullmatch(address) for pattern in _ADDRESSES)


def begins_transaction(lock: WriteLock, database: Path) -> bool:
    """Whether a lock is the one that precedes a transaction's first write to a database."""
    return any(
        lock.offset == offset and str(lock.path) == f"{database.resolve()}{suffix}"
        for suffix, offset in _WRITE_LOCKS
    )


class Sqlite:
    """The `Engine` for SQLite. Without a file, each run starts with an empty database."""

    def __init__(self, address: str) -> None:
        """`address` is a path, or a URL or connection string that contains one."""
        match = next(filter(None, (pattern.fullmatch(address) for pattern in _ADDRESSES)))
        slashes = match.groupdict().get("slashes") or ""
        # After sqlite:/// a path is relative for SQLAlchemy, but absolute for most others.
        relative, absolute = Path(match["path"]), Path("/", match["path"])
        is_absolute = len(slashes) in (1, 4) or (len(slashes) == 3 and not relative.exists())
        self._path = absolute if is_absolute else relative
        if ":memory:" in address or "mode=memory" in address:
            raise InvalidRequest("a database in memory cannot be read: name a file")
        self._address = address
        self._prefix = address[: match.start("path") - len(slashes)]
        self._prefix += {0: "", 1: "", 2: "//"}.get(len(slashes), "///")
        self._suffix = address[match.end("path") :]
        self._snapshot: Mapping[str, bytes] = {}

    @property
    def original(self) -> Location:
        """See `Engine`."""
        return Location(self._address, str(self._path))

    @contextmanager
    def snapshot(self) -> Iterator[None]:
        """See `Engine`."""
        self._snapshot = _stable_contents(self._path)
        yield

    @contextmanager
    def copy(self, number: int, folder: Path) -> Iterator[Location]:  # noqa: ARG002
        """See `Engine`. The copy stays in the run's folder, where the user can look at it."""
        path = Path(tempfile.mkdtemp(prefix="database-", dir=folder), self._path.name).absolute()
        _write(path, self._snapshot)
        yield Location(f"{self._prefix}{path.as_posix()}{self._suffix}", str(path))

    @contextmanager
    def reader(self, location: Location) -> Iterator[Callable[[IsIgnored], Tables]]:
        """See `Engine`."""
        yield partial(_read, Path(location.name))

    def advance_sequences(self, location: Location, step: int) -> list[Column]:
        """See `Engine`. Only a table with AUTOINCREMENT has a counter."""
        with _recovered(Path(location.name)) as connection:
            aliases = connection.execute(_ROWID_ALIASES).fetchall()
        counted = [table for table, _, sql in aliases if re.search(r"(?i)\bautoincrement\b", sql)]
        try:
            if counted:
                with closing(sqlite3.connect(location.name)) as connection, connection:
                    for rank, table in enumerate(counted):
                        values = shift_of(step, rank, len(counted), 2**63), table
                        update = "update sqlite_sequence set seq = seq + ? where name = ?"
                        if not connection.execute(update, values).rowcount:
                            insert = "insert into sqlite_sequence (seq, name) values (?, ?)"
                            connection.execute(insert, values)
        except sqlite3.Error:  # The application holds a lock.
            counted = []
        return [(table, column) for table, column, _ in aliases if table not in counted]

    def is_at(self, path: Path) -> bool:
        """See `Engine`."""
        return str(path) in (f"{self._path.resolve()}{suffix}" for suffix in _SUFFIXES)

    def sessions(self) -> Collection[int]:
        """Return none, since a file has no sessions."""
        return ()


def _contents(path: Path) -> dict[str, bytes]:
    contents = {}
    for suffix in _SUFFIXES:
        with suppress(FileNotFoundError), Path(f"{path.resolve()}{suffix}").open("rb") as file:
            size_bytes = file.seek(0, 2)
            if size_bytes > FILE_BYTES_MAX:
                raise InvalidRequest(f"{path} is too large (limit: {FILE_BYTES_MAX:,} bytes)")
            file.seek(0)
            contents[suffix] = file.read(size_bytes)
    return contents


def _stable_contents(path: Path) -> dict[str, bytes]:
    try:
        contents = _contents(path)
        for _ in range(READINGS_MAX):
            previous, contents = contents, _contents(path)
            if contents == previous:
                return contents
    except OSError as error:
        raise InvalidRequest(f"{path}: {error.strerror}") from error
    raise InvalidRequest(f"{path} changes too often to be copied")


def _write(path: Path, contents: Mapping[str, bytes]) -> None:
    for suffix, data in contents.items():
        Path(f"{path}{suffix}").write_bytes(data)


def _read(path: Path, is_ignored: IsIgnored) -> Tables:
    with _recovered(path) as connection:
        return _tables(connection, is_ignored)


@contextmanager
def _recovered(path: Path) -> Iterator[sqlite3.Connection]:
    with tempfile.TemporaryDirectory() as folder:
        _write(Path(folder, "copy"), _stable_contents(path))
        try:
            with closing(sqlite3.connect(Path(folder, "copy"))) as connection:
                connection.text_factory = lambda data: data.decode(errors="replace")
                yield connection
        except sqlite3.Error as error:
            raise InvalidRequest(f"{path}: {error}") from error


def _tables(connection: sqlite3.Connection, is_ignored: IsIgnored) -> Tables:
    query = "select name, rootpage from sqlite_master where type = 'table' order by 1"
    listed = connection.execute(query).fetchall()
    # Virtual tables may need an extension, and keep their index in tables named after them.
    hidden = ("sqlite_", *(f"{name}_" for name, page in listed if not page))
    tables = {}
    for name, page in listed:
        if page and not name.startswith(hidden) and not is_ignored(name):
            keys = connection.execute("select name from pragma_table_info(?) where pk", (name,))
            quoted = name.replace('"', '""')
            rows = connection.execute(f'select * from "{quoted}" limit {ROWS_MAX + 1}')  # noqa: S608 -- quoted
            columns = [column[0] for column in rows.description]
            objects = (dict(zip(columns, row, strict=True)) for row in rows)
            encoded = [msgspec.json.encode(row).decode() for row in objects]
            tables[name] = Table([column for (column,) in keys], encoded)
            check_size(tables)
    return tables
