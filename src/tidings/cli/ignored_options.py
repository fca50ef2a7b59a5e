"""Options that have no effect on the rest of their command line.

Such an option is a usage error if the user would rely on it for security, or to limit a change.
Any other gets a warning, because a script may pass the same options to every command.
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
    for name in _given(patterns):
        warn(f"{name} has no effect {condition}.")


def refuse_if_given(patterns: str, condition: str) -> None:
    """Like `warn_if_given`, but raise UsageError."""
    for name in _given(patterns):
        raise without_effect(name, condition)


def without_effect(name: str, condition: str) -> click.UsageError:
    """Return the error for an option that has no effect."""
    return click.UsageError(f"{name} has no effect {condition}. Change that, or remove {name}.")


def _given(patterns: str) -> Iterator[str]:
    context = click.get_current_context()
    for option in matching_options(context, patterns):
        if context.get_parameter_source(str(option.name)) is ParameterSource.COMMANDLINE:
            yield next(name for name in option.opts if name.startswith("--"))
