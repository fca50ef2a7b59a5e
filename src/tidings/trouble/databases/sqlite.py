"""Scratch copies of an SQLite database.

Even a reader's lock can make a writer fail with SQLITE_BUSY, and a reader of a write-ahead log
creates files. A database is therefore never opened in place: its files are copied until two
readings agree, and SQLite recovers that copy as it would after a crash.
"""

# ruff: noqa: S608 -- identifiers cannot be parameters, and are quoted instead

import re
import sqlite3
import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec

from tidings.errors import InvalidRequest
from tidings.system.fence import Server, WriteLock
from tidings.trouble.databases.engine import (
    SMALL_TABLE_ROWS_MAX,
    Column,
    IsIgnored,
    Location,
    Table,
    Tables,
    shift_of,
)
from tidings.trouble.history.listings import ROWS_MAX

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
    """Whether this is the lock that precedes a transaction's first write to a database."""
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
    def snapshot(self, originals: Collection[str]) -> Iterator[None]:  # noqa: ARG002
        """See `Engine`."""
        self._snapshot = _stable_contents(self._path)
        with _recovered(self._path, self._snapshot) as connection:
            _table_names(connection, lambda _: False)  # Refuses a file that is not a database.
        yield

    @contextmanager
    def copy(self, number: int, folder: Path) -> Iterator[Location]:  # noqa: ARG002
        """See `Engine`. The copy stays in the run's folder, where the user can look at it."""
        path = Path(tempfile.mkdtemp(prefix="database-", dir=folder), self._path.name).absolute()
        _write(path, self._snapshot)
        yield self.locate(str(path))

    def locate(self, name: str) -> Location:
        """See `Engine`."""
        return Location(f"{self._prefix}{Path(name).as_posix()}{self._suffix}", name)

    def gate(self) -> None:
        """Return None, because a file has no relay."""

    def checksums(self, is_ignored: IsIgnored) -> object:
        """See `Engine`."""
        with _recovered(self._path) as connection:
            return {
                name: sum(
                    hash(repr(row)) for row in connection.execute(f"select * from {_quoted(name)}")
                )
                for name in _table_names(connection, is_ignored)
            }

    @contextmanager
    def reader(self, location: Location) -> Iterator[Callable[[IsIgnored], Tables]]:
        """See `Engine`."""
        with tempfile.TemporaryDirectory() as folder:
            yield _Reader(Path(location.name), Path(folder, "initial"))

    def advance_sequences(self, location: Location, step: int) -> list[Column]:
        """See `Engine`. Only a table with AUTOINCREMENT has a counter."""
        with _recovered(Path(location.name)) as connection:
            aliases = connection.execute(_ROWID_ALIASES).fetchall()
        counted = [table for table, _, sql in aliases if re.search(r"(?i)\bautoincrement\b", sql)]
        counted = counted if step else []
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

    def confine(self, location: Location, writable: Collection[str]) -> str:  # noqa: ARG002
        """Do nothing: a trigger or a view cannot refer to another file."""
        return ""

    def end_sessions(self, ids: Collection[bytes]) -> None:
        """Do nothing: a transaction ends with its process."""

    def is_at(self, target: Path | Server) -> bool:
        """See `Engine`."""
        return str(target) in (f"{self._path.resolve()}{suffix}" for suffix in _SUFFIXES)

    def sessions(self) -> Collection[int]:
        """Return no sessions, because a file has none."""
        return ()


def _contents(path: Path) -> dict[str, bytes]:
    contents = {}
    for suffix in _SUFFIXES:
        with suppress(FileNotFoundError), Path(f"{path.resolve()}{suffix}").open("rb") as file:
            size_bytes = file.seek(0, 2)
            if size_bytes > FILE_BYTES_MAX:
                raise InvalidRequest(
                    f"{path} is too large (limit: {FILE_BYTES_MAX:,} bytes). Use a smaller file."
                )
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
    raise InvalidRequest(
        f"{path} changes too often to be copied. Stop the programs that write to it."
    )


def _write(path: Path, contents: Mapping[str, bytes]) -> None:
    for suffix, data in contents.items():
        Path(f"{path}{suffix}").write_bytes(data)


@contextmanager
def _recovered(
    path: Path, contents: Mapping[str, bytes] | None = None
) -> Iterator[sqlite3.Connection]:
    with tempfile.TemporaryDirectory() as folder:
        _write(Path(folder, "copy"), _stable_contents(path) if contents is None else contents)
        try:
            with closing(sqlite3.connect(Path(folder, "copy"))) as connection:
                connection.text_factory = lambda data: data.decode(errors="replace")
                yield connection
        except sqlite3.Error as error:
            raise InvalidRequest(f"{path}: {error}") from error


def _table_names(connection: sqlite3.Connection, is_ignored: IsIgnored) -> list[str]:
    query = "select name, rootpage from sqlite_master where type = 'table' order by 1"
    listed = connection.execute(query).fetchall()
    # Virtual tables may need an extension, and keep their index in tables named after them.
    hidden = ("sqlite_", *(f"{name}_" for name, page in listed if not page))
    return [
        name for name, page in listed if page and not (name.startswith(hidden) or is_ignored(name))
    ]


class _Reader:
    """Reads a database. SQLite itself compares large tables with those of the first reading."""

    def __init__(self, path: Path, initial: Path) -> None:
        self._path = path
        self._initial = initial
        self._contents: Mapping[str, bytes] | None = None
        self._tables: Tables = {}
        self._large: list[str] = []

    def __call__(self, is_ignored: IsIgnored) -> Tables:
        contents = _stable_contents(self._path)
        if contents == self._contents:
            return self._tables
        with _recovered(self._path, contents) as connection:
            names = _table_names(connection, is_ignored)
            if self._contents is None:
                _write(self._initial, contents)
                query = f"select 1 from {{}} limit {SMALL_TABLE_ROWS_MAX}, 1"
                self._large = [
                    n for n in names if connection.execute(query.format(_quoted(n))).fetchall()
                ]
            connection.execute("attach ? as initial", [str(self._initial)])
            self._tables = {name: self._table(connection, name) for name in names}
        self._contents = contents
        return self._tables

    def _table(self, connection: sqlite3.Connection, name: str) -> Table:
        def column(query: str) -> list[Any]:
            return [row[0] for row in connection.execute(query, [name])]

        def rows(query: str) -> list[str]:
            cursor = connection.execute(f"{query} limit {ROWS_MAX + 1}")
            objects = (dict(zip(names, row, strict=True)) for row in cursor)
            return [msgspec.json.encode(row).decode() for row in objects]

        table, names = _quoted(name), column("select name from pragma_table_xinfo(?, 'main')")
        key = column("select name from pragma_table_info(?, 'main') where pk")
        if name not in self._large:
            return Table(key, rows(f"select * from main.{table}"))
        # A column that a migration has added had its default before.
        former = column("select name from pragma_table_xinfo(?, 'initial')")
        defaults = column("select coalesce(dflt_value, 'null') from pragma_table_xinfo(?, 'main')")
        values = [
            f"old.{_quoted(field)}" if field in former else f"({default})"
            for field, default in zip(names, defaults, strict=True)
        ]
        equal = " and ".join(
            [
                f"new.{_quoted(field)} is {value} collate binary"
                for field, value in zip(names, values, strict=True)
            ]
            + [f"new.{field} = old.{field}" for field in [*map(_quoted, key)] or ["_rowid_"]]
        )
        new, old = f"main.{table} new", f"initial.{table} old"
        missing = "select {} from {} where not exists (select 1 from {} where {})"
        return Table(
            key,
            rows(missing.format("*", new, old, equal)),
            rows(missing.format(", ".join(values), old, new, equal)),
        )


def _quoted(identifier: str) -> str:
    return '"' + identifier.replace('"', '""') + '"'
