"""The ports that a compose file publishes. The user's own stack may be listening on them."""

import socket
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import partial

from tidings.errors import InvalidRequest
from tidings.inputs.addresses import read_address
from tidings.system.fence import (
    HIDDEN_PROCESS,
    Decision,
    Hidden,
    Interceptor,
    Server,
    Target,
    fence,
)
from tidings.system.local_ports import is_local, is_taken
from tidings.system.process import Process
from tidings.trouble.compose.gateway import HOST, Gateway
from tidings.trouble.supervision.guards.protection import Protection


class PublishedPorts:
    """Listens on the free published ports, and blocks connections to the ports already in use."""

    def __init__(self, say: Callable[[str], None]) -> None:
        self._say = say
        # The variable that leads to the test's service, for each port of another program.
        self._foreign: dict[int, str] = {}
        self._reported: set[int] = set()
        self.has_service = False
        """Whether the command is a service. The published ports then forward to its relays."""
        self.protection: Protection | None = None
        """If set, its `guard_service` checks access to servers that the compose file lacks."""
        self._harmless_ports: set[int] = set()
        self._bypasses: dict[int, Interceptor] = {}
        self._relays: Mapping[str, str] = {}
        self._process: Process | None = None

    def publish(self, port: int, variable: str, direct_port: int, gateway: Gateway) -> None:
        """Publish a service's port on this machine. `direct_port` reaches it without a relay."""

        def target() -> tuple[str, int]:
            is_running = self._process is None or self._process.wait(0) is None
            if self.has_service and is_running and variable in self._relays:
                return read_address(self._relays[variable])
            return HOST, direct_port

        def bypass(client: socket.socket, relay: socket.socket) -> None:
            relay.close()
            gateway.adopt(client, direct_port)

        self._harmless_ports.add(direct_port)
        self.claim(port, variable, partial(gateway.redirect, target))
        if self.has_service and port not in self._foreign:
            self._bypasses[port] = bypass

    def decide_for_shell(self, target: Target) -> Decision:
        """Decide on a shell command's connection.

        The command must not reach other programs, and it bypasses the relays that inject faults.
        """
        if (
            isinstance(target, Server)
            and target.port in self._bypasses
            and is_local(target.ip_address)
        ):
            return self._bypasses[target.port]
        return self._is_allowed(target)

    def claim(self, port: int, variable: str, listen: Callable[[int], object]) -> None:
        """Listen on a port, or warn that another program already uses the port."""
        if is_taken(port):
            self._foreign[port] = variable
            self._say(
                f"Port {port} belongs to another program, perhaps your own stack. The address of "
                f"the test's service is in ${variable}."
            )
            return
        try:
            listen(port)
            self._harmless_ports.add(port)
        except OSError as error:
            self._say(f"Cannot listen on port {port}: {error.strerror}. Use ${variable}.")

    def launch(self, start: Callable[[], Process], variables: Mapping[str, str] = {}) -> Process:
        """Start a process that cannot connect to the ports of other programs.

        `variables` are the process's environment variables, with the addresses of its relays.

        Raises:
            InvalidRequest: There are such ports, and this system cannot deny them.
        """
        self._process, self._relays = None, variables
        self._process = self._start_fenced(start)
        return self._process

    def _start_fenced(self, start: Callable[[], Process]) -> Process:
        if not (self._foreign or self.protection):
            return start()
        with ExitStack() as stack:
            try:
                thread = stack.enter_context(
                    fence(self._decide, watches_files=bool(self.protection))
                )
            except OSError as error:
                if self.protection and not self._foreign:
                    self.protection.warn_of_no_fence(str(error.strerror))
                    return start()
                raise InvalidRequest(
                    f"cannot block the command's connections to port {min(self._foreign)} "
                    f"({error.strerror}). Stop the program that listens there, or publish another "
                    "port in a second --compose file."
                ) from error
            return thread.submit(start).result()

    def _decide(self, target: Target) -> Decision:
        if not self._is_allowed(target):
            return False
        is_on_host = isinstance(target, Server) and is_local(target.ip_address)
        if isinstance(target, Server) and is_on_host and target.port in self._harmless_ports:
            return True
        guard = self.protection and self.protection.guard_service
        return not guard or guard(target)

    def _is_allowed(self, target: Target) -> bool:
        """Whether a command may connect to a target. Say why if it may not."""
        if isinstance(target, Hidden):
            self._say(f"The command was denied a connection: {HIDDEN_PROCESS}.")
            return False
        if not isinstance(target, Server) or target.port not in self._foreign:
            return True
        port = target.port
        if not is_local(target.ip_address):
            return True
        if port not in self._reported:
            self._reported.add(port)
            self._say(
                f"The command was denied port {port}, which belongs to another program. Stop that "
                f"program, or let the command read ${self._foreign[port]}."
            )
        return False
