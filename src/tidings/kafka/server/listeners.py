"""Opens a broker's listeners, and determines their advertised addresses."""

import errno
import logging
import os
import socket
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import replace
from typing import Any, NamedTuple

from tidings.errors import InvalidRequest
from tidings.kafka.known_brokers import Address, Listener
from tidings.kafka.server.request_handler import REQUEST_HANDLER, RequestHandler
from tidings.kafka.settings import BrokerSettings, ListenerSettings
from tidings.system.local_ports import is_taken
from tidings.system.loopback import IPV4, IPV6, LoopbackPair, ServerSocket, canonical_host

logger = logging.getLogger(__name__)

BIND_ATTEMPTS_MAX = 10
"""How many free IPv4 ports are tried, to find one that is free on ::1 too."""

BACKLOG = 1024
"""The length of the kernel's accept queue."""

_ALLOWS_OVERLAP = sys.platform == "darwin" or "bsd" in sys.platform
"""With SO_REUSEADDR, BSD lets a specific address and the wildcard address share a port."""

_MAPPED = "::ffff:"
"""The prefix of an IPv4 address on an IPv6 socket."""

NAMED = "--listen"
"""The option that configures named listeners."""


class Listening(NamedTuple):
    """A listener with its open socket."""

    settings: ListenerSettings
    socket: ServerSocket
    request_handler: RequestHandler = REQUEST_HANDLER
    """Handles the listener's requests, including those of in-process services."""

    @property
    def address(self) -> Address:
        """The bound address."""
        return plain_address(self.socket.getsockname())

    @property
    def advertised(self) -> Listener:
        """The advertised address, which other brokers give to clients."""
        return self.settings.reached_at(self.address)


def listen(host: str, port: int) -> socket.socket:
    """Listen on an address. Port 0 selects a free port.

    On `::`, IPv4 clients are accepted too, as in Kafka and most other servers.

    Raises:
        OSError: The address is in use, or does not belong to this machine.
    """
    if port and _ALLOWS_OVERLAP and _overlaps_server(host, port):
        raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))
    if ":" not in host:
        return socket.create_server((host, port), backlog=BACKLOG)
    is_any = host.strip("0:") == "" and socket.has_dualstack_ipv6()
    return socket.create_server(
        (host, port), family=socket.AF_INET6, backlog=BACKLOG, dualstack_ipv6=is_any
    )


def _overlaps_server(host: str, port: int) -> bool:
    """Whether a listener on this address would share its clients with an existing server."""
    wildcard, loopback = ("::", IPV6) if ":" in host else ("0.0.0.0", IPV4)  # noqa: S104 -- only probed
    # Java listens on `::` for both versions of IP.
    return is_taken(port, loopback if host == wildcard else wildcard) or is_taken(port, "::")


def listen_for_clients(host: str, port: int) -> ServerSocket:
    """Like `listen`, but an IPv4 address that serves 127.0.0.1 also serves ::1, if possible."""
    attempts_left = 1 if port else BIND_ATTEMPTS_MAX
    while True:
        bound = listen(host, port)
        address = plain_address(bound.getsockname())
        if ":" in host or address.host not in (IPV4, "0.0.0.0"):  # noqa: S104 -- the user's choice
            return bound
        try:
            return LoopbackPair(bound, listen(IPV6, address.port))
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                return bound  # This machine has no IPv6.
        attempts_left -= 1
        if not attempts_left:
            logger.warning(
                "another program listens on [::1]:%d, and clients of localhost may reach it "
                "instead; stop it, or connect to 127.0.0.1",
                address.port,
            )
            return bound
        bound.close()


def plain_address(address: Sequence[Any], bound_host: str = "::") -> Address:
    """Return the host and port of a socket address, for a listener on `bound_host`.

    IPv4 addresses on an IPv6 socket become plain IPv4, which clients can use.
    """
    host, port = address[:2]
    if host.startswith(_MAPPED) and "." in host:
        host = host.removeprefix(_MAPPED)
    return Address(canonical_host(host, bound_host), port)


def open_listeners(settings: BrokerSettings, port_option: str = "--port") -> Sequence[Listening]:
    """Open all listeners, in the order of `every_listener`. Errors name `port_option`.

    Raises:
        InvalidRequest: An address cannot be bound. The message says what to do.
    """
    with ExitStack() as stack:
        opened = []
        ipv6_ports = {other.port for other in settings.every_listener if ":" in other.host} - {0}
        for listener in settings.every_listener:
            option = NAMED if listener.name else port_option
            bind = listen if listener.port in ipv6_ports else listen_for_clients
            bound = listen_or_explain(listener.host, listener.port, option, bind)
            stack.callback(bound.close)
            port = int(bound.getsockname()[1])
            opened.append(Listening(replace(listener, port=port), bound))
        stack.pop_all()
        return opened


def listen_or_explain(
    host: str, port: int, option: str, bind: Callable[[str, int], ServerSocket] = listen_for_clients
) -> ServerSocket:
    """Listen on an address. `option` names the option that sets the port, for error messages.

    Raises:
        InvalidRequest: The address cannot be bound. The message says what to do.
    """
    try:
        return bind(host, port)
    except OSError as error:
        raise InvalidRequest(_advice(error, f"{host}:{port}", option)) from error


def _advice(error: OSError, where: str, option: str) -> str:
    if error.errno == errno.EADDRINUSE:
        return (
            f"{where} is already in use. Stop the process that listens there, or choose another "
            f"port with {option}; 0 selects a free one."
        )
    options = option if option == NAMED else f"--host and {option}"
    return f"Cannot listen on {where}: {error.strerror}. Choose another address with {options}."
