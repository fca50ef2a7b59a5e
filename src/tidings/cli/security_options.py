"""Options for connecting to a broker: TLS, a user, a certificate or a properties file.

Every command that connects to a broker has these options. The values are stored in click's context,
so commands need not pass them on.
"""

import os
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import click
from click.core import ParameterSource

from tidings.cli.ignored_options import warn_if_given
from tidings.cli.settings.values import EnvironmentOption, FilePath, Word
from tidings.client.security import (
    OAUTHBEARER,
    OPEN,
    PLAIN,
    SCRAMS,
    ClientLogin,
    ClientSecurity,
    client_context,
    read_client_file,
    read_token,
    security_of_file,
)
from tidings.errors import InvalidRequest
from tidings.inputs.addresses import Address, read_addresses

PASSWORD_VARIABLE = "TIDINGS_PASSWORD"  # noqa: S105 -- its name
"""The environment variable for the password. An option would be visible in the process list."""

CONNECTION_OPTIONS = (
    "--tls --ca-file --certificate --user --mechanism --token-file --command-config"
)

_FILE = FilePath(exists=True, dir_okay=False)

_KEPT = f"{__name__}.values"
"""The key in click's context under which the option values are stored."""


def _keep(context: click.Context, parameter: click.Parameter, value: object) -> None:
    """Store an option's value. The command line of a group or its command overrides a variable."""
    source, kept = (
        context.get_parameter_source(str(parameter.name)),
        context.meta.setdefault(_KEPT, {}),
    )
    if source is ParameterSource.COMMANDLINE:
        kept[parameter.name] = value
    elif source is not ParameterSource.DEFAULT:
        kept.setdefault(parameter.name, value)


def connection_options[Command: Callable[..., object]](command: Command) -> Command:
    """Add the TLS and login options to a command or group."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def command_config_option[Command: Callable[..., object]](
    *other_names: str,
) -> Callable[[Command], Command]:
    """Return the `--command-config` option."""
    return click.option(
        "--command-config",
        *other_names,
        "command_config",
        cls=EnvironmentOption,
        type=_FILE,
        envvar="TIDINGS_COMMAND_CONFIG",
        show_envvar=True,
        expose_value=False,
        callback=_keep,
        help="A properties file with connection settings, as used by Kafka's own tools.",
    )


_OPTIONS = [
    click.option(
        "--tls",
        is_flag=True,
        expose_value=False,
        callback=_keep,
        help="Use TLS. The broker's certificate is verified with the system's CAs, or with "
        "--ca-file.",
    ),
    click.option(
        "--ca-file",
        type=_FILE,
        expose_value=False,
        callback=_keep,
        help="A PEM file with the CA of the broker's certificate. Implies --tls.",
    ),
    click.option(
        "--certificate",
        type=_FILE,
        expose_value=False,
        callback=_keep,
        help="A PEM file with a client certificate and its private key. Implies --tls.",
    ),
    click.option(
        "--user",
        cls=EnvironmentOption,
        envvar="TIDINGS_USER",
        show_envvar=True,
        expose_value=False,
        callback=_keep,
        help=f"Log in as this user. The password comes from {PASSWORD_VARIABLE} or a prompt.",
    ),
    click.option(
        "--mechanism",
        type=Word((*SCRAMS, PLAIN)),
        expose_value=False,
        callback=_keep,
        help="The SASL mechanism. Default: the strongest that the broker offers. PLAIN is chosen "
        "only over TLS.",
    ),
    click.option(
        "--token-file",
        type=_FILE,
        expose_value=False,
        callback=_keep,
        help="Log in with the token in this file (OAUTHBEARER). It is read again for each new "
        "connection.",
    ),
    command_config_option(),
]


def security_settings() -> ClientSecurity:
    """Return the TLS and login settings of the running command.

    Raises:
        UsageError: The options conflict, or a file cannot be used.
    """
    options: dict[str, object] = click.get_current_context().meta.get(_KEPT, {})
    try:
        return replace(_security(options), options=security_words()) if options else OPEN
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error


def security_words() -> tuple[str, ...]:
    """Return the options that repeat the running command's TLS and login, also from variables."""
    words: list[str] = []
    for name, value in click.get_current_context().meta.get(_KEPT, {}).items():
        words += [f"--{name.replace('_', '-')}", *([] if value is True else [str(value)])]
    return tuple(words)


def http_security_settings() -> ClientSecurity:
    """Like `security_settings`, for a command that sends only HTTP requests."""
    warn_if_given("--mechanism", "on HTTP requests")
    return security_settings()


def is_password_missing() -> bool:
    """Return whether a password prompt would be needed."""
    options = click.get_current_context().meta.get(_KEPT, {})
    return (
        "user" in options and "token_file" not in options and not os.environ.get(PASSWORD_VARIABLE)
    )


def bootstrap_addresses(addresses: Sequence[Address]) -> Sequence[Address]:
    """Return the value of `--broker`, or else `bootstrap.servers` from the properties file.

    Raises:
        UsageError: The file cannot be used.
    """
    context = click.get_current_context()
    file = context.meta.get(_KEPT, {}).get("command_config")
    ancestor: click.Context | None = context
    while ancestor is not None:
        if ancestor.get_parameter_source("broker") not in {None, ParameterSource.DEFAULT}:
            return addresses
        ancestor = ancestor.parent
    try:
        written = read_client_file(file).get("bootstrap.servers") if file else None
        return read_addresses(written) if written else addresses
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error


def _security(options: dict[str, object]) -> ClientSecurity:
    file = options.get("command_config")
    if isinstance(file, Path):
        others = [f"--{name.replace('_', '-')}" for name in options if name != "command_config"]
        if others:
            raise click.UsageError(f"--command-config and {others[0]} cannot be combined.")
        return security_of_file(file)
    authorities, certificate = options.get("ca_file"), options.get("certificate")
    assert authorities is None or isinstance(authorities, Path), "guaranteed by the option's type"
    assert certificate is None or isinstance(certificate, Path), "guaranteed by the option's type"
    is_encrypted = bool(options.get("tls") or authorities or certificate)
    return ClientSecurity(
        client_context(authorities, certificate) if is_encrypted else None,
        _login(options),
        has_certificate=certificate is not None,
    )


def _login(options: dict[str, object]) -> ClientLogin | None:
    token, user, mechanism = (options.get(name) for name in ("token_file", "user", "mechanism"))
    if isinstance(token, Path):
        if user is not None:
            raise click.UsageError("--user and --token-file cannot be combined.")
        warn_if_given("--mechanism", "with --token-file")
        # A pipe, such as that of a process substitution, can be read only once.
        file = token if token.is_file() else None
        return ClientLogin(secret=read_token(token), mechanism=OAUTHBEARER, token_file=file)
    if user is None:
        if mechanism is not None:
            raise click.UsageError("--mechanism requires --user.")
        return None
    password = os.environ.get(PASSWORD_VARIABLE) or click.prompt(
        f"Password for {user}", hide_input=True, err=True
    )
    return ClientLogin(str(user), password, None if mechanism is None else str(mechanism))
