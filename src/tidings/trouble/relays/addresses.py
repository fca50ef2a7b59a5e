"""Reads and rewrites a dependency's address, in the syntax of the application's driver.

    5432, db:5432                           a port, or a host and a port
    postgres://user@db/shop                 a URL, also with jdbc: or r2dbc:
    host=db port=5432 dbname=shop           libpq's keywords
    user:secret@tcp(db:3306)/shop           Go's MySQL driver
    Server=db;Port=3306;Database=shop       ADO.NET, and PDO with its prefix mysql: or pgsql:

Only the host, the port and the database are replaced. All other text stays as the user wrote it,
since drivers differ in how they quote it. Errors never quote an address, which may have a password.
"""

import os
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from enum import Enum, auto
from string import Template
from typing import NamedTuple
from urllib.parse import unquote

from tidings.errors import InvalidRequest
from tidings.inputs.addresses import read_address, write_address
from tidings.trouble.server_types import COPYABLE, MYSQL, POSTGRESQL, STORES

HOST = "127.0.0.1"
"""Where relays listen."""

HTTP = "http"

_PROTOCOLS = {
    scheme: protocol
    for protocol, server in COPYABLE.items()
    for scheme in (*server.schemes, *server.tls_schemes)
} | dict.fromkeys(("http", "https"), HTTP)

_DEFAULT_PORTS = {HTTP: 80} | {
    scheme: server.ports[0] for server in STORES for scheme in server.schemes
}

_URL = re.compile(
    r"""(?:(?P<scheme>[^/]*)://(?:(?P<login>[^/?\#]*)@)?)?
    (?P<address>[^/?\#@;]+) (?P<rest>(?:/(?P<database>[^/?\#;]*))?(?:[/?\#;].*)?)""",
    re.DOTALL | re.VERBOSE,
)
_UNESCAPED_LOGIN = re.compile(r"(?!https?:)[\w:+]+://[^/:@]*:[^/]*/[^?;]*@")
_GO_DSN = re.compile(
    r"(?:(?P<login>.*)@)?tcp[46]?\((?P<address>[^()]+)\)(?P<rest>/(?P<database>[^/?]*)(?:\?.*)?)",
    re.DOTALL,
)
_PARAMETER = re.compile(r"[?&;]([^?&;=]+)=([^&;#]*)")
_LIBPQ_SETTING = re.compile(r"\s*(\w+)\s*=\s*('(?:[^'\\]|\\.)*'|(?:[^\s'\\]|\\.)(?:[^\s\\]|\\.)*)")
_ADO_SETTING = re.compile(
    r"""[\s;]*(\w[\w ]*?)\s*=\s*("(?:[^"]|"")*"|'(?:[^']|'')*'|[^;]*?)\s*(?:;|$)"""
)
_PDO_PREFIX = re.compile(r"(mysql|pgsql):(?!//)")
_HOST_AND_PORT = re.compile(
    r"(?:tcp:)?(?P<address>(?P<host>.+?)(?:(?P<mark>[:,]) ?(?P<port>\d+))?)"
)

_HOST_KEYS = ("host", "hostaddr", "server", "datasource", "address", "addr", "networkaddress")
_DATABASE_KEYS = ("dbname", "database", "db", "initialcatalog", "databasename")
_USER_KEYS = ("user", "username", "userid", "uid")
_PASSWORD_KEYS = ("password", "pwd")
_REDIRECTING_PARAMETERS = (*_HOST_KEYS, *_DATABASE_KEYS, "port", "unix_socket", "socket", "service")
"""Parameters of a URL that take precedence over its host, port or path."""


class _Role(Enum):
    SERVER = auto()
    DATABASE = auto()
    VARIABLE = auto()
    """Text in which variables such as `$TROUBLE_RUN` are expanded, as in a database's name."""
    LITERAL = auto()


class _Part(NamedTuple):
    """A piece of an address."""

    role: _Role
    text: str
    replacement: str = ""
    """For the server: a format string with the relay's `host` and `port`."""


class Dependency(NamedTuple):
    """A server that the application uses, and the variable from which it reads the address."""

    variable: str
    host: str
    port: int
    parts: Sequence[_Part]
    protocol: str = ""
    """The protocol, such as `POSTGRESQL` or `HTTP`; empty if the address does not show it."""
    database: str = ""
    user: str = ""
    password: str = ""
    redirection: str = ""
    """A parameter with which the driver may reach another server or database."""
    is_copy: bool = False
    """Whether `database` is a scratch copy, which provides its own variables."""
    is_store: bool = False
    """Whether the server is a database, whose final state its HTTP requests do not show."""

    def __repr__(self) -> str:
        return f"Dependency({self.variable}, {write_address(self.host, self.port)})"

    def value(self, port: int | None, variables: Mapping[str, str], host: str = HOST) -> str:
        """Return the address of a relay at `port`, or the server's own address if `port` is None.

        References to `variables` are expanded in a URL's path and in the database name.
        """

        def render(part: _Part) -> str:
            if part.role is _Role.SERVER and port is not None:
                return part.replacement.format(host=host, port=port)
            is_expanded = part.role in (_Role.DATABASE, _Role.VARIABLE)
            return Template(part.text).safe_substitute(variables) if is_expanded else part.text

        return "".join(map(render, self.parts))

    def with_database(self, name: str) -> Dependency:
        """Return the address of another database on this server. `name` must need no quoting.

        Raises:
            InvalidRequest: The application could still reach the original database.
        """
        assert re.fullmatch(r"\w+", name, re.ASCII), "drivers differ in how they quote names"
        if self.redirection:
            raise InvalidRequest(
                f"the address in {self.variable} has the parameter {self.redirection}, which "
                "overrides its host, port or database. Remove that parameter."
            )
        if not self.database:
            raise InvalidRequest(
                f"the address in {self.variable} needs the name of a database, as in "
                "postgres://localhost/shop"
            )
        parts = [
            part._replace(text=name) if part.role is _Role.DATABASE else part for part in self.parts
        ]
        return self._replace(parts=parts, database=name, is_copy=True)


def read_dependency(variable: str, target: str) -> Dependency:
    """Parse an address in any of the supported forms.

    Raises:
        InvalidRequest: The variable or the address is invalid.
    """
    if not variable.isidentifier():
        raise InvalidRequest("a relay needs the name of a variable, as in DATABASE=localhost:5432")
    if _UNESCAPED_LOGIN.match(target):  # Errors would quote its parts as a host and a database.
        raise InvalidRequest(f"the password in {variable} has an unescaped /. Use %2F instead.")
    readers: Sequence[Callable[[str, str], Dependency | None]] = (
        _read_port,
        _read_go_dsn,
        _read_libpq,
        _read_ado,
        _read_url,
    )
    for read in readers:
        with suppress(InvalidRequest):
            if dependency := read(variable, target):
                return dependency
    raise InvalidRequest(
        f"{variable} needs the TCP address of one server with its port, such as 5432, "
        "localhost:5432, postgresql://localhost:5432/shop, 'host=localhost port=5432 dbname=shop', "
        "'user@tcp(localhost:3306)/shop' or 'Server=localhost;Port=3306;Database=shop'"
    )


def _read_port(variable: str, target: str) -> Dependency | None:
    if not target.isdecimal():
        return None
    host, port = read_address(f"{HOST}:{target}")
    return Dependency(variable, host, port, [_Part(_Role.SERVER, target, "{port}")])


def _read_go_dsn(variable: str, target: str) -> Dependency | None:
    if (match := _GO_DSN.fullmatch(target)) is None:
        return None
    user, _, password = (match["login"] or "").partition(":")
    dependency = _dependency_of(variable, match, str(_DEFAULT_PORTS[MYSQL]))
    return dependency._replace(protocol=MYSQL, user=user, password=password)


def _read_url(variable: str, target: str) -> Dependency | None:
    if (match := _URL.fullmatch(target)) is None:
        return None
    # As in jdbc:postgresql, r2dbc:pool:mysql and postgresql+asyncpg.
    *api, scheme = (match["scheme"] or "").lower().split(":")
    name, _, driver = scheme.partition("+")
    protocol = _PROTOCOLS.get(name, "")
    port = "" if driver == "srv" else str(_DEFAULT_PORTS.get(protocol or name, ""))
    if name == "https":
        port = "443"
    elif protocol == POSTGRESQL and not api:
        port = _libpq_port()
    user, _, password = (match["login"] or "").partition(":")
    parameters = {key.lower(): value for key, value in _PARAMETER.findall(match["rest"])}
    return _dependency_of(variable, match, port)._replace(
        protocol=protocol,
        user=unquote(parameters.get("user", user)),
        password=unquote(parameters.get("password", password)),
        redirection=next((key for key in parameters if key in _REDIRECTING_PARAMETERS), ""),
    )


def _dependency_of(variable: str, match: re.Match[str], default_port: str) -> Dependency:
    """Return the dependency of a match with the groups `address`, `rest` and `database`."""
    text, address = match.string, match["address"]
    has_port = ":" in address.rpartition("]")[2]
    host, port = read_address(address if has_port else f"{address}:{default_port}")
    start, end = match.span("database") if match["database"] else (len(text), len(text))
    parts = [
        _Part(_Role.LITERAL, text[: match.start("address")]),
        _Part(_Role.SERVER, address, "{host}:{port}"),
        _Part(_Role.VARIABLE, text[match.end("address") : start]),
        _Part(_Role.DATABASE, text[start:end]),
        _Part(_Role.VARIABLE, text[end:]),
    ]
    return Dependency(variable, host, port, parts, database=unquote(text[start:end]))


def _libpq_port() -> str:
    return os.environ.get("PGPORT") or str(_DEFAULT_PORTS[POSTGRESQL])


class _Setting(NamedTuple):
    key: str
    """The key, in lowercase and without spaces."""
    value: str
    """The value, without quotes."""
    start: int
    end: int
    """The span of the value, with its quotes."""


def _settings(
    pattern: re.Pattern[str], text: str, position: int, unquoted: Callable[[str], str]
) -> list[_Setting]:
    """Parse the settings from `position` on. Return no settings if any other text follows."""
    settings = []
    while match := pattern.match(text, position):
        key = match[1].lower().replace(" ", "")
        settings.append(_Setting(key, unquoted(match[2]), *match.span(2)))
        position = match.end()
    return [] if text[position:].strip("; \t\n") else settings


def _read_libpq(variable: str, target: str) -> Dependency | None:
    def unquoted(value: str) -> str:
        return re.sub(r"\\(.)", r"\1", value[1:-1] if value.startswith("'") else value)

    settings = _settings(_LIBPQ_SETTING, target, 0, unquoted)
    # In an ADO.NET string, a semicolon follows the first value.
    if not settings or (";" in settings[0].value and target[settings[0].start] != "'"):
        return None
    if not any(setting.key in ("host", "hostaddr") for setting in settings):
        return None
    return _from_settings(variable, target, settings, POSTGRESQL, is_libpq=True)


def _read_ado(variable: str, target: str) -> Dependency | None:
    def unquoted(value: str) -> str:
        is_quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "'\""
        return value[1:-1].replace(2 * value[0], value[0]) if is_quoted else value

    prefix = _PDO_PREFIX.match(target)
    settings = _settings(_ADO_SETTING, target, prefix.end() if prefix else 0, unquoted)
    keys = {setting.key for setting in settings}
    if prefix:
        protocol = _PROTOCOLS[prefix[1]]
    elif keys & {"host", "username"}:  # The drivers accept each other's keys, but document these.
        protocol = POSTGRESQL
    else:
        protocol = MYSQL if keys & {"uid", "user"} else ""
    dependency = _from_settings(variable, target, settings, protocol, is_libpq=False)
    if dependency is None or prefix:
        return dependency
    by_port = {_DEFAULT_PORTS[name]: name for name in (POSTGRESQL, MYSQL)}
    return dependency._replace(protocol=by_port.get(dependency.port, protocol))


def _from_settings(
    variable: str, text: str, settings: Sequence[_Setting], protocol: str, *, is_libpq: bool
) -> Dependency | None:
    """Return the dependency that `KEY=VALUE` settings describe.

    If the settings have no port, the relayed address gets a port setting.
    """

    def last_of(keys: Sequence[str]) -> str:
        return next((entry.value for entry in reversed(settings) if entry.key in keys), "")

    server = _HOST_AND_PORT.fullmatch(last_of(["hostaddr"]) or last_of(_HOST_KEYS))
    if server is None:
        return None
    default_port = _libpq_port() if is_libpq else _DEFAULT_PORTS.get(protocol, "")
    name, mark, own_port = server["host"], server["mark"], server["port"]
    if ":" in name and not name.startswith("["):  # An IPv6 address without brackets has no port.
        name, mark, own_port = f"[{server['address']}]", "", ""
    host, port = read_address(f"{name}:{own_port or last_of(['port']) or default_port}")
    host_replacement = "{host}"
    if own_port:
        host_replacement = f"{server.string[: server.start('address')]}{{host}}{mark}{{port}}"
    elif all(setting.key != "port" for setting in settings):
        host_replacement += " port={port}" if is_libpq else ";port={port}"
    parts, position = [], 0
    for key, _, start, end in settings:
        part = _Part(_Role.DATABASE if key in _DATABASE_KEYS else _Role.LITERAL, text[start:end])
        if key in (*_HOST_KEYS, "port"):
            part = _Part(_Role.SERVER, part.text, "{port}" if key == "port" else host_replacement)
        parts += [_Part(_Role.LITERAL, text[position:start]), part]
        position = end
    parts.append(_Part(_Role.LITERAL, text[position:]))
    logins = last_of(_USER_KEYS), last_of(_PASSWORD_KEYS)
    return Dependency(variable, host, port, parts, protocol, last_of(_DATABASE_KEYS), *logins)
