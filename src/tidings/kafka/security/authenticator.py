"""Authenticates clients with the SASL mechanism that they choose."""

import asyncio
import logging
from collections import Counter
from collections.abc import Sequence
from random import Random
from typing import TYPE_CHECKING, NamedTuple

from tidings.engine.log import Log
from tidings.errors import Conflict, Indeterminate, InvalidRequest, Unavailable
from tidings.kafka.security.passwords import Passwords
from tidings.kafka.security.users import Users
from tidings.ports import Clock
from tidings.protocol.login.exchange import Accepted, Exchange, LoginRefused, delay_rejection
from tidings.protocol.login.plain import PLAIN, PlainExchange
from tidings.protocol.login.scram import NONCE_BYTES, Scram, ScramExchange
from tidings.protocol.security.settings import OAUTHBEARER, LoginSettings, TokenSettings

if TYPE_CHECKING:
    from tidings.kafka.security.tokens import TokenChecker

logger = logging.getLogger(__name__)

RENEWAL_INTERVAL_S = 1.0
"""The minimum interval between reauthentications of a client."""

SESSION_S_MAX = 10 * 365 * 86_400.0
"""The maximum lifetime of a session that expires. Java clients convert it to 64-bit nanoseconds."""

RETRY_PAUSE_S = 1.0
"""The pause before retrying to store the initial users."""

LOGIN_OUTCOMES = SUCCEEDED, FAILED, EXPIRED = "succeeded", "failed", "expired"
"""The possible login outcomes.

A login counts as expired if the client sent a request after its session ended.
"""


class LoginSession(NamedTuple):
    """An authenticated client."""

    mechanism: str
    user: str
    began_s: float
    ends_s: float | None
    """The session's expiry time on the event loop's clock; None if it never expires."""


def _checker(settings: TokenSettings, clock: Clock) -> TokenChecker:
    # Imported late, because few brokers need it.
    from tidings.kafka.security.tokens import TokenChecker  # noqa: PLC0415

    return TokenChecker(settings, clock.now_ms)


class Authenticator:
    """The SASL mechanisms of this broker."""

    def __init__(
        self,
        log: Log,
        *,
        users: Users,
        passwords: Passwords,
        settings: LoginSettings,
        clock: Clock,
        rng: Random,
    ) -> None:
        """`rng` must be cryptographically secure, like `random.SystemRandom`.

        Raises:
            InvalidRequest: A library for one of the mechanisms is missing.
        """
        self._log = log
        self._settings = settings
        self._rng = rng
        self._users = users
        self._passwords = passwords
        self._has_first_users = asyncio.Event()
        self.mechanisms: Sequence[str] = settings.mechanisms
        """The names of the mechanisms that are offered."""
        self.outcomes: Counter[str] = Counter()
        """The number of logins by outcome; see `LOGIN_OUTCOMES`."""
        self._tokens = None if settings.tokens is None else _checker(settings.tokens, clock)
        if self._tokens is not None:
            self.mechanisms = (*settings.mechanisms, OAUTHBEARER)

    async def prepare(self) -> None:
        """Create the initial users that have never been stored.

        Logins wait until this has finished or failed.
        """
        await self._log.wait_until_recovered()
        for is_there in (False, True):
            # Missing users come first, because logins wait for them.
            for name, password in self._settings.first_users:
                if bool(self._users.credentials(name)) is is_there:
                    await self._introduce(name, password)
            self._has_first_users.set()

    async def _introduce(self, name: str, password: str) -> None:
        reported = ""
        while not self._users.was_introduced(name):
            new = {}
            if not self._users.credentials(name):
                new = await asyncio.get_running_loop().run_in_executor(
                    None, self._users.new_credentials, password
                )
            try:
                await self._users.change(name, new, introduces=True)
            except (Conflict, Unavailable, Indeterminate) as error:
                if str(error) != reported:
                    reported = str(error)
                    logger.warning("the user %r could not be stored yet: %s", name, reported)
                # Existing users must be able to log in, since they may be needed to free space.
                self._has_first_users.set()
                await asyncio.sleep(RETRY_PAUSE_S)
            except InvalidRequest as error:
                logger.error("the user %r cannot be stored: %s", name, error)  # noqa: TRY400
                return
            else:
                if new:
                    logger.info("stored the user %r", name)
                return
        if not self._users.credentials(name):
            logger.info("the user %r was deleted, and is not created again", name)

    async def read_keys(self) -> None:
        """Load the key set before the first client connects, if OAUTHBEARER is enabled."""
        if self._tokens is not None:
            await self._tokens.prepare()

    def begin(self, mechanism: str) -> Exchange:
        """Start an exchange for one of `mechanisms`."""
        if self._tokens is not None and mechanism == OAUTHBEARER:
            return self._tokens.begin()
        if mechanism == PLAIN:
            return PlainExchange(self._passwords.verify)
        return ScramExchange(Scram(mechanism), self._users.find, self._rng.randbytes(NONCE_BYTES))

    def close(self) -> None:
        """Cancel the work that is queued for worker threads."""
        self._passwords.close()
        if self._tokens is not None:
            self._tokens.close()

    async def take(self, exchange: Exchange, message: bytes) -> bytes | Accepted:
        """See `Exchange.take`. Failures are delayed so that their timing reveals nothing."""
        await self._has_first_users.wait()
        began_s = asyncio.get_running_loop().time()
        try:
            return await exchange.take(message)
        except LoginRefused:
            await delay_rejection(began_s)
            raise

    def session(self, mechanism: str, accepted: Accepted) -> LoginSession:
        """Create the session for a successful login."""
        now_s = asyncio.get_running_loop().time()
        limits_s = [accepted.lifetime_s, self._settings.reauth_ms_max / 1000 or None]
        lifetimes_s = [limit_s for limit_s in limits_s if limit_s is not None]
        ends_s = now_s + min(*lifetimes_s, SESSION_S_MAX) if lifetimes_s else None
        return LoginSession(mechanism, accepted.user, now_s, ends_s)
