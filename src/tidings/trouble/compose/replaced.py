"""The addresses and settings of the Kafka, ZooKeeper and schema registry that Tidings replaces."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.trouble.compose.model import Definition, Model
from tidings.trouble.compose.roles import (
    REPLACED,
    STARTED,
    USES_TOOL,
    Role,
    Roles,
    with_role,
)

_DEFAULT_PORTS = {Role.KAFKA: 9092, Role.ZOOKEEPER: 2181, Role.REGISTRY: 8081}

_ENDPOINT = re.compile(r"([\w-]+)://[^,\s]*:([0-9]{1,5})\b")

_REDPANDA_REGISTRY = re.compile(r"--schema-registry-addr[= ](\S+)")
_REDPANDA_KAFKA = re.compile(r"--(?:advertise-)?kafka-addr[= ](\S+)")


class Replaced(NamedTuple):
    """The addresses and settings that the other services expect of the replaced services."""

    host: str
    """The name that the broker advertises to containers."""
    host_names: list[str]
    ports: dict[int, Role]
    published: dict[int, Role]
    """The ports that the replaced services publish on the user's machine."""
    brokers: list[Definition]
    notes: list[str]


def describe_replaced(model: Model, roles: Roles) -> Replaced:
    """Describe the services that Tidings replaces.

    Raises:
        InvalidRequest: The services need TLS, SASL or ZooKeeper.
    """
    clients = with_role(model, roles, *STARTED)
    for client in clients:
        if USES_TOOL.search(client.command) and "--zookeeper" in client.command:
            raise InvalidRequest(
                f"{client.name} writes to ZooKeeper, which Tidings does not have. Let it use "
                f"--bootstrap-server, or add --role {client.name}=off and a --topic for each topic."
            )
    ports: dict[int, Role] = {}
    published: dict[int, Role] = {}
    for definition in with_role(model, roles, *REPLACED):
        role = Role(str(roles[definition.name]))
        named = [port for client in clients for port in client.ports_named(definition)]
        own = dict.fromkeys(named, role) | _own_ports(definition, role, named)
        for port, server in own.items():
            if ports.setdefault(port, server) is not server:
                raise InvalidRequest(
                    f"the {ports[port]} and the {server} both use port {port}. Give one of them "
                    "another port in a second --compose file."
                )
        published |= {
            outer: own[port] for port, outer in definition.published.items() if port in own
        }
    brokers = with_role(model, roles, Role.KAFKA)
    return Replaced(
        brokers[0].name,
        [name for entry in with_role(model, roles, *REPLACED) for name in entry.host_names],
        ports,
        {port: role for port, role in published.items() if port and role is not Role.ZOOKEEPER},
        brokers,
        list(_notes(brokers)),
    )


def _own_ports(definition: Definition, role: Role, named: list[int]) -> dict[int, Role]:
    if role is not Role.KAFKA:
        listeners = definition.environment.get("SCHEMA_REGISTRY_LISTENERS", "")
        return dict.fromkeys(_ports_in(listeners) or [_DEFAULT_PORTS[role]], role)
    plain, secure = _listeners(definition)
    if secure and (not plain or any(port in secure for port in named)):
        raise InvalidRequest(
            f"the clients of {definition.name} use TLS or SASL, which --compose does not support. "
            "Give them a plaintext listener in a second --compose file."
        )
    ports: dict[int, Role] = dict.fromkeys(plain or [_DEFAULT_PORTS[role]], role)
    if definition.image_name == "redpanda":
        addresses = " ".join(_REDPANDA_REGISTRY.findall(definition.command))
        registry_ports = _ports_in(addresses) or [_DEFAULT_PORTS[Role.REGISTRY]]
        ports |= dict.fromkeys(registry_ports, Role.REGISTRY)
    return ports


def _listeners(broker: Definition) -> tuple[list[int], list[int]]:
    """Return the ports for clients without security, and the ports for clients with security."""
    variables = {name.replace("_CFG_", "_"): value for name, value in broker.environment.items()}
    mapping = variables.get("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "").upper()
    protocols = dict(re.findall(r"([\w-]+):\s*(\w+)", mapping))
    controllers = variables.get("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER").upper().split(",")
    listeners = ",".join(
        variables.get(f"KAFKA_{part}LISTENERS", "") for part in ("", "ADVERTISED_")
    )
    plain = _ports_in(" ".join(_REDPANDA_KAFKA.findall(broker.command)))
    secure: list[int] = []
    for name, port in _ENDPOINT.findall(listeners.upper()):
        if name not in controllers and 0 < int(port) < 2**16:
            is_secure = protocols.get(name, name) in ("SSL", "SASL_SSL", "SASL_PLAINTEXT")
            (secure if is_secure else plain).append(int(port))
    return plain, secure


def _ports_in(addresses: str) -> list[int]:
    ports = map(int, re.findall(r":([0-9]{1,5})\b(?!\.)", addresses))
    return [port for port in ports if 0 < port < 2**16]


def _notes(brokers: list[Definition]) -> Iterator[str]:
    for broker in brokers:
        targets = [mount.get("target", "") for mount in broker.spec.get("volumes", ())]
        has_script = any(re.search(r"initdb|\.sh$", target) for target in targets)
        if has_script or USES_TOOL.search(broker.command) or "post_start" in broker.spec:
            yield (
                f"The scripts of {broker.name} do not run. For each topic that they create, add "
                "--topic NAME."
            )
