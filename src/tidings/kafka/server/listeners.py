"""Opens a broker's listeners, and determines their advertised addresses."""

import errno
import socket
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from typing import Any, NamedTuple

from tidings.errors import InvalidRequest
from tidings.kafka.known_brokers import Address, Listener
from tidings.kafka.server.request_handler import REQUEST_HANDLER, RequestHandler
from tidings.kafka.settings import BrokerSettings, ListenerSettings

BACKLOG = 1024
"""The length of the kernel's accept queue."""

_MAPPED = "::ffff:"
"""The prefix of an IPv4 address on an IPv6 socket."""

NAMED = "--listen"
"""The option that configures named listeners."""


class Listening(NamedTuple):
    """A listener with its open socket."""

    settings: ListenerSettings
    socket: socket.socket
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
    if ":" not in host:
        return socket.create_server((host, port), backlog=BACKLOG)
    is_any = host.strip("0:") == "" and socket.has_dualstack_ipv6()
    return socket.create_server(
        (host, port), family=socket.AF_INET6, backlog=BACKLOG, dualstack_ipv6=is_any
    )


def plain_address(address: Sequence[Any]) -> Address:
    """Return the host and port of a socket address.

    IPv4 addresses on an IPv6 socket become plain IPv4, which clients can use.
    """
    host, port = address[:2]
    if host.startswith(_MAPPED) and "." in host:
        host = host.removeprefix(_MAPPED)
    return Address(host, port)


def open_listeners(settings: BrokerSettings, port_option: str = "--port") -> Sequence[Listening]:
    """Open all listeners, in the order of `every_listener`. Errors name `port_option`.

    Raises:
        InvalidRequest: An address cannot be bound. The message says what to do.
    """
    with ExitStack() as stack:
        opened = []
        for listener in settings.every_listener:
            option = NAMED if listener.name else port_option
            bound = stack.enter_context(listen_or_explain(listener.host, listener.port, option))
            port = int(bound.getsockname()[1])
            opened.append(Listening(replace(listener, port=port), bound))
        stack.pop_all()
        return opened


def listen_or_explain(host: str, port: int, option: str) -> socket.socket:
    """Listen on an address. `option` names the option that sets the port, for error messages.

    Raises:
        InvalidRequest: The address cannot be bound. The message says what to do.
    """
    try:
        return listen(host, port)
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
