"""Authenticates catalog users by password, or by a token obtained with a password."""

from hmac import compare_digest
from urllib.parse import parse_qsl

import msgspec
from starlette.requests import Request

from tidings.protocol.security.principal import Client, user
from tidings.services.iceberg.catalog.keys import KEY_MS, Keys, UserKey
from tidings.web.guard import check_of, credentials_of
from tidings.web.users import User

BEARER = "bearer "


class NoUser(Exception):
    """A request is not authenticated. The message explains how to log in."""


class Token(msgspec.Struct):
    """An OAuth 2 token response."""

    access_token: str
    token_type: str = "bearer"  # noqa: S105 -- an OAuth token type
    expires_in: int = KEY_MS // 1000
    issued_token_type: str = "urn:ietf:params:oauth:token-type:access_token"  # noqa: S105 -- likewise


class Visitors:
    """Identifies the client of a request."""

    def __init__(self, keys: Keys) -> None:
        self._keys = keys

    async def client_of(self, request: Request) -> Client:
        """Authenticate a request, and return its client identity for ACL checks.

        Raises:
            NoUser: The broker requires a login, and the request has no valid credentials.
        """
        host = _host(request)
        if check_of(request.scope) is None:
            return Client(host)
        authorization = request.headers.get("authorization", "")
        if authorization.lower().startswith(BEARER):
            key_id, _, secret = authorization[len(BEARER) :].strip().partition(".")
            opened = await self._keys.open(key_id, UserKey)
            if opened is not None and compare_digest(opened[1].encode(), secret.encode()):
                return Client(host, user(opened[0].user))
            raise NoUser("The token is invalid or has expired. Log in again.")
        return Client(host, user((await self._logged_in(request, None)).name))

    async def log_in(self, request: Request) -> Token:
        """Issue a token for the user name and password in a form or a header.

        Raises:
            NoUser: The credentials are missing or invalid.
        """
        name = "anybody"
        if check_of(request.scope) is not None:
            form = dict(parse_qsl((await request.body()).decode(errors="replace")))
            credentials = User(form.get("client_id", ""), form.get("client_secret", ""))
            name = (await self._logged_in(request, credentials if credentials.name else None)).name
        key = await self._keys.make(UserKey, name)
        return Token(f"{key.key_id}.{key.secret}")

    @staticmethod
    async def _logged_in(request: Request, credentials: User | None) -> User:
        credentials = credentials or credentials_of(request.headers.get("authorization", ""))
        is_user = check_of(request.scope)
        if credentials is None or is_user is None or not await is_user(credentials, _host(request)):
            raise NoUser("Log in with the name and password of a user of the broker.")
        return credentials


def _host(request: Request) -> str:
    return request.client.host if request.client else ""
