"""The variables of one `--database` option, and the engine for its address."""

import os
import re
from collections.abc import Callable
from pathlib import Path

from tidings.errors import InvalidRequest
from tidings.system.local_ports import is_same_host
from tidings.trouble.databases.engine import Engine, ServerEngine
from tidings.trouble.databases.sqlite import Sqlite, is_sqlite
from tidings.trouble.relays.addresses import HOST, Dependency, read_dependency
from tidings.trouble.server_types import COPYABLE, MONGODB, MYSQL, REDIS

_ADDRESS_SUFFIX = re.compile(r"_?((JDBC_)?(URL|URI|DSN)|HOST(NAME)?|PORT|NAME)$")

_PART = re.compile(
    r"""(?ix).*?(?:(?P<host>HOST(?:_?NAME)?|SERVER) | (?P<port>PORT) | (?P<both>ADDR(?:ESS)?)
    | (?P<user>USER(?:_?NAME)?) | (?P<password>PASS(?:WORD)?|PWD)
    | (?P<database>NAME|DATABASE|DB) | (?P<address>UR[IL]|DSN|STRING))"""
)
"""In a list of variables, the end of each name tells which part of the address it gets."""


class Variables:
    """A variable for a whole address, or several for its parts."""

    def __init__(self, names: str, address: str) -> None:
        """`names` are separated by commas.

        Raises:
            InvalidRequest: They or the address are invalid, or its driver is not installed.
        """
        self.names = names.split(",")
        self._parts = dict.fromkeys(self.names, "address")
        self.engine: Engine
        if is_sqlite(address):
            self.engine = Sqlite(address)
            return
        self.engine = engine_of(_with_login(read_dependency(self.names[0], address)))
        if len(self.names) > 1:
            self._parts = {name: _required_part(name) for name in self.names}
            if not {"address", "port", "both"}.intersection(self._parts.values()):
                raise InvalidRequest(f"{names} needs a variable for the port, such as DB_PORT")

    def is_beside(self, other: Variables) -> bool:
        """Whether both databases are on one server."""
        ours, theirs = self.engine.original.dependency, other.engine.original.dependency
        return bool(
            ours and theirs and ours.port == theirs.port and is_same_host(ours.host, theirs.host)
        )

    def is_same(self, other: Variables) -> bool:
        """Whether both options lead to the same database."""
        ours, theirs = self.engine.original, other.engine.original
        if ours.dependency or theirs.dependency:
            return self.is_beside(other) and ours.name == theirs.name
        return Path(ours.name).resolve() == Path(theirs.name).resolve()

    def values(
        self, copy: str, port: int | None = None, adapt: Callable[[str], str] = str
    ) -> dict[str, str]:
        """Return the environment variables that point to a copy, or to a relay at `port`.

        The result includes every variable that has the original's address. `adapt` is applied to
        each complete address.
        """
        location = self.engine.locate(copy)
        parts = {"address": location.address}
        if server := location.dependency:
            host = HOST if port else server.host
            parts = {
                "address": adapt(server.value(port, {})),
                "host": host,
                "port": str(port or server.port),
                "both": f"{host}:{port or server.port}",
                "user": server.user,
                "password": server.password,
                "database": server.database,
            }
        original = self.engine.original.address
        aliases = {name: "address" for name, value in os.environ.items() if value == original}
        return {name: parts[part] for name, part in (aliases | self._parts).items()}


def part_of(name: str) -> str:
    """Return the part of an address that a variable in a list gets; empty if that is unknown."""
    return str(match.lastgroup) if (match := _PART.fullmatch(name)) else ""


def _required_part(name: str) -> str:
    if part := part_of(name):
        return part
    raise InvalidRequest(
        f"Cannot tell which part of the address belongs in {name}. In a list, each variable must "
        "end in HOST, PORT, NAME, USER, PASSWORD or URL."
    )


def engine_of(server: Dependency) -> ServerEngine:
    """Return the engine for a database on a server.

    Raises:
        InvalidRequest: There is none, or its driver is not installed.
    """
    if server.protocol not in COPYABLE:
        names = ", ".join(kind.name for kind in COPYABLE.values())
        raise InvalidRequest(
            f"{server.variable} needs a database of {names} or SQLite, "
            "such as postgres://localhost/shop, mysql://localhost/shop or shop.db. For another "
            "dependency, use --relay."
        )
    require_driver(server.protocol)
    if server.protocol == REDIS:
        from tidings.trouble.databases.redis.server import Redis  # noqa: PLC0415

        return Redis(server)
    server.with_database("copy")  # Refuses an address that would still lead to the original.
    if server.protocol == MONGODB:
        from tidings.trouble.databases.mongodb.server import Mongodb  # noqa: PLC0415

        return Mongodb(server)
    if server.protocol == MYSQL:
        from tidings.trouble.databases.mysql.server import Mysql  # noqa: PLC0415

        return Mysql(server)
    from tidings.trouble.databases.postgres.server import Postgres  # noqa: PLC0415

    return Postgres(server)


def require_driver(protocol: str) -> None:
    """Raise InvalidRequest unless the driver for a database's protocol is installed."""
    server = COPYABLE[protocol]
    assert server.driver is not None
    server.driver.require(f"Comparing the data in {server.name}")


def login_variables(variable: str) -> tuple[str, str]:
    """Return the variables for the user and the password, given the variable of an address."""
    prefix = _ADDRESS_SUFFIX.sub("", variable)
    return f"{prefix}_USERNAME", f"{prefix}_PASSWORD"


def _with_login(server: Dependency) -> Dependency:
    """Complete the login from neighboring variables, such as SPRING_DATASOURCE_USERNAME."""
    user_variable, password_variable = login_variables(server.variable)
    user = os.environ.get(user_variable) or os.environ.get(user_variable.removesuffix("NAME"), "")
    password = os.environ.get(password_variable, "")
    return server._replace(user=server.user or user, password=server.password or password)
