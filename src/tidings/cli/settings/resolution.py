"""Reads a setting from its option, the environment, a file, or its default.

Click tries them in that order. This module adds what click lacks: errors that name the source of
a bad value, and errors for unknown names and wrongly typed values in the file.
"""

import os
import re
from collections.abc import Mapping
from typing import Any

import click
from click.core import ParameterSource

from tidings.cli.settings.values import EnvironmentOption
from tidings.inputs.setting_keys import LISTENER_PREFIX, ResolvedValue

PREFIX = "TIDINGS_SERVE"
"""The prefix of the environment variables."""

_KUBERNETES_VARIABLE = re.compile(
    rf"{PREFIX}_(?:\w+_)?(?:SERVICE_HOST|SERVICE_PORT(?:_\w+)?|PORT_\d+_(?:TCP|UDP|SCTP)(?:_\w+)?)"
)
"""Variables that Kubernetes injects for a Service named `tidings-serve` or `tidings-serve-…`.

Every container in the namespace gets them. Kubernetes also sets …_PORT, which collides with a
setting, to a URL: see `_SERVICE_URL`.
"""

_SERVICE_URL = re.compile(r"(?:tcp|udp|sctp)://\S+")


_DEFAULTS = f"{__name__}.defaults"


def variable_of(key: str) -> str:
    """Return the environment variable name for a setting key."""
    return f"{PREFIX}_{key.upper()}"


class Setting(EnvironmentOption):
    """An option that can also be set by an environment variable or a file."""

    @property
    def key(self) -> str:
        """The setting's name in a config file."""
        assert self.name is not None, "click names every option"
        return self.name

    @property
    def variable(self) -> str:
        """The setting's environment variable name."""
        return variable_of(self.key)

    def value_from_envvar(self, ctx: click.Context) -> Any:  # noqa: ANN401 -- click's signature
        """Return the variable's value, or None if it is unset or was injected by Kubernetes."""
        value = super().value_from_envvar(ctx)
        is_made = self.key.endswith("port") and _SERVICE_URL.fullmatch(str(value))
        return None if is_made else value

    def handle_parse_result(
        self, ctx: click.Context, opts: Mapping[str, object], args: list[str]
    ) -> tuple[object, list[str]]:
        """Read the value, and name its source if it is invalid."""
        try:
            return super().handle_parse_result(ctx, opts, args)
        except click.BadParameter as error:
            error.param_hint = origin(ctx, self)
            raise


def is_given(context: click.Context, key: str) -> bool:
    """Whether a setting was given, so that its default does not apply."""
    return context.get_parameter_source(key) is not ParameterSource.DEFAULT


def origin(context: click.Context, setting: Setting) -> str:
    """Describe the source of a setting's value, for error messages."""
    match context.get_parameter_source(setting.key):
        case ParameterSource.ENVIRONMENT:
            return f"{setting.variable} in the environment"
        case ParameterSource.DEFAULT_MAP:
            return defaults_of(context)[setting.key].place
        case _:
            return setting.opts[0]


def settings_of(command: click.Command) -> list[Setting]:
    """Return the settings of a command."""
    return [option for option in command.params if isinstance(option, Setting)]


def set_defaults(context: click.Context, defaults: Mapping[str, ResolvedValue]) -> None:
    """Set fallback values, by key, for settings not given as an option or a variable."""
    context.meta[_DEFAULTS] = defaults
    context.default_map = {key: default.value for key, default in defaults.items()}


def defaults_of(context: click.Context) -> Mapping[str, ResolvedValue]:
    """Return the values stored by `set_defaults`."""
    defaults: Mapping[str, ResolvedValue] = context.meta.get(_DEFAULTS, {})
    return defaults


def check_variables(keys: list[str]) -> None:
    """Raise UsageError if a variable has our prefix but is not one of these settings."""
    variables = {key.upper(): variable_of(key) for key in keys}
    for variable in sorted(os.environ):
        name = variable.removeprefix(f"{PREFIX}_")
        if name.startswith(LISTENER_PREFIX.upper()) or _is_kubernetes_variable(variable):
            continue
        if name not in (variable, *variables):
            raise click.UsageError(unknown(f"{variable} in the environment", name, variables))


def _is_kubernetes_variable(variable: str) -> bool:
    if _KUBERNETES_VARIABLE.fullmatch(variable):
        return True
    return variable.endswith("_PORT") and bool(_SERVICE_URL.fullmatch(os.environ[variable]))


def unknown(description: str, name: str, valid_names: Mapping[str, str]) -> str:
    """Return an error that suggests the closest name; `valid_names` maps keys to spellings."""
    import difflib  # noqa: PLC0415 -- a broker with valid settings starts faster

    near = [
        valid_names[like]
        for like in difflib.get_close_matches(name.replace("-", "_"), valid_names, n=1)
    ]
    advice = f"Did you mean {near[0]}?" if near else "--help lists all settings."
    return f"{description} is not a setting. {advice}"


def check_kind(description: str, setting: Setting, value: object) -> None:
    """Reject a value of the wrong type, which click would otherwise convert silently.

    Strings are always accepted, as they are in environment variables.
    """
    if setting.multiple:
        if not (isinstance(value, list) and all(isinstance(item, str) for item in value)):
            raise click.UsageError(
                f'Invalid value for {description}: {value!r} is not a list, such as ["a", "b"].'
            )
        return
    kinds: tuple[type, ...]
    match setting.type:
        case click.types.BoolParamType():
            kinds, expected = (bool, str), "true or false"
        case click.types.IntParamType():
            kinds, expected = (int, str), "an integer"
        case click.types.FloatParamType():
            kinds, expected = (float, int, str), "a number"
        case _:
            kinds, expected = (str,), "a quoted string"
    if type(value) not in kinds:
        raise click.UsageError(f"Invalid value for {description}: {value!r} is not {expected}.")
