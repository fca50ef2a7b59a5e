"""OAUTHBEARER (RFC 7628): the client sends a JSON Web Token from an identity provider.

The provider's key set is at a URL or in a file. It is reloaded periodically, and when a token names
an unknown key. The cryptography is done by joserfc, from the `oauth` extra.
"""

import asyncio
import logging
import re
import sys
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from typing import TYPE_CHECKING, Any
from urllib.error import HTTPError
from urllib.parse import urlsplit
from urllib.request import urlopen

from tidings.errors import InvalidRequest
from tidings.inputs.config_files import parse_json, read_config_bytes
from tidings.inputs.paths import path_of_url
from tidings.inputs.text import decode_text
from tidings.protocol.login.exchange import Accepted, LoginRefused, RefusedWithChallenge
from tidings.protocol.login.scram import decode_name
from tidings.protocol.security.settings import TokenSettings
from tidings.system import extras

if TYPE_CHECKING:
    from joserfc.jwk import Key

logger = logging.getLogger(__name__)

ALGORITHMS = (
    *("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    *("ES256", "ES384", "ES512", "EdDSA", "Ed25519"),
)
"""The accepted signature algorithms, all of them asymmetric."""

CLOCK_SKEW_S = 30
"""The allowed clock skew between the broker and the identity provider."""

KEYS_MAX_AGE_S = 3600.0
"""The key set is reloaded after this time."""

KEYS_MIN_AGE_S = 10.0
"""The minimum interval between reloads caused by an unknown key."""

FETCH_TIMEOUT_S = 5.0

KEYS_BYTES_MAX = 1024 * 1024

KEYS_TRIED_MAX = 16
"""The maximum number of keys to try for a token without a key id."""

ERROR_CHALLENGE = b'{"status":"invalid_token"}'
"""The response to a token that is refused for any reason (RFC 7628, 3.2.2)."""

_MESSAGE = re.compile(
    rb"[ny],(?:a=(?P<authzid>[^,]+))?,\x01"
    rb"(?:[A-Za-z]+=[^\x01]*\x01)*?auth=(?i:bearer) +(?P<token>[\w.=~+/-]+)\x01"
    rb"(?:[A-Za-z]+=[^\x01]*\x01)*\x01"
)


def require_joserfc() -> None:
    """Check that joserfc is installed.

    Raises:
        InvalidRequest: joserfc is missing; the message says how to install it.
    """
    extras.OAUTH.require("SASL/OAUTHBEARER")


class TokenChecker:
    """Verifies JSON Web Tokens against the provider's key set."""

    def __init__(self, settings: TokenSettings, now_ms: Callable[[], int]) -> None:
        """`now_ms` is the wall clock."""
        require_joserfc()
        self._settings = settings
        self._now_ms = now_ms
        self._thread = ThreadPoolExecutor(1, "key set")
        self._keys: Sequence[Key] | None = None
        # When the keys were last read, in loop time.
        self._asked_s = 0.0
        self._turn = asyncio.Lock()

    async def prepare(self) -> None:
        """Load the keys before the first client connects. A failure is logged."""
        try:
            await self._fresh_keys(KEYS_MAX_AGE_S)
        except LoginRefused as refusal:
            logger.warning("users cannot log in with tokens yet: %s", refusal)

    def begin(self) -> TokenExchange:
        """Start a new OAUTHBEARER exchange."""
        return TokenExchange(self)

    def close(self) -> None:
        """Stop loading keys."""
        self._thread.shutdown(wait=False, cancel_futures=True)

    async def check(self, token: str) -> Accepted:
        """Verify a token, and return its user and remaining lifetime.

        Raises:
            LoginRefused: The token is invalid.
        """
        from joserfc import errors  # noqa: PLC0415 -- an extra

        try:
            claims = await self._claims(token)
            self._validate(claims)
        except errors.ExpiredTokenError as error:
            raise LoginRefused("its token has expired") from error
        except (errors.JoseError, ValueError, TypeError, AttributeError) as error:
            # The last two occur because joserfc accepts any JSON value as a header.
            raise LoginRefused(f"its token was rejected: {error}") from error
        # Python's JSON parser also accepts NaN, Infinity and integers of any size.
        if not claims["exp"] <= sys.float_info.max:
            raise LoginRefused("its token has no valid expiry time")
        lifetime_s = claims["exp"] - self._now_ms() / 1000
        # Allow at least one second, for a token that is valid only thanks to the clock skew
        # tolerance.
        return Accepted(str(claims[self._settings.user_claim]), b"", max(1.0, lifetime_s))

    async def _claims(self, token: str) -> dict[str, Any]:
        """Verify a token's signature, and return its claims.

        Raises:
            LoginRefused: There are no keys, or none of them signed the token.
            JoseError, ValueError: The token is malformed.
        """
        from joserfc import errors, jws, jwt  # noqa: PLC0415 -- an extra

        registry = jws.JWSRegistry(algorithms=ALGORITHMS, strict_check_header=False)
        key_id = jws.extract_compact(token.encode(), registry=registry).headers().get("kid")
        # The issuer may have rotated its key.
        for age_s in (KEYS_MAX_AGE_S, KEYS_MIN_AGE_S):
            for key in _fitting(await self._fresh_keys(age_s), key_id):
                try:
                    return jwt.decode(token, key, registry=registry).claims
                except errors.JoseError:
                    if key_id is not None:
                        raise
        raise LoginRefused("its token is not signed with a known key")

    def _validate(self, claims: dict[str, Any]) -> None:
        """Validate a token's claims.

        Raises:
            LoginRefused, JoseError: The token has expired, or is not meant for this broker.
        """
        from joserfc.jwt import ClaimsOption, JWTClaimsRegistry  # noqa: PLC0415 -- an extra

        settings = self._settings
        required = dict.fromkeys(("exp", "iat", settings.user_claim), ClaimsOption(essential=True))
        if settings.issuer is not None:
            required["iss"] = ClaimsOption(essential=True, value=settings.issuer)
        if settings.audiences:
            required["aud"] = ClaimsOption(essential=True, values=list(settings.audiences))
        now_s = self._now_ms() // 1000
        JWTClaimsRegistry(now=now_s, leeway=CLOCK_SKEW_S, **required).validate(claims)
        if not settings.audiences and claims.get("aud") is not None:
            # Otherwise another service could log in here by replaying tokens that were issued for
            # it.
            raise LoginRefused(
                f"its token is only for the audience {claims['aud']!r}. If that is this broker,"
                " name it with --sasl-oauthbearer-expected-audience"
            )

    async def _fresh_keys(self, age_s: float) -> Sequence[Key]:
        """Return the keys, after trying to reload them if they are older than `age_s`.

        Raises:
            LoginRefused: No keys are available.
        """
        async with self._turn:
            loop = asyncio.get_running_loop()
            if self._keys is None or loop.time() - self._asked_s > age_s:
                self._asked_s = loop.time()
                try:
                    self._keys = await loop.run_in_executor(
                        self._thread, read_keys, self._settings.keys
                    )
                except InvalidRequest as error:
                    if self._keys is None:
                        raise LoginRefused(str(error)) from error
            return self._keys


def _fitting(keys: Sequence[Key], key_id: object) -> Sequence[Key]:
    """Return the candidate signing keys for a token. Both keys and tokens may omit the key id."""
    if key_id is None:
        return keys[:KEYS_TRIED_MAX]
    matching = [key for key in keys if key.kid == key_id]
    return matching or [key for key in keys if key.kid is None][:1]


def read_keys(location: str) -> Sequence[Key]:
    """Load the keys from a URL or a file.

    Raises:
        InvalidRequest: No usable key was found; the message has the reason.
    """
    try:
        if urlsplit(location).scheme in ("http", "https"):
            with urlopen(location, timeout=FETCH_TIMEOUT_S) as response:  # noqa: S310 -- see above
                data = response.read(KEYS_BYTES_MAX)
        else:
            data = read_config_bytes(path_of_url(location.removeprefix("file://")), KEYS_BYTES_MAX)
        document = parse_json(decode_text(data))
        # Some providers export a single key instead of a set.
        entries = [document] if "kty" in document else list(document["keys"])
    except (OSError, HTTPException) as error:
        if isinstance(error, HTTPError):
            error.close()
        raise InvalidRequest(f"Cannot read the key set {location}: {error}.") from error
    except (ValueError, KeyError, TypeError) as error:
        raise InvalidRequest(
            f"{location} does not contain a JSON Web Key Set: {error!r}."
        ) from error
    keys = [key for entry in entries if (key := _key(entry, location)) is not None]
    if not keys:
        raise InvalidRequest(f"The JSON Web Key Set at {location} has no usable key.")
    return keys


def _key(jwk: dict[str, Any], location: str) -> Key | None:
    """Import a key. Return None for a type that joserfc does not support, as RFC 7517 requires."""
    from joserfc.errors import JoseError  # noqa: PLC0415 -- an extra
    from joserfc.jwk import JWKRegistry  # noqa: PLC0415

    try:
        return JWKRegistry.import_key(jwk)
    except (JoseError, ValueError, KeyError, TypeError) as error:
        logger.info("a key of %s cannot be used: %r", location, error)
        return None


class TokenExchange:
    """One OAUTHBEARER exchange."""

    def __init__(self, checker: TokenChecker) -> None:
        self._checker = checker

    async def take(self, message: bytes) -> Accepted:
        """See `Exchange`."""
        match = _MESSAGE.fullmatch(message)
        if match is None:
            raise LoginRefused("its message is not a valid OAUTHBEARER message")
        try:
            accepted = await self._checker.check(match["token"].decode())
        except LoginRefused as refusal:
            raise RefusedWithChallenge(str(refusal), ERROR_CHALLENGE) from refusal
        if match["authzid"] and decode_name(match["authzid"]) != accepted.user:
            raise LoginRefused("its authorization id names another user")
        return accepted
