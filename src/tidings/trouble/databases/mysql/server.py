"""Scratch copies of a MySQL or MariaDB database.

A database cannot have a comment, and an additional table in a run's copy would make Flyway refuse
the copy. So a table in the search's snapshot marks the snapshot as belonging to Tidings, and that
mark also covers the runs' copies. A search is alive while it holds the named lock of its snapshot.
"""

# ruff: noqa: S608 -- identifiers cannot be parameters, and are quoted instead

import re
from collections.abc import Callable, Collection, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path

from tidings.errors import InvalidRequest
from tidings.system.fence import Server
from tidings.trouble.databases.engine import (
    CONNECT_TIMEOUT_S,
    COPY_NAME,
    MARK,
    MARK_TABLE,
    PREFIX,
    Column,
    ForeignWrite,
    IsIgnored,
    Location,
    Tables,
    new_search_name,
)
from tidings.trouble.databases.mysql.catalog import Catalog
from tidings.trouble.databases.mysql.gate import MysqlSession
from tidings.trouble.databases.mysql.login import (
    Logins,
    create_logins,
    create_service_login,
    drop_logins,
    drop_service_login,
)
from tidings.trouble.databases.mysql.programs import Program, read_programs, write_programs
from tidings.trouble.databases.mysql.reader import LOG_SUFFIX, Reader
from tidings.trouble.databases.mysql.sequences import advance_sequences
from tidings.trouble.databases.mysql.session import SYSTEM_SCHEMAS, Session, quoted, tls_of
from tidings.trouble.relays.addresses import Dependency
from tidings.trouble.relays.gate import Gate

_REMOTE = re.compile(r"\) ENGINE=(FEDERATED|MRG_MyISAM|CONNECT|SPIDER)\b")

_STORED_COLUMNS = """
select column_name from information_schema.columns
where table_schema = database() and table_name = %s and coalesce(generation_expression, '') = ''
order by ordinal_position
"""

_PRIMARY_KEYS = """
select table_name, column_name from information_schema.key_column_usage
where table_schema = database() and constraint_name = 'PRIMARY' order by ordinal_position
"""

_LISTENERS = """
show variables where value <> ''
    and variable_name in ('socket', 'mysqlx_socket', 'mysqlx_port', 'admin_port', 'extra_port')
"""

_EXPOSED = """
select distinct schema_name from information_schema.schemata join mysql.db
    on cast(schema_name as binary) like cast(db as binary)
where user in ('', 'PUBLIC') and 'Y' in (insert_priv, update_priv, delete_priv, drop_priv)
"""


class Mysql:
    """The `Engine` for MySQL. The user needs all rights on databases named `tidings_trouble_%`."""

    def __init__(self, server: Dependency) -> None:
        self._server = server
        self._name = new_search_name()
        self._sockets: list[Path] = []
        self._ports = [server.port]
        self._tls = tls_of(server)
        self._originals: Collection[str] = ()
        self._logins: Logins | None = None
        # The logins, if the user may make them the definers of programs.
        self._definers: Logins | None = None
        self._catalog = Catalog()

    @property
    def original(self) -> Location:
        """See `Engine`."""
        return _location_of(self._server)

    def locate(self, name: str) -> Location:
        """See `Engine`."""
        return _location_of(self._server.with_database(name))

    def gate(self) -> Gate:
        """See `Engine`."""
        new_session = partial(MysqlSession, self._logins, self._catalog)
        return Gate(new_session, self._server.host, self._tls, self._originals)

    @contextmanager
    def snapshot(self, originals: Collection[str]) -> Iterator[None]:
        """See `Engine`."""
        with closing(Session(self._server)) as session:
            session.fetch("select get_lock(%s, 0)", self._name)
            for name, value in session.fetch(_LISTENERS):
                if name.endswith("socket"):
                    self._sockets.append(Path(value).resolve())
                else:
                    self._ports.append(int(value))
            for name in session.column(
                "select table_schema from information_schema.tables "
                "where table_name = %s and table_comment = %s",
                MARK_TABLE,
                MARK,
            ):
                is_ours = COPY_NAME.fullmatch(name) and not self._server.database.startswith(name)
                if is_ours and session.column("select is_free_lock(%s)", name) == [1]:
                    self._drop_search(name)
            try:
                self._copy(self._server.database, self._name)
                self._originals = originals
                self._logins = create_logins(self._server, self._name, originals)
                self._read_catalog(session)
                if self._logins:
                    with suppress(InvalidRequest):
                        definer, view = self._logins.command.definer, f"{self._name}.tidings_probe"
                        session.fetch(f"create definer = {definer} view {view} as select 1")
                        session.fetch(f"drop view {view}")
                        self._definers = self._logins
                yield
            finally:
                self._drop_search(self._name)

    def _read_catalog(self, session: Session) -> None:
        catalog, names = self._catalog, session.column("show databases")
        catalog.databases = [name for name in names if not name.startswith(PREFIX)]
        query = "select table_schema, table_name from information_schema.tables"
        for database, table in session.fetch(query):
            catalog.tables.setdefault(table, []).append(database)
        with suppress(InvalidRequest):  # The user may lack the right to read the grants.
            catalog.exposed = session.column(_EXPOSED)

    def confine(self, location: Location, writable: Collection[str]) -> str:
        """See `Engine`. All programs get the service's login as their definer, if possible."""
        catalog = self._catalog
        forbidden = [name for name in catalog.databases if name not in writable]
        unenforced = [name for name in forbidden if not self._definers or name in catalog.exposed]
        with closing(Session(self._server, location.name)) as session:
            if self._logins:
                services = self._logins.services
                if location.name not in services:
                    login = create_service_login(session, location.name, catalog.databases)
                    services[location.name] = login
                for name in writable:
                    services[location.name].allow(session, name)
            session.fetch("set sql_mode = ''")
            programs = read_programs(session, location.name, location.name)
            for view in (program for program in programs if program.kind == "VIEW"):
                for name in view.reached(forbidden):
                    catalog.views[view.name] = name
            checked = [self._checked(program, unenforced) for program in programs]
            if self._definers:
                write_programs(session, checked, self._definers.services[location.name].definer)
            else:
                write_programs(session, [new for new in checked if new not in programs], "")
        if programs and self._logins and not self._definers:
            return (
                "you may not choose the definers of views, triggers and routines, so only their "
                "text shows which databases they write"
            )
        if self._logins and (exposed := ", ".join(set(forbidden).intersection(catalog.exposed))):
            return f"every login may write {exposed}, so only reading statements guards that"
        return ""

    def _checked(self, program: Program, databases: Collection[str]) -> Program:
        """Return a version of a program that cannot write to any of the `databases`.

        These are the protected databases that grants do not cover. A view becomes read-only. For
        any other program that could write to them, an error is raised.
        """
        for name in program.reached(databases):
            if program.kind == "VIEW":
                return program.read_only()
            problem = f"the {program} could write {name}, and the server cannot prevent that"
            if name in self._originals:
                raise InvalidRequest(
                    f"{problem}. Log in as root, or remove the qualifier '{name}.'"
                )
            raise ForeignWrite(f"The search was stopped, because {problem}", name)
        return program

    def _drop_search(self, search: str) -> None:
        """Drop the copies of a search, and then its mark. The next search drops any leftovers."""
        with suppress(InvalidRequest), closing(Session(self._server)) as session:
            names = [
                name
                for name in sorted(session.column("show databases"), reverse=True)
                if (match := COPY_NAME.fullmatch(name)) and match["search"] == search
            ]
            for name in names:
                if name == search:
                    drop_logins(session, search, names)
                self._drop(name)

    def _drop(self, name: str) -> None:
        assert COPY_NAME.fullmatch(name), "only scratch copies are dropped"
        with closing(Session(self._server)) as session:
            session.fetch(f"set lock_wait_timeout = {CONNECT_TIMEOUT_S}")
            session.fetch(f"drop database if exists {name}")

    @contextmanager
    def copy(self, number: int, folder: Path) -> Iterator[Location]:  # noqa: ARG002
        """See `Engine`."""
        name = f"{self._name}_{number}"
        try:
            self._copy(self._name, name)
            yield self.locate(name)
        finally:
            with suppress(InvalidRequest):  # The end of the search tries again.
                self._drop(name)
                self._drop(name + LOG_SUFFIX)
                if self._logins:
                    self._logins.services.pop(name, None)
                    with closing(Session(self._server)) as session:
                        drop_service_login(session, name)

    def _copy(self, source: str, target: str) -> None:
        with (
            closing(Session(self._server, source)) as reader,
            closing(Session(self._server)) as writer,
        ):
            ((charset, collation),) = reader.fetch(
                "select @@character_set_database, @@collation_database"
            )
            writer.fetch(f"create database {target} character set {charset} collate {collation}")
            writer.fetch(f"use {target}")
            if target == self._name:
                writer.fetch(f"create table {MARK_TABLE} (id int primary key) comment %s", MARK)
            # At a higher level, INSERT … SELECT would lock the rows of the original.
            writer.fetch("set session transaction isolation level read committed")
            writer.fetch("set foreign_key_checks = 0, sql_mode = 'NO_AUTO_VALUE_ON_ZERO'")
            reader.fetch("set sql_mode = ''")
            for sequence in map(quoted, reader.sequences()):
                writer.fetch(reader.fetch(f"show create sequence {sequence}")[0][1])
                (start,) = reader.column(f"select next_not_cached_value from {sequence}")
                writer.fetch(f"select setval({sequence}, {start}, 0)")
            for name in reader.tables():
                if name != MARK_TABLE:
                    table = quoted(name)
                    definition = reader.fetch(f"show create table {table}")[0][1]
                    # MariaDB qualifies the sequence in a column's default.
                    definition = definition.replace(f"val({quoted(source)}.", "val(")
                    if _REMOTE.search(definition):
                        raise InvalidRequest(
                            f"the table {name} refers to data outside itself by name, so a copy "
                            "of it could write your own data. Use a database without it."
                        )
                    writer.fetch(definition)
                    columns = ", ".join(map(quoted, reader.column(_STORED_COLUMNS, name)))
                    writer.fetch(
                        f"insert into {table} ({columns}) "
                        f"select {columns} from {quoted(source)}.{table}"
                    )
            programs = read_programs(reader, source, target)
            if self._definers:
                write_programs(writer, programs, self._definers.command.definer)
            else:
                checked = [self._checked(program, self._originals) for program in programs]
                write_programs(writer, checked, "")

    @contextmanager
    def reader(self, location: Location) -> Iterator[Callable[[IsIgnored], Tables]]:
        """See `Engine`."""
        with closing(Session(self._server, location.name)) as session:
            is_copy = location.name.startswith(self._name)
            yield Reader(session, location.name, self._name if is_copy else "")

    def checksums(self, is_ignored: IsIgnored) -> object:
        """See `Engine`."""
        with closing(Session(self._server, self._server.database)) as session:
            names = [name for name in session.tables() if not is_ignored(name)]
            return [session.fetch(f"checksum table {quoted(name)}") for name in names]

    def databases(self) -> list[str]:
        """See `ServerEngine`."""
        with closing(Session(self._server)) as session:
            return [name for name in session.column("show databases") if name not in SYSTEM_SCHEMAS]

    def create(self, name: str) -> None:
        """See `ServerEngine`."""
        with closing(Session(self._server)) as session:
            session.fetch(f"create database if not exists {quoted(name)}")

    def advance_sequences(self, location: Location, step: int) -> list[Column]:
        """See `Engine`."""
        with closing(Session(self._server, location.name)) as session:
            return advance_sequences(session, location.name, step)

    def end_sessions(self, ids: Collection[bytes]) -> None:
        """Do nothing: a transaction ends with its connection."""

    def is_at(self, target: Path | Server) -> bool:
        """See `Engine`."""
        if isinstance(target, Path):
            return target in self._sockets
        return any(target.is_at(self._server.host, port) for port in self._ports)

    def sessions(self) -> Collection[int]:
        """See `Engine`."""
        with closing(Session(self._server)) as session:
            query = "select id from information_schema.processlist where db = %s"
            return session.column(query, self._server.database)


def _location_of(server: Dependency) -> Location:
    variables = {
        "MYSQL_HOST": server.host,
        "MYSQL_TCP_PORT": str(server.port),
        "MYSQL_PWD": server.password,
        "MYSQL_DATABASE": server.database,
    }
    known = {name: value for name, value in variables.items() if value}
    return Location(server.value(None, {}), server.database, server, known)
