"""The services of a compose file, as `docker compose config` has resolved them."""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from tidings.errors import InvalidRequest
from tidings.inputs.config_files import parse_json, read_config_bytes
from tidings.trouble.compose.engine import Compose

SERVICES_MAX = 64

MACHINE_NAMES = ("host.docker.internal", "host.containers.internal")
"""The names under which a container reaches the user's machine."""

Spec = dict[str, Any]
"""A part of a compose file, in its long syntax."""


@dataclass
class Definition:
    """A service of the file."""

    name: str
    spec: Spec
    link_names: Sequence[str] = ()
    """The names that the `links` of other services give this service."""

    @cached_property
    def image_name(self) -> str:
        """The image's name without registry, namespace and tag; empty if there is no image."""
        return re.split("[:@]", self.spec.get("image", "").partition("@")[0].rpartition("/")[2])[0]

    @cached_property
    def environment(self) -> dict[str, str]:
        """The variables that have a value."""
        variables = self.spec.get("environment") or {}
        return {name: str(value) for name, value in variables.items() if value is not None}

    @cached_property
    def command(self) -> str:
        """The service's entry point and command as one string; empty if it uses the image's."""
        return " ".join((*(self.spec.get("entrypoint") or ()), *(self.spec.get("command") or ())))

    @cached_property
    def text(self) -> str:
        """The service's variables and command, which may name other services."""
        return "\n".join((*map("=".join, self.environment.items()), self.command))

    @cached_property
    def networks(self) -> dict[str, Spec]:
        """The service's settings in each of its networks."""
        return {name: value or {} for name, value in (self.spec.get("networks") or {}).items()}

    @cached_property
    def host_names(self) -> list[str]:
        """The names under which other services reach this service. Its own name is the first."""
        aliases = [name for value in self.networks.values() for name in value.get("aliases", ())]
        own = (self.name, self.spec.get("container_name"), self.spec.get("hostname"))
        return list(dict.fromkeys(filter(None, (*own, *aliases, *self.link_names))))

    @cached_property
    def needs(self) -> dict[str, bool]:
        """This service's `depends_on`: for each dependency, whether it must run to completion."""
        return {
            name: value.get("condition") == "service_completed_successfully"
            for name, value in (self.spec.get("depends_on") or {}).items()
        }

    @cached_property
    def published(self) -> dict[int, int]:
        """The host's port for each published TCP port; 0 if the file names none."""
        return {
            port["target"]: int(text) if (text := str(port.get("published"))).isdecimal() else 0
            for port in self.spec.get("ports") or ()
            if port.get("protocol", "tcp") == "tcp"
        }

    @property
    def replica_count(self) -> int:
        """The number of containers that the file asks for."""
        return int(self.spec.get("scale", (self.spec.get("deploy") or {}).get("replicas", 1)))

    @property
    def has_restart_policy(self) -> bool:
        """Whether the compose file expects the service to be restarted after a failure."""
        policy = (self.spec.get("deploy") or {}).get("restart_policy") or {"condition": "none"}
        return self.spec.get("restart", "no") != "no" or policy.get("condition") != "none"

    def ports_named(self, other: Definition) -> list[int]:
        """Return the ports of another service that this service's variables or command name."""
        pattern = rf"(?<![\w.-])(?:{other.host_pattern}):([0-9]{{1,5}})\b"
        ports = [port for port in map(int, re.findall(pattern, self.text)) if 0 < port < 2**16]
        return ports + [
            port for port, outer in other.published.items() if outer in self.machine_ports
        ]

    @cached_property
    def machine_ports(self) -> list[int]:
        """The ports of the user's machine that appear in the service's addresses."""
        names = "|".join(map(re.escape, MACHINE_NAMES))
        return list(map(int, re.findall(rf"(?:{names}):([0-9]{{1,5}})\b", self.text)))

    def names(self, other: Definition) -> bool:
        """Whether this service's variables or command contain the address of another service."""
        pattern = rf"(?://|@|(?i:host\w{{0,4}})[= ]|\s-h ?)(?:{other.host_pattern})(?![\w.-])"
        return other is not self and bool(self.ports_named(other) or re.search(pattern, self.text))

    @cached_property
    def host_pattern(self) -> str:
        """A regular expression that matches any of the service's host names."""
        return "|".join(map(re.escape, self.host_names))


def variable_for(definition: Definition, port: int) -> str:
    """Return the variable in which commands find a service's port, such as DB_5432."""
    name = "".join(c if c.isalnum() else "_" for c in definition.name.upper())
    return f"_{name}_{port}" if name[0].isdigit() else f"{name}_{port}"


class Model:
    """A resolved compose file."""

    def __init__(self, document: Spec) -> None:
        """Wrap the output of `docker compose config`.

        Raises:
            InvalidRequest: It has too many services.
        """
        self.document = document
        specs: Mapping[str, Spec] = document.get("services") or {}
        if len(specs) > SERVICES_MAX:
            raise InvalidRequest(
                f"the compose file has too many services (limit: {SERVICES_MAX}). Move those that "
                "the test does not need into a profile."
            )
        links = [link.partition(":") for spec in specs.values() for link in spec.get("links", ())]
        self.services = {
            name: Definition(name, spec, [alias for target, _, alias in links if target == name])
            for name, spec in specs.items()
        }
        self.fixed_addresses: list[str] = [
            network[key]
            for definition in self.services.values()
            for network in definition.networks.values()
            for key in ("ipv4_address", "ipv6_address")
            if key in network
        ]


def check_sizes(files: Sequence[Path]) -> None:
    """Raise InvalidRequest for a file that is unreadable, or too large to hand to Compose."""
    for file in files:
        try:
            read_config_bytes(file)
        except OSError as error:
            raise InvalidRequest(f"cannot read {file}: {error.strerror}") from error


def read_model(compose: Compose, files: Sequence[Path]) -> Model:
    """Let Compose merge the files, and resolve their variables, paths and profiles.

    Raises:
        InvalidRequest: Compose rejects them, or they are nested too deeply.
    """
    output = compose.run([f"--file={file}" for file in files], "config", "--format=json")
    try:
        # The output is a compose file again, so its dollar signs are escaped.
        return Model(parse_json(output.replace("$$", "$")))
    except ValueError as error:
        raise InvalidRequest(f"cannot use {', '.join(map(str, files))}: {error}") from error


def write_document(document: Spec, file: Path) -> None:
    """Write a compose file whose values are all literal."""
    file.write_text(json.dumps(document).replace("$", "$$"), encoding="utf-8")
