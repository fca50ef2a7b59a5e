"""Authenticates catalog users by password, or by a token obtained with a password."""

from hmac import compare_digest
from typing import NamedTuple
from urllib.parse import parse_qsl

import msgspec
from starlette.requests import Request

from tidings.kafka.broker import Broker
from tidings.kafka.web.logins import is_valid
from tidings.protocol.security.principal import ANONYMOUS, Client, user
from tidings.services.iceberg.catalog.keys import KEY_MS, Keys, TableKey, UserKey
from tidings.web.guard import check_of, credentials_of
from tidings.web.users import Grant, User

BEARER = "bearer "

_NO_LOGIN = Grant("anybody", 0)
"""The grant of a catalog without logins. It is invalid wherever a login is required."""


class NoUser(Exception):
    """A request is not authenticated. The message explains how to log in."""


class Token(msgspec.Struct):
    """An OAuth 2 token response."""

    access_token: str
    token_type: str = "bearer"  # noqa: S105 -- an OAuth token type
    expires_in: int = KEY_MS // 1000
    issued_token_type: str = "urn:ietf:params:oauth:token-type:access_token"  # noqa: S105 -- likewise


class Reader(NamedTuple):
    """The authenticated sender of a request."""

    client: Client
    password_version: int | None = None
    """See `Grant`. Keys that are issued to the reader carry it."""


class Visitors:
    """Identifies the client of a request."""

    def __init__(self, broker: Broker, keys: Keys) -> None:
        self._broker = broker
        self._keys = keys

    async def reader_of(self, request: Request) -> Reader:
        """Authenticate a request to the catalog.

        Raises:
            NoUser: The broker requires a login, and the request has no valid credentials.
        """
        is_user, host = check_of(request.scope), _host(request)
        if is_user is None:
            return Reader(Client(host))
        authorization = request.headers.get("authorization", "")
        if authorization.lower().startswith(BEARER):
            grant = await self._grant_of(authorization[len(BEARER) :].strip())
            if grant is None or not await is_user(grant, host):
                raise NoUser("The token is invalid or has expired. Log in again.")
        else:
            grant = await self._logged_in(request, None)
        return Reader(Client(host, user(grant.name)), grant.password_version)

    async def holder_of(self, request: Request, key: TableKey) -> Client | None:
        """Return the client that signed a request with a key; None if its login has ended."""
        is_user, client = check_of(request.scope), Client(_host(request), key.principal)
        grant = Grant(key.principal.partition(":")[2], key.password_version or 0)
        if is_user is not None:
            return client if await is_user(grant, client.host) else None
        # Another broker, which requires a login, may have issued the key.
        return client if key.principal == ANONYMOUS or await is_valid(self._broker, grant) else None

    async def log_in(self, request: Request) -> Token:
        """Issue a token for the user name and password in a form or a header.

        Raises:
            NoUser: The credentials are missing or invalid.
        """
        grant = _NO_LOGIN
        if check_of(request.scope) is not None:
            form = dict(parse_qsl((await request.body()).decode(errors="replace")))
            credentials = User(form.get("client_id", ""), form.get("client_secret", ""))
            grant = await self._logged_in(request, credentials if credentials.name else None)
        key = await self._keys.make(UserKey, *grant)
        return Token(f"{key.key_id}.{key.secret}")

    async def _grant_of(self, token: str) -> Grant | None:
        key_id, _, secret = token.partition(".")
        opened = await self._keys.open(key_id, UserKey)
        if opened is None or not compare_digest(opened[1].encode(), secret.encode()):
            return None
        return Grant(opened[0].user, opened[0].password_version)

    async def _logged_in(self, request: Request, credentials: User | None) -> Grant:
        credentials = credentials or credentials_of(request.headers.get("authorization", ""))
        is_user = check_of(request.scope)
        if credentials is not None and is_user is not None:
            # Read first: the password may change while it is being checked.
            grant = Grant(credentials.name, self._broker.users.version_of(credentials.name))
            if await is_user(credentials, _host(request)):
                return grant
        raise NoUser("Log in with the name and password of a user of the broker.")


def _host(request: Request) -> str:
    return request.client.host if request.client else ""
