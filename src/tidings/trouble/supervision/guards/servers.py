"""Tells the servers that a service may use from those that it may not, and names their kind."""

import os
import re
import socket
import sys
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.inputs.addresses import read_address, read_host
from tidings.system.fence import Binding, Server
from tidings.system.local_ports import is_local, is_same_host, is_taken, listeners, serving_programs
from tidings.trouble.databases.suggestions import variables_at
from tidings.trouble.relays.addresses import read_dependency
from tidings.trouble.server_types import COPYABLE, KAFKA, STORES

SOCKETS_MAX = 100_000
"""How many of the service's own sockets are remembered. The oldest are forgotten."""

_TYPES = (*STORES, KAFKA)
_PORTS = {port: server.name for server in _TYPES for port in server.ports}
_PROGRAMS = {name: server.name for server in _TYPES for name in (*server.programs, *server.proxies)}
_SOCKETS = {server.socket: server.name for server in _TYPES if server.socket}

_KAFKA_VARIABLE = re.compile(r"(?i)(?:kafka|bootstrap|brokers?)(?:_(?:servers?|addr\w*|hosts?))?$")

_PRIVILEGED_PORTS = range(1024)
"""Only root can tell by a probe whether these are taken."""


class AllowedServer(NamedTuple):
    """A value of `--allow-server`."""

    host: str
    """A name, an IP address, or the path of a Unix socket."""
    port: int | None = None
    """None allows every port, except those of recognized databases and brokers."""

    def covers(self, server: Server) -> bool:
        """Whether a connection leads to this server."""
        if self.host.startswith(("/", "@")) or self.port not in (None, server.port):
            return False
        if is_same_host(server.ip_address, self.host):
            return True
        with suppress(OSError):  # The addresses of a load balancer change during a search.
            return any(row[4][0] == server.ip_address for row in socket.getaddrinfo(self.host, 0))
        return False


def read_allowed_server(text: str) -> AllowedServer:
    """Parse HOST, HOST:PORT, a URL, or the path of a socket. Raises InvalidRequest."""
    with suppress(InvalidRequest):
        if "://" in text or text.isdecimal():
            server = read_dependency("SERVER", text)
            return AllowedServer(server.host, server.port)
        if text.startswith("@"):
            return AllowedServer(text)
        if text.startswith(("/", "./", "../")) or Path(text).is_socket():
            return AllowedServer(os.path.realpath(text))
        has_port = re.fullmatch(r"(?:[^:]*|\[.*\]):[^:]*", text)
        return AllowedServer(*read_address(text)) if has_port else AllowedServer(read_host(text))
    raise InvalidRequest(
        "Give a host, HOST:PORT, a URL or the path of a Unix socket, such as login.example:443 "
        "or ./agent.sock."
    )


class OwnServers:
    """The sockets that the service has bound in any run. A daemon may outlive its run."""

    def __init__(self) -> None:
        self._sockets: dict[str, None] = {}

    def note(self, binding: Binding) -> None:
        """Note a socket that the service is about to bind."""
        if isinstance(binding.socket, Path) and _is_listening(binding.socket):
            return  # The call will fail.
        self._sockets[str(binding.socket)] = None
        if len(self._sockets) > SOCKETS_MAX:
            self._sockets.pop(next(iter(self._sockets)), None)

    def is_foreign(self, target: Server | Path) -> bool:
        """Whether a connection may reach a server that the service has not started."""
        if isinstance(target, Path):
            return str(target) not in self._sockets and _is_listening(target)
        host, port = target
        if not (is_local(host) or ip_address(host).is_loopback):  # IPv6 may be turned off.
            return True
        may_be_open = port in _PRIVILEGED_PORTS or is_taken(port, host)
        return may_be_open and any(name not in self._sockets for name in listeners(port) or ())


def store_at(target: Server | Path) -> str:
    """Return the kind of database or broker at an address; empty if nothing shows one."""
    if isinstance(target, Path):
        stores = (store for name, store in _SOCKETS.items() if re.fullmatch(name, target.name))
        return next(stores, "")
    programs = serving_programs(target.port, _PROGRAMS) if is_local(target.ip_address) else ()
    names = [_PROGRAMS[program] for program in sorted(programs)]
    for server in variables_at(*target):
        if server.protocol in COPYABLE:
            names.append(COPYABLE[server.protocol].name)
        elif not server.protocol and _KAFKA_VARIABLE.search(server.variable):
            names.append(KAFKA.name)
    return next(iter(names), _PORTS.get(target.port, ""))


def _is_listening(path: Path) -> bool:
    """Whether a Unix socket has a server, which notices nothing."""
    if not path.is_absolute():
        name = os.fsencode(path).replace(b"\0", b"@")
        return bool(re.search(rb" %s@*\n" % re.escape(name), Path("/proc/net/unix").read_bytes()))
    try:
        if sys.platform == "linux":  # A stream server makes this fail with EPROTOTYPE.
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
                probe.connect(str(path))
    except OSError as error:
        return not isinstance(error, ConnectionRefusedError | FileNotFoundError)
    return True
