"""Resolves the addresses in a request file, and allows only servers that this search started."""

import socket
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import NamedTuple
from urllib.parse import urlsplit

from tidings.errors import InvalidRequest
from tidings.system.local_ports import is_served_by, is_taken

LOCALHOST = "localhost"

CONNECT_TIMEOUT_S = 5.0

_LOOPBACK = ("127.0.0.1", "::1")
_DEFAULT_PORTS = {"http": 80, "https": 443}

Endpoint = tuple[str, int]
"""A host and a port. This machine is always `LOCALHOST`."""


class Forwarding(NamedTuple):
    """A port of our own on 127.0.0.1 that leads to a container."""

    port: int
    is_up: Callable[[], bool]


def endpoint_of(url: str) -> Endpoint:
    """Return the server of a URL. Raises InvalidRequest if it has none."""
    with suppress(ValueError):
        parts = urlsplit(url)
        if parts.hostname and parts.scheme in _DEFAULT_PORTS and not parts.username:
            is_local = parts.hostname in (*_LOOPBACK, "0.0.0.0")  # noqa: S104 -- only a name
            return LOCALHOST if is_local else parts.hostname, parts.port or _DEFAULT_PORTS[
                parts.scheme
            ]
    raise InvalidRequest("expected a URL without a login, such as http://localhost:8080/orders")


class Listeners:
    """The servers of one run."""

    def __init__(
        self,
        forwardings: Mapping[Endpoint, Forwarding],
        process_groups: Callable[[], Collection[int]] | None,
        port_of: Callable[[int], int] = int,
    ) -> None:
        """Describe the servers.

        Args:
            forwardings: The addresses of containers.
            process_groups: Returns the process groups of the local services, if there are any.
            port_of: Returns the port that stands in for a local service's fixed port.
        """
        self._port_of = port_of
        self._forwardings = forwardings
        self._process_groups = process_groups
        self._free_ports: set[int] = set()

    def expect(self, endpoint: Endpoint) -> None:
        """Raise InvalidRequest unless a service of this run can later listen at an address."""
        host, port = endpoint
        if endpoint in self._forwardings:
            return
        if host != LOCALHOST or self._process_groups is None:
            raise InvalidRequest(
                f"{host}:{port} is not a service that this search starts, so nothing was sent. Use "
                "localhost, with a port that your service listens on or publishes."
            )
        if is_taken(self._port_of(port)):
            raise InvalidRequest(
                f"port {port} belongs to another program, perhaps your running service, so nothing "
                "was sent. Stop it, or use another port."
            )
        self._free_ports.add(port)

    def is_up(self, endpoint: Endpoint) -> bool:
        """Whether one of our services listens at an address."""
        if endpoint in self._forwardings:
            return self._forwardings[endpoint].is_up()
        host, port = endpoint
        if host != LOCALHOST or self._process_groups is None:
            return False
        own = self._port_of(port)
        is_ours = is_served_by(own, self._process_groups())
        return port in self._free_ports and is_taken(own) if is_ours is None else is_ours

    def connect(self, endpoint: Endpoint) -> socket.socket | None:
        """Connect to a service of the run; return None if no service accepts at this address."""
        forwarding = self._forwardings.get(endpoint)
        addresses = (
            [(_LOOPBACK[0], forwarding.port)]
            if forwarding
            else [(host, self._port_of(endpoint[1])) for host in _LOOPBACK]
        )
        for address in addresses if self.is_up(endpoint) else ():
            with suppress(OSError):
                return socket.create_connection(address, CONNECT_TIMEOUT_S)
        return None
