"""Opens the listeners of a broker, and finds the addresses that clients get."""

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
"""The most connections that the system accepts before the broker does."""

_MAPPED = "::ffff:"
"""The prefix of an IPv4 address on an IPv6 socket."""

NAMED = "--listen"
"""The option that sets host and port of a listener with a name."""


class Listening(NamedTuple):
    """A listener with its open socket."""

    settings: ListenerSettings
    socket: socket.socket
    request_handler: RequestHandler = REQUEST_HANDLER
    """Handles its requests, including those of services in the broker's own process."""

    @property
    def address(self) -> Address:
        """The address on which it listens."""
        return plain_address(self.socket.getsockname())

    @property
    def told(self) -> Listener:
        """The address that other brokers give to clients."""
        return self.settings.reached_at(self.address)


def listen(host: str, port: int) -> socket.socket:
    """Listen on an address; port 0 takes any that is free.

    On `::` clients of IPv4 are answered as well, as by Kafka and by most servers.

    Raises:
        OSError: The address is in use, or does not belong to this machine.
    """
    if ":" not in host:
        return socket.create_server((host, port), backlog=BACKLOG)
    is_any = host.strip("0:") == "" and socket.has_dualstack_ipv6()
    return socket.create_server(
        (host, port), family=socket.AF_INET6, backlog=BACKLOG, dualstack_ipv6=is_any
    )


def plain_address(found: Sequence[Any]) -> Address:
    """Return host and port from the address of a socket or its peer.

    IPv4 addresses on an IPv6 socket become plain IPv4, which clients can use.
    """
    host, port = found[:2]
    if host.startswith(_MAPPED) and "." in host:
        host = host.removeprefix(_MAPPED)
    return Address(host, port)


def listen_as_told(settings: BrokerSettings) -> Sequence[Listening]:
    """Listen on the addresses of all listeners, in the order of `every_listener`.

    Raises:
        InvalidRequest: An address cannot be used; the text says what to do.
    """
    with ExitStack() as stack:
        found = []
        for each in settings.every_listener:
            option = NAMED if each.name else "--port"
            taken = stack.enter_context(listen_or_advise(each.host, each.port, option))
            port = int(taken.getsockname()[1])
            found.append(Listening(replace(each, port=port), taken))
        stack.pop_all()
        return found


def listen_or_advise(host: str, port: int, option: str) -> socket.socket:
    """Listen on an address; `option` is the option that sets the port.

    Raises:
        InvalidRequest: The address cannot be used; the text says what to do.
    """
    try:
        return listen(host, port)
    except OSError as error:
        raise InvalidRequest(_advice(error, f"{host}:{port}", option)) from error


def _advice(error: OSError, where: str, option: str) -> str:
    if error.errno == errno.EADDRINUSE:
        return (
            f"Something listens on {where} already. Stop it, or choose another port with {option}; "
            "0 takes one that is free."
        )
    options = option if option == NAMED else f"--host and {option}"
    return f"Cannot listen on {where}: {error.strerror}. Choose another address with {options}."
