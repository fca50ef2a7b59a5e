"""A certificate authority and token issuer for tests.

It requires the `testing` extra, which installs joserfc and cryptography.
"""

import json
from pathlib import Path

from joserfc import jwt
from joserfc.jwk import ECKey, KeySet

from tidings.ports import Clock
from tidings.protocol.security.certificate_authority import CertificateAuthority
from tidings.system.real_time import RealClock

TOKEN_LIFETIME_S = 3600

KEYS_FILE = "keys.json"


class Authority(CertificateAuthority):
    """Issues certificates and tokens, and stores their files in a folder."""

    def __init__(self, folder: Path, clock: Clock) -> None:
        """Tokens follow the broker's `clock`. TLS libraries check certificates in real time."""
        super().__init__(folder, RealClock())
        self._token_clock = clock
        self._signing_key = ECKey.generate_key("P-256", {"kid": "tests"})
        self.keys = folder / KEYS_FILE
        """The file with the public keys that verify tokens."""
        self.keys.write_text(json.dumps(KeySet([self._signing_key]).as_dict()), "utf-8")

    def token(self, name: str, *, expired: bool = False) -> str:
        """Issue a token to a user."""
        now_s = self._token_clock.now_ms() // 1000
        issued_s = now_s - 2 * TOKEN_LIFETIME_S if expired else now_s
        claims = {"sub": name, "iat": issued_s, "exp": issued_s + TOKEN_LIFETIME_S}
        return jwt.encode({"alg": "ES256", "kid": "tests"}, claims, self._signing_key)
