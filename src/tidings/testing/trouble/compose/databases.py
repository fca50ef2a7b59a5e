"""Recognizes the databases among a project's dependencies, and how to log in to them."""

import re
from collections.abc import Callable, Sequence
from typing import NamedTuple
from urllib.parse import quote

from tidings.testing.trouble.compose.gateway import HOST
from tidings.testing.trouble.compose.model import Definition
from tidings.testing.trouble.databases.engine import ServerEngine
from tidings.testing.trouble.databases.variables import engine_of
from tidings.testing.trouble.relays.addresses import HTTP, MYSQL, POSTGRESQL, read_dependency

_MYSQL_X_PORT = 33060

_OWN_DATABASES = {POSTGRESQL: "postgres", MYSQL: "mysql"}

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
        return self._engine().databases()

    def create_missing(self, names: Sequence[str]) -> None:
        """Create the databases that a service would create, so that they can be read before."""
        for name in names:
            self._engine().create(name)

    def _engine(self) -> ServerEngine:
        return engine_of(read_dependency("server", self.url(_OWN_DATABASES[self.protocol])))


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
