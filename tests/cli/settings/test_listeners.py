"""Tests for per-listener settings and inline certificates."""

from collections.abc import Callable
from pathlib import Path

import pytest
import trustme

from tests.cli.settings.test_serve import Command, command
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.security.settings import MECHANISMS, ClientAuth, PemText

__all__ = ["command"]

TWO_LISTENERS = "INSIDE=SSL://h:1,out-side=SASL_SSL://h:2"


@pytest.fixture
def issue_certificate(tmp_path: Path) -> Callable[[str], str]:
    """Return a function that writes a certificate and its key, and returns the path."""
    authority = trustme.CA()

    def issue_certificate(name: str) -> str:
        file = tmp_path / f"{name}.pem"
        file.write_bytes(authority.issue_cert(name).private_key_and_cert_chain_pem.bytes())
        return str(file)

    return issue_certificate


def listener_differences(settings: BrokerSettings) -> list[object]:
    """Return the settings in which the two listeners differ."""
    inside, outside = settings.listeners
    tls = settings.tls_of(inside), settings.tls_of(outside)
    return [
        *[(str(config.certificate), config.client_auth) for config in tls if config is not None],
        settings.login_of(inside).mechanisms == settings.login.mechanisms,
        settings.login_of(outside).mechanisms,
        settings.login_of(outside).reauth_ms_max,
    ]


def test_listener_settings_work_as_option_variable_and_file_entry(
    command: Command, issue_certificate: Callable[[str], str]
) -> None:
    default_certificate, listener_certificate = (
        issue_certificate("shared"),
        issue_certificate("own"),
    )
    expected = [
        (default_certificate, ClientAuth.REQUIRED),
        (listener_certificate, ClientAuth.NONE),
        True,
        ("PLAIN",),
        60_000,
    ]
    base = [
        "--listen",
        TWO_LISTENERS,
        "--ssl-keystore-location",
        default_certificate,
        "--ssl-client-auth",
        "required",
    ]
    overrides = {
        "ssl.keystore.location": listener_certificate,
        "sasl.enabled.mechanisms": "plain",
        "connections.max.reauth.ms": "1m",
    }

    def with_spelling(prefix: str, separator: str) -> dict[str, str]:
        return {prefix + name.replace(".", separator): value for name, value in overrides.items()}

    options = with_spelling("--listener-name-out-side-", "-")
    dotted = with_spelling("--listener.name.out-side.", ".")
    variables = {
        name.upper(): value
        for name, value in with_spelling("tidings_serve_listener_name_out_side_", "_").items()
    }
    lines = "\n".join(
        f'{n} = "{v}"' for n, v in with_spelling("listener.name.out-side.", ".").items()
    )
    flat = "\n".join(
        f'{n} = "{v}"' for n, v in with_spelling("listener_name_out_side_", "_").items()
    )
    for settings, _ in (
        command.startup_config(*base, *[word for pair in options.items() for word in pair]),
        command.startup_config(*base, *[f"{name}={value}" for name, value in dotted.items()]),
        command.startup_config(*base, variables=variables),
        command.startup_config(*base, file=lines),
        command.startup_config(*base, file=flat),
    ):
        assert listener_differences(settings) == expected


def test_listener_option_overrides_its_variable(command: Command) -> None:
    name = "listener_name_inside_connections_max_reauth_ms"
    variables = {f"TIDINGS_SERVE_{name.upper()}": "2"}
    for options, expected in (
        (["--listener-name-INSIDE-connections-max-reauth-ms", "1"], 1),
        ([], 2),
    ):
        settings, _ = command.startup_config(
            "--listen",
            "INSIDE=SASL_PLAINTEXT://h:1",
            *options,
            variables=variables,
            file=f"{name} = 3",
        )
        assert settings.login_of(settings.listeners[0]).reauth_ms_max == expected


def test_sasl_listener_ignores_global_ssl_client_auth(
    command: Command, issue_certificate: Callable[[str], str]
) -> None:
    base = ["--listen", "SASL_SSL://h:2", "--ssl-keystore-location", issue_certificate("broker")]
    listener_option = ["--listener-name-sasl_ssl-ssl-client-auth", "required"]
    for options, expected in (
        ([], ClientAuth.NONE),
        (listener_option, ClientAuth.REQUIRED),
    ):
        settings, _ = command.startup_config(*base, *options, file='ssl_client_auth = "required"')
        tls = settings.tls_of(settings.listeners[0])
        assert tls is not None
        assert tls.client_auth is expected


def test_listener_certificate_works_without_global_one(
    command: Command, issue_certificate: Callable[[str], str]
) -> None:
    certificate = issue_certificate("own")
    settings, _ = command.startup_config(
        "--listen", "a=SASL_SSL://h:2", "--listener-name-a-ssl-keystore-location", certificate
    )
    assert settings.tls is None
    assert settings.own_tls is not None
    assert str(settings.own_tls.certificate) == certificate


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        (
            ["--listener-name-b-ssl-client-auth", "none"],
            "Did you mean --listener-name-a-ssl",
        ),
        (["--listener-name-a-ssl-client-auth", "maybe"], "--listener-name-a-ssl-client-auth: "),
        (["--listener-name-a-ssl-client-auth"], "--listener-name-a-ssl-client-auth needs a value"),
        (["--listener-name-a-port", "1"], "is not a setting"),
        (["--listener-name-a-sasl-oauthbearer-expected-issuer", "x"], "requires a key set"),
    ],
)
def test_invalid_listener_setting_is_rejected(
    command: Command, options: list[str], reason: str
) -> None:
    assert reason in " ".join(command.usage_error("--listen", "a=SASL_SSL://h:1", *options).split())


def test_certificates_and_keys_can_be_inline_values(
    command: Command, issue_certificate: Callable[[str], str]
) -> None:
    text = Path(issue_certificate("broker")).read_text()
    key, chain = text.split("-----BEGIN CERTIFICATE", 1)
    chain = f"-----BEGIN CERTIFICATE{chain}"
    names = ("KEYSTORE_KEY", "KEYSTORE_CERTIFICATE_CHAIN", "TRUSTSTORE_CERTIFICATES")
    texts = dict(zip(names, (key, chain, chain), strict=True))
    variables = {f"TIDINGS_SERVE_SSL_{name}": text for name, text in texts.items()}
    settings, _ = command.startup_config("--listen", "SSL://h:1", variables=variables)
    assert settings.tls is not None
    assert settings.tls.key == PemText(key.strip(), "--ssl-keystore-key")
    assert "PRIVATE" not in repr(settings)
    message = command.usage_error(
        "--ssl-keystore-location", issue_certificate("b"), variables=variables
    )
    assert "conflict" in " ".join(message.split())
    assert "does not contain PEM data" in command.usage_error("--ssl-keystore-key", "secret")
    message = command.usage_error("--ssl-key-password", "x")
    assert "requires a private key" in " ".join(message.split())


def test_sasl_mechanisms_can_differ_per_listener(command: Command, tmp_path: Path) -> None:
    keys = tmp_path / "keys.json"
    keys.touch()
    jwks_option = "--sasl-oauthbearer-jwks-endpoint-url", str(keys)
    listeners = ",".join(f"{name}=SASL_PLAINTEXT://h:{port}" for port, name in enumerate("abc", 1))
    settings, _ = command.startup_config(
        *("--listen", listeners, *jwks_option),
        *("--listener-name-a-sasl-enabled-mechanisms", "oauthbearer"),
        *("--listener-name-b-sasl-enabled-mechanisms", "PLAIN"),
    )
    logins = [settings.login_of(item) for item in settings.listeners]
    assert [(item.mechanisms, item.tokens is not None) for item in logins] == [
        ((), True),
        (("PLAIN",), False),
        (MECHANISMS, True),
    ]
    login = command.startup_config(
        "--listen", listeners, "--sasl-enabled-mechanisms", "OAUTHBEARER", *jwks_option
    ).settings.login
    assert login.mechanisms == ()
    message = command.usage_error("--sasl-enabled-mechanisms", "OAUTHBEARER")
    assert "Add --sasl-oauthbearer-jwks-endpoint-url" in " ".join(message.split())
