"""The security protocols of listeners, by Kafka's names."""

from enum import StrEnum


class SecurityProtocol(StrEnum):
    """The security protocol of a listener."""

    PLAINTEXT = "PLAINTEXT"
    """Neither encrypted nor with a login."""
    SSL = "SSL"
    """Encrypted by TLS. Clients may authenticate with a certificate."""
    SASL_PLAINTEXT = "SASL_PLAINTEXT"
    """With a login, and not encrypted."""
    SASL_SSL = "SASL_SSL"
    """With a login, and encrypted by TLS."""

    @property
    def is_encrypted(self) -> bool:
        """Whether clients use TLS."""
        return self in (SecurityProtocol.SSL, SecurityProtocol.SASL_SSL)

    @property
    def has_login(self) -> bool:
        """Whether clients log in before anything else."""
        return self in (SecurityProtocol.SASL_PLAINTEXT, SecurityProtocol.SASL_SSL)
