"""What the commands share that show and change the configs of topics, groups and brokers."""

from collections.abc import Callable, Iterable, Mapping, Sequence

import click

from tidings.cli.administration.plans import follow
from tidings.cli.client_options import pairs
from tidings.cli.output import say, say_json, say_table
from tidings.client.changes.alterations import Alteration, plan_alteration
from tidings.client.cluster import Cluster
from tidings.client.configs import Config
from tidings.errors import InvalidRequest
from tidings.inputs.quantities import config_in_words, counted, is_unclear, plain_configs


def configs_with_units(
    context: click.Context, parameter: click.Parameter, texts: tuple[str, ...]
) -> Mapping[str, str]:
    """Return configs with values such as `7d` and `1GiB` converted to plain numbers."""
    raw_configs = pairs(context, parameter, texts)
    configs = {name.strip(): value.strip() for name, value in raw_configs.items()}
    try:
        return plain_configs(configs)
    except InvalidRequest as error:
        raise click.BadParameter(str(error)) from error


def _configs_read_back(
    context: click.Context, parameter: click.Parameter, texts: tuple[str, ...]
) -> Mapping[str, str]:
    configs = configs_with_units(context, parameter, texts)
    for name, text in pairs(context, parameter, texts).items():
        words = config_in_words(name.strip(), configs[name.strip()])
        if words and is_unclear(text):
            say(f"{name}={text} is {words}.", err=True)
    return configs


async def alter_configs(cluster: Cluster, alteration: Alteration) -> None:
    """Make a change of configs. If it asks, and would delete records, confirm it first."""
    plan = await plan_alteration(cluster, alteration)
    for line in plan.lines:
        say(line, err=True)
    await follow(
        plan,
        lambda _: plan_alteration(cluster, alteration),
        "Change the configs?",
        yes=not alteration.asks,
    )
    if alteration.partitions is not None:
        say(f"{alteration.name} has {counted(alteration.partitions, 'partition')}")
    if alteration.configs:
        say(f"changed {', '.join(alteration.configs)}")


def change_options[Command: Callable[..., object]](example: str) -> Callable[[Command], Command]:
    """Return a decorator that adds `--config` and `--default`."""
    config = click.option(
        "--config",
        "configs",
        multiple=True,
        metavar="NAME=VALUE",
        callback=_configs_read_back,
        help=f"Set a config, such as {example}. Can be repeated.",
    )
    default = click.option(
        "--default",
        "defaults",
        multiple=True,
        metavar="NAME",
        help="Reset a config to its default. Can be repeated.",
    )
    return lambda command: config(default(command))


def changes_of(
    configs: Mapping[str, str], defaults: Sequence[str], *, is_required: bool = True
) -> dict[str, str | None]:
    """Combine the values of `change_options`, or raise UsageError."""
    changes: dict[str, str | None] = {**configs, **dict.fromkeys(defaults)}
    if is_required and not changes:
        raise click.UsageError("Specify --config or --default.")
    if len(changes) < len(configs) + len(defaults):
        raise click.UsageError("Each config may appear only once in --config and --default.")
    return changes


def say_configs(configs: Iterable[Config], *, as_json: bool) -> None:
    """Print the effective configs, and mark those that a client has set."""
    if as_json:
        say_json([{"name": c.name, "value": c.value, "is_set": c.is_set} for c in configs])
    else:
        rows = ((c.name, c.value or "", "yes" if c.is_set else "") for c in configs)
        say_table(("NAME", "VALUE", "SET"), rows)
