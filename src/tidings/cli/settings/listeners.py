"""Parses lists of listeners and of advertised addresses, separated by commas.

0.0.0.0:9092                             the listener that needs no name
outside=log.example:19092                one with a name
outside=SASL_SSL://log.example:19092     the same, with encryption and a login
EXTERNAL://log.example:19092             a name, as Kafka's own files have it
SASL_SSL://log.example:19092             a listener that is called by its protocol
"""

import re
from collections.abc import Mapping
from typing import NamedTuple

import click

from tidings.errors import InvalidRequest
from tidings.inputs.addresses import Address, read_address, split_scheme
from tidings.kafka.settings import ListenerSettings
from tidings.protocol.security.protocols import SecurityProtocol

NAME = re.compile(r"[A-Za-z][A-Za-z0-9_-]*")
UNNAMED = ""
"""Stands for the listener of --host and --port, which is called PLAINTEXT in Kafka's files."""

LISTEN_METAVAR = "HOST:PORT,NAME=HOST:PORT,…"
ADVERTISE_METAVAR = LISTEN_METAVAR
PROTOCOLS_METAVAR = "NAME:PROTOCOL,…"

_KAFKA_NAME = re.compile(r"(?!HTTPS?$)[A-Z][A-Z0-9_-]*")
"""A listener's name in front of `://`."""

_ONLY_PORT = re.compile(r":[0-9]+")

EVERYWHERE = "0.0.0.0"  # noqa: S104 -- what people mean who leave out the host, as Kafka's files do

_UNREACHABLE = (EVERYWHERE, "::")


class Place(NamedTuple):
    """The address of a listener."""

    host: str
    port: int
    protocol: SecurityProtocol | None = None
    """None: the address has no protocol in front."""

    @property
    def address(self) -> Address:
        """Host and port."""
        return Address(self.host, self.port)


Places = dict[str, Place]
"""By the names of listeners."""

Protocols = Mapping[str, SecurityProtocol]
"""By the names of listeners."""


def listeners_of(context: click.Context, parameter: click.Parameter, text: str | None) -> Places:
    """Return the places of `--listen` by the listeners' names; a callback for click."""
    del context, parameter
    return _places(text, port_min=0, default_host=EVERYWHERE)


def advertised_of(context: click.Context, parameter: click.Parameter, text: str | None) -> Places:
    """Return the places of `--advertise` by the listeners' names; a callback for click."""
    del context, parameter
    found = _places(text, port_min=1)
    for host, port, _ in found.values():
        if host in _UNREACHABLE:
            raise click.BadParameter(
                f"Clients cannot connect to {host}:{port}. Write the address at which they reach "
                "this broker."
            )
    return found


def protocols_of(context: click.Context, parameter: click.Parameter, text: str | None) -> Protocols:
    """Return the protocols by the listeners' names; a callback for click."""
    del context, parameter
    found = {}
    for part in [] if text is None else text.split(","):
        name, _, word = part.strip().partition(":")
        protocol = _protocol(word)
        if protocol is None or not NAME.fullmatch(name):
            raise click.BadParameter(
                f"{part!r} is not a listener with its protocol. Write NAME:PROTOCOL; the protocols "
                f"are {', '.join(SecurityProtocol)}."
            )
        if _protocol(name) not in (None, protocol):
            raise click.BadParameter(
                f"A listener that is called {name} cannot have the protocol {protocol}."
            )
        found[name] = protocol
    return found


def _places(text: str | None, *, port_min: int, default_host: str = "") -> Places:
    found: Places = {}
    for part in [] if text is None else text.split(","):
        name, protocol, where = _split_name(part.strip())
        if default_host and _ONLY_PORT.fullmatch(where):
            where = default_host + where
        try:
            address = read_address(where, port_min=port_min)
        except InvalidRequest as error:
            raise click.BadParameter(f"In {part!r}, {error}") from error
        if name in found:
            raise click.BadParameter(f"{text!r} has two addresses for one listener.")
        found[name] = Place(*address, protocol)
    return found


def _split_name(part: str) -> tuple[str, SecurityProtocol | None, str]:
    """Return the name of a listener, its protocol if there is one, and its address."""
    name, equals, where = part.rpartition("=")
    if equals and not NAME.fullmatch(name):
        raise click.BadParameter(
            f"{part!r} does not begin with a listener's name: letters, digits, - and _."
        )
    scheme, rest = split_scheme(where)
    protocol = _protocol(scheme)
    if protocol is not None:
        is_plain = protocol is SecurityProtocol.PLAINTEXT
        return name if equals else UNNAMED if is_plain else protocol.value, protocol, rest
    if scheme is not None and not equals and _KAFKA_NAME.fullmatch(scheme):
        return scheme, None, rest
    return name, None, where


def _protocol(word: str | None) -> SecurityProtocol | None:
    """Return the protocol of this name, in any case."""
    return next((each for each in SecurityProtocol if each == (word or "").upper()), None)


def named_listeners(
    listening: Places, advertised: Places, protocols: Protocols
) -> tuple[ListenerSettings, ...]:
    """Return the listeners that have names.

    Raises:
        UsageError: An address is advertised for a listener that does not exist, or two places give
            a listener different protocols.
    """
    for name in advertised:
        if name not in (UNNAMED, *listening):
            raise click.UsageError(
                f"--advertise has an address for the listener {name}, which --listen does not have."
                f" Add --listen {name}=HOST:PORT."
            )
    found = []
    for name, place in listening.items():
        if name != UNNAMED:
            told = advertised.get(name)
            host, port = (None, None) if told is None else told.address
            protocol = _protocol_of(name, place, told or place, protocols)
            found.append(ListenerSettings(name, *place.address, host, port, protocol))
    return tuple(found)


def _protocol_of(
    name: str, place: Place, advertised: Place, protocols: Protocols
) -> SecurityProtocol:
    told = [place.protocol, advertised.protocol, protocols.get(name)]
    found = list(dict.fromkeys(each for each in told if each is not None))
    if len(found) > 1:
        raise click.UsageError(
            f"The listener {name} cannot have two protocols: {found[0]} and {found[1]}. "
            "Remove one of them."
        )
    if not found and protocols:
        raise click.UsageError(
            f"--listener-security-protocol-map has no protocol for the listener {name}. "
            f"Add {name}:PLAINTEXT or another."
        )
    return found[0] if found else SecurityProtocol.PLAINTEXT
