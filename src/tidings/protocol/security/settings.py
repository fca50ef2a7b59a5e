"""Settings for TLS and logins."""

from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

DEFAULT_RULES = "DEFAULT"
"""The mapping rule that uses a certificate's full distinguished name."""


class ClientAuth(StrEnum):
    """Whether clients need a certificate; the values of Kafka's `ssl.client.auth`."""

    NONE = "none"
    REQUESTED = "requested"
    REQUIRED = "required"


@dataclass(frozen=True, slots=True)
class PemText:
    """The text of a PEM file, given as the value of a setting."""

    text: str = field(repr=False)
    setting: str
    """The name of the setting that holds the text."""

    def __str__(self) -> str:
        return self.setting


PemSource = Path | PemText
"""A source of certificates or keys. `str()` returns a name to use in error messages."""


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """A broker's certificate, and its rules for client certificates."""

    certificate: PemSource
    """The PEM certificate chain, with the broker's certificate first. It may include the key."""
    key: PemSource | None = None
    """The private key in PEM, or None if it is included in `certificate`."""
    key_password: str | None = field(default=None, repr=False)
    """The password of the key."""
    client_authorities: PemSource | None = None
    """The PEM certificates of the CAs that sign client certificates."""
    client_auth: ClientAuth = ClientAuth.NONE
    principal_mapping_rules: str = DEFAULT_RULES
    """See `tidings.kafka.security.certificate_names`."""
    client_authorities_password: str | None = field(default=None, repr=False)
    """The password of `client_authorities`, if that is a Java truststore."""
    key_password_file: Path | None = field(default=None, compare=False)
    """The file with `key_password`, which is read again for a renewed key."""


MECHANISMS = ("SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN")
"""The password-based SASL mechanisms."""

OAUTHBEARER = "OAUTHBEARER"
"""The token-based SASL mechanism."""


@dataclass(frozen=True, slots=True)
class TokenSettings:
    """The rules for validating OAuth tokens."""

    keys: str
    """The URL or file path of the issuer's key set (JWKS)."""
    issuer: str | None = None
    """The required token issuer, or None to accept any."""
    audiences: tuple[str, ...] = ()
    """The accepted token audiences. If empty, tokens must not have an audience."""
    user_claim: str = "sub"
    """The claim that contains the user name."""


@dataclass(frozen=True, slots=True)
class LoginSettings:
    """Authentication settings of SASL listeners."""

    mechanisms: tuple[str, ...] = MECHANISMS
    """The enabled SASL mechanisms."""
    reauth_ms_max: int = 0
    """The maximum session duration before reauthentication. With 0, a session lasts until its token
    expires."""
    tokens: TokenSettings | None = None
    """If set, clients can also log in with OAUTHBEARER."""
    first_users: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    """The names and passwords of users to create at startup, if they do not already exist."""
