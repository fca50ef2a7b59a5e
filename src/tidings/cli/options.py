"""Options that the challenge commands share."""

from collections.abc import Callable

import click

from tidings.challenge.node.designs import MODULES
from tidings.cli.settings.values import Duration

POSITIVE = click.IntRange(min=1)
NOT_NEGATIVE = click.FloatRange(min=0)
SECONDS = Duration()
SECONDS_ABOVE_ZERO = Duration(min_open=True)


def design_option[Command: Callable[..., object]](command: Command) -> Command:
    """Add `--design`, which selects a built-in node design."""
    option = click.option(
        "--design",
        default="journal",
        show_default=True,
        callback=_design,
        help="The design of the node: journal, gossip, local-index, offset-list or naive.",
    )
    return option(command)


def _design(context: click.Context, parameter: click.Parameter, name: str) -> str:
    del context, parameter
    design = name.strip().lower().replace("_", "-")
    if design not in MODULES:
        raise click.BadParameter(f"{name!r} is not a design. Choose one of {', '.join(MODULES)}.")
    return design
