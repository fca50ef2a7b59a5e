"""Scratch copies of a PostgreSQL database.

A copy's mark is its comment. A search is alive while the server has a session that is named after
its snapshot.
"""

import asyncio
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Collection, Coroutine, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from math import ceil
from pathlib import Path
from typing import Any, TypeVar

import asyncpg

from tidings.errors import InvalidRequest
from tidings.testing.trouble.databases.engine import (
    CONNECT_TIMEOUT_S,
    COPY_NAME,
    MARK,
    READ_TIMEOUT_S,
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

T = TypeVar("T")

LOCK_TIMEOUT_MS = 200
"""Shorter than the server's `deadlock_timeout`, so that a reading yields to a migration."""

_SSL_MODE = re.compile(r"sslmode=(disable|allow|prefer|require|verify-ca|verify-full)\b")

_TABLES = """
select case nspname when 'public' then relname else nspname || '.' || relname end,
    format('%I.%I', nspname, relname),
    array(select attname::text from pg_index join pg_attribute
        on attrelid = indrelid and attnum = any(indkey) where indrelid = c.oid and indisprimary)
from pg_class c join pg_namespace n on n.oid = relnamespace
where relkind in ('r', 'p') and not relispartition
    and nspname !~ '^pg_' and nspname <> 'information_schema'
order by 1
"""

_SEQUENCES = """
select format('%I.%I', schemaname, sequencename), coalesce(last_value, start_value), increment_by,
    case when increment_by > 0 then max_value else min_value end
from pg_sequences where schemaname !~ '^pg_' order by 1
"""

_SEQUENCE_COLUMNS = """
select case nspname when 'public' then relname else nspname || '.' || relname end, attname, attlen
from pg_attribute join pg_class c on c.oid = attrelid join pg_namespace n on n.oid = relnamespace
where (attrelid, attnum) in (
    select refobjid, refobjsubid from pg_depend
    where classid = 'pg_class'::regclass and objid = $1::text::regclass
    union select adrelid, adnum from pg_attrdef d join pg_depend on objid = d.oid
    where classid = 'pg_attrdef'::regclass and refobjid = $1::text::regclass)
"""

_SETTINGS = """
select unnest(setconfig) from pg_db_role_setting join pg_database d on d.oid = setdatabase
where datname = $1 and setrole in (0, (select oid from pg_roles where rolname = current_user))
order by setrole
"""

_ABANDONED = """
select datname from pg_database
where shobj_description(oid, 'pg_database') = $1 and pg_has_role(datdba, 'usage')
"""

_CREATE_EMPTY = """
select format('create database %I template template0 encoding %L lc_collate %L lc_ctype %L',
    $1::text, pg_encoding_to_char(encoding), datcollate, datctype)
from pg_database where datname = $2
"""


class _Session:
    """A blocking connection."""

    def __init__(self, **arguments: object) -> None:
        self._loop = asyncio.new_event_loop()
        try:
            self._connection = self._run(asyncpg.connect(**arguments))
        except BaseException:
            self._loop.close()
            raise

    def _run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        try:
            return self._loop.run_until_complete(coroutine)
        except (asyncpg.PostgresError, asyncpg.InterfaceError, OSError) as error:
            raise InvalidRequest(f"PostgreSQL: {str(error) or 'no response'}") from error

    def fetch(self, statement: str, *arguments: object) -> list[Any]:
        return list(self._run(self._connection.fetch(statement, *arguments)))

    def column(self, statement: str, *arguments: object) -> list[Any]:
        return [row[0] for row in self.fetch(statement, *arguments)]

    def close(self) -> None:
        with suppress(InvalidRequest), closing(self._loop):
            self._run(self._connection.close(timeout=CONNECT_TIMEOUT_S))


class Postgres:
    """The `Engine` for PostgreSQL 13 and later. The user needs the right to create databases."""

    def __init__(self, server: Dependency) -> None:
        self._server = server
        self._name = new_search_name()
        ssl_mode = _SSL_MODE.search(server.value(None, {}))
        self._ssl_mode = ssl_mode[1] if ssl_mode else ""

    @property
    def original(self) -> Location:
        """See `Engine`."""
        return self._location_of(self._server)

    def _location_of(self, server: Dependency) -> Location:
        variables = {
            "PGHOST": server.host,
            "PGPORT": str(server.port),
            "PGDATABASE": server.database,
            "PGUSER": server.user,
            "PGPASSWORD": server.password,
            "PGSSLMODE": self._ssl_mode,
        }
        known = {name: value for name, value in variables.items() if value}
        return Location(server.value(None, {}), server.database, server, known)

    def _connect(self, database: str) -> closing[_Session]:
        server = self._server
        session = _Session(
            host=server.host,
            port=server.port,
            user=server.user or None,
            password=server.password or None,
            database=database,
            ssl=self._ssl_mode or None,
            timeout=CONNECT_TIMEOUT_S,
            statement_cache_size=0,  # The application may alter its tables.
            server_settings={"application_name": self._name},
        )
        return closing(session)

    def _administer(self) -> closing[_Session]:
        """Connect to another database than the original, if the user may."""
        if self._server.database != "postgres":
            with suppress(InvalidRequest):
                return self._connect("postgres")
        return self._connect(self._server.database)

    @contextmanager
    def snapshot(self) -> Iterator[None]:
        """See `Engine`."""
        with self._administer() as session:
            marked = session.column(_ABANDONED, MARK)
            alive = session.column("select application_name from pg_stat_activity")
            for name in marked:
                match = COPY_NAME.fullmatch(name)
                if match and match["search"] not in alive and name != self._server.database:
                    self._drop(name)
            try:
                self._copy_original(session)
                yield
            finally:
                self._drop(self._name)

    def _copy_original(self, session: _Session) -> None:
        original = self._server.database
        statements = session.column(_CREATE_EMPTY, self._name, original)
        if not statements:
            raise InvalidRequest(f"PostgreSQL has no database {original}")
        # A template must have no sessions, and the user's are never ended.
        if not self.sessions():
            with suppress(InvalidRequest):  # Only its owner may use a database as a template.
                self._create(session, self._name, template=original)
                return
        session.fetch(statements[0])
        session.fetch(f"comment on database {self._name} is '{MARK}'")
        with tempfile.TemporaryDirectory() as folder:
            dump = str(Path(folder, "dump"))
            self._run_client("pg_dump", "--format=custom", "--no-subscriptions", "--file", dump)
            options = "--exit-on-error", "--no-owner", "--no-privileges"
            self._run_client("pg_restore", *options, "--dbname", self._name, dump)

    def _run_client(self, program: str, *arguments: str) -> None:
        problem = f"{self._server.database} is in use or not yours, so only {program} can copy it"
        path = shutil.which(program)
        if path is None:
            raise InvalidRequest(f"{problem}. Install PostgreSQL's client programs.")
        inherited = {k: v for k, v in os.environ.items() if k not in ("PGSERVICE", "PGHOSTADDR")}
        done = subprocess.run(  # noqa: S603 -- no shell, and no argument from the user
            [path, "--no-password", *arguments],
            env={**inherited, **self.original.variables},
            capture_output=True,
            text=True,
            errors="replace",
            check=False,
        )
        if done.returncode:
            raise InvalidRequest(f"{problem}, which failed: {done.stderr.strip()}")

    def _create(self, session: _Session, name: str, *, template: str) -> None:
        session.fetch(f"create database {name} template {_quoted(template)}")
        session.fetch(f"comment on database {name} is '{MARK}'")

    def _drop(self, name: str) -> None:
        assert COPY_NAME.fullmatch(name), "only scratch copies are dropped"
        # If this fails, the next search removes the copy.
        with suppress(InvalidRequest), self._administer() as session:
            session.fetch(f"drop database if exists {name} with (force)")

    @contextmanager
    def copy(self, number: int, folder: Path) -> Iterator[Location]:  # noqa: ARG002
        """See `Engine`."""
        name = f"{self._name}_{number}"
        try:
            with self._administer() as session:
                self._create(session, name, template=self._name)
                # Settings such as search_path are not copied with a template.
                for setting in session.column(_SETTINGS, self._server.database):
                    key, _, value = setting.partition("=")
                    session.fetch("begin")
                    session.fetch("select set_config($1, $2, true)", key, value)
                    session.fetch(f"alter database {name} set {_quoted(key)} from current")
                    session.fetch("commit")
            yield self._location_of(self._server.with_database(name))
        finally:
            self._drop(name)

    @contextmanager
    def reader(self, location: Location) -> Iterator[Callable[[IsIgnored], Tables]]:
        """See `Engine`."""
        with self._connect(location.name) as session:
            session.fetch(f"set lock_timeout = {LOCK_TIMEOUT_MS}")
            session.fetch(f"set statement_timeout = '{READ_TIMEOUT_S}s'")
            session.fetch("set row_security = off")  # A policy must not hide rows silently.
            yield partial(_read, session)

    def advance_sequences(self, location: Location, step: int) -> list[Column]:
        """See `Engine`."""
        unshifted = []
        with self._connect(location.name) as session:
            session.fetch(f"set lock_timeout = '{CONNECT_TIMEOUT_S}s'")
            sequences = session.fetch(_SEQUENCES)
            for rank, (name, last, increment, end) in enumerate(sequences):
                columns = session.fetch(_SEQUENCE_COLUMNS, name)
                rooms = [2 ** (8 * size - 1) - abs(last) for _, _, size in columns if size > 0]
                shift = shift_of(step, rank, len(sequences), min([abs(end - last), *rooms]))
                with suppress(InvalidRequest):
                    if shift:
                        value = last + ceil(shift / abs(increment)) * increment
                        session.fetch("select setval($1::text, $2)", name, value)
                        continue
                unshifted += [(table, column) for table, column, _ in columns]
        return unshifted

    def is_at(self, path: Path) -> bool:
        """See `Engine`."""
        return path.name == f".s.PGSQL.{self._server.port}"

    def sessions(self) -> Collection[int]:
        """See `Engine`."""
        with self._administer() as session:
            return session.column(
                "select pid from pg_stat_activity "
                "where datname = $1 and usename is not null and application_name !~ $2",
                self._server.database,
                "^tidings_trouble_",
            )


def _read(session: _Session, is_ignored: IsIgnored) -> Tables:
    tables = {}
    session.fetch("begin isolation level repeatable read read only")
    try:
        for name, identifier, primary_key in session.fetch(_TABLES):
            if not is_ignored(name):
                query = f"select to_jsonb(t.*)::text from {identifier} t limit {ROWS_MAX + 1}"  # noqa: S608 -- quoted by the server
                tables[name] = Table(primary_key, session.column(query))
                check_size(tables)
    except InvalidRequest:  # After Ctrl-C, the connection is in no state for a rollback.
        session.fetch("rollback")
        raise
    session.fetch("rollback")
    return tables


def _quoted(identifier: str) -> str:
    return '"' + identifier.replace('"', '""') + '"'
