"""The default addresses of the HTTP services in a container, and who may use them.

A published port works only if the service listens on the container's own address. But the container
may share the host's network, and the services grant what a Kafka client may do. So they listen
where the Kafka listeners do, and nowhere else.
"""

import logging
import socket
from collections.abc import Mapping
from ipaddress import ip_address

import click

from tidings.cli.settings.resolution import Setting, is_given, variable_of
from tidings.inputs.addresses import WILDCARD_HOST
from tidings.inputs.container_network import is_host_network, read_container_network
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.web.guard import AnonymousAccess

logger = logging.getLogger(__name__)

HTTP_FOLLOWS_LISTENERS = Setting(
    ["--http-follows-listeners/--no-http-follows-listeners"],
    default=False,
    help="By default, serve HTTP on the address of the Kafka listeners, as the container image "
    "does. On the network of a container's host, the schema registry and the Iceberg catalog then "
    "use free ports unless they are configured.",
)

HTTP_ANONYMOUS = Setting(
    ["--http-anonymous/--no-http-anonymous"],
    default=False,
    help="Serve HTTP without a login wherever a Kafka listener needs none, even if another "
    "listener needs one. Default: only on loopback, and nowhere with --http-follows-listeners.",
)

_SERVICES = ("console", "schema_registry", "rest_proxy", "tables")

_YIELDING_SERVICES = ("schema_registry", "tables")
"""The services that start unasked, on the usual port of another product."""


def anonymous_access(context: click.Context, values: Mapping[str, object]) -> AnonymousAccess:
    """Return where the HTTP services need no login, if only some listeners need one."""
    if values[HTTP_ANONYMOUS.key]:
        return AnonymousAccess.EVERYWHERE
    if values[HTTP_FOLLOWS_LISTENERS.key] or is_given(context, HTTP_ANONYMOUS.key):
        return AnonymousAccess.NOWHERE
    return AnonymousAccess.ON_LOOPBACK


def http_defaults(
    context: click.Context, values: Mapping[str, object], settings: BrokerSettings
) -> dict[str, object]:
    """Return the hosts and ports that --http-follows-listeners changes, by setting key."""
    if not values[HTTP_FOLLOWS_LISTENERS.key]:
        return {}
    is_shared = is_host_network()
    host = _widest_host(settings, is_shared=is_shared)
    keys = [f"{name}_host" for name in _SERVICES if values[name]]
    defaults: dict[str, object] = {key: host for key in keys if not is_given(context, key)}
    if defaults and host != WILDCARD_HOST:
        logger.info(
            "HTTP services listen only on %s, like Kafka's listeners. To change that, set %s",
            host,
            ", ".join(map(variable_of, defaults)),
        )
    if not is_shared:
        return defaults
    for name in _YIELDING_SERVICES:
        if not (is_given(context, f"{name}_port") or is_given(context, f"{name}_host")):
            defaults[f"{name}_port"] = 0
    return defaults


def _widest_host(settings: BrokerSettings, *, is_shared: bool) -> str:
    """Return the address of the listener that the most machines can reach."""
    addresses = []
    for listener in settings.every_listener:
        try:
            host = listener.host if ":" in listener.host else socket.gethostbyname(listener.host)
        except OSError:
            continue  # Opening the listener reports this.
        addresses.append(ip_address(host))
    outer = [address for address in addresses if not address.is_loopback]
    if any(address.is_unspecified for address in outer):
        return WILDCARD_HOST
    if not outer:
        return "127.0.0.1"
    # With listeners on all of its networks, this adds only the container's loopback address.
    networks = None if is_shared else read_container_network().neighbors
    if networks and all(any(address in network for address in outer) for network in networks):
        return WILDCARD_HOST
    return str(outer[0])
