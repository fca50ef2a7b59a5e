"""Scratch copies of a PostgreSQL database.

A comment on a copy marks the copy as belonging to Tidings. A search is alive while the server has a
session that is named after its snapshot.
"""

import os
from collections.abc import Callable, Collection, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from math import ceil
from pathlib import Path

from tidings.errors import InvalidRequest
from tidings.system import extras
from tidings.system.fence import Server
from tidings.system.local_ports import is_local, is_same_host
from tidings.trouble.databases.engine import (
    CONNECT_TIMEOUT_S,
    COPY_NAME,
    MARK,
    SEQUENCE_GAP,
    Column,
    IsIgnored,
    Location,
    Tables,
    new_search_name,
    shift_of,
)
from tidings.trouble.databases.postgres.dumps import copy_by_dump
from tidings.trouble.databases.postgres.gate import Catalog, PostgresSession
from tidings.trouble.databases.postgres.reader import Reader
from tidings.trouble.databases.postgres.session import Session
from tidings.trouble.databases.postgres.slots import Slots
from tidings.trouble.databases.postgres.statements import Original
from tidings.trouble.relays.addresses import HOST, Dependency
from tidings.trouble.relays.gate import Gate
from tidings.trouble.relays.tls import Tls

_ROLES = """
select case when r.oid = datdba then 'reassign' else 'drop' end, unnest(array[rolname::text]
    || case when rolname = current_user
    then array['current_user', 'current_role', 'session_user'] end)
from pg_database, pg_roles r
where datname = $1 and (r.oid = datdba or r.oid in (select grantee from aclexplode(datacl)))
"""

_FOREIGN_SERVERS = "select srvname from pg_foreign_server where 'dbname=' || $1 = any(srvoptions)"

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

_CONNECTION_COLUMNS = """
select case nspname when 'public' then relname else nspname || '.' || relname end, attname
from pg_attrdef join pg_attribute on (attrelid, attnum) = (adrelid, adnum)
    join pg_class c on c.oid = adrelid join pg_namespace n on n.oid = relnamespace
where pg_get_expr(adbin, adrelid) ~ 'pg_backend_pid\\(' order by 1, 2
"""

_USE_TRANSACTION_IDS = """
do $$ begin
    for i in 1..{count} loop perform txid_current(); commit; end loop;
end $$
"""

TRANSACTION_SHIFT_MAX = 100_000
"""The most transaction ids that one baseline skips."""

_ROLLBACKS = "select format('rollback prepared %L', gid) from pg_prepared_xacts where database = $1"

_SETTINGS = """
select unnest(setconfig) from pg_db_role_setting join pg_database d on d.oid = setdatabase
where datname = $1 and setrole in (0, (select oid from pg_roles where rolname = current_user))
order by setrole
"""

_ROUTES = """
select 'the foreign server ' || srvname from pg_foreign_server
union select 'dblink' from pg_extension where extname = 'dblink' order by 1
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


class Postgres:
    """The `Engine` for PostgreSQL 13 and later. The user needs the right to create databases."""

    def __init__(self, server: Dependency) -> None:
        self._server = server
        self._name = new_search_name()
        self._tls = Tls(server.value(None, {}), _tls_defaults())
        if self._tls.is_required or self._tls.has_root_file:
            extras.DATABASE_TLS.require("A database with TLS")
        self._originals: Collection[str] = ()
        self._catalog = Catalog([], set(), Slots(self._administer))
        self._addresses = [(server.host, server.port)]

    @property
    def original(self) -> Location:
        """See `Engine`."""
        return self._location_of(self._server)

    def locate(self, name: str) -> Location:
        """See `Engine`."""
        return self._location_of(self._server.with_database(name))

    def gate(self) -> Gate:
        """See `Engine`."""
        new_session = partial(PostgresSession, self._catalog)
        return Gate(new_session, self._server.host, self._tls, self._originals)

    def confine(self, location: Location, writable: Collection[str]) -> str:  # noqa: ARG002
        """See `Engine`. Only code that opens a connection of its own can leave the copy."""
        with self._connect(location.name) as session:
            self._catalog.roles.update(session.column("select rolname from pg_roles"))
            routes = ", ".join(session.column(_ROUTES))
        return routes and f"code in the copy can write other databases through {routes}"

    def _location_of(self, server: Dependency) -> Location:
        variables = {
            "PGHOST": server.host,
            "PGPORT": str(server.port),
            "PGDATABASE": server.database,
            "PGUSER": server.user,
            "PGPASSWORD": server.password,
            "PGSSLMODE": self._tls.mode,
            "PGSSLROOTCERT": self._tls.root,
            "PGSSLCERT": self._tls.certificate,
            "PGSSLKEY": self._tls.key,
            "PGCHANNELBINDING": "disable" if "PGCHANNELBINDING" in os.environ else "",
        }
        known = {name: value for name, value in variables.items() if value}
        return Location(server.value(None, {}), server.database, server, known)

    def _connect(self, database: str) -> closing[Session]:
        server = self._server
        session = Session(
            host=server.host,
            port=server.port,
            user=server.user or None,
            password=server.password or None,
            database=database,
            ssl=self._tls.context if self._tls.is_required else self._tls.mode or None,
            timeout=CONNECT_TIMEOUT_S,
            statement_cache_size=0,  # The application may alter its tables.
            server_settings={"application_name": self._name},
        )
        return closing(session)

    def _administer(self) -> closing[Session]:
        """Connect to the database `postgres` if the user may, and otherwise to the original."""
        if self._server.database != "postgres":
            with suppress(InvalidRequest):
                return self._connect("postgres")
        return self._connect(self._server.database)

    @contextmanager
    def snapshot(self, originals: Collection[str]) -> Iterator[None]:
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
                self._protect(originals)
                yield
            finally:
                self._drop(self._name)

    def _copy_original(self, session: Session) -> None:
        original = self._server.database
        statements = session.column(_CREATE_EMPTY, self._name, original)
        if not statements:
            raise InvalidRequest(
                f"PostgreSQL has no database {original}. Create it, or correct the address."
            )
        # A template must have no sessions, and the user's are never ended.
        if not self.sessions():
            with suppress(InvalidRequest):  # Only its owner may use a database as a template.
                self._create(session, self._name, template=original)
                return
        session.fetch(statements[0])
        session.fetch(f"comment on database {self._name} is '{MARK}'")
        version = int(session.column("show server_version_num")[0]) // 10_000
        try:
            copy_by_dump(self.original.variables, self._name, version)
        except InvalidRequest as error:
            raise InvalidRequest(
                f"{error}. Fix that, or make pg_dump unnecessary: close all connections to "
                f"{original}, and log in as its owner."
            ) from error

    def _protect(self, originals: Collection[str]) -> None:
        with self._connect(self._name) as session:
            # Behind a pooler or in a container, the server has a second address.
            ((host, port),) = session.fetch("select host(inet_server_addr()), inet_server_port()")
            if host and (is_same_host(host, self._server.host) or not is_local(host)):
                self._addresses.append((host, port))
            self._originals = originals
            names = session.column("select datname from pg_database")
            others = [name for name in names if not COPY_NAME.fullmatch(name)]
            for name in dict.fromkeys((*originals, *others)):
                rows = session.fetch(_ROLES, name)
                roles = {
                    key: [role for verb, role in rows if verb == key]
                    for key in ("drop", "reassign")
                }
                self._catalog.databases.append(Original(name, roles))
            for name in originals:
                for server in session.column(_FOREIGN_SERVERS, name):
                    raise InvalidRequest(
                        f"the foreign server {server} leads to {name}, so a copy could write your "
                        "own database. Use a database without it."
                    )

    def _create(self, session: Session, name: str, *, template: str) -> None:
        session.fetch(f"create database {name} template {_quoted(template)}")
        session.fetch(f"comment on database {name} is '{MARK}'")

    def _drop(self, name: str) -> None:
        assert COPY_NAME.fullmatch(name), "only scratch copies are dropped"
        # If this fails, the next search removes the copy.
        with suppress(InvalidRequest), self._administer() as session:
            # A killed client's prepared transactions outlive its connection, and prevent the drop.
            if statements := session.column(_ROLLBACKS, name):
                with self._connect(name) as copy:
                    for statement in statements:
                        copy.fetch(statement)
            session.fetch(f"drop database if exists {name} with (force)")
            self._catalog.slots.drop_created(session, name)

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
            yield self.locate(name)
        finally:
            self._drop(name)

    @contextmanager
    def reader(self, location: Location) -> Iterator[Callable[[IsIgnored], Tables]]:
        """See `Engine`."""
        with self._connect(location.name) as session:
            yield Reader(session, may_change=location.name.startswith(self._name))

    def checksums(self, is_ignored: IsIgnored) -> object:
        """See `Engine`."""
        with self._connect(self._server.database) as session:
            return Reader(session, may_change=False).checksums(is_ignored)

    def databases(self) -> list[str]:
        """See `ServerEngine`."""
        with self._administer() as session:
            names = session.column(
                "select datname from pg_database where datallowconn and not datistemplate "
                "order by 1"
            )
            is_used = len(names) == 1 or session.fetch("select from pg_stat_user_tables limit 1")
        return [name for name in names if is_used or name != "postgres"]

    def create(self, name: str) -> None:
        """See `ServerEngine`."""
        with self._administer() as session:
            if not session.fetch("select from pg_database where datname = $1", name):
                session.fetch(f"create database {_quoted(name)}")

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
            self._advance_transaction_ids(session, location, step)
            return unshifted + [tuple(row) for row in session.fetch(_CONNECTION_COLUMNS)]

    def _advance_transaction_ids(self, session: Session, location: Location, step: int) -> None:
        """Use up transaction ids, so that they differ between runs and are recognized as generated.

        On a new server, transaction ids would have only three digits, and be the same in each run.
        """
        (current,) = session.column("select txid_current()")
        # The user's server never repeats an id, whereas a disposable one starts anew in each run.
        is_shared = location.name.startswith(self._name)
        count = max(SEQUENCE_GAP - current, 0 if is_shared else min(step, TRANSACTION_SHIFT_MAX))
        if count > 0:
            session.fetch(_USE_TRANSACTION_IDS.format(count=count))

    def end_sessions(self, ids: Collection[bytes]) -> None:
        """Do nothing: a transaction ends with its connection."""

    def is_at(self, target: Path | Server) -> bool:
        """See `Engine`."""
        return any(
            target.name == f".s.PGSQL.{port}" and is_same_host(host, HOST)
            if isinstance(target, Path)
            else target.is_at(host, port)
            for host, port in self._addresses
        )

    def sessions(self) -> Collection[int]:
        """See `Engine`."""
        with self._administer() as session:
            return session.column(
                "select pid from pg_stat_activity "
                "where datname = $1 and usename is not null and application_name !~ $2",
                self._server.database,
                "^tidings_trouble_",
            )


def _tls_defaults() -> dict[str, str]:
    """Return libpq's settings for an address that has none."""

    def file(variable: str, name: str) -> str:
        path = os.path.expanduser(f"~/.postgresql/{name}")  # noqa: PTH111 -- it never raises
        return os.environ.get(variable) or (path if os.access(path, os.R_OK) else "")

    return {
        "mode": os.environ.get("PGSSLMODE", ""),
        "root": file("PGSSLROOTCERT", "root.crt"),
        "certificate": file("PGSSLCERT", "postgresql.crt"),
        "key": file("PGSSLKEY", "postgresql.key"),
    }


def _quoted(identifier: str) -> str:
    return '"' + identifier.replace('"', '""') + '"'
