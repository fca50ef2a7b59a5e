"""Recognizes the databases among a project's dependencies, and how to log in to them."""

import re
from collections.abc import Sequence
from urllib.parse import quote

from tidings.cli.applications.compose.model import Definition
from tidings.testing.trouble.relays.addresses import HTTP, MYSQL, POSTGRESQL

_STORING_PORTS = (5432, 3306, 27017, 1433, 1521, 9042, 26257)
"""The ports of PostgreSQL, MySQL, MongoDB, SQL Server, Oracle, Cassandra and CockroachDB."""


def protocol_of(server: Definition, port: int, clients: Sequence[Definition]) -> str:
    """Return the protocol at a dependency's port, if a relay knows it."""
    if port == 5432 or server.image_name in ("postgres", "postgresql", "postgis"):
        return POSTGRESQL
    if port == 3306:
        return MYSQL
    suffix = rf"(?::{port}\b)" + ("?" if port == 80 else "")
    pattern = re.compile(rf"http://(?:{server.host_pattern}){suffix}(?![\w.:-])")
    return HTTP if any(pattern.search(client.text) for client in clients) else ""


def keeps_state_in_files(server: Definition, ports: Sequence[int]) -> bool:
    """Whether a dependency is known to have the same state after a restart."""
    return any(port in _STORING_PORTS or protocol_of(server, port, ()) for port in ports)


def database_urls(
    server: Definition, port: int, address: str, clients: Sequence[Definition]
) -> dict[str, str]:
    """Return the URL of each database that services use on a server, by name.

    Args:
        server: The dependency.
        port: One of its ports.
        address: Where this machine reaches that port.
        clients: The services that may name further databases.
    """

    def variable(*names: str) -> str:
        return next(filter(None, map(server.environment.get, names)), "")

    protocol = protocol_of(server, port, ())
    if protocol == POSTGRESQL:
        user = variable("POSTGRES_USER", "POSTGRESQL_USERNAME", "POSTGRESQL_USER") or "postgres"
        password = variable("POSTGRES_PASSWORD", "POSTGRESQL_PASSWORD")
        default = variable("POSTGRES_DB", "POSTGRESQL_DATABASE") or user
    elif protocol == MYSQL:
        user, password = "root", variable("MYSQL_ROOT_PASSWORD", "MARIADB_ROOT_PASSWORD")
        if not password and (other := variable("MYSQL_USER", "MARIADB_USER")):
            user, password = other, variable("MYSQL_PASSWORD", "MARIADB_PASSWORD")
        default = variable("MYSQL_DATABASE", "MARIADB_DATABASE")
    else:
        return {}
    pattern = rf"[/@(](?:{server.host_pattern})(?::{port})?\)?/([\w-]+)"
    names = [name for client in clients for name in re.findall(pattern, client.text)]
    login = f"{quote(user, safe='')}:{quote(password, safe='')}"
    return {
        name: f"{protocol}://{login}@{address}/{quote(name, safe='')}"
        for name in filter(None, names or [default])
    }
