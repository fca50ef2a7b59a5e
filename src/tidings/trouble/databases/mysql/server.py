"""Scratch copies of a MySQL or MariaDB database.

A database cannot have a comment, and an additional table in a run's copy would make Flyway refuse
it. The mark is therefore a table in the search's snapshot, which stands for the runs' copies too. A
search is alive while it holds the named lock of its snapshot.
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
    Column,
    IsIgnored,
    Location,
    Tables,
    new_search_name,
)
from tidings.trouble.databases.mysql.gate import MysqlSession
from tidings.trouble.databases.mysql.login import Login, create_login, drop_login
from tidings.trouble.databases.mysql.reader import LOG_SUFFIX, Reader
from tidings.trouble.databases.mysql.sequences import advance_sequences
from tidings.trouble.databases.mysql.session import SYSTEM_SCHEMAS, Session, quoted, tls_of
from tidings.trouble.relays.addresses import Dependency
from tidings.trouble.relays.gate import Gate

_DEFINER = re.compile(r"DEFINER=(`[^`]*`|[^\s@]+)(@(`[^`]*`|\S+))? ")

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

_ROUTINES = """
select routine_type, routine_name from information_schema.routines where routine_schema = database()
"""

_VIEWS = "select 'VIEW', table_name from information_schema.views where table_schema = database()"

_TRIGGERS = """
select 'TRIGGER', trigger_name from information_schema.triggers
where trigger_schema = database() order by action_order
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
        self._login: Login | None = None

    @property
    def original(self) -> Location:
        """See `Engine`."""
        return _location_of(self._server)

    def locate(self, name: str) -> Location:
        """See `Engine`."""
        return _location_of(self._server.with_database(name))

    def gate(self) -> Gate:
        """See `Engine`."""
        new_session = partial(MysqlSession, self._login)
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
                self._login = create_login(self._server, self._name, originals)
                yield
            finally:
                self._drop_search(self._name)

    def _drop_search(self, search: str) -> None:
        """Drop the copies of a search, and its mark last. What stays is left to the next one."""
        with suppress(InvalidRequest), closing(Session(self._server)) as session:
            for name in sorted(session.column("show databases"), reverse=True):
                if (match := COPY_NAME.fullmatch(name)) and match["search"] == search:
                    if name == search:
                        drop_login(session, search)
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
                    writer.fetch(self._isolated(f"table {name}", definition))
                    columns = ", ".join(map(quoted, reader.column(_STORED_COLUMNS, name)))
                    writer.fetch(
                        f"insert into {table} ({columns}) "
                        f"select {columns} from {quoted(source)}.{table}"
                    )
            for query in (_ROUTINES, _VIEWS, _TRIGGERS):
                self._copy_programs(reader, writer, reader.fetch(query))

    def _copy_programs(
        self, reader: Session, writer: Session, programs: list[tuple[str, str]]
    ) -> None:
        """Copy routines, views or triggers. A view may need one that comes later in the list."""
        while programs:
            errors = {}
            for kind, name in programs:
                (row,) = reader.fetch(f"show create {kind} {quoted(name)}")
                mode, definition = ("", row[1]) if kind == "VIEW" else row[1:3]
                if definition is None:
                    raise InvalidRequest(f"MySQL does not show you the {kind.lower()} {name}")
                definition = _DEFINER.sub("", definition, count=1)
                definition = self._isolated(f"{kind.lower()} {name}", definition)
                try:
                    writer.fetch("set sql_mode = %s", mode)
                    writer.fetch(definition)
                except InvalidRequest as error:
                    if "log_bin_trust_function_creators" in str(error):
                        raise InvalidRequest(
                            f"the server has a binary log, so copying the {kind.lower()} {name} "
                            "needs the right SUPER. Log in as root, or let root run: "
                            "SET GLOBAL log_bin_trust_function_creators = 1"
                        ) from error
                    errors[kind, name] = error
            if len(errors) == len(programs):
                raise errors[programs[0]]
            programs = list(errors)

    def _isolated(self, subject: str, definition: str) -> str:
        """Return a definition, unless its copy could write the original."""
        original = self._server.database
        qualifier = rf"(?i)(?<![\w.`\"])[`\"]?{re.escape(original)}[`\"]?\s*\.\s*[`\"\w]"
        is_remote = re.search(r"\) ENGINE=(FEDERATED|MRG_MyISAM|CONNECT|SPIDER)\b", definition)
        # The server itself removes the qualifiers of tables and views.
        is_program = not subject.startswith(("table", "view"))
        if is_remote or (is_program and re.search(qualifier, definition)):
            raise InvalidRequest(
                f"the {subject} refers to data outside itself by name, so a copy of it could write "
                f"{original}. Use a database without it, or remove the qualifier '{original}.'"
            )
        return definition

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
