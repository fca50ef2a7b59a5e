"""The security protocols of listeners, named as in Kafka."""

from enum import StrEnum

TLS_RECORD_BYTES = 16 * 1024
"""The maximum size of a TLS record."""


class SecurityProtocol(StrEnum):
    """The security protocol of a listener."""

    PLAINTEXT = "PLAINTEXT"
    """No encryption and no authentication."""
    SSL = "SSL"
    """Encrypted with TLS. Clients may authenticate with a certificate."""
    SASL_PLAINTEXT = "SASL_PLAINTEXT"
    """SASL authentication without encryption."""
    SASL_SSL = "SASL_SSL"
    """SASL authentication over TLS."""

    @property
    def is_encrypted(self) -> bool:
        """Whether clients use TLS."""
        return self in (SecurityProtocol.SSL, SecurityProtocol.SASL_SSL)

    @property
    def has_login(self) -> bool:
        """Whether clients must authenticate with SASL."""
        return self in (SecurityProtocol.SASL_PLAINTEXT, SecurityProtocol.SASL_SSL)
