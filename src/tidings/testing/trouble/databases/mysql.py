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
from typing import Any

import msgspec
import pymysql

from tidings.errors import InvalidRequest
from tidings.testing.trouble.databases.engine import (
    CONNECT_TIMEOUT_S,
    COPY_NAME,
    MARK,
    Column,
    IsIgnored,
    Location,
    Table,
    Tables,
    check_size,
    new_search_name,
    shift_of,
)
from tidings.testing.trouble.history.listings import ROWS_MAX
from tidings.testing.trouble.relays.addresses import Dependency

_MARK_TABLE = "tidings_scratch_copy"

_DEFINER = re.compile(r"DEFINER=(`[^`]*`|[^\s@]+)(@(`[^`]*`|\S+))? ")

_TABLES = """
select table_name from information_schema.tables
where table_schema = database() and table_type in ('BASE TABLE', 'SYSTEM VERSIONED') order by 1
"""

_STORED_COLUMNS = """
select column_name from information_schema.columns
where table_schema = database() and table_name = %s and coalesce(generation_expression, '') = ''
order by ordinal_position
"""

_PRIMARY_KEYS = """
select table_name, column_name from information_schema.key_column_usage
where table_schema = database() and constraint_name = 'PRIMARY' order by ordinal_position
"""

_ROUTINES = """
select routine_type, routine_name from information_schema.routines where routine_schema = database()
"""

_VIEWS = "select 'VIEW', table_name from information_schema.views where table_schema = database()"

_TRIGGERS = """
select 'TRIGGER', trigger_name from information_schema.triggers
where trigger_schema = database() order by action_order
"""

_COUNTERS = """
select table_name, column_name, data_type from information_schema.columns
where table_schema = database() and extra like '%auto_increment%' order by 1
"""

_INTEGER_BITS = {"tinyint": 7, "smallint": 15, "mediumint": 23, "bigint": 63}

_SEQUENCES = """
select table_name from information_schema.tables
where table_schema = database() and table_type = 'SEQUENCE' order by 1
"""

_SEQUENCE_COLUMNS = """
select table_name, column_name, data_type, column_default from information_schema.columns
where table_schema = database() and column_default like '%nextval(`%'
"""


class _Session:
    """A connection whose errors are `InvalidRequest`."""

    def __init__(self, server: Dependency, database: str | None = None) -> None:
        with _translated_errors():
            self._connection = pymysql.connect(
                host=server.host,
                port=server.port,
                user=server.user or None,
                password=server.password.encode(),
                database=database,
                connect_timeout=CONNECT_TIMEOUT_S,
                autocommit=True,
            )
        self.columns: list[str] = []
        """The names of the columns of the latest result."""

    def fetch(self, statement: str, *arguments: object) -> list[Any]:
        with _translated_errors(), self._connection.cursor() as cursor:
            cursor.execute(statement, arguments or None)
            self.columns = [column[0] for column in cursor.description or ()]
            return list(cursor.fetchall())

    def column(self, statement: str, *arguments: object) -> list[Any]:
        return [row[0] for row in self.fetch(statement, *arguments)]

    def close(self) -> None:
        with suppress(pymysql.Error):
            self._connection.close()


class Mysql:
    """The `Engine` for MySQL. The user needs all rights on databases named `tidings_trouble_%`."""

    def __init__(self, server: Dependency) -> None:
        self._server = server
        self._name = new_search_name()
        self._sockets: list[Path] = []

    @property
    def original(self) -> Location:
        """See `Engine`."""
        return _location_of(self._server)

    @contextmanager
    def snapshot(self) -> Iterator[None]:
        """See `Engine`."""
        with closing(_Session(self._server)) as session:
            session.fetch("select get_lock(%s, 0)", self._name)
            self._sockets = [Path(p).resolve() for p in session.column("select @@socket") if p]
            for name in session.column(
                "select table_schema from information_schema.tables "
                "where table_name = %s and table_comment = %s",
                _MARK_TABLE,
                MARK,
            ):
                is_ours = COPY_NAME.fullmatch(name) and not self._server.database.startswith(name)
                if is_ours and session.column("select is_free_lock(%s)", name) == [1]:
                    self._drop_search(name)
            try:
                self._copy(self._server.database, self._name)
                yield
            finally:
                self._drop_search(self._name)

    def _drop_search(self, search: str) -> None:
        """Drop the copies of a search, and its mark last. What stays is left to the next one."""
        with suppress(InvalidRequest), closing(_Session(self._server)) as session:
            for name in sorted(session.column("show databases"), reverse=True):
                if (match := COPY_NAME.fullmatch(name)) and match["search"] == search:
                    self._drop(name)

    def _drop(self, name: str) -> None:
        assert COPY_NAME.fullmatch(name), "only scratch copies are dropped"
        with closing(_Session(self._server)) as session:
            session.fetch(f"set lock_wait_timeout = {CONNECT_TIMEOUT_S}")
            session.fetch(f"drop database if exists {name}")

    @contextmanager
    def copy(self, number: int, folder: Path) -> Iterator[Location]:  # noqa: ARG002
        """See `Engine`."""
        name = f"{self._name}_{number}"
        try:
            self._copy(self._name, name)
            yield _location_of(self._server.with_database(name))
        finally:
            with suppress(InvalidRequest):  # The end of the search tries again.
                self._drop(name)

    def _copy(self, source: str, target: str) -> None:
        with (
            closing(_Session(self._server, source)) as reader,
            closing(_Session(self._server)) as writer,
        ):
            ((charset, collation),) = reader.fetch(
                "select @@character_set_database, @@collation_database"
            )
            writer.fetch(f"create database {target} character set {charset} collate {collation}")
            writer.fetch(f"use {target}")
            if target == self._name:
                writer.fetch(f"create table {_MARK_TABLE} (id int primary key) comment %s", MARK)
            # At a higher level, INSERT … SELECT would lock the rows of the original.
            writer.fetch("set session transaction isolation level read committed")
            writer.fetch("set foreign_key_checks = 0, sql_mode = 'NO_AUTO_VALUE_ON_ZERO'")
            reader.fetch("set sql_mode = ''")
            for sequence in map(_quoted, reader.column(_SEQUENCES)):
                writer.fetch(reader.fetch(f"show create sequence {sequence}")[0][1])
                (start,) = reader.column(f"select next_not_cached_value from {sequence}")
                writer.fetch(f"select setval({sequence}, {start}, 0)")
            for name in reader.column(_TABLES):
                if name != _MARK_TABLE:
                    table = _quoted(name)
                    definition = reader.fetch(f"show create table {table}")[0][1]
                    # MariaDB qualifies the sequence in a column's default.
                    definition = definition.replace(f"val({_quoted(source)}.", "val(")
                    writer.fetch(self._isolated(f"table {name}", definition))
                    columns = ", ".join(map(_quoted, reader.column(_STORED_COLUMNS, name)))
                    writer.fetch(
                        f"insert into {table} ({columns}) "
                        f"select {columns} from {_quoted(source)}.{table}"
                    )
            for query in (_ROUTINES, _VIEWS, _TRIGGERS):
                self._copy_programs(reader, writer, reader.fetch(query))

    def _copy_programs(
        self, reader: _Session, writer: _Session, programs: list[tuple[str, str]]
    ) -> None:
        """Copy routines, views or triggers. A view may need one that comes later in the list."""
        while programs:
            errors = {}
            for kind, name in programs:
                (row,) = reader.fetch(f"show create {kind} {_quoted(name)}")
                mode, definition = ("", row[1]) if kind == "VIEW" else row[1:3]
                if definition is None:
                    raise InvalidRequest(f"MySQL does not show you the {kind.lower()} {name}")
                definition = _DEFINER.sub("", definition, count=1)
                definition = self._isolated(f"{kind.lower()} {name}", definition)
                try:
                    writer.fetch("set sql_mode = %s", mode)
                    writer.fetch(definition)
                except InvalidRequest as error:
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
        with closing(_Session(self._server, location.name)) as session:
            session.fetch("set lock_wait_timeout = 1")
            session.fetch("set session transaction isolation level repeatable read")
            yield partial(_read, session)

    def advance_sequences(self, location: Location, step: int) -> list[Column]:
        """See `Engine`."""
        with closing(_Session(self._server, location.name)) as session:
            session.fetch("set lock_wait_timeout = 1")
            counters, sequences = session.fetch(_COUNTERS), session.column(_SEQUENCES)
            count, defaults = len(counters) + len(sequences), session.fetch(_SEQUENCE_COLUMNS)
            unshifted = [
                (table, column)
                for rank, (table, column, kind) in enumerate(counters)
                if not _advance_counter(session, table, kind, partial(shift_of, step, rank, count))
            ]
            for rank, name in enumerate(sequences, len(counters)):
                own = [
                    row for row in defaults if f"{_quoted(location.name)}.{_quoted(name)}" in row[3]
                ]
                kinds = [row[2] for row in own]
                if _advance_sequence(session, name, kinds, partial(shift_of, step, rank, count)):
                    defaults = [row for row in defaults if row not in own]
            return unshifted + [row[:2] for row in defaults]

    def is_at(self, path: Path) -> bool:
        """See `Engine`."""
        return path in self._sockets

    def sessions(self) -> Collection[int]:
        """See `Engine`."""
        with closing(_Session(self._server)) as session:
            query = "select id from information_schema.processlist where db = %s"
            return session.column(query, self._server.database)


def _advance_counter(
    session: _Session, table: str, kind: str, shift_for: Callable[[int], int]
) -> bool:
    with suppress(InvalidRequest):
        definition = session.fetch(f"show create table {_quoted(table)}")[0][1]
        counter = re.search(r"\n\).* AUTO_INCREMENT=(\d+)", definition)
        next_id = int(counter[1]) if counter else 1
        if shift := shift_for(_largest(kind) - next_id):
            session.fetch(f"alter table {_quoted(table)} auto_increment = {next_id + shift}")
            return True
    return False


def _advance_sequence(
    session: _Session, name: str, kinds: list[str], shift_for: Callable[[int], int]
) -> bool:
    with suppress(InvalidRequest):
        sequence = _quoted(name)
        (last,) = session.column(f"select nextval({sequence})")
        ((end, increment),) = session.fetch(f"select maximum_value, increment from {sequence}")
        if increment >= 0 and (shift := shift_for(min([end, *map(_largest, kinds)]) - last)):
            session.fetch(f"select setval({sequence}, {last + shift + -shift % (increment or 1)})")
            return True
    return False


def _largest(kind: str) -> int:
    return (1 << _INTEGER_BITS.get(kind, 31)) - 1


def _read(session: _Session, is_ignored: IsIgnored) -> Tables:
    tables = {}
    session.fetch("start transaction with consistent snapshot, read only")
    try:
        keys = session.fetch(_PRIMARY_KEYS)
        for name in session.column(_TABLES):
            if not is_ignored(name):
                rows = session.fetch(f"select * from {_quoted(name)} limit {ROWS_MAX + 1}")
                objects = (dict(zip(session.columns, row, strict=True)) for row in rows)
                tables[name] = Table(
                    [column for table, column in keys if table == name],
                    [msgspec.json.encode(row, enc_hook=str).decode() for row in objects],
                )
                check_size(tables)
    except InvalidRequest:  # After Ctrl-C, the connection is in no state for a rollback.
        session.fetch("rollback")
        raise
    session.fetch("rollback")
    return tables


def _location_of(server: Dependency) -> Location:
    variables = {
        "MYSQL_HOST": server.host,
        "MYSQL_TCP_PORT": str(server.port),
        "MYSQL_PWD": server.password,
        "MYSQL_DATABASE": server.database,
    }
    known = {name: value for name, value in variables.items() if value}
    return Location(server.value(None, {}), server.database, server, known)


@contextmanager
def _translated_errors() -> Iterator[None]:
    try:
        yield
    except pymysql.Error as error:
        raise InvalidRequest(f"MySQL: {error.args[-1] or 'the connection is closed'}") from error


def _quoted(identifier: str) -> str:
    return "`" + identifier.replace("`", "``") + "`"
