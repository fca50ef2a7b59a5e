"""Per-listener overrides of broker settings, like Kafka's `listener.name.NAME.…`.

The option names include the listener name, so they cannot be declared to click in advance. They
come from the same sources as other settings:

    --listener-name-outside-ssl-client-auth required
    TIDINGS_SERVE_LISTENER_NAME_OUTSIDE_SSL_CLIENT_AUTH=required
    listener.name.outside.ssl.client.auth = "required"
"""

import os
import re
from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Any

import click

from tidings.cli.option_list import CommandBySection
from tidings.cli.settings.resolution import Setting, check_kind, defaults_of, unknown, variable_of
from tidings.inputs.paths import without_quotes
from tidings.inputs.setting_keys import LISTENER_PREFIX, ResolvedValue, key_of

_OPTION = re.compile(r"--(listener[-._]name[-._][^=]*)(?:=(.*))?", re.DOTALL | re.IGNORECASE)

_CONTEXT_KEY = f"{__name__}.values"
"""The key under which click's context holds the per-listener options."""

Values = dict[str, Any]
"""Values by setting key."""


class Serving(CommandBySection):
    """A command with options that depend on the names of listeners."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """See `click.Command`."""
        overrides, others = {}, []
        left = iter(args)
        options = [option for option in self.params if isinstance(option, click.Option)]
        takes_value = {name for option in options if not option.is_flag for name in option.opts}
        for word in left:
            match = _OPTION.fullmatch(word)
            if match is None:
                others.append(word)
                if word in takes_value:
                    others += islice(left, 1)
                elif word == "--" or not (word.startswith("-") or ctx.allow_interspersed_args):
                    others += left  # The rest is another program's command line.
                continue
            name, value = match.groups()
            if value is None:
                value = next(left, None)
            if value is None:
                raise click.UsageError(f"--{name} needs a value.", ctx)
            overrides[key_of(name)] = ResolvedValue(f"--{name}", value)
        ctx.meta[_CONTEXT_KEY] = overrides
        return super().parse_args(ctx, others)


def own_settings(
    context: click.Context, names: Iterable[str], settings: Sequence[Setting]
) -> dict[str, Values]:
    """Return each listener's overrides of `settings`, by listener name.

    Raises:
        UsageError: A value is invalid, or refers to an unknown setting or listener.
    """
    by_key = {
        f"{LISTENER_PREFIX}{key_of(name)}_{setting.key}": (name, setting)
        for name in names
        for setting in settings
    }
    overrides: dict[str, Values] = {}
    for key, (source, value) in _merged_overrides(context).items():
        if key not in by_key:
            spelled = {candidate: f"--{candidate.replace('_', '-')}" for candidate in by_key}
            raise click.UsageError(unknown(source, key, spelled))
        name, setting = by_key[key]
        check_kind(source, setting, value)
        try:
            overrides.setdefault(name, {})[setting.key] = setting.type_cast_value(context, value)
        except click.BadParameter as error:
            error.param_hint = source
            raise
    return overrides


def options_of_listener(context: click.Context, name: str) -> dict[str, str]:
    """Return the command line's options for one listener, by the key of their setting."""
    options: dict[str, ResolvedValue] = context.meta[_CONTEXT_KEY]
    prefix = f"{LISTENER_PREFIX}{key_of(name)}_"
    return {
        key.removeprefix(prefix): option.place
        for key, option in options.items()
        if key.startswith((f"{prefix}ssl_", f"{prefix}sasl_", f"{prefix}connections_"))
    }


def _merged_overrides(context: click.Context) -> dict[str, ResolvedValue]:
    """Merge the per-listener values from all sources in order of precedence."""
    values = {
        key: default
        for key, default in defaults_of(context).items()
        if key.startswith(LISTENER_PREFIX)
    }
    start = variable_of(LISTENER_PREFIX)
    for variable, text in sorted(os.environ.items()):
        if variable.startswith(start) and (value := without_quotes(text)):
            key = LISTENER_PREFIX + variable.removeprefix(start).lower()
            values[key] = ResolvedValue(f"{variable} in the environment", value)
    options: dict[str, ResolvedValue] = context.meta[_CONTEXT_KEY]
    return values | options
