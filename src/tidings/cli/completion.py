"""Shell completion for topic, group and queue names.

The shell runs the command with the options that were typed so far.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable

import click

from tidings.cli.security_options import bootstrap_addresses, is_password_missing, security_settings
from tidings.client import admin
from tidings.client.cluster import Cluster, join
from tidings.client.errors import BrokerRefused
from tidings.errors import TidingsError

TIMEOUT_S = 2.0
"""The timeout for listing names. The shell is blocked meanwhile."""

_Names = Callable[[Cluster], Awaitable[Iterable[str]]]


class LiveArgument(click.Argument):
    """An argument whose completions come from the cluster, and so cannot be in the outline."""


def topic_argument[Command: Callable[..., object]](command: Command) -> Command:
    """Add a TOPIC argument with shell completion."""
    return _live_argument("topic", admin.topics)(command)


def topics_argument[Command: Callable[..., object]](command: Command) -> Command:
    """Add a variadic TOPIC argument with shell completion."""
    argument = _live_argument("topics", admin.topics, metavar="TOPIC...", nargs=-1, required=True)
    return argument(command)


def group_argument[Command: Callable[..., object]](command: Command) -> Command:
    """Add a GROUP argument with shell completion."""
    return _live_argument("group", admin.groups)(command)


def queue_argument[Command: Callable[..., object]](command: Command) -> Command:
    """Add a QUEUE argument with shell completion."""
    return _live_argument("queue", _queues)(command)


async def _queues(cluster: Cluster) -> list[str]:
    from tidings.client.queues import queue_names  # noqa: PLC0415 -- other commands start faster

    return (await queue_names(cluster)).queues


def _live_argument[Command: Callable[..., object]](
    name: str, names: _Names, **attributes: object
) -> Callable[[Command], Command]:
    def complete(context: click.Context, parameter: click.Parameter, begun: str) -> list[str]:
        del parameter
        with context:
            if is_password_missing():
                return []
            try:
                candidates = asyncio.run(_fetch_names(context, names))
            except TidingsError, BrokerRefused, click.ClickException, TimeoutError, OSError:
                return []  # completion cannot display errors
        return [name for name in candidates if name.startswith(begun)]

    return click.argument(name, cls=LiveArgument, shell_complete=complete, **attributes)


async def _fetch_names(context: click.Context, names: _Names) -> list[str]:
    async with (
        asyncio.timeout(TIMEOUT_S),
        join(
            *bootstrap_addresses(context.params["broker"]), security=security_settings()
        ) as cluster,
    ):
        return list(await names(cluster))
