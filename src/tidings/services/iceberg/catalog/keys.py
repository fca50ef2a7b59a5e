"""Temporary access keys that any broker in the cluster can verify without storing them.

A key consists of an id, which encodes the key's purpose, and a secret that only brokers can derive
from the id.
"""

import hmac
import random
from base64 import urlsafe_b64decode, urlsafe_b64encode
from hashlib import sha256

import msgspec

from tidings.engine.log import Log
from tidings.errors import Conflict
from tidings.ports import Clock

SECRET = "table-secret"  # noqa: S105 -- the name of the document
SECRET_BYTES = 32

KEY_MS = 60 * 60 * 1000
"""How long a key is valid."""

CLOCK_SKEW_MS_MAX = 15 * 60 * 1000
"""The maximum time by which the issuing broker's clock may be ahead."""


class UserKey(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Identifies a user who has logged in."""

    expires_ms: int
    user: str
    password_version: int
    """See `Grant`."""


class TableKey(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Lets one principal read the files of one table."""

    expires_ms: int
    topic_id: bytes
    principal: str
    password_version: int | None
    """See `Grant`. None if the key was issued without a login."""


Use = UserKey | TableKey


class AccessKey(msgspec.Struct, frozen=True):
    """An issued key."""

    key_id: str
    secret: str
    expires_ms: int


class Keys:
    """Issues and verifies keys."""

    def __init__(self, log: Log, clock: Clock, rng: random.Random) -> None:
        self._log = log
        self._clock = clock
        self._rng = rng

    async def make[T: (UserKey, TableKey)](self, use: type[T], *parts: object) -> AccessKey:
        """Return a new key.

        Raises:
            Unavailable, Indeterminate: The brokers have no secret yet, and storing one failed.
        """
        purpose = use(self._clock.now_ms() + KEY_MS, *parts)  # type: ignore[arg-type]  # by position
        key_id = urlsafe_b64encode(msgspec.msgpack.encode(purpose)).decode().rstrip("=")
        return AccessKey(
            key_id, _secret_of(key_id, await self._common_secret()), purpose.expires_ms
        )

    async def _common_secret(self) -> bytes:
        document = self._log.state.shared.by_name.get(SECRET)
        if document is None:
            try:
                secret = self._rng.randbytes(SECRET_BYTES)
                await self._log.save_documents({SECRET: secret}, versions={SECRET: 0})
            except Conflict:
                pass
            document = self._log.state.shared.by_name[SECRET]
        return document.content

    async def open[T: (UserKey, TableKey)](self, key_id: str, use: type[T]) -> tuple[T, str] | None:
        """Return the purpose and secret of a key, or None if it is invalid or has expired."""
        if self._log.state.shared.by_name.get(SECRET) is None:
            # Another broker may just have created the secret.
            await self._log.barrier()
        common = self._log.state.shared.by_name.get(SECRET)
        if common is None:
            return None
        try:
            padded = key_id + "=" * (-len(key_id) % 4)
            purpose = msgspec.msgpack.decode(urlsafe_b64decode(padded), type=use)
        except ValueError, msgspec.DecodeError:
            return None
        if not 0 < purpose.expires_ms - self._clock.now_ms() <= KEY_MS + CLOCK_SKEW_MS_MAX:
            return None
        return purpose, _secret_of(key_id, common.content)


def _secret_of(key_id: str, common: bytes) -> str:
    digest = hmac.digest(common, key_id.encode(), sha256)
    return urlsafe_b64encode(digest).decode().rstrip("=")
