"""The user's database, and the copy of it that one run gets."""

import os
import re
import threading
from collections import ChainMap, Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from itertools import permutations, starmap
from pathlib import Path
from string import Template
from urllib.parse import quote

import msgspec

from tidings.errors import InvalidRequest
from tidings.inputs.addresses import write_address
from tidings.system.fence import Server, WriteLock
from tidings.system.local_ports import is_same_host
from tidings.trouble.databases.engine import (
    COPY_NAME,
    SEQUENCE_GAP,
    Column,
    Engine,
    ForeignWrite,
    IsIgnored,
    Location,
    Table,
    Tables,
    check_size,
)
from tidings.trouble.databases.sqlite import begins_transaction
from tidings.trouble.databases.suggestions import own_value, variables_at
from tidings.trouble.databases.variables import Variables, login_variables
from tidings.trouble.history.events import Content
from tidings.trouble.passwords import shell_line
from tidings.trouble.relays.addresses import HOST, Dependency
from tidings.trouble.relays.gate import Gate
from tidings.trouble.server_types import COPYABLE, MONGODB, REDIS

_UNREACHABLE = re.compile(r"Connection refused|Connect call failed|not known|name resolution")
_REFUSED_LOGIN = re.compile(r"(?i)password|authenticat|access denied|role .* does not exist")

DELETED = "(deleted)"
"""The column that marks a row which existed before the run, and no longer does."""


class Database:
    """A database whose tables are outputs. Enter `opened` before asking for `copy`."""

    def __init__(self, names: str, address: str, *, relay_variable: str = "") -> None:
        """Describe the database at `address`, which the application finds in the variables `names`.

        A database with a `relay_variable` is disposable, like a database in a container. It starts
        afresh in each run, and is read in place instead of being copied. The caller connects the
        application to the database through that relay.

        Raises:
            InvalidRequest: The address is invalid, or its driver is not installed.
        """
        self.spellings = [Variables(names, address)]
        """The variables of each option that names the database."""
        self.variable = self.spellings[0].names[0]
        self.relay_variable = relay_variable or self.variable
        self.is_disposable = bool(relay_variable)
        self._engine = self.spellings[0].engine
        protocol = server.protocol if (server := self._engine.original.dependency) else ""
        self.has_sql = protocol not in (MONGODB, REDIS)
        self.originals = [self._engine.original.name]
        """The databases on the same server of which the search has copies."""
        self.server = None if self.is_disposable else self._engine.original.dependency
        """The original's server, if each run gets a relay to it."""

    def check_setup(self, command: str, *, is_first: bool) -> None:
        """Raise InvalidRequest unless a shell command clearly uses the run's copy of the database.

        The command's text is checked because the fence cannot see a connection through a proxy, or
        through a daemon that is already running. Only the first database sets the variables of its
        command-line client, such as `PGDATABASE`.
        """
        if self.is_disposable:
            return
        original = self._engine.original
        name = Path(original.name).name
        own = [name for spelling in self.spellings for name in spelling.names]
        variables = [*own, *(key for key in original.variables if "DATABASE" in key)]
        has_variable = re.search(
            rf"(\${{?|%)({'|'.join(variables if is_first else own)})\b", command
        )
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
            f"Pass it the variable, as in --setup 'COMMAND \"${self.variable}\"', or omit --setup: "
            "each run starts with a fresh copy."
        )

    @contextmanager
    def opened(self) -> Iterator[None]:
        """Take the snapshot of which each run gets a copy, and remove it afterwards.

        Raises:
            InvalidRequest: The database cannot be read or copied.
        """
        with ExitStack() as stack:
            if not self.is_disposable:
                with self._explained():
                    stack.enter_context(self._engine.snapshot(self.originals))
            yield

    @contextmanager
    def copy(self, number: int, folder: Path, is_ignored: IsIgnored) -> Iterator[RunDatabase]:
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
            read = stack.enter_context(_finishing_reads(read))
            yield RunDatabase(self, self._engine, location, read, is_ignored)

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except InvalidRequest as error:
            verb = "read" if self.is_disposable else "copy"
            raise InvalidRequest(
                f"cannot {verb} the database of {self.variable}: {error}{self._access_hint(error)}"
            ) from error

    def _access_hint(self, error: InvalidRequest) -> str:
        """Return advice if the server is unreachable, or wants a login that the address lacks."""
        if self.server and _UNREACHABLE.search(str(error)):
            return ". Start the server, or correct its address in --database."
        if not self.server or self.server.password or not _REFUSED_LOGIN.search(str(error)):
            return ""
        user, password = login_variables(self.variable)
        return (
            f". Tidings does not read the service's own configuration files: set {user} and "
            f"{password}, or put the login into the address."
        )


@contextmanager
def _finishing_reads(
    read: Callable[[IsIgnored], Tables],
) -> Iterator[Callable[[IsIgnored], Tables]]:
    """Keep a reader open until its reading has ended, and refuse later readings.

    A commit stops waiting for a slow reading, which may then outlast the run.
    """
    lock, is_open = threading.Lock(), True

    def read_while_open(is_ignored: IsIgnored) -> Tables:
        with lock:
            if not is_open:
                raise InvalidRequest("the run is over")
            return read(is_ignored)

    try:
        yield read_while_open
    finally:
        with lock:
            is_open = False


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
        self.relay_variable = database.relay_variable
        self.name = location.name
        self._spellings = database.spellings
        self.has_sql = database.has_sql
        self.is_copy = not database.is_disposable
        self.dependency = location.dependency if self.is_copy else None
        """The server for the relay, which gives the application `variable`."""
        self.has_changed = False
        """Whether the tables have changed since they were first read."""
        self._engine = engine
        self._location = location
        self._read = read
        self._is_ignored: IsIgnored = lambda name: any(
            map(is_ignored, (name, self.variable, f"{self.variable}.{name}"))
        )
        self._initial: Tables = {}
        self._sessions: set[int] = set()
        self._rows: object = None

    @property
    def variables(self) -> Mapping[str, str]:
        """The environment variables that point to the copy.

        They include every variable that pointed to the original.
        """
        if not self.is_copy:
            return {}
        return {**self._location.variables, **self._values(None, str)}

    def _values(self, port: int | None, adapt: Callable[[str], str]) -> dict[str, str]:
        values = (spelling.values(self._location.name, port, adapt) for spelling in self._spellings)
        return dict(ChainMap(*values))

    def gate(self, databases: Sequence[RunDatabase]) -> Gate | None:
        """Return a new gate for a relay to this database, or None if it needs no gate.

        `databases` are all databases of the run.
        """
        if (gate := self._engine.gate()) is not None:
            gate.copies = {
                other._engine.original.name: other.name  # noqa: SLF001
                for other in databases
                if other.dependency and self.shares_server(other.dependency)
            }
        return gate

    def shares_server(self, other: Dependency) -> bool:
        """Whether this database is on the same server as a dependency."""
        own = self.dependency
        return bool(own and own.port == other.port and is_same_host(own.host, other.host))

    def confine(
        self, gate: Gate, relayed: Iterable[Dependency], variables: Mapping[str, str]
    ) -> None:
        """Let the service behind a gate write only to the run's copies and the `relayed` databases.

        The names of the relayed databases may refer to `variables`.

        Raises:
            InvalidRequest: Code in the copy could write another database.
        """
        names = [Template(other.database).safe_substitute(variables) for other in relayed]
        names = [name for name in names if name and name not in gate.originals]
        gate.writable = [*gate.copies.values(), *names]
        try:
            gate.gap = self._engine.confine(self._location, gate.writable)
        except ForeignWrite as error:
            raise InvalidRequest(f"{error}. {self.remedy(error.database)}") from error

    def remedy(self, name: str) -> str:
        """Return advice for testing a service that writes to the database `name` on this server."""
        server = self.dependency
        assert server is not None
        if name in COPYABLE[server.protocol].system_databases:
            return f"{name} belongs to the server, so apply that step before the search."
        if COPY_NAME.fullmatch(name):
            return f"That is not this run's copy, whose name is in {self.variable}."
        option = f"To copy that database too, add --database {self._argument_for(name, server)}"
        if server.protocol == MONGODB:
            return f"{option} (its name can stay in the service's code)."
        return (
            f"{option} and let the service take the name from that variable. If the service may "
            "write the database itself, give that address to --relay instead."
        )

    def _argument_for(self, name: str, server: Dependency) -> str:
        """Return the argument of `--database` for another database, quoted for a shell."""
        neighbors = variables_at(server.host, server.port)
        for other in neighbors:
            if other.database == name:
                return own_value(other.variable)
        variable = re.sub(r"^(?=\d)|\W", "_", name.upper(), flags=re.ASCII) + "_URL"
        if any(variable in spelling.names for spelling in self._spellings):
            variable = f"OTHER_{variable}"
        login = quote(server.user) + (f":{quote(server.password, '')}" if server.password else "")
        path = f"/{quote(name, '')}"
        if source := re.search(r"(?i)authSource=[^&]*", self._location.address):
            path += f"?{source[0]}"
        for other in neighbors:
            if re.fullmatch(
                rf"[\w+]+://{re.escape(login)}@[^/]+/[^/]+", os.environ[other.variable]
            ):
                return f'{variable}="${{{other.variable}%/*}}"{shell_line([path])}'
        address = f"{login and login + '@'}{write_address(server.host, server.port)}{path}"
        return shell_line([f"{variable}={server.protocol}://{address}"])

    def relayed_variables(self, port: int, gate: Gate | None) -> dict[str, str]:
        """Return the `variables` that have other values behind a relay at `port`."""
        if gate is None or gate.passes_tls:
            # A client that has the original's name must not find an unchecked route in PGPORT.
            return self._values(port, str)
        replaced = {"HOST": HOST, "PORT": str(port)}
        if gate.tls.has_root_file:
            replaced["ROOTCERT"] = gate.tls.relay_root
        client = self._location.variables
        return {
            **{name: replaced[end] for name in client for end in replaced if name.endswith(end)},
            **self._values(port, gate.tls.trusting_relay),
        }

    def begins_transaction(self, lock: WriteLock) -> bool:
        """Whether a file lock marks the start of a write transaction on this SQLite copy."""
        return self.dependency is None and begins_transaction(lock, Path(self._location.name))

    def is_copy_at(self, target: Path | Server) -> bool:
        """Whether a target is the copy's file."""
        return self.dependency is None and target == Path(self._location.name).resolve()

    def is_original_at(self, target: Path | Server) -> bool:
        """Whether a target is the original database's file, or the direct address of its server."""
        return self._engine.is_at(target)

    def begin(self) -> None:
        """Record the present rows as the rows with which the application starts."""
        self._initial = self._read(self._is_ignored)
        check_size(self._initial)

    def changes(self) -> dict[str, list[Content]]:
        """Return the rows that are new, updated or deleted since `begin`, by table.

        A record's key is the row's primary key, and its value is the row.
        """
        tables, empty = self._read(self._is_ignored), Table((), ())
        check_size(tables)
        self.has_changed |= tables != self._initial
        return {
            name: _changed_rows(self._initial.get(name, empty), tables.get(name, empty))
            for name in {**self._initial, **tables}
        }

    def advance_sequences(self, step: int) -> list[Column]:
        """Make each sequence skip some ids. Return the generated columns that cannot skip ids.

        Each sequence skips a different amount. `step` is a multiple of `SEQUENCE_GAP`, and a step
        of 0 skips nothing.

        Raises:
            InvalidRequest: The schema cannot be read.
        """
        return self._engine.advance_sequences(self._location, step)

    def end_sessions(self, ids: Collection[bytes]) -> None:
        """Abort the transactions that a process has left behind in some of its sessions.

        Raises:
            InvalidRequest: The server has refused that.
        """
        self._engine.end_sessions(ids)

    def watch_original(self) -> None:
        """Note the original's sessions and rows, for `has_original_changed`."""
        self._sessions, self._rows = set(self._engine.sessions()), self._original_rows()

    def has_original_changed(self, *, compares_rows: bool) -> bool:
        """Whether the original has new sessions, or other rows."""
        has_new_sessions = not self._sessions.issuperset(self._engine.sessions())
        return has_new_sessions or (compares_rows and self._original_rows() != self._rows)

    def _original_rows(self) -> object:
        return self._engine.checksums(self._is_ignored)


def read_databases(options: Iterable[tuple[str, str]]) -> list[Database]:
    """Return the databases of some options, each a pair of variable names and an address.

    Options that name the same database are merged.

    Raises:
        InvalidRequest: An address is invalid, or its driver is not installed.
    """
    databases: list[Database] = []
    for new in starmap(Database, options):
        if same := [old for old in databases if old.spellings[0].is_same(new.spellings[0])]:
            same[0].spellings += new.spellings
        else:
            databases.append(new)
    for first, second in permutations(databases, 2):
        if first.spellings[0].is_beside(second.spellings[0]):
            first.originals.append(second.originals[0])
    return databases


def changes_of(databases: Sequence[RunDatabase]) -> dict[str, list[Content]]:
    """Return the changes in all databases. With several, tables are named `VARIABLE.TABLE`."""
    return {
        _prefix_of(database, databases) + name: rows
        for database in databases
        for name, rows in database.changes().items()
    }


def advance_sequences_of(databases: Sequence[RunDatabase], step: int) -> list[Column]:
    """Call `advance_sequences` on all databases. Table names get the prefixes of `changes_of`."""
    return [
        (_prefix_of(database, databases) + table, column)
        for index, database in enumerate(databases)
        for table, column in database.advance_sequences(
            step and step + index * SEQUENCE_GAP // len(databases)
        )
    ]


def _prefix_of(database: RunDatabase, databases: Sequence[RunDatabase]) -> str:
    """Return the prefix of table names. The tables of the only SQL database have none."""
    rivals = [other for other in databases if other.has_sql or not database.has_sql]
    return f"{database.variable}." if len(rivals) > 1 else ""


def _changed_rows(before: Table, after: Table) -> list[Content]:
    if before == after:
        return []
    primary_key = after.primary_key or before.primary_key
    old, new = Counter((*before.rows, *after.replaced)), Counter((*after.rows, *before.replaced))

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
