"""Recognizes the databases among a project's dependencies, and how to log in to them."""

import re
from collections.abc import Callable, Sequence
from typing import NamedTuple
from urllib.parse import quote

from tidings.trouble.compose.gateway import HOST
from tidings.trouble.compose.model import Definition
from tidings.trouble.databases.engine import ServerEngine
from tidings.trouble.databases.variables import engine_of
from tidings.trouble.relays.addresses import HTTP, read_dependency
from tidings.trouble.server_types import COPYABLE, MONGODB, POSTGRESQL, REDIS, STORES

_REDIS_PASSWORD = re.compile(r"""--requirepass[= ]+["']?([^\s"']+)""")

_STORE_PORTS = [port for store in STORES for port in store.ports]
_DURABLE_PORTS = [port for store in STORES if store.is_durable for port in store.ports]


def served_protocol(server: Definition) -> str:
    """Return the protocol of a database service in the compose file. Jobs may share its image."""
    for protocol, kind in COPYABLE.items():
        has_image = re.fullmatch(kind.images, server.image_name) and server.command[:1] in ("", "-")
        start = r"(?:^|(?:[;&|\n]|\bexec|sh -\w*c|entrypoint\.sh)\s*)(?:/[\w./-]*/)?"
        if has_image or re.search(rf"{start}(?:{'|'.join(kind.programs)})(?:\s|$)", server.command):
            return protocol
    return ""


def is_store(server: Definition, others: Sequence[Definition], ports: Sequence[int] = ()) -> bool:
    """Whether a service is a data store, judging by the compose file and its `ports`."""
    named = [port for other in others for port in other.ports_named(server)]
    return bool(served_protocol(server)) or any(
        port in _STORE_PORTS or protocol_of(server, port, others) in COPYABLE
        for port in (*ports, *named, *server.published)
    )


def protocol_of(server: Definition, port: int, clients: Sequence[Definition]) -> str:
    """Return the protocol at a dependency's port, if a relay knows it."""
    for protocol, kind in COPYABLE.items():
        schemes = "|".join(kind.schemes)
        url = rf"\b(?:{schemes})(?:\+\w+)?://(?:\S*@)?(?:{server.host_pattern}):{port}\b"
        is_kind = (
            re.fullmatch(kind.images, server.image_name) or served_protocol(server) == protocol
        )
        is_named = any(re.search(url, client.text) for client in clients)
        if port in kind.ports or is_named or (is_kind and port not in kind.other_ports):
            return protocol
    suffix = rf"(?::{port}\b)" + ("?" if port == 80 else "")
    pattern = re.compile(rf"http://(?:{server.host_pattern}){suffix}(?![\w.:-])")
    return HTTP if any(pattern.search(client.text) for client in clients) else ""


def keeps_state_in_files(server: Definition, ports: Sequence[int]) -> bool:
    """Whether a dependency is known to keep its data on disk, and so across a restart."""
    durable = [protocol for protocol, kind in COPYABLE.items() if kind.is_durable]
    return any(port in _DURABLE_PORTS or protocol_of(server, port, ()) in durable for port in ports)


class DatabaseServer(NamedTuple):
    """A database server on loopback. A failed query raises InvalidRequest."""

    protocol: str
    port: int
    user: str
    password: str

    def url(self, database: str) -> str:
        """Return the URL of a database, with the login."""
        login = f"{quote(self.user, safe='')}:{quote(self.password, safe='')}@"
        if not (self.user or self.password):
            login = ""
        return f"{self.protocol}://{login}{HOST}:{self.port}/{quote(database, safe='')}"

    def databases(self) -> list[str]:
        """Return the databases that services may use, even if the compose file names none."""
        return self._engine().databases()

    def create_missing(self, names: Sequence[str]) -> None:
        """Create the missing databases, so that they can be read before a service creates them."""
        for name in names:
            self._engine().create(name)

    def _engine(self) -> ServerEngine:
        return engine_of(
            read_dependency("server", self.url(COPYABLE[self.protocol].login_database))
        )


def login_of(protocol: str, variable: Callable[[str], str], command: str) -> tuple[str, str]:
    """Return the most privileged user and its password, from the variables of a server."""

    def first(*names: str) -> str:
        return next(filter(None, map(variable, names)), "")

    if protocol == REDIS:
        if not (option := _REDIS_PASSWORD.search(f"{command} {first('REDIS_ARGS')}")):
            return "", first("REDIS_PASSWORD", "VALKEY_PASSWORD")
        return "", (option[1].startswith("$") and first(option[1].strip("${}"))) or option[1]
    if protocol == MONGODB:
        prefixes = "MONGO_INITDB_ROOT", "MONGODB_INITDB_ROOT", "MONGODB_ROOT"
        password = first(*(f"{prefix}_PASSWORD" for prefix in prefixes))
        user = first(*(f"{prefix}_USERNAME" for prefix in prefixes), "MONGODB_ROOT_USER")
        return (user or "root") if password else "", password
    if protocol == POSTGRESQL:
        if password := first("POSTGRESQL_POSTGRES_PASSWORD"):
            return "postgres", password
        user = first("POSTGRES_USER", "POSTGRESQL_USERNAME", "POSTGRESQL_USER") or "postgres"
        return user, first("POSTGRES_PASSWORD", "POSTGRESQL_PASSWORD")
    password = first("MYSQL_ROOT_PASSWORD", "MARIADB_ROOT_PASSWORD")
    if not password and (user := first("MYSQL_USER", "MARIADB_USER")):
        return user, first("MYSQL_PASSWORD", "MARIADB_PASSWORD")
    return "root", password
