"""The options with which Kafka's tools find a cluster, and their wait while it starts."""

import asyncio
import re
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import wraps
from pathlib import Path

import click
from click.core import ParameterSource

from tidings.cli.client_options import Brokers, carry_out
from tidings.cli.settings.values import EnvironmentOption, FilePath, ParsedValue
from tidings.client.cluster import Cluster, join
from tidings.client.security import OPEN, ClientSecurity
from tidings.errors import InvalidRequest, Unavailable
from tidings.image.health_check import local_listener
from tidings.image.tools.client_properties import (
    ClientKind,
    check_properties,
    client_security,
    integer_of,
    read_properties_file,
)
from tidings.image.tools.command import last_pairs
from tidings.inputs.addresses import Address, read_addresses

_Command = Callable[..., None]

RETRY_INTERVAL_S = 0.25

CONNECT_TIMEOUT_S = 60.0
"""Kafka's tools wait this long for a broker by default, and init containers rely on that."""

LOCAL_START_TIMEOUT_S = 15.0
"""How long `--zookeeper` waits for a broker that is starting in this container."""

FILE = FilePath(exists=True, dir_okay=False)


@dataclass(frozen=True, slots=True)
class ToolClient:
    """How a tool reaches its cluster."""

    brokers: Brokers | None
    """None for the broker in this container, which `--zookeeper` selects."""
    security: ClientSecurity
    properties: Mapping[str, str]
    """The properties of the file, overridden by those on the command line."""
    file_properties: Mapping[str, str]
    timeout_s: float

    def with_timeout(self, timeout_ms: int | None) -> ToolClient:
        """Return the client with the timeout of an option, if that is given."""
        return self if timeout_ms is None else replace(self, timeout_s=timeout_ms / 1000)

    def run(self, act: Callable[[Cluster], Awaitable[None]], *, waits: bool = True) -> None:
        """Wait for a broker, and run `act`. On failure, exit with status 1 and a message."""

        async def main() -> None:
            if waits:
                await self.wait_for(1, self.timeout_s)
            async with join(*await self._addresses(), security=self.security) as cluster:
                await act(cluster)

        carry_out(main())

    async def wait_for(
        self, count: int, timeout_s: float, retried: tuple[type[Exception], ...] = (Unavailable,)
    ) -> None:
        """Wait until the cluster has `count` brokers, or raise the last error."""
        now_s = asyncio.get_running_loop().time
        deadline_s = now_s() + timeout_s
        while True:
            try:
                return await self._check_brokers(count)
            except retried:
                if now_s() >= deadline_s:
                    raise
            await asyncio.sleep(RETRY_INTERVAL_S)

    async def _addresses(self) -> Brokers:
        return self.brokers or await _local_broker()

    async def _check_brokers(self, count: int) -> None:
        async with join(*await self._addresses(), security=self.security) as cluster:
            alive = len((await cluster.metadata([])).brokers)
        if alive < count:
            raise Unavailable(f"Expected {count} brokers, but found {alive}.")


def read_bootstrap_servers(text: str) -> list[Address]:
    """Parse addresses as the Java client does: a scheme has no meaning, and a host is optional."""
    without_schemes = re.sub(r"[\w.%-]*://", "", text)
    return read_addresses(
        re.sub(r"(^|[\s,]):(?=[0-9]+(?:[\s,]|$))", r"\1localhost:", without_schemes)
    )


def client_options(
    *config_names: str, kind: ClientKind = ClientKind.ADMIN
) -> Callable[[_Command], _Command]:
    """Add the parameter `client`. `config_names` are a tool's own names for `--command-config`."""
    options = [
        click.option(
            *("--bootstrap-server", "--broker-list", "-b", "bootstrap"),
            cls=EnvironmentOption,
            envvar="TIDINGS_BROKER",
            type=ParsedValue("host:port,…", read_bootstrap_servers),
            help="Default: bootstrap.servers, or else 127.0.0.1:9092.",
        ),
        click.option("--zookeeper", help="Use the broker in this container. The value is ignored."),
        click.option(
            *("--command-config", *config_names, "config_file"),
            cls=EnvironmentOption,
            envvar="TIDINGS_COMMAND_CONFIG",
            type=FILE,
            help="A file with the properties of Kafka's client.",
        ),
    ]
    if kind is not ClientKind.ADMIN:
        names = ("--command-property", f"--{kind.value}-property", "overrides")
        options.append(
            click.option(*names, multiple=True, metavar="NAME=VALUE", callback=last_pairs)
        )

    def decorate(command: _Command) -> _Command:
        @wraps(command)
        def with_client(
            *,
            bootstrap: Brokers | None,
            zookeeper: str | None,
            config_file: Path | None,
            overrides: Mapping[str, str] | None = None,
            **values: object,
        ) -> None:
            client = _client(kind, bootstrap, config_file, overrides or {})
            if zookeeper is not None:
                source = click.get_current_context().get_parameter_source("bootstrap")
                if source is ParameterSource.COMMANDLINE:
                    raise click.UsageError("--zookeeper and --bootstrap-server cannot be combined.")
                client = replace(client, brokers=None)
            command(client=client, **values)

        decorated: _Command = with_client
        for option in options:
            decorated = option(decorated)
        return decorated

    return decorate


def _client(
    kind: ClientKind, brokers: Brokers | None, file: Path | None, overrides: Mapping[str, str]
) -> ToolClient:
    # Kafka's clients ignore spaces around values.
    in_file = {name: value.strip() for name, value in read_properties_file(file).items()}
    properties = in_file | {name: value.strip() for name, value in overrides.items()}
    check_properties(properties, kind)
    try:
        listed = properties.get("bootstrap.servers") or "127.0.0.1:9092"
        brokers = brokers or read_bootstrap_servers(listed)
    except InvalidRequest as error:
        raise click.UsageError(f"bootstrap.servers: {error}") from error
    timeout_name = "max.block.ms" if kind is ClientKind.PRODUCER else "default.api.timeout.ms"
    timeout_ms = integer_of(properties, timeout_name)
    client_id = OPEN.client_id if kind is ClientKind.ADMIN else f"console-{kind.value}"
    return ToolClient(
        brokers,
        client_security(properties, client_id),
        properties,
        in_file,
        CONNECT_TIMEOUT_S if timeout_ms is None else timeout_ms / 1000,
    )


async def _local_broker() -> Brokers:
    deadline = time.perf_counter() + LOCAL_START_TIMEOUT_S
    while time.perf_counter() < deadline:
        with suppress(OSError):
            return [Address(*local_listener()[:2])]
        await asyncio.sleep(RETRY_INTERVAL_S)
    raise click.UsageError(
        "--zookeeper works only in the container of a running broker. Use --bootstrap-server with "
        "the address of the broker."
    )
