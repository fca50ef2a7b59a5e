"""Recognizes the databases among a project's dependencies, and how to log in to them."""

import asyncio
import re
from collections.abc import Callable, Sequence
from contextlib import closing
from typing import NamedTuple
from urllib.parse import quote

from tidings.errors import InvalidRequest
from tidings.testing.trouble.compose.gateway import HOST
from tidings.testing.trouble.compose.model import Definition
from tidings.testing.trouble.relays.addresses import HTTP, MYSQL, POSTGRESQL

QUERY_TIMEOUT_S = 60

_MYSQL_X_PORT = 33060

_MYSQL_SCHEMAS = ("mysql", "sys", "information_schema", "performance_schema")

_STORING_PORTS = (5432, 3306, 27017, 1433, 1521, 9042, 26257)
"""The ports of PostgreSQL, MySQL, MongoDB, SQL Server, Oracle, Cassandra and CockroachDB."""


def protocol_of(server: Definition, port: int, clients: Sequence[Definition]) -> str:
    """Return the protocol at a dependency's port, if a relay knows it."""
    if port == 5432 or server.image_name in ("postgres", "postgresql", "postgis"):
        return POSTGRESQL
    if port == 3306 or (server.image_name in ("mysql", "mariadb") and port != _MYSQL_X_PORT):
        return MYSQL
    suffix = rf"(?::{port}\b)" + ("?" if port == 80 else "")
    pattern = re.compile(rf"http://(?:{server.host_pattern}){suffix}(?![\w.:-])")
    return HTTP if any(pattern.search(client.text) for client in clients) else ""


def keeps_state_in_files(server: Definition, ports: Sequence[int]) -> bool:
    """Whether a dependency is known to have the same state after a restart."""
    return any(port in _STORING_PORTS or protocol_of(server, port, ()) for port in ports)


class SqlServer(NamedTuple):
    """A server of PostgreSQL or MySQL on loopback. A failed query raises InvalidRequest."""

    protocol: str
    port: int
    user: str
    password: str

    def url(self, database: str) -> str:
        """Return the URL of a database, with the login."""
        login = f"{quote(self.user, safe='')}:{quote(self.password, safe='')}"
        return f"{self.protocol}://{login}@{HOST}:{self.port}/{quote(database, safe='')}"

    def databases(self) -> list[str]:
        """Return those that services may use. Their names need not be in the compose file."""
        if self.protocol == MYSQL:
            return [name for name in self._query("show databases") if name not in _MYSQL_SCHEMAS]
        names = self._query(
            "select datname from pg_database where datallowconn and not datistemplate order by 1"
        )
        if len(names) > 1 and not self._query("select relname from pg_stat_user_tables limit 1"):
            names.remove("postgres")
        return names

    def create_missing(self, names: Sequence[str]) -> None:
        """Create the databases that a service would create, so that they can be read before."""
        mark, present = "`" if self.protocol == MYSQL else '"', self.databases()
        if self.protocol == POSTGRESQL:
            present.append("postgres")
        for name in names:
            if name not in present:
                self._query(f"create database {mark}{name.replace(mark, 2 * mark)}{mark}")

    def _query(self, statement: str) -> list[str]:
        if self.protocol == MYSQL:
            return self._query_mysql(statement)
        return asyncio.run(self._query_postgres(statement))

    def _query_mysql(self, statement: str) -> list[str]:
        import pymysql  # noqa: PLC0415 -- an extra

        try:
            connection = pymysql.connect(
                host=HOST,
                port=self.port,
                user=self.user,
                password=self.password.encode(),
                read_timeout=QUERY_TIMEOUT_S,
            )
            with closing(connection), connection.cursor() as cursor:
                cursor.execute(statement)
                return [row[0] for row in cursor.fetchall()]
        except pymysql.Error as error:
            raise InvalidRequest(f"MySQL: {error.args[-1]}") from error

    async def _query_postgres(self, statement: str) -> list[str]:
        import asyncpg  # noqa: PLC0415 -- an extra

        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                connection = await asyncpg.connect(self.url("postgres"))
                try:
                    return [row[0] for row in await connection.fetch(statement)]
                finally:
                    await connection.close()
        except (asyncpg.PostgresError, asyncpg.InterfaceError, OSError) as error:
            raise InvalidRequest(f"PostgreSQL: {str(error) or 'no response'}") from error


def login_of(protocol: str, variable: Callable[[str], str]) -> tuple[str, str]:
    """Return the user with the most rights, and the password, from a server's variables."""

    def first(*names: str) -> str:
        return next(filter(None, map(variable, names)), "")

    if protocol == POSTGRESQL:
        if password := first("POSTGRESQL_POSTGRES_PASSWORD"):
            return "postgres", password
        user = first("POSTGRES_USER", "POSTGRESQL_USERNAME", "POSTGRESQL_USER") or "postgres"
        return user, first("POSTGRES_PASSWORD", "POSTGRESQL_PASSWORD")
    password = first("MYSQL_ROOT_PASSWORD", "MARIADB_ROOT_PASSWORD")
    if not password and (user := first("MYSQL_USER", "MARIADB_USER")):
        return user, first("MYSQL_PASSWORD", "MARIADB_PASSWORD")
    return "root", password
