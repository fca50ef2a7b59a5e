"""The user's database, and the copy of it that one run gets."""

import os
import re
import socket
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import msgspec

from tidings.errors import InvalidRequest
from tidings.system import extras
from tidings.system.fence import Server, WriteLock
from tidings.testing.trouble.databases.engine import (
    SEQUENCE_GAP,
    Column,
    Engine,
    IsIgnored,
    Location,
    Table,
    Tables,
)
from tidings.testing.trouble.databases.sqlite import Sqlite, begins_transaction, is_sqlite
from tidings.testing.trouble.history.events import Content
from tidings.testing.trouble.relays.addresses import (
    HOST,
    MYSQL,
    POSTGRESQL,
    Dependency,
    read_dependency,
)

DELETED = "(deleted)"
"""The column that marks a row which existed before the run, and no longer does."""

_ADDRESS_SUFFIX = re.compile(r"_?(JDBC_)?(URL|URI|DSN)$")


class Database:
    """A database whose tables are outputs. Enter `opened` before asking for `copy`."""

    def __init__(self, variable: str, address: str, *, is_disposable: bool = False) -> None:
        """Describe the database at `address`, which the application finds in `variable`.

        One that `is_disposable` starts anew in each run, as in a container. It is read in place,
        and the caller connects the application to it.

        Raises:
            InvalidRequest: The address is invalid, or its driver is not installed.
        """
        self.variable = variable
        self.is_disposable = is_disposable
        self._engine = Sqlite(address) if is_sqlite(address) else _server_of(variable, address)
        self.server = None if is_disposable else self._engine.original.dependency
        """The original's server, if each run gets a relay to it."""

    def check_setup(self, command: str, *, is_first: bool) -> None:
        """Raise InvalidRequest unless a shell command evidently works on the copy.

        Only the first database gets the variables of its command-line client.
        """
        if self.is_disposable:
            return
        original = self._engine.original
        name = Path(original.name).name
        variables = [self.variable, *(key for key in original.variables if "DATABASE" in key)]
        has_variable = re.search(rf"(\${{?|%)({'|'.join(variables[: 1 + is_first])})\b", command)
        uses_psql = "PGDATABASE" in original.variables and re.search(r"\bpsql\b", command)
        expanded = os.path.expandvars(re.sub(rf"\${{?({'|'.join(variables)})\b", "", command))
        if re.search(rf"(?<![\w.-]){re.escape(name)}(?![\w.-])", expanded):
            problem = f"mentions {name}"
        elif not has_variable and not (uses_psql and is_first and "PGSERVICE" not in os.environ):
            problem = f"does not mention ${self.variable}"
        else:
            return
        raise InvalidRequest(
            f"--setup {problem}, so it might write your own database instead of the run's copy. "
            f'Pass it "${self.variable}", or omit --setup: each run starts with a fresh copy.'
        )

    @contextmanager
    def opened(self, is_ignored: IsIgnored) -> Iterator[None]:
        """Take the snapshot of which each run gets a copy, and remove it afterwards.

        Raises:
            InvalidRequest: The database cannot be read or copied.
        """
        with ExitStack() as stack:
            if not self.is_disposable:
                with self._explained():
                    _read_once(self._engine, self._engine.original, is_ignored)  # Checks its size.
                    stack.enter_context(self._engine.snapshot())
            yield

    @contextmanager
    def copy(self, number: int, folder: Path, is_ignored: IsIgnored) -> Iterator["RunDatabase"]:
        """Provide the database of a run, whose files belong in `folder`.

        Raises:
            InvalidRequest: It cannot be created.
        """
        with ExitStack() as stack:
            with self._explained():
                location = self._engine.original
                if not self.is_disposable:
                    location = stack.enter_context(self._engine.copy(number, folder))
                read = stack.enter_context(self._engine.reader(location))
            yield RunDatabase(self, self._engine, location, read, is_ignored)

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except InvalidRequest as error:
            raise InvalidRequest(f"cannot copy the database of {self.variable}: {error}") from error


class RunDatabase:
    """The database of one run. Only one thread at a time may read it."""

    def __init__(
        self,
        database: Database,
        engine: Engine,
        location: Location,
        read: Callable[[IsIgnored], Tables],
        is_ignored: IsIgnored,
    ) -> None:
        self.variable = database.variable
        self.is_copy = not database.is_disposable
        self.dependency = location.dependency if self.is_copy else None
        """The server for the relay, which gives the application `variable`."""
        self.has_changed = False
        """Whether a reading has differed from the first one."""
        self._engine = engine
        self._location = location
        self._read = read
        self._is_ignored = is_ignored
        self._initial: Tables = {}
        self._sessions: set[int] = set()
        self._rows: dict[str, Counter[str]] = {}

    @property
    def variables(self) -> Mapping[str, str]:
        """The variables that lead to the copy, including all that led to the original."""
        if not self.is_copy:
            return {}
        original = self._engine.original.address
        aliases = [name for name, value in os.environ.items() if value == original]
        addresses = dict.fromkeys((self.variable, *aliases), self._location.address)
        return {**self._location.variables, **addresses}

    def relayed_variables(self, port: int) -> dict[str, str]:
        """Return those of the `variables` that differ behind a relay at `port`."""
        assert self.dependency is not None
        direct, relayed = self._location.address, self.dependency.value(port, {})
        client = self._location.variables
        return {
            **{name: HOST for name in client if name.endswith("HOST")},
            **{name: str(port) for name in client if name.endswith("PORT")},
            **{name: relayed for name, value in self.variables.items() if value == direct},
        }

    def begins_transaction(self, lock: WriteLock) -> bool:
        """Whether a lock begins a write to the copy's file."""
        return self.dependency is None and begins_transaction(lock, Path(self._location.name))

    def is_copy_at(self, target: Path | Server) -> bool:
        """Whether a target is the copy's file."""
        return self.dependency is None and target == Path(self._location.name).resolve()

    def is_original_at(self, target: Path | Server) -> bool:
        """Whether a target is the original's file, or its server without the relay."""
        if isinstance(target, Path):
            return self._engine.is_at(target)
        (host, port), server = target, self.dependency
        if server is None or port != server.port:
            return False
        hosts = [str(entry[4][0]) for entry in socket.getaddrinfo(server.host, port)]
        return host in hosts or (_is_local(host) and any(map(_is_local, hosts)))

    def begin(self) -> None:
        """Take the present rows for those that the application starts with."""
        self._initial = self._read(self._is_ignored)

    def changes(self) -> dict[str, list[Content]]:
        """Return the rows that are new, updated or deleted since `begin`, by table.

        A record's key is the row's primary key, and its value is the row.
        """
        tables, empty = self._read(self._is_ignored), Table((), ())
        self.has_changed |= tables != self._initial
        return {
            name: _changed_rows(self._initial.get(name, empty), tables.get(name, empty))
            for name in {**self._initial, **tables}
        }

    def advance_sequences(self, step: int) -> list[Column]:
        """Skip some generated ids; return the generated columns for which that is impossible.

        Each sequence skips its own amount. Steps should be multiples of `SEQUENCE_GAP`.

        Raises:
            InvalidRequest: The schema cannot be read.
        """
        return self._engine.advance_sequences(self._location, step)

    def watch_original(self) -> None:
        """Note the original's sessions and rows, for `has_original_changed`."""
        self._sessions, self._rows = set(self._engine.sessions()), self._original_rows()

    def has_original_changed(self, *, compares_rows: bool) -> bool:
        """Whether the original has new sessions, or other rows."""
        has_new_sessions = not self._sessions.issuperset(self._engine.sessions())
        return has_new_sessions or (compares_rows and self._original_rows() != self._rows)

    def _original_rows(self) -> dict[str, Counter[str]]:
        tables = _read_once(self._engine, self._engine.original, self._is_ignored)
        return {name: Counter(table.rows) for name, table in tables.items()}


def changes_of(databases: Sequence[RunDatabase]) -> dict[str, list[Content]]:
    """Return the changes in all databases. With several, tables are named `VARIABLE.TABLE`."""
    return {
        f"{database.variable}." * (len(databases) > 1) + name: rows
        for database in databases
        for name, rows in database.changes().items()
    }


def advance_sequences_of(databases: Sequence[RunDatabase], step: int) -> list[Column]:
    """Call `advance_sequences` of all databases. Tables are named as by `changes_of`."""
    return [
        (f"{database.variable}." * (len(databases) > 1) + table, column)
        for index, database in enumerate(databases)
        for table, column in database.advance_sequences(
            step + index * SEQUENCE_GAP // len(databases)
        )
    ]


def _is_local(ip_address: str) -> bool:
    family = socket.AF_INET6 if ":" in ip_address else socket.AF_INET
    with suppress(OSError), socket.socket(family) as probe:
        probe.bind((ip_address, 0))
        return True
    return False


def _read_once(engine: Engine, location: Location, is_ignored: IsIgnored) -> Tables:
    with engine.reader(location) as read:
        return read(is_ignored)


def _changed_rows(before: Table, after: Table) -> list[Content]:
    if before.rows == after.rows:
        return []
    primary_key = after.primary_key or before.primary_key
    old, new = Counter(before.rows), Counter(after.rows)

    def key_of(row: str) -> str:
        fields = msgspec.json.decode(row, type=dict[str, msgspec.Raw])
        return msgspec.json.encode({name: fields.get(name) for name in primary_key}).decode()

    added = [Content(key_of(row), row) for row in (new - old).elements()]
    keys = {content.key for content in added}
    # Without a primary key, an update cannot be told from a deletion and an insertion.
    removed = [key_of(row) if primary_key else row for row in (old - new).elements()]
    deleted = [
        Content(key, f'{{"{DELETED}": true, {key[1:]}') for key in removed if key not in keys
    ]
    return added + deleted if primary_key or len(removed) > len(added) else added


def _server_of(variable: str, address: str) -> Engine:
    server = _with_login(read_dependency(variable, address))
    if server.protocol not in (POSTGRESQL, MYSQL):
        raise InvalidRequest(
            f"{variable} needs a database of PostgreSQL, MySQL or SQLite, such as "
            "postgres://localhost/shop, mysql://localhost/shop or shop.db. For another "
            "dependency, use --relay."
        )
    server.with_database("copy")  # Refuses an address that would still lead to the original.
    extras.DATABASES.require("--database with PostgreSQL or MySQL")
    if server.protocol == MYSQL:
        from tidings.testing.trouble.databases.mysql import Mysql  # noqa: PLC0415 -- an extra

        return Mysql(server)
    from tidings.testing.trouble.databases.postgres import Postgres  # noqa: PLC0415 -- an extra

    return Postgres(server)


def _with_login(server: Dependency) -> Dependency:
    """Complete the login from neighboring variables, such as SPRING_DATASOURCE_USERNAME."""
    prefix = _ADDRESS_SUFFIX.sub("", server.variable)
    user = os.environ.get(f"{prefix}_USERNAME") or os.environ.get(f"{prefix}_USER", "")
    password = os.environ.get(f"{prefix}_PASSWORD", "")
    return server._replace(user=server.user or user, password=server.password or password)
