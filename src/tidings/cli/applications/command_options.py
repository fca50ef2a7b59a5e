"""The options that `run` and `trouble` share, so that one command line works with both."""

from collections.abc import Mapping, Sequence
from functools import partial

import click

from tidings.cli.settings.topics import TOPIC_METAVAR, read_topics


def _read_variables(
    context: click.Context, parameter: click.Parameter, names: tuple[str, ...]
) -> tuple[str, ...]:
    del context, parameter
    for name in names:
        if not name or "=" in name:
            raise click.BadParameter(f"Expected a variable's name without a value, not {name!r}.")
    return names


topic_option = click.option(
    "--topic",
    "topics",
    multiple=True,
    metavar=TOPIC_METAVAR,
    callback=read_topics,
    allow_from_autoenv=False,
    help="Create this topic before the command starts. Can be repeated.",
)

variable_option = click.option(
    "--variable",
    "variables",
    multiple=True,
    metavar="NAME",
    callback=_read_variables,
    allow_from_autoenv=False,
    help="Also put the broker's address in this environment variable. Can be repeated.",
)

registry_variable_option = click.option(
    "--registry-variable",
    "registry_variables",
    multiple=True,
    metavar="NAME",
    callback=_read_variables,
    allow_from_autoenv=False,
    help="Also put the schema registry's URL in this environment variable. Can be repeated.",
)

three_nodes_option = partial(
    click.option,
    "--three-nodes",
    is_flag=True,
    allow_from_autoenv=False,
    help="Present the broker as three nodes, as trouble always does, so that a topic can have "
    "three replicas.",
)


def check_registry_variables(names: Sequence[str], settings: Mapping[str, object]) -> None:
    """Raise UsageError if there are variables for a registry that the settings turn off."""
    if names and not settings["schema_registry"]:
        raise click.UsageError("--registry-variable needs the registry: omit --no-schema-registry.")
