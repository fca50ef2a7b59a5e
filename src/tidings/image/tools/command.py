"""Parses command lines as Kafka's tools do, and prints their tab-separated lines."""

from collections.abc import Iterator, Sequence

import click
from click.core import ParameterSource

from tidings.cli.client_options import split_pair
from tidings.cli.error_messages import tidy_errors
from tidings.cli.output import say_bytes


class Tool(click.Command):
    """A command whose long options may have a single dash, but may not repeat."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """See `click.Command`."""
        ctx.meta[__name__] = list(args)
        with tidy_errors(args):
            return super().parse_args(ctx, list(self._spelled_out(ctx, args)))

    def invoke(self, ctx: click.Context) -> object:
        """See `click.Command`."""
        with tidy_errors(ctx.meta[__name__]):
            return super().invoke(ctx)

    def _spelled_out(self, context: click.Context, arguments: Sequence[str]) -> Iterator[str]:
        parameters = [item for item in self.get_params(context) if isinstance(item, click.Option)]
        options = {name: option for option in parameters for name in option.opts}
        seen: set[click.Option] = set()
        rest = list(reversed(arguments))
        while rest:
            argument = rest.pop()
            name, equals, value = argument.partition("=")
            if name not in options and f"-{name}" in options:
                name = f"-{name}"
            if (option := options.get(name)) is None:
                yield argument
                continue
            # Click would keep the last value, so `--topic a --topic b` would lose a topic.
            if option in seen and not (option.multiple or option.is_flag):
                raise click.UsageError(f"{name} may be given only once.", context)
            seen.add(option)
            yield name + equals + value
            if rest and not (equals or option.is_flag):
                is_optional = isinstance(option.flag_value, str)
                if not (is_optional and rest[-1].startswith("-")):
                    yield rest.pop()


def given_options() -> list[str]:
    """Return the first name of each option on the running tool's command line."""
    context = click.get_current_context()
    return [
        parameter.opts[0]
        for parameter in context.command.params
        if context.get_parameter_source(str(parameter.name)) is ParameterSource.COMMANDLINE
    ]


def one_of(*names: str) -> str:
    """Return the only one of these options that is given, or raise UsageError."""
    given = [name for name in given_options() if name in names]
    if len(given) != 1:
        raise click.UsageError(f"Specify exactly one of {', '.join(names)}.")
    return given[0]


def check_options(action: str, actions_of_options: dict[str, tuple[str, ...]]) -> None:
    """Raise UsageError if a given option has no meaning for the action."""
    for name in given_options():
        if action not in actions_of_options.get(name, (action,)):
            raise click.UsageError(f"{name} cannot be used with {action}.")


def last_pairs(_: click.Context, __: click.Parameter, texts: tuple[str, ...]) -> dict[str, str]:
    """Parse repeated NAME=VALUE options, of which the last wins; a callback for click."""
    return dict(map(split_pair, texts))


def say_fields(*fields: str) -> None:
    """Print a line with tabs between the fields."""
    say_bytes("\t".join(fields).encode())
