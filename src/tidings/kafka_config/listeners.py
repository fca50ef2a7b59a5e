"""Translates `listeners`, `advertised.listeners` and `listener.security.protocol.map`."""

import re
import socket
from typing import NamedTuple

from tidings.inputs.addresses import WILDCARD_HOST
from tidings.inputs.setting_keys import ResolvedValue
from tidings.kafka_config.images import DEFAULT_PORT, image_of
from tidings.kafka_config.properties import Properties, Property
from tidings.protocol.security.protocols import SecurityProtocol

_ENDPOINT = re.compile(r"([\w-]+)://(.*):([0-9]{1,5})")


class Endpoint(NamedTuple):
    """A listener's host and port. The host may be empty."""

    host: str
    port: int


class Listeners(NamedTuple):
    """The client listeners, excluding KRaft controller listeners."""

    settings: dict[str, ResolvedValue]
    protocols: dict[str, SecurityProtocol]
    """Keyed by listener name. Empty if the properties configure no listeners."""
    controllers: list[str]
    hosts: tuple[str, ...] = ()
    """The advertised hosts."""


def translate_listeners(properties: Properties) -> Listeners:
    """Consume the listener properties, and translate them to `--listen` and `--advertise`.

    Raises:
        UsageError: The properties are malformed or conflict.
    """
    advertised, listeners = _addresses(properties)
    if names := properties.take("controller.listener.names"):
        controllers = [name.upper() for name in names.items()]
    else:
        # Bitnami's default. Opening this listener to clients could bypass the others' logins.
        controllers = [] if advertised and "CONTROLLER:" in advertised.value else ["CONTROLLER"]
    source = listeners or advertised
    if source is None:
        return Listeners({}, {}, controllers)
    public = _endpoints(advertised, controllers) if advertised else {}
    if listeners:
        bound = _endpoints(listeners, controllers)
    elif list(public) == ["PLAINTEXT"] and not image_of(source.source).binds_advertised_ports:
        bound = {"PLAINTEXT": Endpoint("", DEFAULT_PORT)}
    else:
        bound = {name: Endpoint("", endpoint.port) for name, endpoint in public.items()}
    if not bound:
        raise source.error(
            "only the controller has a listener. Tidings needs no controllers: remove this node."
        )
    protocols = _protocols(properties, source, list(bound))
    listen = [
        f"{_prefix(name, protocols[name])}{host or WILDCARD_HOST}:{port}"
        for name, (host, port) in bound.items()
    ]
    advertise = []
    for name, (host, port) in public.items():
        if advertised and name not in bound:
            raise advertised.error(f"the listener {name} is missing from {source.source}.")
        # Without an advertised address, clients get the address that they connected to.
        if host or port != bound[name].port:
            advertise.append(
                f"{_prefix(name, protocols[name])}{host or socket.gethostname()}:{port}"
            )
    settings = {"listen": source.as_setting(",".join(listen))}
    if advertised and advertise:
        settings["advertise"] = advertised.as_setting(",".join(advertise))
    return Listeners(settings, protocols, controllers, tuple(host for host, _ in public.values()))


def _addresses(properties: Properties) -> tuple[Property | None, Property | None]:
    """Return `advertised.listeners` and `listeners`, or their equivalents from Kafka 2.

    There, a broker listens on `port`, and advertises `advertised.host.name` and `advertised.port`.
    """
    advertised, listeners = properties.take("advertised.listeners"), properties.take("listeners")
    host, port = properties.take("advertised.host.name"), properties.take("port")
    if advertised:
        properties.take("advertised.port")
        return advertised, listeners
    number = port.value if port else str(DEFAULT_PORT)
    if (source := port or host) and (host or number != str(DEFAULT_PORT)):
        listeners = listeners or Property(f"PLAINTEXT://:{number}", source.source)
    if host:
        public = properties.take("advertised.port")
        address = f"PLAINTEXT://{host.value}:{public.value if public else number}"
        advertised = Property(address, host.source)
    return advertised, listeners


def _endpoints(listeners: Property, controllers: list[str]) -> dict[str, Endpoint]:
    endpoints = {}
    for item in listeners.items():
        match = _ENDPOINT.fullmatch(item)
        if match is None:
            raise listeners.error(f"Invalid listener {item!r}. Use NAME://HOST:PORT.")
        name = match[1].upper()
        if name in endpoints:
            raise listeners.error(f"the listener {name} appears twice.")
        if name not in controllers:
            endpoints[name] = Endpoint(match[2], int(match[3]))
    return endpoints


def _protocols(
    properties: Properties, source: Property, names: list[str]
) -> dict[str, SecurityProtocol]:
    protocols = {protocol.value: protocol for protocol in SecurityProtocol}
    if mapping := properties.take("listener.security.protocol.map"):
        for item in mapping.items():
            name, _, protocol = (part.strip() for part in item.upper().partition(":"))
            try:
                protocols[name] = SecurityProtocol(protocol)
            except ValueError:
                raise mapping.error(
                    f"{item!r} is invalid. Use NAME:PROTOCOL, where PROTOCOL is one of "
                    f"{', '.join(SecurityProtocol)}."
                ) from None
    for name in names:
        if name not in protocols:
            raise source.error(
                f"the listener {name} has no security protocol. Add it to "
                "listener.security.protocol.map."
            )
    return {name: protocols[name] for name in names}


def _prefix(name: str, protocol: SecurityProtocol) -> str:
    """Return the `NAME=PROTOCOL://` prefix for `--listen`. PLAINTEXT is the unnamed listener."""
    return "" if name == protocol == SecurityProtocol.PLAINTEXT else f"{name}={protocol}://"
