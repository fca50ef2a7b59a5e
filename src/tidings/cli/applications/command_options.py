"""The options that `run` and `trouble` share, so that one command line works with both."""

from collections.abc import Mapping, Sequence
from functools import partial

import click

from tidings.kafka.configs.broker_configs import PARTITION_COUNT_MAX
from tidings.topics.names import colliding_name, name_refusal

TopicCounts = Mapping[str, int | None]
"""The partition count of each topic; None for the default."""


def _read_topics(
    context: click.Context, parameter: click.Parameter, texts: tuple[str, ...]
) -> TopicCounts:
    del context, parameter
    topics: dict[str, int | None] = {}
    for text in texts:
        name, colon, digits = text.partition(":")
        if reason := name_refusal(name):
            raise click.BadParameter(f"{reason}. Repeat the option for several topics.")
        count = _read_count(text, digits) if colon else None
        if other := colliding_name(name, topics):
            raise click.BadParameter(f"{name} and {other} differ only in '.' and '_'.")
        if topics.setdefault(name, count) != count:
            raise click.BadParameter(f"{name} is given twice, with different partition counts.")
    return topics


def _read_count(text: str, digits: str) -> int:
    is_number = digits.isdecimal() and len(digits) <= len(str(PARTITION_COUNT_MAX))
    if not (is_number and 1 <= int(digits) <= PARTITION_COUNT_MAX):
        raise click.BadParameter(
            f"Expected NAME or NAME:PARTITIONS, with 1 to {PARTITION_COUNT_MAX:,} partitions, "
            f"not {text!r}."
        )
    return int(digits)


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
    metavar="NAME[:PARTITIONS]",
    callback=_read_topics,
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
