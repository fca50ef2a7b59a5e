"""Keeps a service from the existing files and the servers that the command line has not named."""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from tidings.inputs.addresses import reachable_host, write_address
from tidings.system.fence import (
    HIDDEN_PROCESS,
    Binding,
    Creation,
    Hidden,
    Overwrite,
    Server,
    Target,
    WriteLock,
)
from tidings.system.local_ports import is_local
from tidings.trouble.databases.existing_files import SQLITE
from tidings.trouble.supervision.guards.remedies import (
    database_file_remedy,
    file_remedy,
    server_remedy,
)
from tidings.trouble.supervision.guards.servers import AllowedServer, store_at
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.scheduling.footprint import is_stateless
from tidings.trouble.supervision.task import FOLDER_VARIABLE

_DNS_PORT = 53


class UnnamedStoreGuard:
    """Allows or denies one run's access to servers and files, except `--database` originals."""

    def __init__(self, run: RunContext, is_own_port: Callable[[int], bool]) -> None:
        """`is_own_port` tells whether a local port belongs to one of the run's own servers."""
        self._run = run
        self._protection = run.resources.protection
        self._files = self._protection.files
        self._is_own_port = is_own_port
        self._folder = Path(run.application.environment[FOLDER_VARIABLE]).resolve()
        self._denied_locally: dict[int, Server] = {}
        self._is_closed = False

    def close(self) -> None:
        """End the run. A daemon that it leaves behind is no longer judged by this guard."""
        self._is_closed = True

    def decide(self, target: Target) -> bool:
        """Return whether a call may proceed. A denial is noted, and stops the search."""
        if self._is_closed:
            return True
        match target:
            case Hidden():
                self._protection.warn(HIDDEN_PROCESS)
            case Binding():
                self._protection.own_servers.note(target)
            case Creation(path):
                self._files.note(path)
            case Server(address, port):
                return self._allows_server(Server(reachable_host(address), port))
            case (Path() as path) | Overwrite(path) | WriteLock(path):
                if path.is_relative_to(self._folder) or is_stateless(path):
                    return True
                return self._allows_socket(path) if _is_socket(path) else self._allows_file(target)
        return True

    def _allows_file(self, target: Path | Overwrite | WriteLock) -> bool:
        path = target if isinstance(target, Path) else target.path
        databases = self._protection.existing_files
        self._files.note(path)
        if database := databases.changed_by(target):
            path, engine = database
            if self._files.is_new(path) or self._files.is_allowed(path):
                return True
            can_copy = engine == SQLITE and self._run.resources.stack is None
            remedy = database_file_remedy(path, can_copy=can_copy)
            return self._protection.deny(f"write the {engine} database {path}", remedy)
        is_removal = isinstance(target, Overwrite) and not target.is_header
        if not (is_removal or isinstance(target, Path)) or databases.is_part_of_database(path):
            return True
        if self._files.may_change(path, is_removal=is_removal):
            return True
        return self._protection.deny(f"change {path}", file_remedy(path))

    def _allows_socket(self, path: Path) -> bool:
        is_allowed = AllowedServer(str(path)) in self._protection.allowed_servers
        if is_allowed or not self._protection.own_servers.is_foreign(path):
            return True
        return self._deny_server(str(path), store_at(path))

    def _allows_server(self, server: Server) -> bool:
        dependencies = self._run.application.dependencies
        if (
            server.port == _DNS_PORT
            or any(server.is_at(entry.host, entry.port) for entry in dependencies)
            or (is_local(server.ip_address) and self._is_own_port(server.port))
        ):
            return True
        ports = {entry.port for entry in self._protection.allowed_servers if entry.covers(server)}
        if server.port in ports or not self._protection.own_servers.is_foreign(server):
            return True
        store = store_at(server)
        if ports and not store:
            return True
        if is_local(server.ip_address):  # A client tries each address of localhost.
            server = self._denied_locally.setdefault(server.port, server)
        return self._deny_server(write_address(*server), store)

    def _deny_server(self, address: str, store: str) -> bool:
        taken, has_stack = self._run.application.shell_variables(""), self._run.resources.stack
        remedy = server_remedy(address, store, taken, has_stack=has_stack is not None)
        server = f"{store} at {address}" if store else address
        return self._protection.deny(f"connect to {server}", remedy)


def _is_socket(path: Path) -> bool:
    with suppress(OSError):
        return not path.is_absolute() or path.is_socket()  # An abstract name begins with @.
    return False
