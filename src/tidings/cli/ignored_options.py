"""Warnings about options that have no effect on the rest of their command line.

They are not errors, because released command lines must keep their exit status.
"""

from collections.abc import Iterator
from fnmatch import fnmatchcase

import click
from click.core import ParameterSource

from tidings.cli.output import warn


def matching_options(context: click.Context, patterns: str) -> Iterator[click.Option]:
    """Yield the options of a command that have a name such as `--ssl-*` in `patterns`."""
    for option in context.command.params:
        if isinstance(option, click.Option) and any(
            fnmatchcase(name, pattern) for name in option.opts for pattern in patterns.split()
        ):
            yield option


def warn_if_given(patterns: str, condition: str) -> None:
    """Warn of each matching option on the command line. `condition` is like "without --to"."""
    context = click.get_current_context()
    for option in matching_options(context, patterns):
        if context.get_parameter_source(str(option.name)) is ParameterSource.COMMANDLINE:
            name = next(name for name in option.opts if name.startswith("--"))
            warn(f"{name} has no effect {condition}.")
