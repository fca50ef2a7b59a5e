"""Keeps a service from writing the stores that the command line has not named.

A *store* is a database server, a Kafka broker, or an SQLite or DuckDB file that existed before the
search. A server is recognized by its usual port or by its program, and on loopback also by the
protocol of each connection. Any other destination, such as an HTTP API or a log, is only listed.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from ipaddress import ip_address
from pathlib import Path

from tidings.inputs.addresses import reachable_host, write_address
from tidings.system.fence import HIDDEN_PROCESS, Decision, Hidden, OtherPort, Server, Target
from tidings.system.local_ports import is_local, is_taken, serving_programs
from tidings.trouble.databases.existing_files import SQLITE
from tidings.trouble.relays.protocol_check import ProtocolCheck
from tidings.trouble.server_types import FENCED
from tidings.trouble.supervision.guards.remedies import file_remedy, server_remedy
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.scheduling.footprint import is_stateless
from tidings.trouble.supervision.task import FOLDER_VARIABLE

CHECKED_SERVERS_MAX = 100
"""The most servers of a run whose protocol is checked. Further ones are known only by port."""

_PORTS = {port: server.name for server in FENCED for port in server.ports}
_PROGRAMS = {name: server.name for server in FENCED for name in (*server.programs, *server.proxies)}
_SOCKETS = {server.socket: server.name for server in FENCED if server.socket}

_DNS_PORT = 53


class UnnamedStoreGuard:
    """Allows or denies one run's access to servers and files, except `--database` originals."""

    def __init__(self, run: RunContext, is_own_port: Callable[[int], bool]) -> None:
        """`is_own_port` tells whether a local port belongs to one of the run's own servers."""
        self._run = run
        self._protection = run.resources.protection
        self._is_own_port = is_own_port
        self._folder = Path(run.application.environment[FOLDER_VARIABLE]).resolve()
        self._checks: list[ProtocolCheck] = []
        self._stand_ins: dict[Server, int] = {}
        self._is_closed = False

    def close(self) -> None:
        """End the run. A daemon that it leaves behind is no longer judged by this guard."""
        self._is_closed = True
        for check in self._checks:
            self._run.broker.call(check.close)

    def decide(self, target: Target) -> Decision:
        """Return whether a call may proceed, possibly through a `ProtocolCheck`."""
        if self._is_closed:
            return True
        if isinstance(target, Server):
            return self._decide_on_server(target)
        if isinstance(target, Hidden):
            self._protection.warn(HIDDEN_PROCESS)
            return True
        if isinstance(target, Path):
            if target.is_relative_to(self._folder) or is_stateless(target):
                return True
            if _is_socket(target):
                stores = (
                    store for name, store in _SOCKETS.items() if re.fullmatch(name, target.name)
                )
                return self._allows_server(str(target), next(stores, ""))
            self._protection.files.note(target)
        if (database := self._protection.existing_files.changed_by(target)) is None:
            return True
        path, engine = database
        if path.is_relative_to(self._folder) or self._protection.files.is_allowed(path):
            return True
        remedy = file_remedy(path, can_copy=engine == SQLITE and self._run.resources.stack is None)
        return self._allows(f"write the {engine} database {path}", remedy)

    def _decide_on_server(self, server: Server) -> Decision:
        host, port = reachable_host(server.ip_address), server.port
        address, store = write_address(host, port), _PORTS.get(port, "")
        dependencies = self._run.application.dependencies
        if port == _DNS_PORT or any(server.is_at(entry.host, entry.port) for entry in dependencies):
            return True
        if not is_local(host):
            return self._allows_server(address, store)
        if port in self._stand_ins.values() or self._is_own_port(port) or not is_taken(port, host):
            return True
        if server not in self._stand_ins:
            programs = serving_programs(port, _PROGRAMS)
            store = next((_PROGRAMS[name] for name in sorted(programs)), store)
            if (
                store
                or not ip_address(host).is_loopback
                or len(self._checks) >= CHECKED_SERVERS_MAX
            ):
                return self._allows_server(address, store)
            check = ProtocolCheck(host, port, partial(self._allows_server, address))
            self._checks.append(check)
            self._stand_ins[server] = self._run.broker.with_log(lambda _: check.listen(host=host))
        return OtherPort(self._stand_ins[server])

    def _allows_server(self, address: str, store: str) -> bool:
        if not store:
            self._protection.note_destination(address)
            return True
        application, has_stack = self._run.application, self._run.resources.stack is not None
        remedy = server_remedy(address, store, application.shell_variables(""), has_stack=has_stack)
        return self._allows(f"connect to {store} at {address}", remedy)

    def _allows(self, action: str, remedy: str) -> bool:
        """Stop the search at an action. `action` completes "tried to"."""
        self._protection.denial = self._protection.denial or (
            f"The application tried to {action}, which is not part of the test. That was denied, "
            f"and the search was stopped. {remedy} To allow everything, add --no-fence."
        )
        return False


def _is_socket(path: Path) -> bool:
    with suppress(OSError):
        return path.is_socket()
    return False
