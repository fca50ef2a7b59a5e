"""Shared options and error handling for the commands that connect to a Kafka cluster."""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from difflib import get_close_matches

import click
from click.core import ParameterSource
from kio.schema.errors import ErrorCode

from tidings.cli.ignored_options import warn_if_given
from tidings.cli.security_options import bootstrap_addresses, connection_options, security_settings
from tidings.cli.settings.values import BROKERS, EnvironmentOption
from tidings.client import admin
from tidings.client.cluster import Cluster, join
from tidings.client.errors import BrokerRefused
from tidings.errors import TidingsError
from tidings.inputs.addresses import Address
from tidings.system.memory_limit import reuse_freed_buffers

INTERRUPTED = 130
"""The exit status after Ctrl-C, as in shells."""

Brokers = Sequence[Address]
"""Bootstrap addresses. At least one must respond."""


def or_of_group(context: click.Context, parameter: click.Parameter, value: object) -> object:
    """Return an option's value, falling back to the value given to the parent command group.

    This makes `tidings topics -b HOST:PORT list` equivalent to `tidings topics list -b HOST:PORT`.
    """
    name = str(parameter.name)
    group = context.parent
    if context.get_parameter_source(name) is ParameterSource.COMMANDLINE or group is None:
        return value
    is_given = group.get_parameter_source(name) is ParameterSource.COMMANDLINE
    return group.params[name] if is_given else value


def broker_option[Command: Callable[..., object]](command: Command) -> Command:
    """Add `--broker` and the TLS and login options to a command or group."""
    option = click.option(
        "-b",
        "--broker",
        "--bootstrap-server",
        cls=EnvironmentOption,
        default="127.0.0.1:9092",
        show_default=True,
        envvar="TIDINGS_BROKER",
        show_envvar=True,
        metavar="HOST:PORT,…",
        type=BROKERS,
        callback=or_of_group,
        help="Comma-separated bootstrap brokers of any Kafka cluster. The default port is 9092.",
    )
    return option(connection_options(command))


def json_option[Command: Callable[..., object]](command: Command) -> Command:
    """Add `--json` to a command or group."""
    option = click.option(
        "--json", "as_json", is_flag=True, callback=or_of_group, help="Print JSON."
    )
    return option(command)


def warn_of_unused_json() -> None:
    """Warn if a command group has `--json`, and the chosen command prints no JSON."""
    context = click.get_current_context()
    assert isinstance(context.command, click.Group), "only groups call this"
    command = context.command.commands[str(context.invoked_subcommand)]
    if all(parameter.name != "as_json" for parameter in command.params):
        warn_if_given("--json", f"on `{context.info_name} {command.name}`")


def run_with_cluster(brokers: Brokers, act: Callable[[Cluster], Awaitable[None]]) -> None:
    """Connect to a cluster and run `act`. On failure, exit with status 1 and a message."""
    security = security_settings()
    addresses = bootstrap_addresses(brokers)
    reuse_freed_buffers()

    async def main() -> None:
        async with join(*addresses, security=security) as cluster:
            try:
                await act(cluster)
            except BrokerRefused as error:
                raise click.ClickException(f"{error}{await _suggestion(cluster, error)}") from error

    carry_out(main())


async def _suggestion(cluster: Cluster, error: BrokerRefused) -> str:
    """Return a sentence that names an existing topic like the missing one, or an empty string."""
    kind, _, name = error.subject.partition(" ")
    if kind != "topic" or error.code is not ErrorCode.unknown_topic_or_partition:
        return ""
    with suppress(TidingsError, BrokerRefused):
        names = {topic.lower(): topic for topic in await admin.topics(cluster) if topic != name}
        if near := get_close_matches(name.lower(), names, n=1):
            return f". Did you mean {names[near[0]]}?"
    return ""


def carry_out(work: Coroutine[object, object, None]) -> None:
    """Run a coroutine. On failure, exit with status 1 and a message."""
    try:
        asyncio.run(work)
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    except (TidingsError, BrokerRefused) as error:
        raise click.ClickException(str(error)) from error
    except BaseExceptionGroup as group:
        expected, unknown = group.split((TidingsError, BrokerRefused))
        if expected is None or unknown is not None:
            raise
        raise click.ClickException(
            "; ".join(str(error) for error in expected.exceptions)
        ) from group


def pairs(
    context: click.Context, parameter: click.Parameter, texts: tuple[str, ...]
) -> Mapping[str, str]:
    """Parse repeated NAME=VALUE options; a callback for click."""
    del context, parameter
    values: dict[str, str] = {}
    for name, value in map(split_pair, texts):
        if values.setdefault(name, value) != value:
            raise click.BadParameter(f"{name} is given twice, with different values.")
    return values


def split_pair(text: str) -> tuple[str, str]:
    """Parse NAME=VALUE, or raise BadParameter."""
    name, equals, value = text.partition("=")
    if not equals or not name:
        raise click.BadParameter(f"Expected NAME=VALUE, not {text!r}.")
    return name, value
