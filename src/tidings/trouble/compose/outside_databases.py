"""Recognizes a database server that is not part of the compose file, without contacting it."""

import re
from collections.abc import Collection
from pathlib import Path

from tidings.inputs.addresses import write_address
from tidings.system.fence import Server
from tidings.system.local_ports import is_local, is_served_by, is_taken, serving_programs

_PORTS = (5432, 3306, 27017, 6379, 1433, 1521)
"""The usual ports of PostgreSQL, MySQL, MongoDB, Redis, SQL Server and Oracle."""

_PROGRAMS = (
    "postgres",
    "pgbouncer",
    "mysqld",
    "mariadbd",
    "mongod",
    "mongos",
    "redis-server",
    "valkey-server",
)

_SOCKET = re.compile(r"\.s\.PGSQL\.\d+|(?:mysql|mariadb|mongodb|redis|valkey).*\.sock")


def outside_database(target: Path | Server, own_groups: Collection[int]) -> str:
    """Return the target's address if the target is a database server; otherwise an empty string.

    A server that runs in one of the service's own process groups does not count.
    """
    if isinstance(target, Path):
        return str(target) if _SOCKET.fullmatch(target.name) and target.exists() else ""
    port = target.port
    is_database = port in _PORTS
    if is_local(target.ip_address):
        is_database = is_taken(port) if is_database else bool(serving_programs(port, _PROGRAMS))
        is_database = is_database and not is_served_by(port, own_groups)
    return write_address(*target) if is_database else ""
