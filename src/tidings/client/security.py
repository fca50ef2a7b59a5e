"""TLS, password and token settings for authenticating the client and the broker."""

import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from tidings.errors import InvalidRequest
from tidings.inputs.config_files import read_config_text
from tidings.inputs.paths import read_path
from tidings.inputs.properties import read_properties
from tidings.protocol.security.jaas import read_options
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.protocol.security.settings import PemSource, PemText

PLAIN, OAUTHBEARER = "PLAIN", "OAUTHBEARER"

STORE_TYPES = ("PEM", "PKCS12", "JKS")
"""The supported keystore types. The actual type is detected from the content."""

SCRAMS = ("SCRAM-SHA-256", "SCRAM-SHA-512")

_CERTIFICATES = (
    *("ssl.keystore.certificate.chain", "ssl.certificate.pem"),
    *("ssl.keystore.location", "ssl.certificate.location"),
)
"""The properties that can hold a client certificate, in order of precedence."""


@dataclass(frozen=True, slots=True)
class ClientLogin:
    """The user and credentials of a login."""

    user: str = ""
    secret: str = field(default="", repr=False)
    """The password, or the token for OAUTHBEARER."""
    mechanism: str | None = None
    """The SASL mechanism, or None for the best one that the broker offers."""
    token_file: Path | None = None
    """A file that replaces `secret`. It is read for each login, because tokens are renewed."""


@dataclass(frozen=True, slots=True)
class ClientSecurity:
    """The TLS and login settings of a connection."""

    tls: ssl.SSLContext | None = None
    login: ClientLogin | None = None
    client_id: str = "tidings"
    """The name by which brokers apply quotas, and show group members."""
    has_certificate: bool = False
    """Whether `tls` presents a client certificate."""
    options: tuple[str, ...] = ()
    """The command-line options that gave these settings, for `PrintedCommands`."""

    @property
    def has_credentials(self) -> bool:
        """Whether the client proves an identity, and so may have more rights than others."""
        return self.login is not None or self.has_certificate


OPEN = ClientSecurity()
"""The settings for listeners without TLS or authentication."""


def client_context(
    authorities: PemSource | None = None,
    certificate: PemSource | None = None,
    key: PemSource | None = None,
    key_password: str | None = None,
    *,
    authorities_password: str | None = None,
    checks_name: bool = True,
) -> ssl.SSLContext:
    """Return a TLS context that trusts the given CAs, or the system's CAs by default.

    Raises:
        InvalidRequest: A certificate or key is unusable; the message says why.
    """
    from tidings.protocol.security import certificates  # noqa: PLC0415 -- slow to import

    context = ssl.create_default_context() if authorities is None else _without_authorities()
    if authorities is not None:
        certificates.load_authorities(context, authorities, authorities_password)
    if certificate is not None:
        certificates.load_certificate(context, certificate, key, key_password)
    context.check_hostname = checks_name
    return context


def in_process_context() -> ssl.SSLContext:
    """Return a TLS context for connecting to an in-process broker, without verification."""
    context = _without_authorities()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _without_authorities() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    return context


def read_token(file: Path) -> str:
    """Return the token in a file.

    Raises:
        InvalidRequest: The file cannot be read, or is not text.
    """
    try:
        return read_config_text(file).strip()
    except OSError as error:
        raise InvalidRequest(f"Cannot read {file}: {error.strerror}.") from error
    except UnicodeDecodeError as error:
        raise InvalidRequest(f"{file} is not a text file: {error}") from error


def security_of_file(file: Path) -> ClientSecurity:
    """Read the security settings from a Kafka or librdkafka properties file.

    Raises:
        InvalidRequest: The file cannot be read, or has settings that this client does not support.
    """
    properties = read_client_file(file)
    try:
        return security_of(properties)
    except InvalidRequest as error:
        raise InvalidRequest(f"In {file}: {error}") from error


def read_client_file(file: Path) -> dict[str, str]:
    """Read all settings from a Kafka or librdkafka properties file.

    Raises:
        InvalidRequest: The file cannot be read.
    """
    try:
        properties = read_properties(read_config_text(file))
    except OSError as error:
        raise InvalidRequest(f"Cannot read {file}: {error.strerror}.") from error
    except UnicodeDecodeError as error:
        raise InvalidRequest(f"{file} is not valid UTF-8. Save it as UTF-8.") from error
    except InvalidRequest as error:
        raise InvalidRequest(f"In {file}: {error}") from error
    # Kafka ignores spaces around values as well.
    return {name: value.strip() for name, value in properties.items()}


def security_of(properties: Mapping[str, str]) -> ClientSecurity:
    """Return the security settings in a client's properties, or raise InvalidRequest."""
    name = properties.get("security.protocol", "PLAINTEXT").upper()
    if name not in list(SecurityProtocol):
        raise InvalidRequest(f"unknown security.protocol {name!r}")
    protocol = SecurityProtocol(name)
    return ClientSecurity(
        _context(properties) if protocol.is_encrypted else None,
        _login(properties) if protocol.has_login else None,
        has_certificate=protocol.is_encrypted and _source(properties, *_CERTIFICATES) is not None,
    )


def _context(properties: Mapping[str, str]) -> ssl.SSLContext:
    for store in ("truststore", "keystore"):
        kind = properties.get(f"ssl.{store}.type", "PEM").upper()
        if kind not in STORE_TYPES:
            raise InvalidRequest(
                f"ssl.{store}.type={kind} is not supported; the supported types are "
                f"{', '.join(STORE_TYPES)}. Convert the file with keytool -importkeystore "
                "-deststoretype PKCS12."
            )
    certificate = _source(properties, *_CERTIFICATES)
    key = _source(properties, "ssl.keystore.key", "ssl.key.pem", "ssl.key.location")
    if key is not None and certificate is None:
        raise InvalidRequest(f"the private key has no certificate: add {_CERTIFICATES[0]}")
    authorities = ("ssl.truststore.certificates", "ssl.ca.pem")
    return client_context(
        _source(properties, *authorities, "ssl.truststore.location", "ssl.ca.location"),
        certificate,
        key,
        properties.get("ssl.key.password") or properties.get("ssl.keystore.password"),
        authorities_password=properties.get("ssl.truststore.password"),
        checks_name=properties.get("ssl.endpoint.identification.algorithm", "https")
        not in ("", "none"),
    )


def _source(properties: Mapping[str, str], *names: str) -> PemSource | None:
    """Return the PEM source (a file or inline text) from the first property that is set."""
    for name in names:
        if value := properties.get(name):
            return read_path(value) if name.endswith("location") else PemText(value, name)
    return None


def _login(properties: Mapping[str, str]) -> ClientLogin:
    mechanism = properties.get("sasl.mechanism") or properties.get("sasl.mechanisms") or "GSSAPI"
    if mechanism not in (PLAIN, *SCRAMS):
        raise InvalidRequest(
            f"sasl.mechanism={mechanism} is not one of {', '.join((PLAIN, *SCRAMS))}"
        )
    jaas = read_options(properties.get("sasl.jaas.config", ""))
    user = properties.get("sasl.username") or jaas.get("username", "")
    password = properties.get("sasl.password") or jaas.get("password", "")
    if not user or not password:
        raise InvalidRequest("sasl.jaas.config must have a username and a password")
    return ClientLogin(user, password, mechanism)
