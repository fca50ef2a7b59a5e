"""Builds the TLS and SASL settings of the broker and of each listener."""

import os
import re
from dataclasses import replace
from pathlib import Path
from typing import cast

import click

from tidings.cli.settings.listener_overrides import Values
from tidings.cli.settings.resolution import is_given, origin
from tidings.cli.settings.security import SECURITY_SETTINGS, USERS_VARIABLE
from tidings.cli.settings.sources import kafka_translation
from tidings.inputs.config_files import COLLECTION_BYTES_MAX
from tidings.kafka.settings import BrokerSettings, ListenerSettings
from tidings.kafka_config.files import read_text
from tidings.kafka_config.saved_users import saved_users
from tidings.protocol.security.principal import ANONYMOUS
from tidings.protocol.security.settings import (
    OAUTHBEARER,
    ClientAuth,
    LoginSettings,
    PemSource,
    TlsSettings,
    TokenSettings,
)

_KEYSTORE = ("ssl_keystore_location", "ssl_keystore_certificate_chain")
_KEY_SETTINGS = (
    "ssl_key_location",
    "ssl_keystore_key",
    "ssl_key_password",
    "ssl_key_password_file",
)


def secured(
    context: click.Context, listener: ListenerSettings, values: Values, own: Values
) -> ListenerSettings:
    """Return the listener with its overrides applied.

    Raises:
        UsageError: The overrides conflict, or a file cannot be read.
    """
    tls = login = None
    if any(key.startswith("ssl_") for key in own):
        if any(key in own for key in _KEYSTORE):
            # A listener with its own certificate must not inherit the broker's private key.
            values = values | dict.fromkeys((*_KEYSTORE, *_KEY_SETTINGS))
        if listener.protocol.has_login:
            values = values | {"ssl_client_auth": ClientAuth.NONE.value}
        tls = tls_settings(context, values, own)
    if any(not key.startswith("ssl_") for key in own):
        login = login_settings(context, values, own)
    return replace(listener, tls=tls, login=login)


def tls_settings(context: click.Context, values: Values, own: Values) -> TlsSettings | None:
    """Return the TLS settings with a listener's `own` overrides; None without a certificate.

    Raises:
        UsageError: Two settings conflict, or the password file cannot be read.
    """
    values = values | own
    if values["ssl_truststore_password"] and values["ssl_truststore_location"] is None:
        raise click.UsageError(
            f"{_place(context, 'ssl_truststore_password', own)} requires a truststore. Add "
            "--ssl-truststore-location."
        )
    certificate = _source(values, "ssl_keystore_certificate_chain", "ssl_keystore_location")
    password, password_file = values["ssl_key_password"], values["ssl_key_password_file"]
    if certificate is None:
        if password is not None:
            raise click.UsageError(
                f"{_place(context, 'ssl_key_password', own)} requires a private key. Add "
                "--ssl-keystore-location."
            )
        return None
    if password_file is not None:
        if password is not None:
            raise _contradiction("ssl_key_password", "ssl_key_password_file")
        password = read_text(password_file).rstrip("\r\n")
    return TlsSettings(
        certificate,
        _source(values, "ssl_keystore_key", "ssl_key_location"),
        password,
        _source(values, "ssl_truststore_certificates", "ssl_truststore_location"),
        ClientAuth(values["ssl_client_auth"]),
        values["ssl_principal_mapping_rules"],
        values["ssl_truststore_password"],
        password_file,
    )


def _source(values: Values, text_key: str, file_key: str) -> PemSource | None:
    """Return the source of certificates or keys: a setting's value, or the file that it names."""
    text, file = values[text_key], values[file_key]
    if text is not None and file is not None:
        raise _contradiction(text_key, file_key)
    return cast("PemSource | None", text or file)


def _contradiction(*keys: str) -> click.UsageError:
    both = " and ".join(map(_option, keys))
    return click.UsageError(f"{both} conflict. Remove one of them.")


def _place(context: click.Context, key: str, own: Values) -> str:
    """Return the source of a setting, for a message."""
    if key in own:
        return f"{_option(key)} of a listener"
    return next(origin(context, setting) for setting in SECURITY_SETTINGS if setting.key == key)


def _option(key: str) -> str:
    return f"--{key.replace('_', '-')}"


def login_settings(context: click.Context, values: Values, own: Values) -> LoginSettings:
    """Return the SASL settings with a listener's `own` overrides.

    Raises:
        UsageError: The initial users file is unreadable or malformed.
    """
    merged = values | own
    mechanisms, tokens = merged["sasl_enabled_mechanisms"], _token_settings(context, merged, own)
    if OAUTHBEARER in mechanisms and tokens is None:
        raise click.UsageError(
            f"{_place(context, 'sasl_enabled_mechanisms', own)} includes {OAUTHBEARER}, but no "
            "key set is configured. Add --sasl-oauthbearer-jwks-endpoint-url."
        )
    if "sasl_enabled_mechanisms" in own and OAUTHBEARER not in mechanisms:
        # The configured key set is meant for other listeners.
        tokens = None
    translation = kafka_translation(context)
    users = (translation.users if translation else {}) | saved_users()
    users |= dict(_first_users(values["users_file"]))
    return LoginSettings(
        tuple(mechanism for mechanism in mechanisms if mechanism != OAUTHBEARER),
        merged["connections_max_reauth_ms"],
        tokens,
        tuple(users.items()),
    )


def _first_users(file: Path | None) -> tuple[tuple[str, str], ...]:
    """Return the initial users from the file, or else from the environment variable."""
    where = str(file or USERS_VARIABLE)
    text = read_text(file, COLLECTION_BYTES_MAX) if file else os.environ.get(USERS_VARIABLE, "")
    if not text.strip():
        return ()
    # Imported late: a broker without users starts faster without it.
    from tidings.kafka.security.users import NAME_CHARACTERS_MAX  # noqa: PLC0415

    users: dict[str, str] = {}
    for number, line in enumerate(re.split(r"\r\n?|\n", text), 1):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        name, _, password = (part.strip() for part in line.partition(":"))
        # The message omits the line, which may contain a password.
        if not name or not password:
            raise click.UsageError(f"Line {number} of {where} is invalid. Use NAME:PASSWORD.")
        if name in users:
            raise click.UsageError(f"Line {number} of {where} repeats a user.")
        if len(name) > NAME_CHARACTERS_MAX:
            raise click.UsageError(
                f"Line {number} of {where} has a name longer than {NAME_CHARACTERS_MAX} characters."
            )
        users[name] = password
    return tuple(users.items())


_TOKENS = [
    f"sasl_oauthbearer_{name}"
    for name in ("jwks_endpoint_url", "expected_issuer", "expected_audience", "sub_claim_name")
]


def _token_settings(context: click.Context, values: Values, own: Values) -> TokenSettings | None:
    keys, issuer, audiences, claim = (values[key] for key in _TOKENS)
    if keys is None:
        for key in _TOKENS:
            if key in own or is_given(context, key):
                raise click.UsageError(
                    f"{_place(context, key, own)} requires a key set. Add "
                    "--sasl-oauthbearer-jwks-endpoint-url."
                )
        return None
    expected_audiences = tuple(
        audience.strip() for audience in (audiences or "").split(",") if audience.strip()
    )
    return TokenSettings(keys, issuer, expected_audiences, claim)


def secret_files(values: Values, settings: BrokerSettings) -> list[Path]:
    """Return the configured files that contain passwords or private keys."""
    names = ("users_file", "ssl_key_password_file", "cluster_secret_file")
    tls = [settings.tls, *(item.tls for item in settings.every_listener)]
    files = [values[name] for name in names]
    files += [item.key or item.certificate for item in tls if item is not None]
    return list(dict.fromkeys(item for item in files if isinstance(item, Path)))


def check_first_users(settings: BrokerSettings) -> None:
    """Check that the initial users have a listener on which to log in.

    Raises:
        UsageError: Initial users are configured, but no listener uses SASL.
    """
    if settings.login.first_users and not any(
        listener.protocol.has_login for listener in settings.every_listener
    ):
        raise click.UsageError(
            f"--users-file, {USERS_VARIABLE} or a start script defines users, but there is no SASL "
            "listener. Add one: --listen SASL_SSL://HOST:PORT."
        )


def check_super_users(settings: BrokerSettings) -> None:
    """Check that a super user can log in, if ACLs are checked.

    Raises:
        UsageError: No super user can log in, so every request would be denied.
    """
    if not settings.super_users or settings.allow_everyone_if_no_acl_found:
        return
    if ANONYMOUS not in settings.super_users and not any(
        listener.protocol.has_login
        or (
            (tls := settings.tls_of(listener)) is not None
            and tls.client_auth is not ClientAuth.NONE
        )
        for listener in settings.every_listener
    ):
        raise click.UsageError(
            f"--super-users lists {'; '.join(settings.super_users)}, but no listener "
            f"authenticates clients, so every client would be {ANONYMOUS} and denied all access. "
            "Add a SASL listener: --listen NAME=SASL_SSL://HOST:PORT."
        )
